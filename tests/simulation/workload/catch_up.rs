//! A follower of a compacted log is away while a tombstone and a marker come and go. It then restarts when it has
//! copied some of the records before them.

use super::{connect, create_topics, drain};
use crate::checker::{Anomaly, Kind, Partition};
use crate::cluster::BrokerNode;
use crate::run_state::{Phase, RunState};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use thalweg_broker::replicas::Lookup;
use thalweg_client::{NewTopic, ProducerConfig, Record, TransactionalProducerConfig};
use thalweg_log::{Log, ReadBound};
use thalweg_types::batch::BatchIter;
use thalweg_types::{Offset, PartitionId};
use tokio::time::sleep;

/// The bytes per second with which a replica catches up.
pub const RATE: u64 = 128 << 10;
const TOPIC: &str = "deletions";
const SETTINGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("delete.retention.ms", "25000"),
    ("min.cleanable.dirty.ratio", "0"),
    ("segment.ms", "2000"),
];
const DELETED_KEY: &str = "deleted";
const ABORTED_KEY: &str = "aborted";
const PAUSE: Duration = Duration::from_millis(100);

/// The work of the only client, which also makes the faults and leads through the phases.
pub async fn run(
    run_state: Rc<RunState>,
    bootstrap: Vec<String>,
    brokers: Vec<BrokerNode>,
) -> turmoil::Result {
    create_topics(&run_state, &bootstrap, brokers.len(), false).await;
    run_state.enter(Phase::Faults);
    miss_deletions(&bootstrap, &brokers).await?;
    run_state.enter(Phase::Drain);
    drain(Rc::clone(&run_state), bootstrap).await;
    run_state.enter(Phase::Done);
    Ok(())
}

async fn miss_deletions(bootstrap: &[String], brokers: &[BrokerNode]) -> turmoil::Result {
    let client = connect(bootstrap).await;
    let configs = SETTINGS.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let topic =
        NewTopic { name: TOPIC.to_owned(), partitions: Some(1), replication_factor: Some(3), configs };
    client.admin().create_topic(topic).await?;
    let producer = client.producer(ProducerConfig::default()).await?;
    let mut transactions = client.transactional_producer(TransactionalProducerConfig::new(TOPIC)).await?;
    producer.send(record(DELETED_KEY)).await?.await?;
    let mut aborted = transactions.begin().await?;
    aborted.send(record(ABORTED_KEY)).await?.await?;

    let image = brokers[0].running().ok_or("a broker has ended")?.metadata.snapshot();
    let leader = image.topic(TOPIC).ok_or("the topic is unknown")?.partitions[0].leader;
    let follower = brokers.iter().find(|broker| broker.id() != leader).ok_or("no follower")?;
    let leader = brokers.iter().find(|broker| broker.id() == leader).and_then(log_of).ok_or("no leader")?;
    let left_at = leader.log_end_offset();
    follower.switch.set(Some(false));
    let large = vec![b'.'; 64 << 10];
    for number in 0..40 {
        producer.send(record(&format!("large-{number}")).value(&large)).await?.await?;
    }
    let deleted_at = leader.log_end_offset();
    producer.send(Record::new(TOPIC).key(DELETED_KEY)).await?.await?;
    aborted.abort().await?;
    drop(aborted);
    // The last marker of a producer is never removed.
    let mut committed = transactions.begin().await?;
    committed.send(record("committed")).await?.await?;
    committed.commit().await?;
    // Only a log with new records is compacted.
    while first_record(&leader, deleted_at)? < Offset(deleted_at.get() + 2) {
        producer.send(record("small")).await?.await?;
        sleep(10 * PAUSE).await;
    }

    follower.switch.set(Some(true));
    if wait_for_end(follower, Offset(left_at.get() + 1)).await >= deleted_at {
        return Err("the follower has caught up before its restart".into());
    }
    follower.switch.set(Some(false));
    sleep(PAUSE).await;
    follower.switch.set(Some(true));
    wait_for_end(follower, leader.log_end_offset()).await;
    Ok(())
}

fn record(key: &str) -> Record<'_> {
    Record::new(TOPIC).key(key).value("value")
}

/// Waits until a replica has reached an offset, and returns its end.
async fn wait_for_end(broker: &BrokerNode, offset: Offset) -> Offset {
    loop {
        match log_of(broker).map(|log| log.log_end_offset()) {
            Some(end) if end >= offset => return end,
            _ => sleep(PAUSE).await,
        }
    }
}

/// The offset of the first batch from `from` on that has a record or a marker.
fn first_record(log: &Log, from: Offset) -> turmoil::Result<Offset> {
    let read = log.read(from, 1 << 20, ReadBound::Stored, true)?;
    let first = BatchIter::new(&read.data).flatten().find(|batch| batch.header.record_count > 0);
    Ok(first.map_or(read.next_offset, |batch| batch.header.base_offset))
}

fn log_of(broker: &BrokerNode) -> Option<Arc<Log>> {
    match broker.running()?.replicas.find(TOPIC, PartitionId(0)) {
        Lookup::Found(replica) => Some(Arc::clone(replica.log())),
        _ => None,
    }
}

/// Checks that a broker has neither the deleted nor the aborted key, and no open transaction.
pub fn missed_deletions(broker: &BrokerNode) -> Vec<Anomaly> {
    let Some(log) = log_of(broker) else { return Vec::new() };
    let keys = keys_of(&log).expect("the disks have no faults");
    let kept = [DELETED_KEY, ABORTED_KEY].into_iter().filter(|key| keys.contains(key.as_bytes()));
    let mut problems: Vec<String> = kept.map(|key| format!("the key {key:?}")).collect();
    if log.last_stable_offset() < log.high_watermark() {
        problems.push("an open transaction".to_owned());
    }
    let anomaly = |problem| Anomaly {
        kind: Kind::ReplicasDiffer,
        partition: Partition(0),
        detail: format!("broker {} still has {problem} in {TOPIC}", broker.id()),
    };
    problems.into_iter().map(anomaly).collect()
}

fn keys_of(log: &Log) -> turmoil::Result<BTreeSet<Vec<u8>>> {
    let mut keys = BTreeSet::new();
    let mut next = log.log_start_offset();
    while next < log.log_end_offset() {
        let read = log.read(next, 1 << 20, ReadBound::LogEnd, true)?;
        for batch in BatchIter::new(&read.data) {
            for record in batch?.records(&mut Vec::new(), 1 << 20)? {
                keys.extend(record?.key.map(<[u8]>::to_vec));
            }
        }
        next = read.next_offset;
    }
    Ok(keys)
}
