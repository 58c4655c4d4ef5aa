//! The configuration of a log, taken from the topic's configuration.

use thalweg_types::batch::TimestampType;
use thalweg_types::config::TopicConfig;

/// The largest segment in bytes. Index entries store positions as `i32`.
pub const MAX_SEGMENT_BYTES: u64 = i32::MAX as u64;

/// The first reservation of disk space for a segment, in bytes. Made when the segment gets its first batch.
pub const FIRST_RESERVE_BYTES: u64 = 1 << 20;

/// The largest reservation of disk space, in bytes. Each reservation is twice the previous one up to this
/// size.
pub const MAX_RESERVE_BYTES: u64 = 64 << 20;

/// The configuration of one log. Names and defaults are Kafka's. `None` means Kafka's `-1` or "never".
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogConfig {
    /// `segment.bytes`: the largest size of a segment. Default 1 GiB, at most [`MAX_SEGMENT_BYTES`].
    pub segment_bytes: u64,
    /// `segment.ms`: a segment is closed this many milliseconds after its first batch was written. Default 7
    /// days.
    pub segment_ms: i64,
    /// `segment.jitter.ms`: `segment.ms` is reduced by up to this many milliseconds, differently for each
    /// segment, so that not all partitions roll at once. Default 0.
    pub segment_jitter_ms: i64,
    /// `segment.index.bytes`: the largest index file. A full index closes the segment. Default 10 MiB.
    pub segment_index_bytes: u64,
    /// `index.interval.bytes`: bytes of the log between two index entries. Default 4096.
    pub index_interval_bytes: u64,
    /// `retention.ms`: records older than this may be deleted. `None`: never for this reason. Default 7 days.
    pub retention_ms: Option<i64>,
    /// `retention.bytes`: the oldest segments are deleted while the log is larger than this. `None`, the
    /// default: no limit.
    pub retention_bytes: Option<u64>,
    /// Whether queues may need expired records, as in every topic. The log then deletes no record by itself,
    /// unless the object store has it: see [`LogManager::delete_expired`](crate::LogManager::delete_expired).
    pub waits_for_queues: bool,
    /// Whether queues and consumer groups may need what compaction removes. The log is then compacted only as far as
    /// [`Log::permit_cleaning`](crate::Log::permit_cleaning) allows. Default false.
    pub needs_cleaning_permit: bool,
    /// With `remote.storage.enable`: the limits of the records on this disk. They replace `retention_ms` and
    /// `retention_bytes`.
    pub local_retention: Option<RetentionLimits>,
    /// Whether `cleanup.policy` contains `delete`, so that retention applies. Default true.
    pub cleanup_delete: bool,
    /// Whether `cleanup.policy` contains `compact`, so that offsets may have gaps. Default false.
    pub cleanup_compact: bool,
    /// Whether records are or were copied from another cluster, so that offsets may have gaps. Default false.
    pub is_mirrored: bool,
    /// `min.cleanable.dirty.ratio`, in thousandths: the share of a log that must be uncompacted before it is
    /// compacted. Default 500.
    pub min_cleanable_dirty_permille: u16,
    /// `min.compaction.lag.ms`: a record stays uncompacted for at least this long. Default 0.
    pub min_compaction_lag_ms: i64,
    /// `max.compaction.lag.ms`: a record is compacted after this time at the latest. `None`, the default: no
    /// limit.
    pub max_compaction_lag_ms: Option<i64>,
    /// `delete.retention.ms`: how long tombstones stay after their first compaction. Default 1 day.
    pub delete_retention_ms: i64,
    /// Whether tombstones never expire, because they may hide values in other partitions. Default false.
    pub keeps_tombstones: bool,
    /// `dedup.window.ms`: how long a message id is remembered. Default 1 hour.
    pub dedup_window_ms: i64,
    /// `flush.messages`: with write caching, sync after this many records. `None`, the default: never for
    /// this reason.
    pub flush_messages: Option<u64>,
    /// `flush.ms`: with write caching, sync when the oldest unsynced record is this old. `None`, the default:
    /// never for this reason.
    pub flush_ms: Option<i64>,
    /// `write.caching`: acknowledgements do not wait for a sync. Default false.
    pub write_caching: bool,
    /// `max.message.bytes`: the largest batch. Default 1,048,588. The code that creates the `ValidBatch`
    /// checks it.
    pub max_message_bytes: usize,
    /// `message.timestamp.type`. Default `CreateTime`.
    pub message_timestamp_type: TimestampType,
    /// `file.delete.delay.ms`: how long the renamed files of a deleted partition stay. Default 60 s.
    pub file_delete_delay_ms: i64,
    /// `producer.id.expiration.ms`: how long an idle producer's state stays. No topic setting. Default 1 day.
    pub producer_id_expiration_ms: i64,
    /// The first reservation of disk space. 0 disables reservations. Default [`FIRST_RESERVE_BYTES`].
    pub first_reserve_bytes: u64,
    /// The largest reservation of disk space. Default [`MAX_RESERVE_BYTES`].
    pub max_reserve_bytes: u64,
}

/// When old segments may be deleted. `None` sets no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RetentionLimits {
    /// The age in milliseconds.
    pub millis: Option<i64>,
    /// The size of the log.
    pub bytes: Option<u64>,
}

const DAY_MS: i64 = 24 * 60 * 60 * 1000;

impl Default for LogConfig {
    fn default() -> Self {
        LogConfig {
            segment_bytes: 1 << 30,
            segment_ms: 7 * DAY_MS,
            segment_jitter_ms: 0,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4096,
            retention_ms: Some(7 * DAY_MS),
            retention_bytes: None,
            waits_for_queues: false,
            needs_cleaning_permit: false,
            local_retention: None,
            cleanup_delete: true,
            cleanup_compact: false,
            is_mirrored: false,
            min_cleanable_dirty_permille: 500,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: None,
            delete_retention_ms: DAY_MS,
            keeps_tombstones: false,
            dedup_window_ms: 3_600_000,
            flush_messages: None,
            flush_ms: None,
            write_caching: false,
            max_message_bytes: 1_048_588,
            message_timestamp_type: TimestampType::CreateTime,
            file_delete_delay_ms: 60_000,
            producer_id_expiration_ms: DAY_MS,
            first_reserve_bytes: FIRST_RESERVE_BYTES,
            max_reserve_bytes: MAX_RESERVE_BYTES,
        }
    }
}

impl LogConfig {
    /// The limits of the whole partition.
    pub fn total_retention(&self) -> RetentionLimits {
        let limits = RetentionLimits { millis: self.retention_ms, bytes: self.retention_bytes };
        if self.cleanup_delete { limits } else { RetentionLimits::default() }
    }

    /// The largest size of a segment, in bytes.
    pub(crate) fn segment_limit(&self) -> u64 {
        self.segment_bytes.clamp(1, MAX_SEGMENT_BYTES)
    }

    /// How many bytes to reserve after a segment of `size` bytes: as many as it has, within the limits.
    pub(crate) fn reserve_step(&self, size: u64) -> u64 {
        if self.first_reserve_bytes == 0 {
            return 0;
        }
        size.max(self.first_reserve_bytes).min(self.max_reserve_bytes)
    }
}

impl From<&TopicConfig> for LogConfig {
    /// `preallocate` has no effect. Disk space is reserved in growing steps, which do not change the
    /// file's length.
    fn from(topic: &TopicConfig) -> Self {
        let is_tiered = topic.remote_storage_enable;
        let deletes = topic.cleanup_policy.delete;
        let local_retention = RetentionLimits {
            millis: topic.local_retention_ms.or_total(topic.retention_ms.filter(|_| deletes)),
            bytes: topic.local_retention_bytes.or_total(topic.retention_bytes.filter(|_| deletes)),
        };
        LogConfig {
            local_retention: is_tiered.then_some(local_retention),
            segment_bytes: topic.segment_bytes,
            // Only closed segments are uploaded.
            segment_ms: if is_tiered {
                topic.segment_ms.min(topic.remote_max_lag_ms)
            } else {
                topic.segment_ms
            },
            segment_jitter_ms: topic.segment_jitter_ms,
            segment_index_bytes: topic.segment_index_bytes,
            index_interval_bytes: topic.index_interval_bytes,
            retention_ms: topic.retention_ms,
            retention_bytes: topic.retention_bytes,
            waits_for_queues: true,
            cleanup_delete: topic.cleanup_policy.delete,
            cleanup_compact: topic.cleanup_policy.compact,
            // The ratio lies between 0 and 1.
            min_cleanable_dirty_permille: (topic.min_cleanable_dirty_ratio * 1000.0).round() as u16,
            min_compaction_lag_ms: topic.min_compaction_lag_ms,
            max_compaction_lag_ms: topic.max_compaction_lag_ms,
            delete_retention_ms: topic.delete_retention_ms,
            keeps_tombstones: !topic.former_partition_counts.is_empty(),
            dedup_window_ms: topic.dedup_window_ms,
            flush_messages: topic.flush_messages,
            flush_ms: topic.flush_ms,
            write_caching: topic.write_caching,
            max_message_bytes: topic.max_message_bytes,
            message_timestamp_type: topic.message_timestamp_type,
            file_delete_delay_ms: topic.file_delete_delay_ms,
            ..LogConfig::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_those_of_a_topic() {
        let expected = LogConfig { waits_for_queues: true, ..LogConfig::default() };
        assert_eq!(LogConfig::from(&TopicConfig::default()), expected);
    }

    #[test]
    fn reservations_grow_with_the_segment_within_their_bounds() {
        let config = LogConfig::default();
        assert_eq!(config.reserve_step(0), FIRST_RESERVE_BYTES);
        assert_eq!(config.reserve_step(5 << 20), 5 << 20);
        assert_eq!(config.reserve_step(1 << 30), MAX_RESERVE_BYTES);
        assert_eq!(LogConfig { first_reserve_bytes: 0, ..config }.reserve_step(1 << 20), 0);
    }
}
