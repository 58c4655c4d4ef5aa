//! The latest load report of each broker.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use thalweg_metadata::MetadataImage;
use thalweg_metadata::balance::{BrokerUsage, Directory, Usage};
use thalweg_proto::internal::v1 as wire;
use thalweg_types::limits::MAX_LOG_DIRS;
use thalweg_types::{BrokerEpoch, BrokerId, PartitionId, TopicId, TopicIdPartition};

/// The maximum number of replicas that are kept of one report.
const MAX_REPLICAS: usize = 2_000;
/// An older report counts as missing.
const MAX_AGE: Duration = Duration::from_secs(30);

/// The load reports of several brokers. A clone shares the reports.
pub type LoadReports = BTreeMap<BrokerId, Arc<LoadReport>>;

/// The disks and the replicas of one broker.
#[derive(Debug)]
pub struct LoadReport {
    /// The registration that has sent the report.
    pub epoch: BrokerEpoch,
    /// The time of its arrival.
    pub received: Instant,
    /// One entry for each file system.
    pub directories: Vec<Directory>,
    /// The largest and the busiest replicas, and those that catch up.
    pub replicas: BTreeMap<TopicIdPartition, Replica>,
    /// The sum of the other replicas.
    pub others: Usage,
}

/// One replica in a [`LoadReport`].
#[derive(Debug, Clone, Copy)]
pub struct Replica {
    /// Its size and traffic.
    pub usage: Usage,
    /// The offset after its last record.
    pub log_end: i64,
    /// Whether the broker has stopped copying it, because the disk would fill.
    pub has_no_room: bool,
}

impl LoadReport {
    /// Decodes a report. Ignores invalid entries, and those beyond the limits.
    pub fn decode(epoch: BrokerEpoch, report: &wire::LoadReport, received: Instant) -> LoadReport {
        let directory =
            |one: &wire::DirectoryLoad| Directory { capacity: one.capacity_bytes, free: one.free_bytes };
        let others = report.others.unwrap_or_default();
        LoadReport {
            epoch,
            received,
            directories: report.directories.iter().take(MAX_LOG_DIRS).map(directory).collect(),
            replicas: report.replicas.iter().take(MAX_REPLICAS).filter_map(decode_replica).collect(),
            others: Usage {
                bytes: others.local_bytes,
                write_rate: others.bytes_in_per_second,
                read_rate: others.bytes_out_per_second,
            },
        }
    }

    /// Whether the report is recent, and comes from the latest registration of broker `id`.
    pub fn is_current(&self, image: &MetadataImage, id: BrokerId, now: Instant) -> bool {
        let is_latest = image.broker(id).is_some_and(|broker| broker.epoch == self.epoch);
        is_latest && now.saturating_duration_since(self.received) <= MAX_AGE
    }

    /// The report as the planner's input.
    pub fn usage(&self) -> BrokerUsage {
        BrokerUsage {
            directories: self.directories.clone(),
            replicas: self.replicas.iter().map(|(at, replica)| (*at, replica.usage)).collect(),
            rest: self.others,
        }
    }

    /// The sum of all replicas.
    pub fn total(&self) -> Usage {
        self.replicas.values().fold(self.others, |sum, replica| Usage {
            bytes: sum.bytes.saturating_add(replica.usage.bytes),
            write_rate: sum.write_rate.saturating_add(replica.usage.write_rate),
            read_rate: sum.read_rate.saturating_add(replica.usage.read_rate),
        })
    }
}

fn decode_replica(replica: &wire::ReplicaLoad) -> Option<(TopicIdPartition, Replica)> {
    let topic = TopicId(<[u8; 16]>::try_from(&replica.topic_id[..]).ok()?);
    let at = TopicIdPartition { topic, partition: PartitionId(replica.partition) };
    let usage = Usage {
        bytes: replica.local_bytes,
        write_rate: replica.bytes_in_per_second,
        read_rate: replica.bytes_out_per_second,
    };
    Some((at, Replica { usage, log_end: replica.log_end, has_no_room: replica.has_no_room }))
}

/// The replica of a partition on a broker, if the broker's report lists it.
pub fn replica(reports: &LoadReports, broker: BrokerId, at: TopicIdPartition) -> Option<&Replica> {
    reports.get(&broker)?.replicas.get(&at)
}
