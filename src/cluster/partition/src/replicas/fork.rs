//! Sets aside the records that a former source took after its mirror was promoted (design/mirror.md).
//!
//! Every replica does this by itself, before it takes its role. If only the leader did, it would take the longer
//! logs of its followers for a sign that it has lost records.

use super::strays::describe_topic;
use crate::errors;
use thalweg_log::{Log, LogManager, LogMode};
use thalweg_metadata::TopicImage;
use thalweg_proto::ApiError;
use thalweg_types::MetadataVersion;

/// Copies the divergent records of a log into a folder that is set aside, and removes them from the log. Does
/// nothing if it has none. Blocks for file I/O.
pub(super) fn set_divergent_aside(logs: &LogManager, log: &Log, topic: &TopicImage) -> Result<(), ApiError> {
    let index = log.topic_partition().partition;
    let Some(origin) = &topic.mirror else { return Ok(()) };
    let (Some(fork), Some(point), Some(state)) =
        (&origin.fork, origin.fork_point(index), topic.partition(index))
    else {
        return Ok(());
    };
    let position = log.position();
    if position.log_end <= point.offset || position.last_epoch.is_none_or(|last| last > point.last_epoch) {
        return Ok(());
    }
    log.begin_epoch(state.leader_epoch, LogMode::Following).map_err(|error| errors::of_append(&error))?;
    let from = point.offset.max(position.log_start);
    let known = describe_topic(topic, index, MetadataVersion(0));
    logs.set_records_aside(log, from, fork.set_aside_as, known)
        .and_then(|()| log.truncate_to(point.offset, state.leader_epoch))
        .map_err(|error| errors::of_read(&error, log.high_watermark()))?;
    tracing::warn!(partition = %log.topic_partition(), %from, to = %position.log_end, "divergent records are set aside");
    Ok(())
}
