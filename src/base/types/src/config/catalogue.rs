//! All configuration keys of topics. Names, defaults and limits are those of Kafka; `write.caching`,
//! `remote.max.lag.ms` and the validation are specific to Thalweg.

use super::value::{Kind, Unit, Value};
use super::without_effect::WITHOUT_EFFECT;
use super::{CleanupPolicy, LocalLimit, TopicCompression, TopicConfig};
use crate::batch::TimestampType;
use crate::replication::default_min_insync;
use crate::successor::Successor;

/// The maximum for sizes that files and the protocol store as signed 32-bit numbers.
pub(super) const MAX_I32: i64 = i32::MAX as i64;

/// The minimum of `segment.bytes`, as in Kafka: 1 MiB.
pub const MIN_SEGMENT_BYTES: i64 = 1 << 20;

/// The largest batch, whatever `max.message.bytes` says: 64 MiB. Thalweg holds whole batches in memory.
pub const MAX_MESSAGE_BYTES: i64 = 64 << 20;

/// The smallest index, whatever `segment.index.bytes` says: one entry of the time index.
pub(super) const MIN_INDEX_BYTES: i64 = 12;

/// A key of the catalogue.
#[derive(Debug)]
pub struct ConfigKey {
    /// The name of the key, as in Kafka.
    pub name: &'static str,
    /// The allowed values.
    pub kind: Kind,
    /// The unit of the value.
    pub unit: Unit,
    /// The default value as text.
    pub default: &'static str,
    /// The description, in one or two sentences.
    pub doc: &'static str,
    /// Stores a validated value in the field for this key.
    pub(super) set: fn(&mut TopicConfig, Value),
}

impl ConfigKey {
    /// The key with this name.
    pub fn find(name: &str) -> Option<&'static ConfigKey> {
        CATALOGUE.iter().chain(WITHOUT_EFFECT).chain(OTHER_NAMES).find(|key| key.name == name)
    }

    /// The default value for a topic with this replication factor.
    pub fn default_for(&self, replicas: usize) -> String {
        match self.name {
            "min.insync.replicas" => default_min_insync(replicas).to_string(),
            _ => self.default.to_owned(),
        }
    }
}

pub(super) const fn at_least(min: i64) -> Kind {
    Kind::Int { min, max: i64::MAX, minus_one: None }
}

pub(super) const fn between(min: i64, max: i64) -> Kind {
    Kind::Int { min, max, minus_one: None }
}

const fn or_minus_one(min: i64, minus_one: &'static str) -> Kind {
    Kind::Int { min, max: i64::MAX, minus_one: Some(minus_one) }
}

/// Kafka uses `i64::MAX` for "never".
fn unless_never(number: i64) -> Option<i64> {
    (number != i64::MAX).then_some(number)
}

/// Kafka uses `-1` for "no limit".
fn unless_negative(number: i64) -> Option<i64> {
    (number >= 0).then_some(number)
}

const VALIDATION: Kind = Kind::Choice(&["off", "id", "full"]);
const STRATEGY: Kind = Kind::Choice(&["topic", "record", "topic-record"]);
/// The strategies as Redpanda and Confluent name them.
const STRATEGY_CLASS: Kind = Kind::Choice(&[
    "TopicNameStrategy",
    "RecordNameStrategy",
    "TopicRecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicNameStrategy",
    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
]);

/// The names that Confluent and Redpanda have for the validation. They are not described unless they are set.
pub static OTHER_NAMES: &[ConfigKey] = &[
    for_keys("confluent.key.schema.validation"),
    for_values("confluent.value.schema.validation"),
    for_keys("redpanda.key.schema.id.validation"),
    for_values("redpanda.value.schema.id.validation"),
    key_strategy("confluent.key.subject.name.strategy"),
    value_strategy("confluent.value.subject.name.strategy"),
    key_strategy("redpanda.key.subject.name.strategy"),
    value_strategy("redpanda.value.subject.name.strategy"),
];

const fn for_keys(name: &'static str) -> ConfigKey {
    let doc = "If true, the same as key.schema.validation=id.";
    let set = |config: &mut TopicConfig, value: Value| config.key_schema_validation.raise(&value.to_string());
    ConfigKey { name, kind: Kind::Bool, unit: Unit::None, default: "false", doc, set }
}

const fn for_values(name: &'static str) -> ConfigKey {
    let set =
        |config: &mut TopicConfig, value: Value| config.value_schema_validation.raise(&value.to_string());
    ConfigKey { doc: "If true, the same as value.schema.validation=id.", set, ..for_keys(name) }
}

const fn key_strategy(name: &'static str) -> ConfigKey {
    let doc = "Another name for key.subject.name.strategy.";
    let set = |config: &mut TopicConfig, value: Value| config.key_subject_strategy.raise(&value.to_string());
    ConfigKey { name, kind: STRATEGY_CLASS, unit: Unit::None, default: "TopicNameStrategy", doc, set }
}

const fn value_strategy(name: &'static str) -> ConfigKey {
    let set =
        |config: &mut TopicConfig, value: Value| config.value_subject_strategy.raise(&value.to_string());
    ConfigKey { doc: "Another name for value.subject.name.strategy.", set, ..key_strategy(name) }
}

macro_rules! catalogue {
    ($( $name:literal $kind:expr, $unit:ident, $default:literal, $variant:ident($value:ident) => $config:ident $set:block, $doc:literal; )*) => {
        /// All keys, ordered by name.
        pub static CATALOGUE: &[ConfigKey] = &[$(
            ConfigKey {
                name: $name,
                kind: $kind,
                unit: Unit::$unit,
                default: $default,
                doc: $doc,
                // `kind` determines the variant, so other variants cannot occur here. A test sets every key.
                set: |$config, value| if let Value::$variant($value) = value { $set },
            },
        )*];
    };
}

catalogue! {
    "backup.enable" Kind::Bool, None, "true",
        Bool(flag) => config { config.backup_enable = flag },
        "Whether restore points have the topic's records. If false, a restore creates the topic with its settings, and without records.";
    "cleanup.policy" Kind::CleanupPolicy, None, "delete",
        Word(word) => config { config.cleanup_policy = CleanupPolicy::from_word(word) },
        "What happens to old records. \"delete\" deletes whole segments when retention.ms or retention.bytes is reached. \"compact\" keeps the last record of each key, and refuses records without a key. \"compact,delete\" does both, and an empty value keeps all records.";
    "compression.type" Kind::Choice(&["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]), None, "producer",
        Word(word) => config { config.compression_type = TopicCompression::from_word(word) },
        "The codec in which batches are stored. \"producer\" keeps the codec of the producer. With any other value, the leader compresses batches again that have another codec.";
    "dedup.window.ms" at_least(0), Milliseconds, "3600000",
        Int(number) => config { config.dedup_window_ms = number },
        "How long a partition remembers a message id. A record that repeats it within this time is acknowledged and not stored. 0 stores all repeats.";
    "delay.header.enable" Kind::Bool, None, "false",
        Bool(flag) => config { config.delay_header_enable = flag },
        "Whether producers can delay a record with the header thalweg-delay or thalweg-deliver-at. Otherwise these headers have no meaning. A write with its own delay option does not need this.";
    "delay.max.bytes" at_least(0), Bytes, "10737418240",
        Int(number) => config { config.delay_max_bytes = number as u64 },
        "The most bytes of delayed records that may wait for one partition. A record counts without compression, and with about 90 bytes more.";
    "delay.max.rate" at_least(1), Records, "50000",
        Int(number) => config { config.delay_max_rate = number as u64 },
        "The most delayed records that one partition gets in a second, for example after an outage.";
    "delay.max.records" at_least(0), Records, "10000000",
        Int(number) => config { config.delay_max_records = number as u64 },
        "The most delayed records that may wait for one partition. 0 refuses all.";
    "delete.retention.ms" at_least(0), Milliseconds, "86400000",
        Int(number) => config { config.delete_retention_ms = number },
        "How long a compacted log keeps the tombstone of a deleted key (a record without a value) after the compaction, so that readers can see it. It stays longer if a consumer group has not read it.";
    "file.delete.delay.ms" at_least(0), Milliseconds, "60000",
        Int(number) => config { config.file_delete_delay_ms = number },
        "How long the files of deleted segments and partitions stay on disk under another name before they are removed.";
    "flush.messages" at_least(1), Records, "9223372036854775807",
        Int(number) => config { config.flush_messages = unless_never(number).map(|number| number as u64) },
        "With write.caching, fsync after this many records. The default disables this rule. Without write.caching, every acks=all append is fsynced anyway.";
    "flush.ms" at_least(0), Milliseconds, "9223372036854775807",
        Int(number) => config { config.flush_ms = unless_never(number) },
        "With write.caching, fsync when the oldest record that is not on disk yet has this age. The default disables this rule.";
    "former.partition.counts" Kind::Counts, None, "",
        Counts(counts) => config { config.former_partition_counts = counts },
        "The numbers of partitions that the topic had before it grew, the oldest first. The cluster sets it. While it is set, compaction keeps all tombstones, because they may hide a value in another partition. Tables need it.";
    "index.interval.bytes" between(0, MAX_I32), Bytes, "4096",
        Int(number) => config { config.index_interval_bytes = number as u64 },
        "The number of log bytes between two entries of the offset index. A lower value makes lookups more exact and the index larger.";
    "key.schema.validation" VALIDATION, None, "off",
        Word(word) => config { config.key_schema_validation.raise(word) },
        "Like value.schema.validation, for keys.";
    "key.subject.name.strategy" STRATEGY, None, "topic",
        Word(word) => config { config.key_subject_strategy.raise(word) },
        "Like value.subject.name.strategy, for keys and TOPIC-key.";
    "local.retention.bytes" at_least(-2), Bytes, "-2",
        Int(number) => config { config.local_retention_bytes = LocalLimit::of(number) },
        "With remote.storage.enable, the maximum size of a partition on a broker's disk. Only uploaded segments are deleted for it. -2 takes retention.bytes, and -1 sets no limit.";
    "local.retention.ms" at_least(-2), Milliseconds, "-2",
        Int(number) => config { config.local_retention_ms = LocalLimit::of(number) },
        "With remote.storage.enable, how long records stay on the brokers' disks. Only uploaded segments are deleted for it. -2 takes retention.ms, and -1 sets no limit.";
    "max.compaction.lag.ms" at_least(1), Milliseconds, "9223372036854775807",
        Int(number) => config { config.max_compaction_lag_ms = unless_never(number) },
        "The maximum time that a record of a compacted log stays uncompacted, regardless of min.cleanable.dirty.ratio and of unfinished jobs. The active segment is closed when it reaches this age.";
    "max.message.bytes" between(0, MAX_I32), Bytes, "1048588",
        Int(number) => config { config.max_message_bytes = number.min(MAX_MESSAGE_BYTES) as usize },
        "The maximum size of a batch of records, as it is sent (after compression). A batch has at most 64 MiB, also if the value is higher.";
    "message.timestamp.after.max.ms" at_least(0), Milliseconds, "3600000",
        Int(number) => config { config.message_timestamp_after_max_ms = unless_never(number) },
        "How far a record's timestamp may be ahead of the leader's clock. Only applies to message.timestamp.type=CreateTime.";
    "message.timestamp.before.max.ms" at_least(0), Milliseconds, "9223372036854775807",
        Int(number) => config { config.message_timestamp_before_max_ms = unless_never(number) },
        "How far a record's timestamp may be behind the leader's clock. Only applies to message.timestamp.type=CreateTime. The default sets no limit.";
    "message.timestamp.type" Kind::Choice(&["CreateTime", "LogAppendTime"]), None, "CreateTime",
        Word(word) => config { config.message_timestamp_type = if word == "LogAppendTime" { TimestampType::LogAppendTime } else { TimestampType::CreateTime } },
        "Whether records keep the timestamp of the producer (CreateTime) or get the leader's time at the append (LogAppendTime).";
    "min.cleanable.dirty.ratio" Kind::Ratio, Ratio, "0.5",
        Ratio(number) => config { config.min_cleanable_dirty_ratio = number },
        "The fraction of a compacted log that must be uncompacted before a compaction starts.";
    "min.compaction.lag.ms" at_least(0), Milliseconds, "0",
        Int(number) => config { config.min_compaction_lag_ms = number },
        "The minimum time that a record of a compacted log stays uncompacted.";
    "min.insync.replicas" between(1, MAX_I32), Replicas, "2",
        Int(number) => config { config.min_insync_replicas = Some(number as usize) },
        "The number of replicas that must be in sync for an acks=all append to be accepted. With fewer than three replicas, the default is 1.";
    "mirror.replaced.by" Kind::Successor, None, "",
        Text(text) => config { config.replaced_by = Successor::parse(&text) },
        "If set, the topic is read-only, because a mirror of it in another cluster was promoted. That cluster sets it. Remove it only if nobody writes there.";
    "preallocate" Kind::Bool, None, "false",
        Bool(flag) => config { config.preallocate = flag },
        "Has no effect; exists for compatibility with Kafka's tools. Disk space is reserved ahead of the writes, in growing steps, and freed when a segment is closed. With write.caching, only a busy log reserves space: that of its next segment.";
    "remote.log.copy.disable" Kind::Bool, None, "false",
        Bool(flag) => config { config.remote_log_copy_disable = flag },
        "Pauses the uploads of a topic with remote.storage.enable. New records stay on the brokers' disks until retention.ms or retention.bytes is reached.";
    "remote.log.delete.on.disable" Kind::Bool, None, "false",
        Bool(flag) => config { config.remote_log_delete_on_disable = flag },
        "Whether the records in the object store are deleted when remote.storage.enable is false. By default they can be read until retention.ms or retention.bytes is reached.";
    "remote.max.lag.ms" at_least(1), Milliseconds, "3600000",
        Int(number) => config { config.remote_max_lag_ms = number },
        "With remote.storage.enable, the time after the first record of a segment at which it is closed and uploaded. This limits how far the object store is behind, also for quiet partitions.";
    "remote.storage.enable" Kind::Bool, None, "false",
        Bool(flag) => config { config.remote_storage_enable = flag },
        "Whether closed segments are uploaded to the brokers' object store. retention.ms and retention.bytes then apply to the store and the disk together. Not for compacted topics.";
    "retention.bytes" at_least(i64::MIN), Bytes, "-1",
        Int(number) => config { config.retention_bytes = unless_negative(number).map(|number| number as u64) },
        "The maximum size of a partition. When it is exceeded, the oldest segments are deleted. A negative value sets no limit.";
    "retention.ms" or_minus_one(0, "no limit"), Milliseconds, "604800000",
        Int(number) => config { config.retention_ms = unless_negative(number) },
        "How long records are kept after they were written, regardless of their timestamps. A segment is deleted when its last record reaches this age.";
    "retention.queues" Kind::Queues, None, "",
        Queues(ids) => config { config.retention_queues = ids },
        "Queues that do not read the topic yet, and for which retention waits nevertheless. It always waits for the queues that read the topic. Not for compacted topics.";
    "retention.queues.max.bytes" at_least(1), Bytes, "10737418240",
        Int(number) => config { config.retention_queues_max_bytes = number as u64 },
        "The maximum size of the expired or uncompacted records that a partition keeps for queues that have not finished them, and of the expired tombstones that it keeps for consumer groups. When it is exceeded, the oldest are deleted or compacted.";
    "schema.validation.formats" Kind::Bool, None, "false",
        Bool(flag) => config { config.schema_validation_formats = flag },
        "Whether full validation also checks the keyword \"format\" of a JSON Schema.";
    "segment.bytes" between(MIN_SEGMENT_BYTES, MAX_I32), Bytes, "1073741824",
        Int(number) => config { config.segment_bytes = number as u64 },
        "The size of a segment file at which the next segment is started. With write.caching, a log that becomes busy can start it earlier.";
    "segment.index.bytes" between(4, MAX_I32), Bytes, "10485760",
        Int(number) => config { config.segment_index_bytes = number.max(MIN_INDEX_BYTES) as u64 },
        "The maximum size of a segment's index files. When an index is full, the next segment is started.";
    "segment.jitter.ms" at_least(0), Milliseconds, "0",
        Int(number) => config { config.segment_jitter_ms = number },
        "The maximum reduction of segment.ms. The reduction differs from segment to segment, so that not all partitions start a new segment at the same time.";
    "segment.ms" at_least(1), Milliseconds, "604800000",
        Int(number) => config { config.segment_ms = number },
        "The time after the first record of a segment at which the next segment is started, even if the segment is not full.";
    "unclean.leader.election.enable" Kind::Bool, None, "false",
        Bool(flag) => config { config.unclean_leader_election_enable = flag },
        "Whether a replica that is not in sync may become the leader if no other replica can. This makes the partition available, but loses acknowledged records.";
    "value.schema.validation" VALIDATION, None, "off",
        Word(word) => config { config.value_schema_validation.raise(word) },
        "Which values are accepted. \"id\": those that name a schema of their subject, by default TOPIC-value. \"full\": those that also fit this schema. Null is always accepted.";
    "value.subject.name.strategy" STRATEGY, None, "topic",
        Word(word) => config { config.value_subject_strategy.raise(word) },
        "The subject that validation uses for a value. \"topic\": TOPIC-value. \"record\": the full name of the value's type. \"topic-record\": TOPIC, a hyphen and that name.";
    "write.caching" Kind::Bool, None, "false",
        Bool(flag) => config { config.write_caching = flag },
        "Whether acks=all is answered before the records are fsynced. This is faster, but a power failure of all in-sync replicas at the same time loses records.";
}
