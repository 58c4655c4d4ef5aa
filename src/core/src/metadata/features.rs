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
//! level can be raised when all processes have the new version.

use super::command::{BrokerRef, Command, CoordinatorRef, FinalizeFeatureLevel, Refusal, Response};
use super::image::{FEATURE_LEVEL, MetadataImage};
use super::tier::TierChange;
use crate::ErrorCode;
use crate::access::{AccessChange, AccessRestore};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The oldest feature level that this program supports.
pub const OLDEST_FEATURE_LEVEL: u16 = 1;

/// The first feature level at which a leader can hand over a partition that it cannot serve.
pub const HAND_OVER_LEVEL: u16 = 3;

/// The first feature level at which a reassignment can end with the election after a recovery of the
/// metadata.
pub const RECOVERY_ENDS_REASSIGNMENTS_LEVEL: u16 = 4;

/// The first feature level with transactions.
pub const TRANSACTIONS_LEVEL: u16 = 4;

/// The first feature level at which a cluster can have more than 20,000 topics and 100,000 partitions.
pub const LARGE_CLUSTERS_LEVEL: u16 = 5;

/// The first feature level with access rules, roles and tokens.
pub const ACCESS_LEVEL: u16 = 6;

/// The first feature level at which access data is restored from the brokers' saved metadata.
pub const ACCESS_RESTORE_LEVEL: u16 = 7;

/// The first feature level at which producer ids have owners, and with the right `operate`, roles from identity
/// providers and principals with spaces.
pub const OWNERS_LEVEL: u16 = 8;

/// The first feature level with ports for Kafka's protocol, and with its classic groups.
pub const KAFKA_LEVEL: u16 = 9;

/// The first feature level with transactions over Kafka's protocol, with keys for SCRAM, and with the operations
/// that only Kafka has.
pub const SECURE_KAFKA_LEVEL: u16 = 10;

/// The first feature level at which each transaction of a shared epoch is known by the marker before it.
pub const MARKER_HISTORY_LEVEL: u16 = 11;

/// The first feature level that stores all that Kafka accepts: its values of settings, its ids, negative offsets,
/// and groups with members of both protocols.
pub const KAFKA_VALUES_LEVEL: u16 = 12;

/// The first feature level at which producer ids differ from those of other clusters and histories.
pub const DISTINCT_PRODUCER_IDS_LEVEL: u16 = 13;

/// The first feature level at which topics can keep records in an object store.
pub const TIER_LEVEL: u16 = 14;

/// The first feature level with queues.
pub const QUEUES_LEVEL: u16 = 15;

/// The first feature level with the schema registry.
pub const SCHEMAS_LEVEL: u16 = 16;

/// The first feature level at which brokers decode and validate records, and at which a queue stores who has named its
/// dead-letter topic also if access control is not required.
pub const VALIDATION_LEVEL: u16 = 17;

/// The first feature level with delayed records and conditional writes.
pub const DELAYS_LEVEL: u16 = 18;

/// The first feature level at which a credential stores who has issued it.
pub const ISSUERS_LEVEL: u16 = 19;

/// The first feature level at which deleted topics have a grace period.
pub const UNDELETE_LEVEL: u16 = 19;

/// The first feature level at which the metadata notes that a shard may have lost records, and at which the
/// schema registry remembers permanent deletions and skipped ids.
pub const SHARD_LOSS_LEVEL: u16 = 19;

/// The first feature level at which groups wait for their offsets from the object store.
pub const AWAITED_OFFSETS_LEVEL: u16 = 19;

/// The first feature level at which leaders deduplicate records by their message ids.
pub const MESSAGE_IDS_LEVEL: u16 = 19;

/// The first feature level at which queues can be paused, have a job timeout and snoozes, and store their
/// totals and the ids of earlier locks.
pub const JOB_CONTROL_LEVEL: u16 = 19;

/// The first feature level at which queues store what has become of their dead letters.
pub const REDRIVE_LEVEL: u16 = 19;

/// The first feature level at which delayed records can be rescheduled, and at which the delay headers work
/// outside of Kafka's protocol.
pub const RESCHEDULE_LEVEL: u16 = 19;

/// The first feature level at which retention can wait for queues.
pub const HELD_RETENTION_LEVEL: u16 = 19;

/// The first feature level at which ConfigureQueue can add topics to a queue.
pub const QUEUE_TOPICS_LEVEL: u16 = 19;

/// The first feature level at which all coordinators can tell a broker of locks that are not durable yet.
pub const LOCK_PREVIEW_LEVEL: u16 = 19;

/// The first feature level at which validation has subject name strategies, and can check JSON Schema's formats.
pub const SUBJECT_STRATEGIES_LEVEL: u16 = 19;
/// The first feature level with restore points.
pub const BACKUP_LEVEL: u16 = 19;

/// The first feature level with mirrors.
pub const MIRROR_LEVEL: u16 = 19;

/// The first feature level at which all leaders require two in-sync replicas of three by default.
pub const MIN_INSYNC_LEVEL: u16 = 20;

/// What each level adds to the one before, starting with level 1.
pub const LEVEL_DESCRIPTIONS: [&str; FEATURE_LEVEL as usize] = [
    "all features of 0.1.0 before levels could be raised",
    "coordinators can be unregistered, and the lease of a single shard renewed",
    "a leader that cannot serve a partition hands it over; metadata that went back in time is noticed, and topics are restored from what \
     brokers have",
    "producers can use transactions",
    "a cluster can have 200,000 topics and 1,000,000 partitions instead of 20,000 and 100,000",
    "access rules, roles, tokens, passwords and quotas",
    "access rules, roles, tokens, passwords and quotas are restored from what brokers have",
    "producer ids belong to a principal; the right to operate; groups of identity providers as roles; names with spaces",
    "brokers can have a port for Kafka's protocol",
    "transactions over Kafka's protocol; passwords for SCRAM; rules with the operations that only Kafka has",
    "transactions of Kafka's older protocol keep their own outcome if a marker is lost",
    "all of Kafka's values of topic settings; long ids, negative offsets and groups with both protocols on Kafka's port",
    "producer ids differ from those of other clusters, and of a cluster's lost history",
    "topics can keep their old records in an object store",
    "topics can be read as queues",
    "the schema registry, and access rules for its subjects",
    "records are validated against schemas; a dead-letter topic needs its rights as soon as access control is required",
    "records can be delayed, and a write can expect an offset",
    "backups; mirrors; a credential stores who has issued it; message ids; groups wait for their saved offsets; deleted topics can be undeleted; retention can wait for queues; a lost schema registry is restored; delayed records can be rescheduled; dead jobs can be redriven and discarded; queues have pauses, snoozes, job timeouts and totals",
    "elections rely on the default of two in-sync replicas, so a partition survives the loss of its last in-sync replica",
];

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
    /// The levels of a process that reports none: its version only knows level 1.
    pub const NOT_REPORTED: FeatureLevels = FeatureLevels { min: 1, max: 1 };

    /// The levels that a process reports. 0 and 0 mean that it reports none. `None`: the range is invalid.
    pub fn from_reported(min: u32, max: u32) -> Option<FeatureLevels> {
        match (u16::try_from(min).ok()?, u16::try_from(max).ok()?) {
            (0, 0) => Some(FeatureLevels::NOT_REPORTED),
            (min, max) if min >= 1 && min <= max => Some(FeatureLevels { min, max }),
            _ => None,
        }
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

impl Command {
    /// The first feature level with this command. Older programs cannot read the command.
    pub fn needs_level(&self) -> u16 {
        match self {
            Command::RegisterBroker(broker) if !broker.kafka_endpoints.is_empty() => KAFKA_LEVEL,
            Command::InitCluster(_)
            | Command::RegisterBroker(_)
            | Command::FenceBroker(_)
            | Command::UnfenceBroker(_)
            | Command::BeginControlledShutdown(_)
            | Command::UnregisterBroker(_)
            | Command::CreateTopic(_)
            | Command::DeleteTopic(_)
            | Command::CreatePartitions(_)
            | Command::AlterTopicConfig(_)
            | Command::AllocateProducerIds(_)
            | Command::AlterPartition(_)
            | Command::AlterPartitions(_)
            | Command::ElectLeaders(_)
            | Command::ReassignPartitions(_)
            | Command::DrainBroker(_)
            | Command::PutController(_)
            | Command::RemoveController(_)
            | Command::RegisterCoordinator(_)
            | Command::FenceCoordinator(_)
            | Command::BeginCoordinatorShutdown(_) => 1,
            Command::RenewShardLease(command) if command.above.get() > 0 => TRANSACTIONS_LEVEL,
            Command::UnregisterCoordinator(_) | Command::RenewShardLease(_) => 2,
            Command::BeginLeadership(_) | Command::Recovery(_) => 3,
            Command::HandOverPartitions(_) => HAND_OVER_LEVEL,
            Command::ChangeAccess(changes) | Command::RestoreAccess(AccessRestore::Part { changes, .. })
                if changes.iter().any(AccessChange::has_issuer) =>
            {
                ISSUERS_LEVEL
            }
            Command::ChangeAccess(changes) | Command::RestoreAccess(AccessRestore::Part { changes, .. })
                if changes.iter().any(AccessChange::is_for_subjects) =>
            {
                SCHEMAS_LEVEL
            }
            Command::ChangeAccess(changes) | Command::RestoreAccess(AccessRestore::Part { changes, .. })
                if changes.iter().any(AccessChange::is_for_kafka) =>
            {
                SECURE_KAFKA_LEVEL
            }
            Command::ChangeAccess(changes) | Command::RestoreAccess(AccessRestore::Part { changes, .. })
                if !changes.iter().all(AccessChange::is_plain) =>
            {
                OWNERS_LEVEL
            }
            Command::ChangeAccess(_) => ACCESS_LEVEL,
            Command::SkipProducerIds(_) => DISTINCT_PRODUCER_IDS_LEVEL,
            Command::Tier(TierChange::OffsetsRestored(_) | TierChange::OffsetsRecovered { .. }) => {
                AWAITED_OFFSETS_LEVEL
            }
            Command::Tier(TierChange::RecordsDropped(_)) => SHARD_LOSS_LEVEL,
            Command::Tier(_) => TIER_LEVEL,
            Command::Deletion(_) => UNDELETE_LEVEL,
            Command::Backup(_) => BACKUP_LEVEL,
            Command::Mirror(_) => MIRROR_LEVEL,
            Command::RestoreAccess(_) => ACCESS_RESTORE_LEVEL,
            // This command comes before the level that it sets. The proposer has checked that every process
            // supports that level.
            Command::FinalizeFeatureLevel(_) => 1,
        }
    }

    /// Refuses a command that needs a higher level than the one in force.
    ///
    /// Errors: `INCOMPATIBLE_FEATURE_LEVEL`.
    pub fn check_level(&self, level: u16) -> Result<(), Refusal> {
        let needed = self.needs_level();
        // A cluster that is not initialized has no level.
        if level == 0 || needed <= level {
            return Ok(());
        }
        let message = format!(
            "this needs feature level {needed}, and the cluster is at level {level}; when every process is new enough, raise it: \
             thalweg cluster features upgrade"
        );
        Err(Refusal::new(ErrorCode::IncompatibleFeatureLevel, message))
    }
}

/// The command that raises the level. It names all processes of `image`. If another process registers before
/// the command is applied, the command fails.
pub fn finalize(image: &MetadataImage, level: u16) -> Command {
    let brokers = image.brokers().map(|broker| BrokerRef { id: broker.id, epoch: broker.epoch });
    let coordinators = image.coordinators().filter(|one| !one.fenced);
    let coordinators = coordinators.map(|one| CoordinatorRef { id: one.id, epoch: one.epoch });
    Command::FinalizeFeatureLevel(FinalizeFeatureLevel {
        level,
        brokers: brokers.collect(),
        coordinators: coordinators.collect(),
    })
}

pub(super) fn apply_level(
    image: &mut MetadataImage,
    command: &FinalizeFeatureLevel,
) -> Result<Response, Refusal> {
    let FinalizeFeatureLevel { level, brokers, coordinators } = command;
    check_upgrade(image.feature_level, *level)?;
    if *level == image.feature_level {
        return Ok(Response::Done);
    }
    let Command::FinalizeFeatureLevel(now) = finalize(image, *level) else { return Ok(Response::Done) };
    let unseen =
        now.brokers.iter().find(|broker| !brokers.contains(broker)).map(|one| format!("broker {}", one.id));
    let unseen = unseen.or_else(|| {
        let one = now.coordinators.iter().find(|one| !coordinators.contains(one))?;
        Some(format!("coordinator {}", one.id))
    });
    if let Some(who) = unseen {
        let message = format!("{who} has registered since the supported levels were checked; try again");
        return Err(Refusal::new(ErrorCode::IncompatibleFeatureLevel, message));
    }
    image.feature_level = *level;
    Ok(Response::Done)
}

/// Checks whether this program can raise a cluster from level `from` to level `to`. Only compares the
/// numbers.
///
/// Errors: `INCOMPATIBLE_FEATURE_LEVEL`.
pub fn check_upgrade(from: u16, to: u16) -> Result<(), Refusal> {
    let refuse = |message: String| Err(Refusal::field(ErrorCode::IncompatibleFeatureLevel, "level", message));
    if to < from {
        return refuse(format!(
            "the cluster is at feature level {from}; a level is never lowered, because the metadata may already depend on it"
        ));
    }
    if to > FEATURE_LEVEL {
        return refuse(format!(
            "feature level {to} is not known here, only levels up to {FEATURE_LEVEL}; install a newer version first"
        ));
    }
    Ok(())
}
