//! The offsets of partitions: ListOffsets, OffsetForLeaderEpoch and DeleteRecords.

use crate::codes;
use crate::fetch::{READ_COMMITTED, known_epoch};
use crate::names::unless_set_aside;
use crate::session::Call;
use crate::topics::repeated;
use kafka_wire::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use kafka_wire::list_offsets_request::ListOffsetsPartition;
use kafka_wire::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use kafka_wire::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use kafka_wire::{
    DeleteRecordsRequest, DeleteRecordsResponse, ListOffsetsRequest, ListOffsetsResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};
use std::collections::HashMap;
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::Operation;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, TopicName};

/// Which of a request's partitions an operation may get. It would refuse the whole request for one that cannot exist,
/// or for which the caller lacks the right.
pub(crate) struct Admitted<'a> {
    /// The code of each topic that is refused.
    refused: HashMap<&'a str, i16>,
}

impl<'a> Admitted<'a> {
    /// Checks a right on each of these topics.
    pub(crate) fn new(
        call: &Call,
        operation: Operation,
        topics: impl Iterator<Item = &'a str>,
    ) -> Admitted<'a> {
        let refusal = |topic: &'a str| match TopicName::new(topic) {
            Err(_) => Some((topic, codes::UNKNOWN_TOPIC_OR_PARTITION)),
            // The operation reports other errors.
            Ok(_) => {
                let denied = call
                    .check_topic(operation, topic)
                    .is_err_and(|error| error.code == ErrorCode::PermissionDenied);
                denied.then_some((topic, codes::TOPIC_AUTHORIZATION_FAILED))
            }
        };
        Admitted { refused: topics.filter_map(refusal).collect() }
    }

    /// The code that refuses a partition, if so.
    pub(crate) fn refusal(&self, topic: &str, partition: i32) -> Option<i16> {
        self.refused.get(topic).copied().or((partition < 0).then_some(codes::UNKNOWN_TOPIC_OR_PARTITION))
    }

    pub(crate) fn has(&self, topic: &str, partition: i32) -> bool {
        self.refusal(topic, partition).is_none()
    }
}

/// The results of an operation for several partitions, by topic and partition.
pub(crate) struct ByPartition<T>(Result<HashMap<String, OfTopic<T>>, ApiError>);

type OfTopic<T> = HashMap<i32, Result<T, ApiError>>;

impl<T> ByPartition<T> {
    /// Sorts the results of an answer. `split` returns the topic, the partition, the error and the value of one.
    pub(crate) fn new<R>(
        answer: Result<Vec<R>, ApiError>,
        split: impl Fn(R) -> (String, i32, Option<v1::Error>, T),
    ) -> ByPartition<T> {
        ByPartition(answer.map(|results| {
            let mut topics: HashMap<String, HashMap<_, _>> = HashMap::new();
            for (topic, partition, error, value) in results.into_iter().map(split) {
                topics
                    .entry(topic)
                    .or_default()
                    .insert(partition, codes::outcome(error.as_ref()).map(|()| value));
            }
            topics
        }))
    }

    /// The result for a partition, or the error of the whole operation. `None` if the answer has none.
    pub(crate) fn get(&self, topic: &str, partition: i32) -> Result<Option<&T>, &ApiError> {
        let found = self.0.as_ref()?.get(topic).and_then(|partitions| partitions.get(&partition));
        found.map(Result::as_ref).transpose()
    }
}

/// The epoch in which a client believes the broker to lead. -1 means that it knows none.
fn current_epoch(epoch: i32) -> Option<i32> {
    Some(epoch).filter(|epoch| *epoch != -1)
}

// The values of a timestamp that ask for a special offset.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// What a timestamp asks for in a version of ListOffsets. `None` if that version does not know it.
fn spec(timestamp: i64, version: i16) -> Option<v1::OffsetSpec> {
    match (timestamp, version) {
        (0.., _) => Some(v1::OffsetSpec::Timestamp),
        (EARLIEST, _) => Some(v1::OffsetSpec::Earliest),
        (EARLIEST_LOCAL, 8..) => Some(v1::OffsetSpec::EarliestLocal),
        (MAX_TIMESTAMP, 7..) => Some(v1::OffsetSpec::MaxTimestamp),
        (LATEST, _) => Some(v1::OffsetSpec::Latest),
        (LATEST_TIERED, 9..) | (EARLIEST_PENDING_UPLOAD, 11..) => Some(v1::OffsetSpec::UploadedEnd),
        _ => None,
    }
}

pub(crate) async fn list(call: &Call, request: ListOffsetsRequest) -> ListOffsetsResponse {
    let admitted = Admitted::new(call, Operation::Describe, request.topics.iter().map(|topic| &*topic.name));
    let all =
        || request.topics.iter().flat_map(|topic| topic.partitions.iter().map(|one| (&*topic.name, one)));
    let repeated = repeated(all().map(|(topic, wanted)| (topic, wanted.partition_index)));
    let check =
        |topic: &str, wanted: &ListOffsetsPartition| match admitted.refusal(topic, wanted.partition_index) {
            Some(code) => Err(code),
            None if repeated.contains(&(topic, wanted.partition_index)) => Err(codes::INVALID_REQUEST),
            None => spec(wanted.timestamp, call.header.version).ok_or(codes::UNSUPPORTED_VERSION),
        };
    let partitions = Vec::from_iter(all().filter_map(|(topic, wanted)| {
        Some(v1::ListOffsetsPartition {
            spec: check(topic, wanted).ok()?.into(),
            topic: topic.to_owned(),
            partition: wanted.partition_index,
            timestamp_ms: wanted.timestamp,
            min_leader_epoch: known_epoch(wanted.current_leader_epoch),
            ..Default::default()
        })
    }));
    let named = Vec::from_iter(partitions.iter().map(|one| (&*one.topic, one.partition)));
    call.operations.wait_until_readable(&named).await;
    let isolation = match request.isolation_level {
        READ_COMMITTED => v1::IsolationLevel::ReadCommitted,
        _ => v1::IsolationLevel::ReadUncommitted,
    };
    let answer = call.operations.list_offsets(v1::ListOffsetsRequest {
        partitions,
        isolation_level: isolation.into(),
        routing: v1::Routing::LeaderOnly.into(),
    });
    let results = ByPartition::new(answer.await.map(|answer| answer.results), |result| {
        (result.topic.clone(), result.partition, result.error.clone(), result)
    });
    let mut topics = Vec::new();
    for topic in &request.topics {
        let mut partitions = Vec::new();
        for wanted in &topic.partitions {
            let found = check(&topic.name, wanted).and_then(|_| offset(call, &topic.name, wanted, &results));
            let error_code = found.as_ref().map_or_else(|code| *code, |_| codes::NONE);
            let mut answer = found.unwrap_or_default();
            answer.partition_index = wanted.partition_index;
            answer.error_code = unless_set_aside(&*call.operations, &topic.name, error_code).await;
            partitions.push(answer);
        }
        topics.push(message!(ListOffsetsTopicResponse { name: topic.name.clone(), partitions }));
    }
    message!(ListOffsetsResponse { topics })
}

/// The offset that was found for a partition, or the error code.
fn offset(
    call: &Call,
    topic: &str,
    wanted: &ListOffsetsPartition,
    results: &ByPartition<v1::ListOffsetsResult>,
) -> Result<ListOffsetsPartitionResponse, i16> {
    let (version, partition) = (call.header.version, wanted.partition_index);
    let found = results.get(topic, partition).map_err(|error| match error.code {
        ErrorCode::OffsetNotAvailable if version < 5 => codes::LEADER_NOT_AVAILABLE,
        _ => codes::of_read(error),
    })?;
    let found = found.ok_or(codes::NOT_LEADER_OR_FOLLOWER)?;
    if current_epoch(wanted.current_leader_epoch).is_some_and(|epoch| epoch < found.leader_epoch) {
        return Err(codes::FENCED_LEADER_EPOCH);
    }
    if found.offset < 0 {
        return Ok(ListOffsetsPartitionResponse::default());
    }
    let offset = found.offset - i64::from(wanted.timestamp == LATEST_TIERED);
    // Clients order positions by their epochs first, so an old record must have its own.
    let of_record = || call.operations.epoch_of_record(topic, partition, Offset(offset));
    let at_end =
        || call.operations.last_mirrored_epoch(topic, partition).map_or(found.leader_epoch, LeaderEpoch::get);
    let leader_epoch = match wanted.timestamp {
        _ if version < 4 => -1,
        LATEST => at_end(),
        _ => of_record().map_or_else(at_end, LeaderEpoch::get),
    };
    Ok(message!(ListOffsetsPartitionResponse { timestamp: found.timestamp_ms, offset, leader_epoch }))
}

pub(crate) async fn for_leader_epoch(
    call: &Call,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let (operations, mut topics) = (&*call.operations, Vec::new());
    for topic in request.topics {
        let mut partitions = Vec::new();
        for wanted in &topic.partitions {
            let (partition, current) = (wanted.partition, current_epoch(wanted.current_leader_epoch));
            let found =
                operations.epoch_end(&topic.topic, partition, current, LeaderEpoch(wanted.leader_epoch));
            partitions.push(match found {
                Ok(Some((epoch, end))) => {
                    message!(EpochEndOffset { partition, leader_epoch: epoch.get(), end_offset: end.get() })
                }
                Ok(None) => message!(EpochEndOffset { partition }),
                Err(error) => {
                    let error_code = unless_set_aside(operations, &topic.topic, codes::of_read(&error)).await;
                    message!(EpochEndOffset { partition, error_code })
                }
            });
        }
        topics.push(message!(OffsetForLeaderTopicResult { partitions, topic: topic.topic }));
    }
    message!(OffsetForLeaderEpochResponse { topics })
}

pub(crate) async fn delete_records(call: &Call, request: DeleteRecordsRequest) -> DeleteRecordsResponse {
    let admitted = Admitted::new(call, Operation::Delete, request.topics.iter().map(|topic| &*topic.name));
    let wanted = request.topics.iter().flat_map(|topic| {
        let possible = topic.partitions.iter().filter(|one| admitted.has(&topic.name, one.partition_index));
        possible.map(|wanted| v1::DeleteRecordsPartition {
            topic: topic.name.to_string(),
            partition: wanted.partition_index,
            before_offset: wanted.offset,
        })
    });
    let partitions = Vec::from_iter(wanted);
    let named = Vec::from_iter(partitions.iter().map(|one| (&*one.topic, one.partition)));
    call.operations.wait_until_readable(&named).await;
    let routing = v1::Routing::LeaderOnly.into();
    let answer =
        call.operations.delete_records(v1::DeleteRecordsRequest { partitions, routing, force: false });
    let results = ByPartition::new(answer.await.map(|answer| answer.results), |result| {
        (result.topic, result.partition, result.error, result.log_start_offset)
    });
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|wanted| {
            let (error_code, low_watermark) = match results.get(&topic.name, wanted.partition_index) {
                Ok(Some(start)) => (codes::NONE, *start),
                Ok(None) => (codes::NOT_LEADER_OR_FOLLOWER, -1),
                Err(error) if error.code == ErrorCode::InvalidRequest => (codes::OFFSET_OUT_OF_RANGE, -1),
                Err(error) if codes::of_read(error) == codes::UNKNOWN_SERVER_ERROR => {
                    (codes::POLICY_VIOLATION, -1)
                }
                Err(error) => (codes::of_read(error), -1),
            };
            let error_code = admitted.refusal(&topic.name, wanted.partition_index).unwrap_or(error_code);
            message!(DeleteRecordsPartitionResult {
                partition_index: wanted.partition_index,
                low_watermark,
                error_code
            })
        });
        message!(DeleteRecordsTopicResult { partitions: partitions.collect(), name: topic.name.clone() })
    });
    message!(DeleteRecordsResponse { topics: topics.collect() })
}
