//! Feature levels: what the processes of a cluster may send to each other, similar to KIP-584.
//!
//! ```text
//!   every process   reports the levels that it supports to the leading controller,
//!                   at registration and with each heartbeat
//!   the image       holds the level in force, which can only be raised, by a command
//!   a command       needs a level; below this level the leader refuses the command,
//!                   so that older voters never get a command that they cannot read
//! ```
//! While processes of two versions run side by side, the cluster stays at the level of the older version. The
//! level can be raised when all processes have the new version. The controllers raise it to
//! [`MIN_SERVING_LEVEL`] by themselves, and an operator raises it further.

use crate::{ErrorCode, Refusal};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The newest feature level that this program supports. A feature level guards new commands and changes to
/// the effect of existing commands: a cluster at an older level keeps the older behaviour until all services
/// support the new one.
pub const FEATURE_LEVEL: u16 = 20;

/// The oldest feature level whose metadata this program can read.
pub const OLDEST_FEATURE_LEVEL: u16 = 1;

/// The oldest feature level at which brokers and coordinators serve clients. They wait for it at startup, so
/// their code needs no check of a level up to this one.
pub const MIN_SERVING_LEVEL: u16 = 19;

/// The first feature level at which all leaders require two in-sync replicas of three by default.
pub const MIN_INSYNC_LEVEL: u16 = 20;

/// The first feature level at which the metadata has the balancer's settings, and the brokers that are short of disk
/// space.
pub const BALANCER_LEVEL: u16 = 20;

/// The first feature level at which only its queue gets a redriven job.
pub const HIDDEN_REDRIVE_LEVEL: u16 = 20;

/// The first feature level at which groups can have filters.
pub const FILTER_LEVEL: u16 = 20;

/// The first feature level at which a delayed record can be replaced, and a cancellation frees its message id.
pub const REPLACED_DELAYS_LEVEL: u16 = 20;

/// The first feature level at which a queue can have a filter, priorities and fairness.
pub const QUEUE_SELECTION_LEVEL: u16 = 20;

/// The first feature level at which all brokers decode the records of a read, and know a reader's schema.
pub const DECODING_LEVEL: u16 = 20;

/// From this level on, mirrors carry the state of queues, filters and delayed records. Both clusters need it.
pub const MIRRORED_STATE_LEVEL: u16 = 20;

/// The first feature level at which a topic records its former numbers of partitions.
pub const FORMER_COUNTS_LEVEL: u16 = 20;

// The levels below decide the effect of commands in the Raft logs of earlier releases.

/// The first feature level at which the metadata records leaderships, and the version of a topic's settings.
pub const HISTORY_LEVEL: u16 = 3;

/// The first feature level at which a reassignment can end with the election after a recovery of the
/// metadata.
pub const RECOVERY_ENDS_REASSIGNMENTS_LEVEL: u16 = 4;

/// The first feature level with transactions.
pub const TRANSACTIONS_LEVEL: u16 = 4;

/// The first feature level at which a cluster can have more than 20,000 topics and 100,000 partitions.
pub const LARGE_CLUSTERS_LEVEL: u16 = 5;

/// The first feature level at which producer ids have owners, and with the right `operate`, roles from identity
/// providers and principals with spaces.
pub const OWNERS_LEVEL: u16 = 8;

/// The first feature level that stores all that Kafka accepts: its values of settings, its ids, negative offsets,
/// and groups with members of both protocols.
pub const KAFKA_VALUES_LEVEL: u16 = 12;

/// The first feature level at which topics can keep records in an object store.
pub const TIER_LEVEL: u16 = 14;

/// The first feature level at which brokers decode and validate records, and at which a queue stores who has named its
/// dead-letter topic also if access control is not required.
pub const VALIDATION_LEVEL: u16 = 17;

/// The first feature level with delayed records and conditional writes.
pub const DELAYS_LEVEL: u16 = 18;

/// The first feature level at which the metadata notes that a shard may have lost records, and at which the
/// schema registry remembers permanent deletions and skipped ids.
pub const SHARD_LOSS_LEVEL: u16 = 19;

/// The first feature level at which groups wait for their offsets from the object store.
pub const AWAITED_OFFSETS_LEVEL: u16 = 19;

/// The first feature level at which leaders deduplicate records by their message ids.
pub const MESSAGE_IDS_LEVEL: u16 = 19;

/// The first feature level at which retention can wait for queues.
pub const HELD_RETENTION_LEVEL: u16 = 19;

/// The first feature level at which validation has subject name strategies, and can check JSON Schema's formats.
pub const SUBJECT_STRATEGIES_LEVEL: u16 = 19;

/// The first feature level with restore points.
pub const BACKUP_LEVEL: u16 = 19;

/// The first feature level with mirrors.
pub const MIRROR_LEVEL: u16 = 19;

/// What each level above [`MIN_SERVING_LEVEL`] adds to the one before.
pub const LEVEL_DESCRIPTIONS: [(u16, &str); (FEATURE_LEVEL - MIN_SERVING_LEVEL) as usize] = [(
    MIN_INSYNC_LEVEL,
    "elections rely on the default of two in-sync replicas, so a partition survives the loss of its last in-sync replica; \
     the balancer can be paused and throttled, and new partitions avoid full disks; groups can have filters; \
     only its queue gets a redriven job; topics record their former numbers of partitions; \
     queues can have filters, priorities and fairness; \
     mirrors carry queues, filters, delayed records and deny rules",
)];

/// The feature levels that a process supports, from `min` to `max` inclusive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FeatureLevels {
    /// The oldest level.
    pub min: u16,
    /// The newest level.
    pub max: u16,
}

impl FeatureLevels {
    /// The levels that this program supports.
    pub const SUPPORTED: FeatureLevels = FeatureLevels { min: OLDEST_FEATURE_LEVEL, max: FEATURE_LEVEL };

    /// The levels that a process reports. `None`: the range is invalid.
    pub fn from_reported(min: u32, max: u32) -> Option<FeatureLevels> {
        let levels = FeatureLevels { min: u16::try_from(min).ok()?, max: u16::try_from(max).ok()? };
        (1..=levels.max).contains(&levels.min).then_some(levels)
    }

    /// Whether a process with these levels can be part of a cluster at `level`.
    pub const fn contain(self, level: u16) -> bool {
        self.min <= level && level <= self.max
    }

    /// Refuses a process that cannot be part of a cluster at `level`. `who` names the process, for example
    /// "broker 3".
    pub fn admit(self, who: &str, level: u16) -> Result<(), Refusal> {
        // A cluster that is not initialized has no level.
        if level == 0 || self.contain(level) {
            return Ok(());
        }
        let advice = if level > self.max {
            "it is too old: start it with a newer version of the program"
        } else {
            "the cluster is too old for it: start it with an older version, and raise the level before the next one"
        };
        let message = format!("the cluster is at feature level {level}, {who} supports {self}; {advice}");
        Err(Refusal::field(ErrorCode::IncompatibleFeatureLevel, "feature_levels", message))
    }
}

impl fmt::Display for FeatureLevels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.min == self.max {
            write!(f, "level {}", self.min)
        } else {
            write!(f, "levels {} to {}", self.min, self.max)
        }
    }
}
