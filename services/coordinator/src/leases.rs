//! Runs one task for each shard that is leased to this process, according to the metadata.

use crate::mailboxes::ShardMailbox;
use crate::node::Node;
use crate::schemas::SchemaLog;
use crate::serving::{Groups, HostedShard, LeasedShard, serve};
use crate::transactions::TransactionShard;
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_metadata::{MetadataImage, ShardLease};
use thalweg_runtime::Shutdown;
use thalweg_types::internal_topics::{OFFSETS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC};
use thalweg_types::{CoordinatorEpoch, CoordinatorId, TopicPartition};
use tokio::task::{JoinError, JoinSet};

/// A shard with a running task.
struct RunningShard {
    lease: ShardLease,
    lease_over: Shutdown,
}

/// Starts and stops the shards' tasks with each new image, until the shutdown. If a task panics, the
/// coordinator stops.
pub async fn follow_leases(node: Arc<Node>) -> Result<(), JoinError> {
    let (mut versions, mut epochs) = (node.metadata.watch(), node.membership.epoch.subscribe());
    let mut running: BTreeMap<TopicPartition, RunningShard> = BTreeMap::new();
    let mut tasks = JoinSet::new();
    let mut seen = None;
    loop {
        let epoch = *epochs.borrow_and_update();
        versions.mark_unchanged();
        let image = node.metadata.snapshot();
        if seen != Some(image.version()) {
            seen = Some(image.version());
            let before = Arc::clone(&node.topics.borrow());
            node.topics.send_replace(Arc::new(before.with_image(Arc::clone(&image))));
        }
        follow(&node, &image, epoch, &mut running, &mut tasks);
        tokio::select! {
            Ok(()) = versions.changed() => {}
            Ok(()) = epochs.changed() => {}
            Some(ended) = tasks.join_next() => ended?,
            () = node.shutdown.triggered() => break,
        }
    }
    // Open calls get responses with the new owner's address.
    running.values().for_each(|running| running.lease_over.trigger());
    let all = async {
        while let Some(ended) = tasks.join_next().await {
            ended?;
        }
        Ok(())
    };
    let within = node.config.intervals.hand_over * 2;
    tokio::time::timeout(within, all).await.unwrap_or(Ok(()))
}

fn follow(
    node: &Arc<Node>,
    image: &MetadataImage,
    epoch: Option<CoordinatorEpoch>,
    running: &mut BTreeMap<TopicPartition, RunningShard>,
    tasks: &mut JoinSet<()>,
) {
    let leased = leased_to(image, node.config.node_id, epoch);
    running.retain(|at, running| {
        let stays = leased.get(at).is_some_and(|lease| *lease == running.lease);
        if !stays {
            match at.topic.as_str() {
                TRANSACTIONS_TOPIC => node.transactions.close(at.partition, running.lease.epoch),
                SCHEMAS_TOPIC => node.schemas.close(at.partition, running.lease.epoch),
                _ => node.groups.close(at.partition, running.lease.epoch),
            }
            running.lease_over.trigger();
        }
        stays
    });
    for (at, lease) in leased {
        if running.contains_key(&at) {
            continue;
        }
        let lease_over = match at.topic.as_str() {
            OFFSETS_TOPIC => start::<Groups>(node, &at, lease, tasks),
            TRANSACTIONS_TOPIC => start::<TransactionShard>(node, &at, lease, tasks),
            SCHEMAS_TOPIC => start::<SchemaLog>(node, &at, lease, tasks),
            // A newer version has shards of another kind. It must not lease them to this process.
            _ => continue,
        };
        running.insert(at, RunningShard { lease, lease_over });
    }
}

/// Starts the task of a shard. Returns what ends it.
fn start<M: HostedShard>(
    node: &Arc<Node>,
    at: &TopicPartition,
    lease: ShardLease,
    tasks: &mut JoinSet<()>,
) -> Shutdown {
    let (mailbox, inbox) = ShardMailbox::new(lease.epoch);
    M::mailboxes(node).open(at.partition, mailbox);
    let lease_over = Shutdown::new();
    let shard = LeasedShard { at: at.clone(), lease, inbox, lease_over: lease_over.clone() };
    tasks.spawn(serve::<M>(Arc::clone(node), shard));
    lease_over
}

/// The shards that are leased to this process. Empty if the image contains another registration under its id.
/// That registration belongs to another process with its own leases, or it is a new one of this process that
/// is not known here yet.
fn leased_to(
    image: &MetadataImage,
    id: CoordinatorId,
    epoch: Option<CoordinatorEpoch>,
) -> BTreeMap<TopicPartition, ShardLease> {
    let registered = image.coordinator(id).map(|registered| registered.epoch);
    if registered.is_none() || registered != epoch {
        return BTreeMap::new();
    }
    let own = image.leases().filter(|(_, lease)| lease.coordinator == Some(id));
    own.map(|(at, lease)| (at.clone(), *lease)).collect()
}
