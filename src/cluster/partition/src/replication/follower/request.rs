//! Builds the requests that a follower sends.

use std::sync::Arc;
use thalweg_log::LogPosition;
use thalweg_proto::internal::v1::{FollowPartition, FollowerPosition, ReplicateRequest};
use thalweg_types::{Offset, PartitionId, TopicId};

/// What is known about a followed partition when a request is built.
#[derive(Debug, Clone)]
pub struct Followed {
    /// The topic's id.
    pub topic_id: TopicId,
    /// The partition.
    pub partition: PartitionId,
    /// The offsets and the last epoch of its log.
    pub at: LogPosition,
    /// Why the replica takes no records; `None` if it takes them.
    pub paused: Option<Arc<String>>,
    /// The high watermark, as far as this broker knows.
    pub high_watermark: Offset,
}

/// The leader epoch of a log without records.
const NO_EPOCH: i32 = -1;

pub(super) fn follow(slot: u32, leader_epoch: i32, followed: &Followed) -> FollowPartition {
    let Followed { topic_id, partition, at, high_watermark, paused: _ } = followed;
    FollowPartition {
        slot,
        topic_id: topic_id.0.to_vec().into(),
        partition: partition.get(),
        leader_epoch,
        offset: at.log_end.get(),
        last_epoch: at.last_epoch.map_or(NO_EPOCH, |epoch| epoch.get()),
        flushed: at.flushed.get(),
        log_start_offset: at.log_start.get(),
        high_watermark: Some(high_watermark.get()),
        paused: String::new(),
        stable_log_start: Some(at.stable_log_start.get()),
    }
}

/// The same for a replica that takes no records.
pub(super) fn pause(slot: u32, leader_epoch: i32, followed: &Followed) -> FollowPartition {
    // The replica may have been resumed a moment ago. Then the partition is followed again soon.
    let why = followed.paused.as_ref().map_or("it is paused", |why| why.as_str());
    FollowPartition { paused: why.to_owned(), ..follow(slot, leader_epoch, followed) }
}

/// The offsets of a log that its leader must know.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Reported {
    pub log_end: Offset,
    pub flushed: Offset,
    pub stable_log_start: Offset,
}

impl Reported {
    /// Before the first report.
    pub(super) const NOTHING: Reported =
        Reported { log_end: Offset::NONE, flushed: Offset::NONE, stable_log_start: Offset::NONE };

    pub(super) fn of(at: &LogPosition) -> Reported {
        Reported { log_end: at.log_end, flushed: at.flushed, stable_log_start: at.stable_log_start }
    }
}

pub(super) fn position(slot: u32, at: Reported, before: Reported) -> FollowerPosition {
    let has_new_start = at.stable_log_start != before.stable_log_start;
    FollowerPosition {
        slot,
        log_end: at.log_end.get(),
        flushed: at.flushed.get(),
        stable_log_start: has_new_start.then_some(at.stable_log_start.get()),
    }
}

/// Whether the request says nothing.
pub(super) fn is_empty(request: &ReplicateRequest) -> bool {
    let ReplicateRequest { hello, unfollow, follow, positions, credit_bytes, ping } = request;
    hello.is_none()
        && unfollow.is_empty()
        && follow.is_empty()
        && positions.is_empty()
        && *credit_bytes == 0
        && *ping == 0
}
