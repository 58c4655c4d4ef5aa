//! The planner's input besides the image: the brokers' reports, and the times of events. The leading
//! controller keeps them in memory, so all of them may be missing.

use super::History;
use std::collections::BTreeMap;
use std::time::Instant;
use thalweg_types::{BrokerId, TopicIdPartition};

/// Everything that the leading controller knows beyond the metadata. The default is a controller that has
/// just been elected.
#[derive(Debug, Clone, Default)]
pub struct Loads {
    /// The state of each broker. A missing entry is the same as the default.
    pub brokers: BTreeMap<BrokerId, BrokerLoad>,
    /// The time at which a user last chose the replicas of a partition. An entry can be dropped after
    /// [`BalanceLimits::rest`](super::BalanceLimits::rest).
    pub assigned: BTreeMap<TopicIdPartition, Instant>,
    /// For each reassignment in progress, the time at which it began, got another target, or last made
    /// progress. A reassignment without an entry is never regarded as stalled.
    pub progressed: BTreeMap<TopicIdPartition, Instant>,
    /// The [`Plan::history`](super::Plan::history) of the previous plan.
    pub history: History,
}

/// The state of one broker.
#[derive(Debug, Clone, Default)]
pub struct BrokerLoad {
    /// The time since which this controller has seen the broker fenced. `None` if it is not fenced.
    pub down_since: Option<Instant>,
    /// Whether the broker is alive but very slow. It gets neither replicas nor leaderships.
    pub slow: bool,
    /// Whether one of the broker's disks has no room for more records.
    pub has_full_disk: bool,
    /// The broker's latest report. `None` if it has sent none, or if the report is outdated.
    pub usage: Option<BrokerUsage>,
}

/// The disks and the replicas of one broker.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BrokerUsage {
    /// The data directories that work. Directories on the same disk count as one.
    pub directories: Vec<Directory>,
    /// The largest and the busiest replicas.
    pub replicas: Vec<(TopicIdPartition, Usage)>,
    /// The sum of all other replicas.
    pub rest: Usage,
}

/// The disk of a data directory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Directory {
    /// The size of the disk, in bytes.
    pub capacity: u64,
    /// The bytes that the broker can still write.
    pub free: u64,
}

/// The size and the traffic of a replica. The rates are smoothed, and exclude replication.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// The bytes on the local disk. Records that are only in the object store do not count.
    pub bytes: u64,
    /// The bytes per second that clients write. 0 for a follower.
    pub write_rate: u64,
    /// The bytes per second that clients read.
    pub read_rate: u64,
}
