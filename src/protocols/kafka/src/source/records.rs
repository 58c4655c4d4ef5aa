//! The requests for a source's records and their offsets.

use super::{Code, MIB, Request};
use crate::fetch::{AGE_TAG, READ_COMMITTED, millis};
use bytes::Bytes;
use kafka_wire::fetch_request::{FetchPartition, FetchTopic};
use kafka_wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_wire::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_wire::{FetchRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest};
use kafka_wire_core::Uuid;
use std::collections::BTreeMap;
use std::time::Duration;
use thalweg_types::{LeaderEpoch, Offset, PartitionId, TopicId};

/// The largest response to Fetch, in bytes. It has room for the largest batch that a topic can have.
const MAX_FETCHED_BYTES: usize = 80 * MIB;
/// The replica id of consumers. With it, a request needs only the right to read.
const CONSUMER: i32 = -1;

/// A partition of the source, and the epoch in which the called broker must lead it.
#[derive(Debug, Clone, Copy)]
pub struct Position<'a> {
    /// The topic's name.
    pub topic: &'a str,
    /// The topic's id.
    pub topic_id: TopicId,
    /// The partition.
    pub partition: PartitionId,
    /// The leader's epoch.
    pub leader_epoch: LeaderEpoch,
}

/// The result of a fetch.
#[derive(Debug, Default)]
pub struct Fetched {
    /// How long a quota asks the caller to wait.
    pub throttle: Duration,
    /// The partitions that the source has answered.
    pub partitions: BTreeMap<(TopicId, PartitionId), Result<FetchedPartition, Code>>,
}

/// What a fetch has returned for one partition.
#[derive(Debug, Clone)]
pub struct FetchedPartition {
    /// Batches that are not checked. The last one may be cut off.
    pub batches: Bytes,
    /// The first offset of the log; negative if the source has not told.
    pub log_start: Offset,
    /// The end of the committed records; negative if the source has not told.
    pub high_watermark: Offset,
    /// The last stable offset; negative if the source has not told.
    pub stable_end: Offset,
    /// How long ago the last batch was written, in milliseconds. Only Thalweg tells that.
    pub age_ms: Option<i64>,
}

/// An offset to look up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bound {
    /// The first offset.
    Start,
    /// The last stable offset.
    StableEnd,
    /// The high watermark.
    End,
}

/// An offset and a leader epoch for each partition, by the name of its topic.
pub type Located = BTreeMap<String, BTreeMap<PartitionId, Result<(Offset, LeaderEpoch), Code>>>;

/// Fetch: reads from these offsets, with open and aborted transactions and their markers.
pub fn fetch(
    wanted: &[(Position<'_>, Offset)],
    max_bytes: usize,
    max_wait: Duration,
) -> Request<Result<Fetched, Code>> {
    let max_bytes = i32::try_from(max_bytes).unwrap_or(i32::MAX);
    let topics = wanted.chunk_by(|(one, _), (next, _)| one.topic_id == next.topic_id).map(|of_topic| {
        let partitions = of_topic.iter().map(|(at, offset)| {
            message!(FetchPartition {
                partition: at.partition.get(),
                current_leader_epoch: at.leader_epoch.get(),
                fetch_offset: offset.get(),
                partition_max_bytes: max_bytes,
            })
        });
        let topic_id = Uuid::from_bytes(of_topic[0].0.topic_id.0);
        message!(FetchTopic { topic_id, partitions: partitions.collect() })
    });
    let request = message!(FetchRequest {
        replica_id: CONSUMER,
        max_wait_ms: i32::try_from(max_wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes: 1,
        max_bytes,
        topics: topics.collect(),
    });
    Request::new(&request, 13, MAX_FETCHED_BYTES, |response| {
        let mut partitions = BTreeMap::new();
        for topic in response.responses {
            for one in topic.partitions {
                let age = one.unknown_tagged_fields.iter().find(|field| field.tag() == AGE_TAG);
                let age_ms = age.and_then(|field| field.data()[..].try_into().ok()).map(i64::from_be_bytes);
                let fetched = Code::check(one.error_code).map(|()| FetchedPartition {
                    batches: one.records.unwrap_or_default(),
                    log_start: Offset(one.log_start_offset),
                    high_watermark: Offset(one.high_watermark),
                    stable_end: Offset(one.last_stable_offset),
                    age_ms,
                });
                partitions
                    .insert((TopicId(topic.topic_id.to_bytes()), PartitionId(one.partition_index)), fetched);
            }
        }
        let throttle = millis(response.throttle_time_ms);
        Ok(Code::check(response.error_code).map(|()| Fetched { throttle, partitions }))
    })
}

/// ListOffsets: looks up a bound of each partition, and the leader epoch there.
pub fn list_offsets(wanted: &[Position<'_>], bound: Bound) -> Request<Located> {
    let timestamp = if bound == Bound::Start { -2 } else { -1 };
    let topics = wanted.chunk_by(|one, next| one.topic == next.topic).map(|of_topic| {
        let partitions = of_topic.iter().map(|at| {
            message!(ListOffsetsPartition {
                partition_index: at.partition.get(),
                current_leader_epoch: at.leader_epoch.get(),
                timestamp,
            })
        });
        message!(ListOffsetsTopic { name: of_topic[0].topic.into(), partitions: partitions.collect() })
    });
    let isolation_level = if bound == Bound::StableEnd { READ_COMMITTED } else { 0 };
    let request =
        message!(ListOffsetsRequest { replica_id: CONSUMER, isolation_level, topics: topics.collect() });
    Request::new(&request, 5, 4 * MIB, |response| {
        let mut located = Located::new();
        for topic in response.topics {
            let found = topic.partitions.into_iter().map(|one| {
                let at = (Offset(one.offset), LeaderEpoch(one.leader_epoch));
                (PartitionId(one.partition_index), Code::check(one.error_code).map(|()| at))
            });
            located.entry(topic.name.into_string()).or_default().extend(found);
        }
        Ok(located)
    })
}

/// OffsetForLeaderEpoch: for each partition, the newest epoch that is not above the given one, and its end.
pub fn epoch_ends(wanted: &[(Position<'_>, LeaderEpoch)]) -> Request<Located> {
    let topics = wanted.chunk_by(|(one, _), (next, _)| one.topic == next.topic).map(|of_topic| {
        let partitions = of_topic.iter().map(|(at, epoch)| {
            message!(OffsetForLeaderPartition {
                partition: at.partition.get(),
                current_leader_epoch: at.leader_epoch.get(),
                leader_epoch: epoch.get(),
            })
        });
        message!(OffsetForLeaderTopic { topic: of_topic[0].0.topic.into(), partitions: partitions.collect() })
    });
    let request = message!(OffsetForLeaderEpochRequest { replica_id: CONSUMER, topics: topics.collect() });
    Request::new(&request, 4, 4 * MIB, |response| {
        let mut located = Located::new();
        for topic in response.topics {
            let found = topic.partitions.into_iter().map(|one| {
                let at = (Offset(one.end_offset), LeaderEpoch(one.leader_epoch));
                (PartitionId(one.partition), Code::check(one.error_code).map(|()| at))
            });
            located.entry(topic.topic.into_string()).or_default().extend(found);
        }
        Ok(located)
    })
}
