//! The offsets of partitions: ListOffsets, OffsetForLeaderEpoch and DeleteRecords.

use crate::codes;
use crate::fetch::{READ_COMMITTED, known_epoch};
use crate::session::Call;
use kafka_wire::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use kafka_wire::list_offsets_request::ListOffsetsPartition;
use kafka_wire::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use kafka_wire::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use kafka_wire::{
    DeleteRecordsRequest, DeleteRecordsResponse, ListOffsetsRequest, ListOffsetsResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};
use std::collections::HashMap;
use thalweg_core::access::Operation;
use thalweg_core::{ErrorCode, LeaderEpoch, TopicName};
use thalweg_proto::{ApiError, v1};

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

pub(crate) async fn list(call: &Call, request: ListOffsetsRequest) -> ListOffsetsResponse {
    let admitted = Admitted::new(call, Operation::Describe, request.topics.iter().map(|topic| &*topic.name));
    let wanted = request.topics.iter().flat_map(|topic| {
        let possible = topic.partitions.iter().filter(|one| admitted.has(&topic.name, one.partition_index));
        possible.map(|wanted| v1::ListOffsetsPartition {
            topic: topic.name.to_string(),
            partition: wanted.partition_index,
            spec: match wanted.timestamp {
                -1 => v1::OffsetSpec::Latest,
                -2 => v1::OffsetSpec::Earliest,
                -3 => v1::OffsetSpec::MaxTimestamp,
                _ => v1::OffsetSpec::Timestamp,
            }
            .into(),
            timestamp_ms: wanted.timestamp,
            min_leader_epoch: known_epoch(wanted.current_leader_epoch),
            ..Default::default()
        })
    });
    let isolation = match request.isolation_level {
        READ_COMMITTED => v1::IsolationLevel::ReadCommitted,
        _ => v1::IsolationLevel::ReadUncommitted,
    };
    let answer = call.operations.list_offsets(v1::ListOffsetsRequest {
        partitions: wanted.collect(),
        isolation_level: isolation.into(),
        routing: v1::Routing::LeaderOnly.into(),
    });
    let results = ByPartition::new(answer.await.map(|answer| answer.results), |result| {
        (result.topic.clone(), result.partition, result.error.clone(), result)
    });
    let topics = request.topics.iter().map(|topic| {
        let found = |wanted: &ListOffsetsPartition| match admitted
            .refusal(&topic.name, wanted.partition_index)
        {
            Some(error_code) => {
                message!(ListOffsetsPartitionResponse { partition_index: wanted.partition_index, error_code })
            }
            None => offset(call.header.version, (&topic.name, wanted), &results),
        };
        message!(ListOffsetsTopicResponse {
            name: topic.name.clone(),
            partitions: topic.partitions.iter().map(found).collect()
        })
    });
    message!(ListOffsetsResponse { topics: topics.collect() })
}

fn offset(
    version: i16,
    (topic, wanted): (&str, &ListOffsetsPartition),
    results: &ByPartition<v1::ListOffsetsResult>,
) -> ListOffsetsPartitionResponse {
    let partition_index = wanted.partition_index;
    let error_code = match results.get(topic, partition_index) {
        // Later versions ask for offsets of tiered storage with other negative values.
        _ if wanted.timestamp < -3 => codes::UNSUPPORTED_VERSION,
        Ok(Some(found)) if (0..found.leader_epoch).contains(&wanted.current_leader_epoch) => {
            codes::FENCED_LEADER_EPOCH
        }
        Ok(Some(found)) => {
            return message!(ListOffsetsPartitionResponse {
                partition_index,
                timestamp: found.timestamp_ms,
                offset: found.offset,
                leader_epoch: if version >= 4 && found.offset >= 0 { found.leader_epoch } else { -1 },
            });
        }
        Ok(None) => codes::NOT_LEADER_OR_FOLLOWER,
        Err(error) if error.code == ErrorCode::OffsetNotAvailable && version < 5 => {
            codes::LEADER_NOT_AVAILABLE
        }
        Err(error) => codes::of_read(error),
    };
    message!(ListOffsetsPartitionResponse { partition_index, error_code })
}

pub(crate) async fn for_leader_epoch(
    call: &Call,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let topics = request.topics.into_iter().map(|topic| {
        let ends = topic.partitions.iter().map(|wanted| {
            let (partition, current) = (wanted.partition, known_epoch(wanted.current_leader_epoch));
            match call.operations.epoch_end(
                &topic.topic,
                partition,
                current,
                LeaderEpoch(wanted.leader_epoch),
            ) {
                Ok(Some((epoch, end))) => {
                    message!(EpochEndOffset { partition, leader_epoch: epoch.get(), end_offset: end.get() })
                }
                Ok(None) => message!(EpochEndOffset { partition }),
                Err(error) => message!(EpochEndOffset { partition, error_code: codes::of_read(&error) }),
            }
        });
        message!(OffsetForLeaderTopicResult { partitions: ends.collect(), topic: topic.topic })
    });
    message!(OffsetForLeaderEpochResponse { topics: topics.collect() })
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
    let routing = v1::Routing::LeaderOnly.into();
    let answer = call.operations.delete_records(v1::DeleteRecordsRequest {
        partitions: wanted.collect(),
        routing,
        force: false,
    });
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
