//! Copies the mirrored partitions that this broker leads. It has one fetcher for each broker of the source.

mod batches;
mod fetcher;
mod slot;

use crate::follow::topics::source_of;
use crate::problem::Problem;
use crate::source::{MAX_NAMED, SourceCluster, View};
use crate::status::{Led, PartitionKey};
use crate::tasks::{Task, pass_on_panic};
use fetcher::Shared;
use slot::Assigned;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use thalweg_metadata::mirror::{MAX_SOURCE_EPOCH, Phase, TopicChange};
use thalweg_metadata::{MetadataImage, TopicImage};
use thalweg_types::{LeaderEpoch, PartitionId, TopicId};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// The start of the warning about a copy that may have missed tombstones.
pub const MISSED_DELETIONS: &str = "the copy was behind for longer than delete.retention.ms";
/// The longest time between two looks at the source's metadata.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// The longest time between two looks at this broker's partitions.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest time between two of them.
const MIN_PAUSE: Duration = Duration::from_millis(100);
/// A partition's leader epoch is raised this far above the source's, so that not each election there needs a
/// change of the metadata here.
const EPOCH_HEADROOM: i32 = 100;

/// The leader epoch for a mirror whose source has this one. Followers refuse batches above their leader's epoch.
pub fn epoch_above(source: LeaderEpoch) -> LeaderEpoch {
    LeaderEpoch(source.get().max(0).saturating_add(EPOCH_HEADROOM)).min(MAX_SOURCE_EPOCH)
}

/// A partition that this broker must copy.
struct Wanted {
    topic: Arc<TopicImage>,
    led: Arc<Led>,
}

/// Never ends.
pub async fn run(task: &Arc<Task>, is_paused: bool) {
    let shared = Arc::new(Shared::new(
        Arc::clone(task),
        SourceCluster::of_mirror(&task.mirrors, &task.name, &task.spec),
    ));
    let tracking = async {
        loop {
            find_led(task, &task.mirrors.context.metadata.snapshot());
            if !is_paused {
                follow_log_starts(task).await;
            }
            sleep(LOOK_INTERVAL).await;
        }
    };
    // The first must go on while the second waits for the source.
    tokio::join!(tracking, async {
        if !is_paused {
            assign_all(&shared).await;
        }
    });
}

/// Updates the status with the partitions that this broker leads now. Returns those that must be copied.
fn find_led(task: &Task, image: &MetadataImage) -> Vec<Wanted> {
    let local = &task.mirrors.local;
    let mut known = task.status.led.lock();
    let mut before = std::mem::take(&mut *known);
    let mut wanted = Vec::new();
    for (topic, origin) in
        image.topics_of_mirror(&task.name).filter(|(_, origin)| origin.phase.is_read_only())
    {
        for (index, _) in topic.partitions().filter(|(_, state)| state.leader == local.context.me) {
            let Some(partition) = local.partitions.find(topic.name.as_str(), index) else { continue };
            if partition.topic_id() != topic.id || partition.leading().is_none() {
                continue;
            }
            let led = before.remove(&(topic.id, index)).filter(|led| Arc::ptr_eq(&led.partition, &partition));
            let behind_ms = local.context.clock.now().millis_since(origin.caught_up_at);
            let led = led.unwrap_or_else(|| Arc::new(Led::new(partition, behind_ms)));
            if origin.phase == Phase::Copying {
                wanted.push(Wanted { topic: Arc::clone(topic), led: Arc::clone(&led) });
            }
            known.insert((topic.id, index), led);
        }
    }
    wanted
}

/// Deletes the records that the source has deleted, also in partitions without new ones.
async fn follow_log_starts(task: &Task) {
    let all = Vec::from_iter(task.status.led.lock().values().cloned());
    for led in all {
        let partition = &led.partition;
        let start = led.progress.lock().source_start.min(partition.log().high_watermark());
        if start > partition.log_start()
            && partition.leading().is_some_and(|role| role.settings.is_mirror)
            && let Err(error) = task.mirrors.local.partitions.delete_before(partition, start).await
        {
            tracing::debug!(partition = %partition.topic_partition(), %error, "the log start cannot follow yet");
        }
    }
}

/// Keeps each partition at the fetcher for its leader in the source. Never ends.
async fn assign_all(shared: &Arc<Shared>) {
    let task = &shared.task;
    let mut tasks = JoinSet::new();
    let mut fetchers: BTreeMap<(String, usize), watch::Sender<Vec<Assigned>>> = BTreeMap::new();
    let mut versions = task.mirrors.local.partitions.watch();
    let mut view = View::default();
    let mut refresh_at = Instant::now();
    let mut asked_for: BTreeSet<PartitionKey> = BTreeSet::new();
    loop {
        let wanted = find_led(task, &task.mirrors.context.metadata.snapshot());
        let keys = BTreeSet::from_iter(wanted.iter().map(|one| (one.topic.id, one.index())));
        if !wanted.is_empty() && (Instant::now() >= refresh_at || !keys.is_subset(&asked_for)) {
            let names = BTreeSet::from_iter(wanted.iter().map(|one| one.topic.name.as_str()));
            refresh_at = Instant::now() + REFRESH_INTERVAL;
            asked_for = keys;
            match shared.source.view(Some(&Vec::from_iter(names))).await {
                Ok(new) => view = new,
                Err(problem) => {
                    refresh_at = Instant::now();
                    wanted.iter().for_each(|one| one.led.report(problem.clone()));
                    sleep(LOOK_INTERVAL).await;
                    continue;
                }
            }
        }
        let CopyPlan { assignments, raised_epochs, is_complete } = plan(&wanted, &view);
        if !is_complete {
            refresh_at = refresh_at.min(Instant::now() + LOOK_INTERVAL / 2);
        }
        // A fetcher ends when its sender is dropped.
        fetchers.retain(|key, _| assignments.contains_key(key));
        for (key, assigned) in assignments {
            let fetcher = fetchers.entry(key.clone()).or_insert_with(|| {
                let (sender, receiver) = watch::channel(Vec::new());
                tasks.spawn(fetcher::run(Arc::clone(shared), key.0, receiver));
                sender
            });
            fetcher.send_replace(assigned);
        }
        let changes = raised_epochs.into_iter().map(|(id, epochs)| (id, TopicChange::RaiseEpochs(epochs)));
        if let Err(error) = task.mirrors.change_topics(&task.name, changes.collect()).await {
            tracing::debug!(mirror = task.name, %error, "the leader epochs cannot be raised yet");
        }
        sleep(MIN_PAUSE).await;
        tokio::select! {
            Ok(()) = versions.changed() => {}
            Some(ended) = tasks.join_next() => pass_on_panic(ended),
            () = shared.outdated.notified() => {
                shared.source.ask_another();
                refresh_at = Instant::now();
            }
            () = sleep(LOOK_INTERVAL) => {}
        }
    }
}

impl Wanted {
    fn index(&self) -> PartitionId {
        self.led.partition.topic_partition().partition
    }
}

/// What to do with the partitions.
struct CopyPlan {
    /// The partitions of each fetcher, by its address and a number.
    assignments: BTreeMap<(String, usize), Vec<Assigned>>,
    /// The partitions that need a higher leader epoch first.
    raised_epochs: BTreeMap<TopicId, Vec<(PartitionId, LeaderEpoch)>>,
    /// Whether the source has a leader for each.
    is_complete: bool,
}

fn plan(wanted: &[Wanted], view: &View) -> CopyPlan {
    let mut by_leader: BTreeMap<&String, Vec<Assigned>> = BTreeMap::new();
    let mut plan =
        CopyPlan { assignments: BTreeMap::new(), raised_epochs: BTreeMap::new(), is_complete: true };
    for one in wanted {
        let Some(role) = one.led.partition.leading().filter(|role| role.settings.is_mirror) else { continue };
        let Some(origin) = &one.topic.mirror else { continue };
        match source_leader(one, view) {
            Ok((_, epoch)) if epoch > role.leader_epoch => {
                one.led.report(Problem::transient("it waits for a new leader epoch from the controllers"));
                plan.raised_epochs.entry(one.topic.id).or_default().push((one.index(), epoch_above(epoch)));
            }
            // The role may be newer than the topic, and belong to its promotion.
            Ok(_)
                if one
                    .topic
                    .partition(one.index())
                    .is_none_or(|state| state.leader_epoch != role.leader_epoch) => {}
            Ok((address, source_epoch)) => by_leader.entry(address).or_default().push(Assigned {
                led: Arc::clone(&one.led),
                origin: Arc::clone(origin),
                config: Arc::clone(&one.topic.config),
                own_epoch: role.leader_epoch,
                source_epoch,
            }),
            Err(problem) => {
                one.led.report(problem);
                plan.is_complete = false;
            }
        }
    }
    for (address, all) in by_leader {
        for (number, some) in all.chunks(MAX_NAMED).enumerate() {
            plan.assignments.insert((address.clone(), number), some.to_vec());
        }
    }
    plan
}

/// The address and the epoch of a partition's leader in the source.
fn source_leader<'a>(one: &Wanted, view: &'a View) -> Result<(&'a String, LeaderEpoch), Problem> {
    let partitions = &source_of(&one.topic, view)?.partitions;
    let partition = usize::try_from(one.index().get()).ok().and_then(|index| partitions.get(index));
    let partition = partition.ok_or_else(|| Problem::transient("the source does not have this partition"))?;
    let address = view.metadata.brokers.get(&partition.leader);
    let address = address.ok_or_else(|| Problem::transient("at the source, the partition has no leader"))?;
    if !(LeaderEpoch(0)..=MAX_SOURCE_EPOCH).contains(&partition.epoch) {
        return Err(Problem::permanent("the source has no usable leader epochs"));
    }
    Ok((address, partition.epoch))
}
