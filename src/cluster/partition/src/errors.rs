//! The errors that callers get: made from the errors of logs and disks, or from the state of a partition.

use crate::replicas::Partition;
use std::path::Path;
use thalweg_log::{AppendError, OpenError, ReadError, StorageError};
use thalweg_proto::{ApiError, Detail};
use thalweg_types::batch::BatchError;
use thalweg_types::message_id;
use thalweg_types::{BrokerId, ErrorCode, Offset, TopicPartition};

/// A batch that was refused. `field` names its place in the request.
pub fn of_batch(error: &BatchError, field: &str) -> ApiError {
    let of_record = |index: &i32, why: &str| ApiError {
        code: error.code(),
        ..ApiError::of_record(index.unsigned_abs() as usize, why)
    };
    let refusal = match error {
        BatchError::NoKey(index) => {
            of_record(index, "the record has no key, which a compacted topic (cleanup.policy) requires")
        }
        BatchError::MessageId(index) => of_record(index, &message_id::InvalidId.to_string()),
        _ => ApiError::new(error.code(), error.to_string()),
    };
    refusal.with_field(field)
}

/// An append that was refused.
pub fn of_append(error: &AppendError) -> ApiError {
    match error {
        AppendError::Storage(error) => of_storage(error),
        AppendError::EndsElsewhere { end } => ApiError::new(error.code(), error.to_string())
            .with_detail(Detail::End { offset: *end, may_fit_later: true }),
        _ => ApiError::new(error.code(), error.to_string()),
    }
}

/// An append that was refused. `broker` and its log directory `dir` are named if the disk is full.
pub fn of_append_on(error: &AppendError, broker: BrokerId, dir: &Path) -> ApiError {
    match error {
        AppendError::Storage(full) if full.is_full() => {
            let dir = dir.display();
            ApiError::new(
                ErrorCode::StorageError,
                format!(
                    "the disk of broker {broker} is full, at {dir}; nothing was appended; retry when the disk has space"
                ),
            )
        }
        _ => of_append(error),
    }
}

/// A disk error.
pub fn of_storage(error: &StorageError) -> ApiError {
    if error.is_full() {
        return ApiError::new(
            ErrorCode::StorageError,
            format!("the disk is full; nothing was appended; retry when the disk has space ({error})"),
        );
    }
    ApiError::new(error.code(), error.to_string())
}

/// A log that could not be opened.
pub fn of_open(error: &OpenError) -> ApiError {
    ApiError::new(error.code(), error.to_string())
}

/// A read that was refused. `high_watermark` is the end of what the caller may read.
pub fn of_read(error: &ReadError, high_watermark: Offset) -> ApiError {
    match error {
        ReadError::OffsetOutOfRange { requested, log_start, .. } => {
            offset_out_of_range(*requested, *log_start, high_watermark)
        }
        ReadError::Storage(error) => of_storage(error),
        _ => ApiError::new(error.code(), error.to_string()),
    }
}

/// An offset outside the range that can be read.
pub fn offset_out_of_range(requested: Offset, log_start: Offset, high_watermark: Offset) -> ApiError {
    ApiError::new(
        ErrorCode::OffsetOutOfRange,
        format!("offset {requested} is out of range: the partition holds {log_start} to {high_watermark}"),
    )
    .with_field("offset")
    .with_detail(Detail::OffsetRange { requested, log_start, high_watermark, parted_at: None })
}

/// Records that the caller has already read are lost: the log diverges from them at `at`.
pub fn log_diverged(requested: Offset, log_start: Offset, high_watermark: Offset, at: Offset) -> ApiError {
    let message = format!(
        "records below offset {requested} that were already read are lost; the log differs from offset {at} on: continue to read there"
    );
    let detail = Detail::OffsetRange { requested, log_start, high_watermark, parted_at: Some(at) };
    ApiError::new(ErrorCode::OffsetOutOfRange, message).with_field("offset").with_detail(detail)
}

/// The replicas of a partition were not compared yet, so it has no leader.
pub fn replicas_not_compared(partition: &TopicPartition) -> ApiError {
    let message = format!("partition {partition} has no leader until its replicas are compared; retry");
    ApiError::new(ErrorCode::LeaderNotAvailable, message)
}

/// The broker is stopping.
pub fn shutting_down() -> ApiError {
    ApiError::new(ErrorCode::ShuttingDown, "the broker is stopping; use another broker, or retry later")
}

/// An internal error. The details go to the broker's log, not to the caller.
pub fn internal(what: &'static str, cause: impl std::fmt::Display) -> ApiError {
    tracing::error!(%cause, "{what}");
    ApiError::new(ErrorCode::Internal, format!("{what}; the broker's log says more"))
}

/// The topic is hidden until its restore has ended.
pub fn being_restored(topic: &str) -> ApiError {
    ApiError::new(
        ErrorCode::LeaderNotAvailable,
        format!("topic \"{topic}\" is being restored from a backup; retry"),
    )
}

/// The topic does not exist.
pub fn unknown_topic(topic: &str) -> ApiError {
    // Do not repeat a caller's text without a limit.
    let shown: String = topic.chars().take(thalweg_types::TopicName::MAX_LEN).collect();
    ApiError::new(ErrorCode::UnknownTopic, format!("topic \"{shown}\" does not exist; create it first"))
        .with_field("topic")
}

/// What to do about a topic that the metadata has lost, and whose data brokers have kept.
pub fn set_aside_advice(topic: &str) -> String {
    format!(
        "the controllers have lost topic \"{topic}\", and its data is set aside; restore it: thalweg cluster \
         set-aside restore {topic}; or discard it: thalweg cluster set-aside delete {topic}"
    )
}

/// The topic with this name has another id than the caller expects.
pub fn another_topic(topic: &str) -> ApiError {
    let message = format!(
        "topic \"{topic}\" was deleted and created again: the request names another topic id than \
         this broker knows"
    );
    ApiError::new(ErrorCode::UnknownTopic, message).with_field("topic_id")
}

/// A leader that this broker cannot reach.
pub fn leader_unreachable(id: BrokerId, why: &str) -> ApiError {
    let message = format!("broker {id}, the leader, cannot be reached: {why}; retry");
    ApiError::new(ErrorCode::LeaderNotAvailable, message)
}

/// A new leader does not know the high watermark yet.
pub fn offset_not_available(partition: &Partition) -> ApiError {
    let message = format!(
        "the leader of {} was just elected and does not know the high watermark yet; retry",
        partition.topic_partition()
    );
    ApiError::new(ErrorCode::OffsetNotAvailable, message)
}
