//! The configuration of topics: the catalogue of keys, the validated settings of a topic, and the typed
//! result.

pub mod catalogue;
mod error;
#[cfg(test)]
mod tests;
mod units;
mod validation;
mod value;
mod without_effect;

pub use catalogue::{CATALOGUE, ConfigKey, OTHER_NAMES};
pub use error::ConfigError;
pub(crate) use error::echo;
pub(crate) use units::number_with_unit;
pub use units::{expand_unit, with_unit};
pub use validation::{SchemaValidation, SubjectStrategy};
pub(crate) use value::Value;
pub use value::{Allowed, Kind, MAX_VALUE_LEN, Unit};
pub use without_effect::{OF_KAFKA_3, WITHOUT_EFFECT};

use crate::batch::TimestampType;
use crate::compression::Compression;
use crate::feature_level::{
    BACKUP_LEVEL, DELAYS_LEVEL, FORMER_COUNTS_LEVEL, HELD_RETENTION_LEVEL, KAFKA_VALUES_LEVEL,
    MESSAGE_IDS_LEVEL, MIRROR_LEVEL, SUBJECT_STRATEGIES_LEVEL, TIER_LEVEL, VALIDATION_LEVEL,
};
use crate::group::GroupId;
use crate::limits::MAX_REPLICATION_FACTOR;
use crate::partitioner::FORMER_COUNTS;
use crate::successor::{REPLACED_BY, Successor};
use std::collections::BTreeMap;

/// The settings of one topic: keys and values as text. Keys that are not in the map have their defaults.
pub type Overrides = BTreeMap<String, String>;

/// `compression.type`: the codec in which a topic's batches are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TopicCompression {
    /// The codec that the producer used.
    #[default]
    Producer,
    /// This codec. Batches with another codec are compressed again.
    Codec(Compression),
}

impl TopicCompression {
    /// The required codec of batches; `None` if every codec is accepted.
    pub const fn codec(self) -> Option<Compression> {
        match self {
            TopicCompression::Producer => None,
            TopicCompression::Codec(codec) => Some(codec),
        }
    }

    fn from_word(word: &str) -> TopicCompression {
        match word {
            "uncompressed" => TopicCompression::Codec(Compression::None),
            "gzip" => TopicCompression::Codec(Compression::Gzip),
            "snappy" => TopicCompression::Codec(Compression::Snappy),
            "lz4" => TopicCompression::Codec(Compression::Lz4),
            "zstd" => TopicCompression::Codec(Compression::Zstd),
            _ => TopicCompression::Producer,
        }
    }
}

/// `cleanup.policy`: what happens to old records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// Whether only the last record of each key is kept.
    pub compact: bool,
    /// Whether old segments are deleted by retention.
    pub delete: bool,
}

impl Default for CleanupPolicy {
    fn default() -> Self {
        CleanupPolicy { compact: false, delete: true }
    }
}

impl CleanupPolicy {
    fn from_word(word: &str) -> CleanupPolicy {
        match word {
            "compact" => CleanupPolicy { compact: true, delete: false },
            "compact,delete" => CleanupPolicy { compact: true, delete: true },
            "" => CleanupPolicy { compact: false, delete: false },
            _ => CleanupPolicy::default(),
        }
    }
}

/// `local.retention.ms` or `local.retention.bytes`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LocalLimit {
    /// The limit of the whole partition.
    AsTotal,
    /// No limit.
    Unlimited,
    /// This limit. It is not negative.
    Of(i64),
}

impl LocalLimit {
    fn of(number: i64) -> LocalLimit {
        match number {
            0.. => LocalLimit::Of(number),
            -1 => LocalLimit::Unlimited,
            _ => LocalLimit::AsTotal,
        }
    }

    /// The limit, if that of the whole partition is `total`. `None`: no limit.
    pub fn or_total<T: TryFrom<i64>>(self, total: Option<T>) -> Option<T> {
        match self {
            LocalLimit::AsTotal => total,
            LocalLimit::Unlimited => None,
            LocalLimit::Of(limit) => limit.try_into().ok(),
        }
    }
}

/// The complete configuration of a topic: each key has the topic's value or its default. The catalogue
/// describes the keys. `None` means "no limit" or "never", as in Kafka. Times are in milliseconds, sizes in
/// bytes.
#[derive(Debug, Clone, PartialEq)]
pub struct TopicConfig {
    /// `backup.enable`.
    pub backup_enable: bool,
    /// `cleanup.policy`. Default `delete`.
    pub cleanup_policy: CleanupPolicy,
    /// `compression.type`. Default: the codec of the producer.
    pub compression_type: TopicCompression,
    /// `dedup.window.ms`. Default one hour.
    pub dedup_window_ms: i64,
    /// `delay.header.enable`. Default false.
    pub delay_header_enable: bool,
    /// `delay.max.bytes`. Default 10 GiB.
    pub delay_max_bytes: u64,
    /// `delay.max.rate`. Default 50,000 records a second.
    pub delay_max_rate: u64,
    /// `delay.max.records`. Default 10,000,000.
    pub delay_max_records: u64,
    /// `delete.retention.ms`. Default one day.
    pub delete_retention_ms: i64,
    /// `file.delete.delay.ms`. Default one minute.
    pub file_delete_delay_ms: i64,
    /// `flush.messages`. Default `None`.
    pub flush_messages: Option<u64>,
    /// `flush.ms`. Default `None`.
    pub flush_ms: Option<i64>,
    /// `former.partition.counts`. Default: none.
    pub former_partition_counts: Vec<usize>,
    /// `index.interval.bytes`. Default 4096.
    pub index_interval_bytes: u64,
    /// `key.schema.validation`. Default `off`.
    pub key_schema_validation: SchemaValidation,
    /// `key.subject.name.strategy`. Default `topic`.
    pub key_subject_strategy: SubjectStrategy,
    /// `local.retention.bytes`. Default: as `retention.bytes`.
    pub local_retention_bytes: LocalLimit,
    /// `local.retention.ms`. Default: as `retention.ms`.
    pub local_retention_ms: LocalLimit,
    /// `max.compaction.lag.ms`. Default `None`.
    pub max_compaction_lag_ms: Option<i64>,
    /// `max.message.bytes`: the maximum size of a batch as it is sent. Default 1,048,588.
    pub max_message_bytes: usize,
    /// `message.timestamp.after.max.ms`. Default one hour.
    pub message_timestamp_after_max_ms: Option<i64>,
    /// `message.timestamp.before.max.ms`. Default `None`.
    pub message_timestamp_before_max_ms: Option<i64>,
    /// `message.timestamp.type`. Default: the producer's time.
    pub message_timestamp_type: TimestampType,
    /// `min.cleanable.dirty.ratio`. Default 0.5.
    pub min_cleanable_dirty_ratio: f64,
    /// `min.compaction.lag.ms`. Default 0.
    pub min_compaction_lag_ms: i64,
    /// `min.insync.replicas`. Default `None`: it [depends on the replicas](crate::replication::default_min_insync).
    pub min_insync_replicas: Option<usize>,
    /// `preallocate`. Default false.
    pub preallocate: bool,
    /// `remote.log.copy.disable`. Default false.
    pub remote_log_copy_disable: bool,
    /// `remote.log.delete.on.disable`. Default false.
    pub remote_log_delete_on_disable: bool,
    /// `remote.max.lag.ms`. Default one hour.
    pub remote_max_lag_ms: i64,
    /// `remote.storage.enable`. Default false.
    pub remote_storage_enable: bool,
    /// `mirror.replaced.by`. Default `None`.
    pub replaced_by: Option<Successor>,
    /// `retention.bytes`: the maximum size of a partition. Default `None`.
    pub retention_bytes: Option<u64>,
    /// `retention.ms`. Default 7 days.
    pub retention_ms: Option<i64>,
    /// `retention.queues`: the queues for which retention waits before they read the topic. Default: none.
    pub retention_queues: Vec<GroupId>,
    /// `retention.queues.max.bytes`. Default 10 GiB.
    pub retention_queues_max_bytes: u64,
    /// `schema.validation.formats`. Default `false`.
    pub schema_validation_formats: bool,
    /// `segment.bytes`. Default 1 GiB.
    pub segment_bytes: u64,
    /// `segment.index.bytes`. Default 10 MiB.
    pub segment_index_bytes: u64,
    /// `segment.jitter.ms`. Default 0.
    pub segment_jitter_ms: i64,
    /// `segment.ms`. Default 7 days.
    pub segment_ms: i64,
    /// `unclean.leader.election.enable`. Default false.
    pub unclean_leader_election_enable: bool,
    /// `value.schema.validation`. Default `off`.
    pub value_schema_validation: SchemaValidation,
    /// `value.subject.name.strategy`. Default `topic`.
    pub value_subject_strategy: SubjectStrategy,
    /// `write.caching`. Default false: acks=all waits for fsync.
    pub write_caching: bool,
}

// The ratio is a number from 0 to 1, so it always equals itself.
impl Eq for TopicConfig {}

impl Default for TopicConfig {
    fn default() -> Self {
        const MINUTE_MS: i64 = 60_000;
        const HOUR_MS: i64 = 60 * MINUTE_MS;
        const DAY_MS: i64 = 24 * HOUR_MS;
        TopicConfig {
            backup_enable: true,
            cleanup_policy: CleanupPolicy::default(),
            compression_type: TopicCompression::Producer,
            dedup_window_ms: 3_600_000,
            delay_header_enable: false,
            delay_max_bytes: 10 << 30,
            delay_max_rate: 50_000,
            delay_max_records: 10_000_000,
            delete_retention_ms: DAY_MS,
            file_delete_delay_ms: MINUTE_MS,
            flush_messages: None,
            flush_ms: None,
            former_partition_counts: Vec::new(),
            index_interval_bytes: 4096,
            key_schema_validation: SchemaValidation::Off,
            key_subject_strategy: SubjectStrategy::Topic,
            local_retention_bytes: LocalLimit::AsTotal,
            local_retention_ms: LocalLimit::AsTotal,
            max_compaction_lag_ms: None,
            max_message_bytes: 1_048_588,
            message_timestamp_after_max_ms: Some(HOUR_MS),
            message_timestamp_before_max_ms: None,
            message_timestamp_type: TimestampType::CreateTime,
            min_cleanable_dirty_ratio: 0.5,
            min_compaction_lag_ms: 0,
            min_insync_replicas: None,
            preallocate: false,
            remote_log_copy_disable: false,
            remote_log_delete_on_disable: false,
            remote_max_lag_ms: HOUR_MS,
            remote_storage_enable: false,
            replaced_by: None,
            retention_bytes: None,
            retention_ms: Some(7 * DAY_MS),
            retention_queues: Vec::new(),
            retention_queues_max_bytes: 10 << 30,
            schema_validation_formats: false,
            segment_bytes: 1 << 30,
            segment_index_bytes: 10 << 20,
            segment_jitter_ms: 0,
            segment_ms: 7 * DAY_MS,
            unclean_leader_election_enable: false,
            value_schema_validation: SchemaValidation::Off,
            value_subject_strategy: SubjectStrategy::Topic,
            write_caching: false,
        }
    }
}

impl TopicConfig {
    /// The configuration that results from these settings. Fails with the first invalid key, in the order of
    /// the keys.
    pub fn resolve(overrides: &Overrides) -> Result<TopicConfig, ConfigError> {
        let mut config = TopicConfig::default();
        for (key, given) in overrides {
            let key = ConfigKey::find(key).ok_or_else(|| ConfigError::unknown(key))?;
            (key.set)(&mut config, key.kind.parse(key.name, key.unit, given)?);
        }
        config.check_conflicts()?;
        Ok(config)
    }

    /// Like [`TopicConfig::resolve`], but ignores settings that this version does not know or allow. Used for
    /// metadata that another version wrote, which must stay readable.
    pub fn resolve_lossy(overrides: &Overrides) -> TopicConfig {
        let mut config = TopicConfig::default();
        for (key, given) in overrides {
            if let Some(key) = ConfigKey::find(key)
                && let Ok(value) = key.kind.parse(key.name, key.unit, given)
            {
                (key.set)(&mut config, value);
            }
        }
        config
    }

    fn check_remote_storage(&self) -> Result<(), ConfigError> {
        if self.cleanup_policy.compact {
            return Err(ConfigError::CompactedInStore);
        }
        let bytes = self.retention_bytes.and_then(|bytes| i64::try_from(bytes).ok());
        for (key, local, limit_key, total) in [
            ("local.retention.ms", self.local_retention_ms, "retention.ms", self.retention_ms),
            ("local.retention.bytes", self.local_retention_bytes, "retention.bytes", bytes),
        ] {
            if let (LocalLimit::Of(value), Some(limit)) = (local, total)
                && value > limit
            {
                return Err(ConfigError::Conflict { key, value, limit_key, limit });
            }
        }
        Ok(())
    }

    fn check_conflicts(&self) -> Result<(), ConfigError> {
        if self.remote_storage_enable {
            self.check_remote_storage()?;
        }
        if self.cleanup_policy.compact && !self.retention_queues.is_empty() {
            return Err(ConfigError::CompactedWithQueues);
        }
        match self.max_compaction_lag_ms {
            Some(limit) if self.min_compaction_lag_ms > limit => Err(ConfigError::Conflict {
                key: "min.compaction.lag.ms",
                value: self.min_compaction_lag_ms,
                limit_key: "max.compaction.lag.ms",
                limit,
            }),
            _ => Ok(()),
        }
    }
}

/// Checks a setting and returns its value in the normalized form in which it is stored (`TRUE` becomes
/// `true`, `007` becomes `7`).
pub fn normalize(key: &str, given: &str) -> Result<String, ConfigError> {
    let key = ConfigKey::find(key).ok_or_else(|| ConfigError::unknown(key))?;
    key.kind.parse(key.name, key.unit, given).map(|value| value.to_string())
}

/// The first feature level whose programs all accept this normalized setting.
pub fn level_of(key: &str, value: &str) -> u16 {
    let is_outside = |min, max| value.parse::<i64>().is_ok_and(|number| !(min..=max).contains(&number));
    let is_value_of_kafka = match key {
        "remote.storage.enable" if value == "true" => return TIER_LEVEL,
        "cleanup.policy" => value.is_empty(),
        "max.message.bytes" => is_outside(68, catalogue::MAX_MESSAGE_BYTES),
        "min.insync.replicas" => is_outside(1, MAX_REPLICATION_FACTOR as i64),
        "retention.bytes" => is_outside(-1, i64::MAX),
        "segment.index.bytes" => is_outside(catalogue::MIN_INDEX_BYTES, i64::MAX),
        _ => false,
    };
    if is_value_of_kafka { KAFKA_VALUES_LEVEL } else { level_of_key(key) }
}

/// The first feature level whose programs all know this key.
pub fn level_of_key(key: &str) -> u16 {
    match key {
        "backup.enable" => BACKUP_LEVEL,
        REPLACED_BY => MIRROR_LEVEL,
        FORMER_COUNTS => FORMER_COUNTS_LEVEL,
        "remote.max.lag.ms" => TIER_LEVEL,
        _ if key.starts_with("retention.queues") => HELD_RETENTION_LEVEL,
        "dedup.window.ms" => MESSAGE_IDS_LEVEL,
        _ if key.starts_with("delay.") => DELAYS_LEVEL,
        "schema.validation.formats" => SUBJECT_STRATEGIES_LEVEL,
        _ if key.ends_with(".subject.name.strategy") => SUBJECT_STRATEGIES_LEVEL,
        _ if key.ends_with(".validation") => VALIDATION_LEVEL,
        _ if key.starts_with("remote.") || key.starts_with("local.") => KAFKA_VALUES_LEVEL,
        _ if WITHOUT_EFFECT.iter().any(|one| one.name == key) => KAFKA_VALUES_LEVEL,
        _ => 1,
    }
}

/// The keys that describe a topic with these settings: the catalogue, and the other keys that are set.
pub fn described_keys(overrides: &Overrides) -> impl Iterator<Item = &'static ConfigKey> {
    CATALOGUE
        .iter()
        .chain(WITHOUT_EFFECT.iter().chain(OTHER_NAMES).filter(|key| overrides.contains_key(key.name)))
}
