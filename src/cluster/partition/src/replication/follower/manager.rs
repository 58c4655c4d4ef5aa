//! Gives each followed partition to the task of the right stream.

use super::config::FollowerConfig;
use super::stream_state::Class;
use super::stream_task::{Command, Commands, Moves, StreamTask, TaskContext};
use super::throttle::Throttle;
use crate::bulk_reads::BulkReads;
use crate::replicas::{Assignment, Partition, ReplicaManager, Target};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use thalweg_controller_client::{ClusterClock, MetadataStore};
use thalweg_runtime::Shutdown;
use thalweg_runtime::dial::Dialer;
use thalweg_types::{BrokerEpoch, BrokerId, ClusterId, LeaderEpoch, TopicPartition};
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};

/// What the follower side needs from the broker.
#[derive(Clone)]
pub struct FollowerContext {
    /// This broker.
    pub me: BrokerId,
    /// Its cluster.
    pub cluster_id: ClusterId,
    /// Opens connections to leaders.
    pub dialer: Dialer,
    /// The metadata, with the addresses of the leaders.
    pub metadata: Arc<MetadataStore>,
    /// The epoch of this process's own registration. The metadata may have a newer registration, from another
    /// process with the same broker id. This process must never use the epoch of that registration.
    pub own_epoch: watch::Receiver<Option<BrokerEpoch>>,
    /// The partitions here.
    pub replicas: Arc<ReplicaManager>,
    /// The time, for logs.
    pub clock: Arc<ClusterClock>,
    /// Learns that producers wait for this broker.
    pub bulk_reads: Arc<BulkReads>,
    /// The settings.
    pub config: FollowerConfig,
}

impl std::fmt::Debug for FollowerContext {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FollowerContext").field("me", &self.me).finish_non_exhaustive()
    }
}

/// On which stream a partition is followed.
#[derive(Debug)]
struct Placement {
    partition: Arc<Partition>,
    leader: BrokerId,
    class: Class,
    epoch: LeaderEpoch,
}

struct Router {
    seams: TaskContext,
    placements: HashMap<TopicPartition, Placement>,
    tasks: BTreeMap<(BrokerId, Class), Arc<Commands>>,
    running: JoinSet<()>,
    shutdown: Shutdown,
}

/// Follows the leaders of all partitions that this broker does not lead, until the shutdown. It may start
/// before or after the first image is reconciled, because assignments are kept until they are taken.
///
/// Errors: a stream's task panicked.
pub async fn follow_leaders(seams: FollowerContext, shutdown: Shutdown) -> Result<(), JoinError> {
    let assignments = Arc::clone(seams.replicas.assignments());
    let metadata = Arc::clone(&seams.metadata);
    let mut versions = metadata.watch();
    let me = seams.me;
    let mut registrations = seams.own_epoch.clone();
    let (own_epoch, epochs) = watch::channel(None);
    let moves = Arc::new(Moves::default());
    let throttle = Throttle::new(seams.config.throttled_rate).counted(Arc::clone(seams.replicas.catch_up()));
    let seams = TaskContext { seams, known_epoch: epochs, moves: Arc::clone(&moves), throttle };
    let mut router = Router {
        seams,
        placements: HashMap::new(),
        tasks: BTreeMap::new(),
        running: JoinSet::new(),
        shutdown: shutdown.clone(),
    };
    loop {
        let own: Option<BrokerEpoch> = *registrations.borrow_and_update();
        let known = own.filter(|own| metadata.image().broker(me).is_some_and(|broker| broker.epoch == *own));
        let TaskContext { seams, throttle, .. } = &router.seams;
        throttle.set_rate(metadata.image().balancer().throttle.rate(seams.config.throttled_rate));
        own_epoch.send_if_modified(|before| std::mem::replace(before, known) != known);
        for (name, assignment) in assignments.take() {
            router.assign(name, assignment);
        }
        for (name, moved) in moves.take() {
            router.moved(name, moved.epoch, moved.to);
        }
        tokio::select! {
            biased;
            () = shutdown.triggered() => break,
            () = assignments.wait() => {}
            () = moves.wait() => {}
            changed = versions.changed() => if changed.is_err() { break },
            // The own registration has changed. The start of the loop compares it with the metadata.
            Ok(()) = registrations.changed() => {}
            // The task of a stream ends only by the shutdown or a panic.
            Some(ended) = router.running.join_next() => ended?,
        }
    }
    while let Some(ended) = router.running.join_next().await {
        ended?;
    }
    Ok(())
}

impl Router {
    fn assign(&mut self, name: TopicPartition, assignment: Assignment) {
        let Assignment { partition, target } = assignment;
        let before = self.placements.remove(&name);
        let Some(Target { leader, epoch, adding }) = target else {
            if let Some(placement) = before {
                self.command((placement.leader, placement.class), name, Command::Forget);
            }
            return;
        };
        let start = if adding { Class::CatchUp } else { Class::Main };
        let class = match &before {
            Some(placement)
                if placement.leader == leader && Arc::ptr_eq(&placement.partition, &partition) =>
            {
                placement.class
            }
            _ => start,
        };
        if let Some(placement) =
            before.filter(|placement| (placement.leader, placement.class) != (leader, class))
        {
            self.command((placement.leader, placement.class), name.clone(), Command::Forget);
        }
        self.command(
            (leader, class),
            name.clone(),
            Command::Follow { partition: Arc::clone(&partition), epoch },
        );
        self.placements.insert(name, Placement { partition, leader, class, epoch });
    }

    /// Moves a partition to the other stream of the same leader.
    fn moved(&mut self, name: TopicPartition, epoch: LeaderEpoch, to: Class) {
        let Some(placement) = self
            .placements
            .get_mut(&name)
            .filter(|placement| placement.epoch == epoch && placement.class != to)
        else {
            return;
        };
        placement.class = to;
        let (leader, partition) = (placement.leader, Arc::clone(&placement.partition));
        tracing::debug!(partition = %name, %leader, class = ?to, "moved to the other stream of the leader");
        self.command((leader, to), name, Command::Follow { partition, epoch });
    }

    fn command(&mut self, to: (BrokerId, Class), name: TopicPartition, command: Command) {
        let (seams, running, shutdown) = (&self.seams, &mut self.running, &self.shutdown);
        let commands = self.tasks.entry(to).or_insert_with(|| {
            let commands = Arc::new(Commands::default());
            let task = StreamTask::new(to.0, to.1, Arc::clone(&commands), seams.clone());
            running.spawn(task.run(shutdown.clone()));
            commands
        });
        commands.put(name, command);
    }
}
