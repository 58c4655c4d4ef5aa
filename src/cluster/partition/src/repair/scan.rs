//! Checks all stored records again and again, at a low rate. So damage in records that nobody reads is found
//! while another replica still has a copy.

use crate::engine::Engine;
use crate::replicas::Partition;
use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use thalweg_runtime::blocking;
use thalweg_types::{Offset, PartitionId, TopicId};

/// How many bytes are checked at once.
const STEP_BYTES: usize = 256 << 10;
/// How many partitions are checked at once. For small ones, waking a thread costs more than the check.
const STEP_PARTITIONS: u32 = 32;
/// The pause between two rounds.
const BETWEEN_ROUNDS: Duration = Duration::from_secs(600);

/// The pause for each partition. Without it, many empty partitions would keep a processor busy.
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
                check(&engine, partitions, rate).await;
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

/// Checks the stored records of these partitions.
async fn check(engine: &Engine, partitions: Vec<Arc<Partition>>, rate: u64) {
    let mut unchecked = Unchecked { partitions: partitions.into(), from: Offset::ZERO };
    while !unchecked.partitions.is_empty() {
        let Ok(((bytes, finished), rest)) = blocking::run(move || (unchecked.step(), unchecked)).await else {
            return;
        };
        unchecked = rest;
        engine.scanned.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        let pause = Duration::from_secs_f64(bytes as f64 / rate as f64) + BETWEEN_PARTITIONS * finished;
        tokio::time::sleep(pause).await;
    }
}

/// The records that are still to check.
struct Unchecked {
    partitions: VecDeque<Arc<Partition>>,
    /// Where to go on in the first partition.
    from: Offset,
}

impl Unchecked {
    /// Checks the next records. Returns their bytes, and how many partitions were finished. Blocks for file I/O.
    fn step(&mut self) -> (usize, u32) {
        let (mut bytes, mut finished) = (0, 0);
        while let Some(partition) = self.partitions.front()
            && bytes < STEP_BYTES / 2
            && finished < STEP_PARTITIONS
        {
            let log = (!partition.is_retired()).then_some(partition.log());
            if let Some((next, read)) = log.and_then(|log| log.verify(self.from, STEP_BYTES - bytes)) {
                (self.from, bytes) = (next, bytes + read);
            } else {
                self.partitions.pop_front();
                (self.from, finished) = (Offset::ZERO, finished + 1);
            }
        }
        (bytes, finished)
    }
}

fn key(partition: &Partition) -> (TopicId, PartitionId) {
    (partition.topic_id(), partition.topic_partition().partition)
}
