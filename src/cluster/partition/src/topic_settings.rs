//! The topic settings that a leader needs for each batch, and those that the log needs ([`log_config`]).

use std::sync::Arc;
use thalweg_log::LogConfig;
use thalweg_metadata::TopicImage;
use thalweg_metadata::mirror::Phase;
use thalweg_proto::ApiError;
use thalweg_types::batch::TimestampType;
use thalweg_types::compression::Compression;
use thalweg_types::config::TopicConfig;
use thalweg_types::internal_topics::DELAYED_TOPIC;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::{ErrorCode, Timestamp};

/// The time after which compaction erases delivered and cancelled records from `__delayed`, and so from backups.
const ERASE_DELAYED_AFTER_MS: i64 = 24 * 60 * 60 * 1_000;

/// The settings that a leader checks a batch against.
#[derive(Debug, Clone, PartialEq)]
pub struct TopicSettings {
    /// `max.message.bytes`: the largest batch that a producer may send, in bytes.
    pub max_message_bytes: usize,
    /// `min.insync.replicas`. `None` stands for the default.
    pub min_insync_replicas: Option<usize>,
    /// `unclean.leader.election.enable`.
    pub allows_unclean_election: bool,
    /// `compression.type`. `None` stands for `producer`: batches stay as they were sent.
    pub compression: Option<Compression>,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`. `None`: any age is allowed.
    pub timestamp_before_max_ms: Option<i64>,
    /// `message.timestamp.after.max.ms`. `None`: any time in the future is allowed.
    pub timestamp_after_max_ms: Option<i64>,
    /// `write.caching`.
    pub write_caching: bool,
    /// Whether `cleanup.policy` contains `compact`. Then records without a key are refused.
    pub keys_required: bool,
    /// What happens with the object store.
    pub tier_mode: TierMode,
    /// Whether the topic is being restored. Its leaders then take only [copied](crate::copy) batches.
    pub is_restoring: bool,
    /// Whether the topic is a mirror that is not promoted. Its leaders take only copied batches too.
    pub is_mirror: bool,
    /// When its copy began, if it is or was a mirror. Its records can be older than that.
    pub mirrored_since: Option<Timestamp>,
    /// Why clients cannot write, if so.
    pub read_only: Option<Arc<str>>,
}

/// What a topic does with the object store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TierMode {
    /// It uploads its closed segments.
    Uploading,
    /// `remote.log.copy.disable`: it uploads nothing for now.
    Paused,
    /// It uploads nothing. What the store has can be read until it expires.
    Off,
    /// It uploads nothing, and gives up what the store has.
    Deleting,
}

impl TierMode {
    /// Whether `remote.storage.enable` is set.
    pub fn is_enabled(self) -> bool {
        matches!(self, TierMode::Uploading | TierMode::Paused)
    }
}

impl From<&TopicConfig> for TopicSettings {
    fn from(config: &TopicConfig) -> TopicSettings {
        TopicSettings {
            max_message_bytes: config.max_message_bytes,
            min_insync_replicas: config.min_insync_replicas,
            allows_unclean_election: config.unclean_leader_election_enable,
            compression: config.compression_type.codec(),
            timestamp_type: config.message_timestamp_type,
            timestamp_before_max_ms: config.message_timestamp_before_max_ms,
            timestamp_after_max_ms: config.message_timestamp_after_max_ms,
            write_caching: config.write_caching,
            keys_required: config.cleanup_policy.compact,
            tier_mode: match config.remote_storage_enable {
                true if config.remote_log_copy_disable => TierMode::Paused,
                true => TierMode::Uploading,
                false if config.remote_log_delete_on_disable => TierMode::Deleting,
                false => TierMode::Off,
            },
            is_restoring: false,
            is_mirror: false,
            mirrored_since: None,
            read_only: None,
        }
    }
}

impl TopicSettings {
    /// The settings of a topic in its present state.
    pub fn of(topic: &TopicImage) -> TopicSettings {
        TopicSettings {
            is_restoring: topic.is_restoring(),
            is_mirror: topic.unpromoted_mirror().is_some(),
            mirrored_since: topic.mirror.as_ref().map(|origin| origin.since),
            read_only: topic.read_only_reason().map(Arc::from),
            ..TopicSettings::from(&*topic.config)
        }
    }

    /// Whether a leader appends batches of earlier epochs, as a follower does.
    pub fn takes_copies(&self) -> bool {
        self.is_restoring || self.is_mirror
    }

    /// Refuses a client's change of the records, if the topic is read-only.
    ///
    /// Errors: `POLICY_VIOLATION`.
    pub fn check_not_read_only(&self) -> Result<(), ApiError> {
        match &self.read_only {
            Some(_) if !self.is_mirror && planted(Bug::FencedSourceTakesWrites) => Ok(()),
            Some(reason) => Err(ApiError::new(ErrorCode::PolicyViolation, &**reason).with_field("topic")),
            None => Ok(()),
        }
    }

    /// Whether a record with this timestamp may be appended at `now`.
    pub fn allows(&self, timestamp: Timestamp, now: Timestamp) -> bool {
        // A record without a timestamp has no age.
        let age = if timestamp == Timestamp::NONE { 0 } else { now.millis_since(timestamp) };
        self.timestamp_before_max_ms.is_none_or(|most| age <= most)
            && self.timestamp_after_max_ms.is_none_or(|most| age.saturating_neg() <= most)
    }
}

/// The settings of the logs of a topic.
pub fn log_config(topic: &TopicImage) -> LogConfig {
    let mut config = LogConfig::from(&*topic.config);
    config.is_mirrored = topic.mirror.is_some();
    // A permit needs the coordinators, and they need the internal topics.
    config.needs_cleaning_permit = !topic.internal;
    if topic.internal && topic.name.as_str() == DELAYED_TOPIC {
        config.max_compaction_lag_ms.get_or_insert(ERASE_DELAYED_AFTER_MS);
    }
    // A mirror deletes records only when its source has.
    if let Some(origin) = topic.unpromoted_mirror() {
        config.retention_ms = None;
        config.retention_bytes = None;
        // A promotion finds the transactions that it has aborted on the disk.
        if let (Phase::Promoting { .. }, Some(limits)) = (&origin.phase, &mut config.local_retention) {
            limits.millis = None;
            limits.bytes = None;
        }
    }
    config
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_metadata::mirror::TopicMirror;
    use thalweg_types::config::Overrides;
    use thalweg_types::{LeaderEpoch, MetadataVersion, TopicId, TopicName};

    fn tiered_mirror(phase: Phase) -> TopicImage {
        let settings =
            [("remote.storage.enable", "true"), ("local.retention.ms", "5"), ("retention.ms", "9")];
        let overrides = Overrides::from(settings.map(|(key, value)| (key.to_owned(), value.to_owned())));
        let origin = TopicMirror {
            mirror: "m".to_owned(),
            source: TopicId([2; 16]),
            can_fence: false,
            since: Timestamp(0),
            caught_up_at: Timestamp(0),
            first_offsets: Vec::new(),
            fork: None,
            phase,
            warnings: Vec::new(),
        };
        TopicImage {
            id: TopicId([1; 16]),
            name: TopicName::new("t").unwrap(),
            partitions: Vec::new(),
            config: Arc::new(TopicConfig::resolve(&overrides).unwrap()),
            overrides: Arc::new(overrides),
            internal: false,
            configured: MetadataVersion(0),
            awaits_offsets: false,
            offsets_recovered: MetadataVersion(0),
            restoring: None,
            mirror: Some(Arc::new(origin)),
        }
    }

    #[test]
    fn a_mirror_deletes_no_record_by_itself_and_no_local_segment_during_its_promotion() {
        for (phase, total, local) in [
            (Phase::Copying, None, Some(5)),
            (Phase::Promoting { epoch: LeaderEpoch(1_000), is_forced: true }, None, None),
            (Phase::Released, Some(9), Some(5)),
        ] {
            let config = log_config(&tiered_mirror(phase));
            assert_eq!((config.retention_ms, config.local_retention.unwrap().millis), (total, local));
        }
    }

    #[test]
    fn internal_topics_are_compacted_without_a_permit() {
        for internal in [false, true] {
            let topic = TopicImage { internal, ..tiered_mirror(Phase::Released) };
            assert_eq!(log_config(&topic).needs_cleaning_permit, !internal);
        }
    }

    #[test]
    fn timestamps_are_checked_against_both_limits() {
        let now = Timestamp(1_000);
        let bounded = TopicSettings {
            timestamp_before_max_ms: Some(100),
            timestamp_after_max_ms: Some(10),
            ..TopicSettings::from(&TopicConfig::default())
        };
        for (at, allowed) in [(899, false), (900, true), (1_010, true), (1_011, false), (i64::MIN, false)] {
            assert_eq!(bounded.allows(Timestamp(at), now), allowed, "{at}");
        }
        let free = TopicSettings { timestamp_before_max_ms: None, timestamp_after_max_ms: None, ..bounded };
        assert!(free.allows(Timestamp(i64::MIN), now) && free.allows(Timestamp(i64::MAX), now));
    }
}
