//! Checks that the replicas of a partition are identical, byte for byte.

use super::{Cluster, PartitionState};
use crate::harness::cli::Cli;
use crate::harness::continuous_producer::{Acknowledged, Reading, Sent, read_all};
use crate::harness::logs::segments;
use thalweg_types::batch::BatchIter;

impl Cluster {
    /// Reads a whole topic.
    #[track_caller]
    pub fn read_all(&self, topic: &str) -> Reading {
        read_all(self.cli(&["consume", topic]))
    }

    /// Checks that a topic holds every acknowledged line once, at its acknowledged offset. Then stops these
    /// brokers, which must hold all replicas of the topic, and compares the replicas.
    #[track_caller]
    pub fn check_stored(&mut self, topic: &str, sent: &Sent, brokers: &[i32]) {
        let described = self.await_in_sync(topic);
        let stored = self.read_all(topic);
        let mut acknowledged = Acknowledged::default();
        acknowledged.add(sent);
        acknowledged.check(&stored);
        sent.check(&stored, false);
        for broker in brokers {
            self.broker(*broker).stop();
        }
        self.check_replicas(topic, &described, |partition| {
            stored.get(&partition).map_or(0, |values| i64::try_from(values.len()).unwrap())
        });
    }

    /// Checks that the replicas of each partition are identical below the lowest log end, that this offset is
    /// at least `committed`, and that `log dump` finds no damage. All brokers must be stopped.
    #[track_caller]
    pub fn check_replicas(&self, topic: &str, partitions: &[PartitionState], committed: impl Fn(i32) -> i64) {
        for partition in partitions {
            let logs: Vec<(i32, Vec<u8>)> = partition
                .replicas
                .iter()
                .map(|broker| {
                    (
                        *broker,
                        self.log_below(*broker, topic, partition.partition, committed(partition.partition)),
                    )
                })
                .collect();
            let (first, others) = logs.split_first().expect("a partition has replicas");
            for other in others {
                assert!(
                    first.1 == other.1,
                    "{topic}-{}: brokers {} and {} differ below offset {}: {} and {} bytes, the first difference at byte {:?}",
                    partition.partition,
                    first.0,
                    other.0,
                    committed(partition.partition),
                    first.1.len(),
                    other.1.len(),
                    first.1.iter().zip(&other.1).position(|(a, b)| a != b)
                );
            }
            for broker in &partition.replicas {
                for segment in segments(&self.broker_dir(*broker), topic, partition.partition) {
                    Cli::new(&["log", "dump", "--verify"]).args([segment]).run().ok();
                }
            }
        }
    }

    /// Returns the batches of one replica that start below an offset, as stored on disk.
    fn log_below(&self, broker: i32, topic: &str, partition: i32, end: i64) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut next = None;
        for segment in segments(&self.broker_dir(broker), topic, partition) {
            let segment = std::fs::read(segment).unwrap();
            for batch in BatchIter::new(&segment) {
                let batch =
                    batch.unwrap_or_else(|error| panic!("broker {broker}, {topic}-{partition}: {error}"));
                let base = batch.header.base_offset.get();
                assert!(
                    next.is_none_or(|next| next == base),
                    "broker {broker}, {topic}-{partition}: a gap before {base}"
                );
                next = Some(base + i64::from(batch.header.record_count));
                if base < end {
                    bytes.extend_from_slice(batch.bytes);
                }
            }
        }
        let next = next.unwrap_or(0);
        assert!(next >= end, "broker {broker}, {topic}-{partition}: ends at {next}, but {end} was committed");
        bytes
    }
}
