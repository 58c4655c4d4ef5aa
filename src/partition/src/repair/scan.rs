//! Checks all stored records again and again, at a low rate. So damage in records that nobody reads is found
//! while another replica still has a copy.

use crate::engine::Engine;
use crate::replicas::Partition;
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use thalweg_core::{Offset, PartitionId, TopicId};
use thalweg_runtime::blocking;

/// How many bytes are checked at once.
const STEP_BYTES: usize = 256 << 10;
/// The pause between two rounds.
const BETWEEN_ROUNDS: Duration = Duration::from_secs(600);

/// The pause after each partition. Without it, many empty partitions would keep a processor busy.
const BETWEEN_PARTITIONS: Duration = Duration::from_millis(1);
/// The pause before the next look for replicas if there are none.
const UNTIL_ASSIGNED: Duration = Duration::from_secs(1);

/// Checks stored records as long as the broker runs, `rate` bytes per second. 0 turns the scan off.
pub async fn scan(engine: Arc<Engine>, rate: u64) {
    if rate == 0 {
        engine.shutdown.triggered().await;
        return;
    }
    let work = async {
        loop {
            let mut checked = HashSet::new();
            // The replicas are assigned after the scan has begun, and more may come while it runs.
            loop {
                let mut partitions = engine.replicas.served();
                partitions.retain(|partition| checked.insert(key(partition)));
                if partitions.is_empty() {
                    break;
                }
                for partition in partitions {
                    check(&engine, &partition, rate).await;
                    tokio::time::sleep(BETWEEN_PARTITIONS).await;
                }
            }
            if checked.is_empty() {
                tokio::time::sleep(UNTIL_ASSIGNED).await;
                continue;
            }
            engine.scanned.rounds.fetch_add(1, Ordering::Relaxed);
            tokio::time::sleep(BETWEEN_ROUNDS).await;
        }
    };
    tokio::select! {
        () = work => {}
        () = engine.shutdown.triggered() => {}
    }
}

/// Checks the stored records of one partition.
async fn check(engine: &Engine, partition: &Partition, rate: u64) {
    let mut from = Offset::ZERO;
    while !partition.is_retired() {
        let log = Arc::clone(partition.log());
        let Ok(Some((next, bytes))) = blocking::run(move || log.verify(from, STEP_BYTES)).await else {
            return;
        };
        engine.scanned.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        from = next;
        tokio::time::sleep(Duration::from_secs_f64(bytes as f64 / rate as f64)).await;
    }
}

fn key(partition: &Partition) -> (TopicId, PartitionId) {
    (partition.topic_id(), partition.topic_partition().partition)
}
