//! The conversion of errors between Rust and gRPC: from [`ApiError`] to a gRPC status or an `Error` field,
//! and back.
//!
//! A status has a `google.rpc.ErrorInfo` (domain `thalweg`, reason = the name of the [`ErrorCode`]) and,
//! where they apply, `BadRequest`, `RetryInfo`, and Thalweg's own `NotLeader`, `OffsetRange` or
//! `GroupCoordinator`.

use crate::v1;
use prost::Message;
use std::fmt;
use std::time::Duration;
use thalweg_types::topic_changes::Skipped;
use thalweg_types::{BrokerId, CoordinatorId, ErrorCode, LeaderEpoch, Offset, Refusal, Retriable};
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Status};
use tonic_types::{BadRequest, ErrorInfo, FieldViolation, RetryInfo};

/// A part of the message of an error that has interrupted a write.
const WERE_WRITTEN: &str = " records were written; then: ";
/// The end of the message of an error that concerns only some partitions of a write.
const OTHERS_WRITTEN: &str = "; records of other partitions may be written";

/// The domain in `google.rpc.ErrorInfo`.
pub const ERROR_DOMAIN: &str = "thalweg";
/// The trailer with the name of the error's code.
pub const CODE_TRAILER: &str = "thalweg-error-code";
/// The trailer that says whether the same request may succeed: `true` or `false`.
pub const RETRIABLE_TRAILER: &str = "thalweg-retriable";
/// The trailer that says whether a write may have happened: `true` or `false`. An error that is not retriable
/// has it only after a partial write.
pub const MAYBE_WRITTEN_TRAILER: &str = "thalweg-maybe-written";
/// The trailer of `OFFSET_CONFLICT` with the offset that the partition's next record gets, in decimal.
pub const END_OFFSET_TRAILER: &str = "thalweg-end-offset";
/// The trailer of `OFFSET_CONFLICT` that says whether the same write may succeed later: `true` or `false`.
pub const MAY_FIT_LATER_TRAILER: &str = "thalweg-may-fit-later";
/// The header of an answer that names a part of the request that failed or had no effect. It can be repeated.
pub const WARNING_HEADER: &str = "thalweg-warning";
/// The header of a request that says how the caller learns of failed items. Without it, the call fails.
pub const ITEM_ERRORS_HEADER: &str = "thalweg-item-errors";
/// The value of [`ITEM_ERRORS_HEADER`] for a caller that checks the `error` of each item in the response.
pub const ITEM_ERRORS_IN_RESPONSE: &str = "in-response";
/// The header of a request that names the caller's cluster. A broker of another cluster refuses the call.
pub const CLUSTER_ID_HEADER: &str = "thalweg-cluster-id";
/// The trailer of that refusal, with the value `true`. The call had no effect.
pub const OTHER_CLUSTER_TRAILER: &str = "thalweg-other-cluster";
/// The delay in the `RetryInfo` of retriable errors.
const DEFAULT_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The key of [`Detail::Record`] in the metadata of `ErrorInfo`.
const RECORD_INDEX: &str = "record_index";
/// The keys of [`Detail::End`] in the metadata of `ErrorInfo`.
const END_OFFSET: &str = "end_offset";
const MAY_FIT_LATER: &str = "may_fit_later";

const TYPE_ERROR_INFO: &str = "type.googleapis.com/google.rpc.ErrorInfo";
const TYPE_BAD_REQUEST: &str = "type.googleapis.com/google.rpc.BadRequest";
const TYPE_RETRY_INFO: &str = "type.googleapis.com/google.rpc.RetryInfo";
const TYPE_NOT_LEADER: &str = "type.googleapis.com/thalweg.v1.NotLeader";
const TYPE_OFFSET_RANGE: &str = "type.googleapis.com/thalweg.v1.OffsetRange";
const TYPE_GROUP_COORDINATOR: &str = "type.googleapis.com/thalweg.v1.GroupCoordinator";
/// The maximum number of details that are read from a status. Further details are ignored.
const MAX_DETAILS: usize = 16;

/// An error for the caller of the API.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiError {
    /// The reason of the failure.
    pub code: ErrorCode,
    /// A sentence for people: what was refused, and what to do.
    pub message: String,
    /// The field of the request that caused the error.
    pub field: Option<String>,
    /// Additional data of some error codes.
    pub detail: Option<Detail>,
}

/// Additional data of some error codes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Detail {
    /// With `NotLeader`: the current leader.
    NotLeader {
        /// The leader's id; [`BrokerId::NONE`] if there is none.
        leader: BrokerId,
        /// The leader's endpoint, `host:port`; empty if not known.
        endpoint: String,
        /// The leader epoch.
        epoch: LeaderEpoch,
    },
    /// With `OffsetOutOfRange`: the offsets that can be read.
    OffsetRange {
        /// The requested offset.
        requested: Offset,
        /// The first offset that exists.
        log_start: Offset,
        /// The end of the readable records.
        high_watermark: Offset,
        /// Set if the records that the caller has read are lost: the first offset at which the current log
        /// differs from what the caller has read.
        parted_at: Option<Offset>,
    },
    /// With `CoordinatorNotAvailable` and `NotCoordinator`: the coordinator of the group.
    Coordinator {
        /// The coordinator's id.
        id: CoordinatorId,
        /// The coordinator's endpoint, `host:port`.
        endpoint: String,
    },
    /// With `InvalidRecord`, and with `InvalidRequest` for a record's key or message id: which record it is.
    Record {
        /// Its place in the request or the batch, from 0 on.
        index: u32,
    },
    /// With `OffsetConflict`: where the partition ends.
    End {
        /// The offset that its next record gets.
        offset: Offset,
        /// Whether the same write may succeed later, also an earlier attempt that is still on its way.
        may_fit_later: bool,
    },
}

impl ApiError {
    /// An error without a field and details.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> ApiError {
        ApiError { code, message: message.into(), field: None, detail: None }
    }

    /// An invalid value in a field of the request.
    pub fn invalid(field: impl Into<String>, message: impl Into<String>) -> ApiError {
        ApiError::new(ErrorCode::InvalidRequest, message).with_field(field)
    }

    /// The refusal of the record at this place of a request or a batch.
    pub fn of_record(index: usize, why: &str) -> ApiError {
        let index = u32::try_from(index).unwrap_or(u32::MAX);
        ApiError::new(ErrorCode::InvalidRecord, format!("record at index {index}: {why}"))
            .with_detail(Detail::Record { index })
    }

    /// The same error for a record that has another place in a larger request. Other errors stay as they are.
    #[must_use]
    pub fn renumbered(self, place_of: impl FnOnce(usize) -> Option<usize>) -> ApiError {
        let moved = self.record().and_then(|(index, why)| Some(ApiError::of_record(place_of(index)?, why)));
        match moved {
            Some(moved) => ApiError { code: self.code, field: self.field, ..moved },
            None => self,
        }
    }

    /// The place of the record and the reason, if the error is one of [`of_record`](Self::of_record).
    pub fn record(&self) -> Option<(usize, &str)> {
        let Some(Detail::Record { index }) = self.detail else { return None };
        Some((index as usize, self.message.split_once(": ").map_or(&self.message, |(_, why)| why)))
    }

    /// The offset that the partition's next record gets, if a write has expected another one.
    pub fn end_offset(&self) -> Option<Offset> {
        if let Some(Detail::End { offset, .. }) = self.detail { Some(offset) } else { None }
    }

    /// Whether this is a conflict that may pass: the partition is too short, or an open transaction is in the way.
    pub fn may_fit_later(&self) -> bool {
        matches!(self.detail, Some(Detail::End { may_fit_later: true, .. }))
    }

    fn record_index(&self) -> Option<u32> {
        self.record().and_then(|(index, _)| index.try_into().ok())
    }

    /// Sets the field that caused the error.
    #[must_use]
    pub fn with_field(mut self, field: impl Into<String>) -> ApiError {
        self.field = Some(field.into());
        self
    }

    /// Sets the additional data.
    #[must_use]
    pub fn with_detail(mut self, detail: Detail) -> ApiError {
        self.detail = Some(detail);
        self
    }

    /// The records that a reader misses if its offset was refused because they have been deleted. The reader
    /// can continue after them. `None` for all other errors, including the loss of records that were already
    /// read.
    pub fn deleted_records(&self) -> Option<Skipped> {
        match self.detail {
            Some(Detail::OffsetRange { requested, log_start, parted_at: None, .. }) => {
                Skipped::before(requested, log_start)
            }
            _ => None,
        }
    }

    /// Whether the same request may be sent again.
    pub fn retriable(&self) -> Retriable {
        self.code.retriable()
    }

    /// Says that this many records of the request were written before the error.
    #[must_use]
    pub fn after_written(self, records: usize) -> ApiError {
        let message = format!("the first {records}{WERE_WRITTEN}{}", self.message);
        self.of_partial_write(message)
    }

    /// Says that the request's records for other partitions may be written.
    #[must_use]
    pub fn with_others_written(self) -> ApiError {
        let message = format!("{}{OTHERS_WRITTEN}", self.message);
        self.of_partial_write(message)
    }

    /// Most retriable codes promise that a retry writes nothing twice, so they become `WriteInterrupted`.
    fn of_partial_write(self, message: String) -> ApiError {
        if self.retriable() == Retriable::No {
            return ApiError { message, ..self };
        }
        ApiError::new(ErrorCode::WriteInterrupted, message)
    }

    /// Whether the error is one of [`after_written`](Self::after_written) or
    /// [`with_others_written`](Self::with_others_written).
    pub fn is_after_written(&self) -> bool {
        self.message.contains(WERE_WRITTEN) || self.message.ends_with(OTHERS_WRITTEN)
    }

    /// Whether a write that got this retriable error may have happened nevertheless.
    pub fn maybe_written(&self) -> bool {
        use ErrorCode as E;
        match self.code {
            // A broker names the leader only if it has appended nothing.
            E::NotLeader => self.detail.is_none(),
            E::UnknownTopic
            | E::UnknownPartition
            | E::LeaderNotAvailable
            | E::FencedLeaderEpoch
            | E::UnknownLeaderEpoch
            | E::OffsetNotAvailable
            | E::NotEnoughReplicas
            | E::ConcurrentTransactions
            | E::Throttled => false,
            _ => true,
        }
    }

    /// What clients without the messages of `google.rpc` can read.
    fn trailers(&self) -> MetadataMap {
        let text = |is_so| MetadataValue::from_static(if is_so { "true" } else { "false" });
        let is_retriable = self.retriable() != Retriable::No;
        let mut trailers = MetadataMap::new();
        trailers.insert(CODE_TRAILER, MetadataValue::from_static(self.code.as_str()));
        trailers.insert(RETRIABLE_TRAILER, text(is_retriable));
        if is_retriable || self.is_after_written() {
            trailers.insert(MAYBE_WRITTEN_TRAILER, text(self.maybe_written()));
        }
        if let Some(end) = self.end_offset() {
            trailers.insert(END_OFFSET_TRAILER, end.get().into());
            trailers.insert(MAY_FIT_LATER_TRAILER, text(self.may_fit_later()));
        }
        trailers
    }

    /// Converts the error to the status of a call.
    pub fn to_status(&self) -> Status {
        self.to_status_with(Vec::new())
    }

    /// Like [`to_status`](Self::to_status), with further details.
    pub(crate) fn to_status_with(&self, more_details: Vec<prost_types::Any>) -> Status {
        let mut details = vec![any(
            TYPE_ERROR_INFO,
            &tonic_types::pb::ErrorInfo::from(ErrorInfo::new(
                self.code.as_str(),
                ERROR_DOMAIN,
                self.field
                    .iter()
                    .map(|field| ("field".to_owned(), field.clone()))
                    .chain(self.record_index().map(|index| (RECORD_INDEX.to_owned(), index.to_string())))
                    .chain(self.end_offset().map(|end| (END_OFFSET.to_owned(), end.to_string())))
                    .chain(self.may_fit_later().then(|| (MAY_FIT_LATER.to_owned(), true.to_string())))
                    .collect::<std::collections::HashMap<_, _>>(),
            )),
        )];
        if let Some(field) = &self.field {
            let violation = FieldViolation::new(field.clone(), self.message.clone());
            details.push(any(
                TYPE_BAD_REQUEST,
                &tonic_types::pb::BadRequest::from(BadRequest::new(vec![violation])),
            ));
        }
        if self.retriable() != Retriable::No {
            let info = RetryInfo::new(Some(DEFAULT_RETRY_PAUSE));
            details.push(any(TYPE_RETRY_INFO, &tonic_types::pb::RetryInfo::from(info)));
        }
        match &self.detail {
            Some(Detail::NotLeader { .. }) => {
                details.extend(self.not_leader().map(|d| any(TYPE_NOT_LEADER, &d)))
            }
            Some(Detail::OffsetRange { .. }) => {
                details.extend(self.offset_range().map(|d| any(TYPE_OFFSET_RANGE, &d)))
            }
            Some(Detail::Coordinator { .. }) => {
                details.extend(self.coordinator().map(|d| any(TYPE_GROUP_COORDINATOR, &d)))
            }
            Some(Detail::Record { .. } | Detail::End { .. }) | None => {}
        }
        details.extend(more_details);
        let code = grpc_code(self.code);
        let body = tonic_types::pb::Status { code: code as i32, message: self.message.clone(), details };
        Status::with_details_and_metadata(
            code,
            self.message.clone(),
            body.encode_to_vec().into(),
            self.trailers(),
        )
    }

    /// Converts the error to a field of a response.
    pub fn to_proto(&self) -> v1::Error {
        v1::Error {
            code: self.code as i32,
            message: self.message.clone(),
            field: self.field.clone().unwrap_or_default(),
            retriable: self.retriable() != Retriable::No,
            not_leader: self.not_leader(),
            offset_range: self.offset_range().map(Box::new),
            coordinator: self.coordinator().map(Box::new),
            record_index: self.record_index(),
            end_offset: self.end_offset().map(Offset::get),
            may_fit_later: self.may_fit_later(),
        }
    }

    /// Converts an error field of a response. A code that this version does not know becomes `Internal`.
    pub fn from_proto(error: &v1::Error) -> ApiError {
        let leader = error.not_leader.as_ref().map(Detail::from);
        let detail = leader
            .or(error.offset_range.as_deref().map(Detail::from))
            .or(error.coordinator.as_deref().map(Detail::from))
            .or(error.record_index.map(|index| Detail::Record { index }))
            .or(error
                .end_offset
                .map(|end| Detail::End { offset: Offset(end), may_fit_later: error.may_fit_later }));
        ApiError {
            code: ErrorCode::from_number(error.code).unwrap_or(ErrorCode::Internal),
            message: error.message.clone(),
            field: Some(error.field.clone()).filter(|field| !field.is_empty()),
            detail,
        }
    }

    /// Converts a status that a Thalweg server has created. `None` for a status of the transport.
    pub fn from_status(status: &Status) -> Option<ApiError> {
        let body = tonic_types::pb::Status::decode(status.details()).ok()?;
        let mut error = ApiError::new(ErrorCode::Internal, status.message());
        let mut ours = false;
        for detail in body.details.iter().take(MAX_DETAILS) {
            match detail.type_url.as_str() {
                TYPE_ERROR_INFO => {
                    let info = tonic_types::pb::ErrorInfo::decode(detail.value.as_slice()).ok()?;
                    if info.domain == ERROR_DOMAIN {
                        ours = true;
                        error.code = ErrorCode::from_name(&info.reason).unwrap_or(ErrorCode::Internal);
                        error.field = info.metadata.get("field").cloned();
                        let index = info.metadata.get(RECORD_INDEX).and_then(|index| index.parse().ok());
                        let end = info.metadata.get(END_OFFSET).and_then(|end| end.parse().ok());
                        let may_fit_later = info.metadata.contains_key(MAY_FIT_LATER);
                        let end = end.map(|end| Detail::End { offset: Offset(end), may_fit_later });
                        error.detail = index.map(|index| Detail::Record { index }).or(end).or(error.detail);
                    }
                }
                TYPE_NOT_LEADER => {
                    error.detail =
                        v1::NotLeader::decode(detail.value.as_slice()).ok().as_ref().map(Detail::from);
                }
                TYPE_OFFSET_RANGE => {
                    error.detail =
                        v1::OffsetRange::decode(detail.value.as_slice()).ok().as_ref().map(Detail::from);
                }
                TYPE_GROUP_COORDINATOR => {
                    error.detail =
                        v1::GroupCoordinator::decode(detail.value.as_slice()).ok().as_ref().map(Detail::from);
                }
                _ => {}
            }
        }
        ours.then_some(error)
    }

    fn not_leader(&self) -> Option<v1::NotLeader> {
        match &self.detail {
            Some(Detail::NotLeader { leader, endpoint, epoch }) => Some(v1::NotLeader {
                leader_id: leader.get(),
                endpoint: endpoint.clone(),
                leader_epoch: epoch.get(),
            }),
            _ => None,
        }
    }

    fn offset_range(&self) -> Option<v1::OffsetRange> {
        match &self.detail {
            Some(Detail::OffsetRange { requested, log_start, high_watermark, parted_at }) => {
                Some(v1::OffsetRange {
                    requested: requested.get(),
                    log_start_offset: log_start.get(),
                    high_watermark: high_watermark.get(),
                    parted_at: parted_at.map(Offset::get),
                })
            }
            _ => None,
        }
    }

    fn coordinator(&self) -> Option<v1::GroupCoordinator> {
        match &self.detail {
            Some(Detail::Coordinator { id, endpoint }) => {
                Some(v1::GroupCoordinator { coordinator_id: id.get(), endpoint: endpoint.clone() })
            }
            _ => None,
        }
    }
}

// === impl conversions ===

impl From<&v1::NotLeader> for Detail {
    fn from(detail: &v1::NotLeader) -> Detail {
        Detail::NotLeader {
            leader: BrokerId(detail.leader_id),
            endpoint: detail.endpoint.clone(),
            epoch: LeaderEpoch(detail.leader_epoch),
        }
    }
}

impl From<&v1::OffsetRange> for Detail {
    fn from(detail: &v1::OffsetRange) -> Detail {
        Detail::OffsetRange {
            requested: Offset(detail.requested),
            log_start: Offset(detail.log_start_offset),
            high_watermark: Offset(detail.high_watermark),
            parted_at: detail.parted_at.map(Offset),
        }
    }
}

impl From<&v1::GroupCoordinator> for Detail {
    fn from(detail: &v1::GroupCoordinator) -> Detail {
        Detail::Coordinator { id: CoordinatorId(detail.coordinator_id), endpoint: detail.endpoint.clone() }
    }
}

impl From<ApiError> for Status {
    fn from(error: ApiError) -> Status {
        error.to_status()
    }
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> ApiError {
        ApiError { field: refusal.field, ..ApiError::new(refusal.code, refusal.message) }
    }
}

/// Keeps the code, the field and the message. The detail is lost.
impl From<ApiError> for Refusal {
    fn from(error: ApiError) -> Refusal {
        Refusal { code: error.code, field: error.field, message: error.message }
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.message, self.code)
    }
}

impl std::error::Error for ApiError {}

/// The gRPC status code of an error, as documented in the protos.
pub fn grpc_code(code: ErrorCode) -> Code {
    use ErrorCode as E;
    match code {
        E::UnknownTopic
        | E::UnknownPartition
        | E::UnknownBroker
        | E::NoReassignmentInProgress
        | E::UnknownMember
        | E::UnknownGroup
        | E::UnknownSubject
        | E::UnknownSchema
        | E::UnknownTransactionalId => Code::NotFound,
        E::TopicAlreadyExists | E::DuplicateBrokerId => Code::AlreadyExists,
        E::InvalidRequest
        | E::InvalidTopicName
        | E::InvalidPartitions
        | E::InvalidReplicationFactor
        | E::InvalidConfig
        | E::CorruptBatch
        | E::MessageTooLarge
        | E::InvalidTimestamp
        | E::InvalidSchema
        | E::InvalidRecord
        | E::UnsupportedCompression => Code::InvalidArgument,
        E::OffsetOutOfRange => Code::OutOfRange,
        E::NotLeader
        | E::FencedLeaderEpoch
        | E::UnknownLeaderEpoch
        | E::OutOfOrderSequence
        | E::DuplicateSequence
        | E::InvalidProducerEpoch
        | E::UnknownProducerId
        | E::StaleBrokerEpoch
        | E::BrokerNotRegistered
        | E::InconsistentClusterId
        | E::PolicyViolation
        | E::InvalidPartitionEpoch
        | E::InvalidVoters
        | E::FencedMemberEpoch
        | E::StaleMemberEpoch
        | E::FencedInstance
        | E::GroupNotEmpty
        | E::NotCoordinator
        | E::StaleCoordinatorEpoch
        | E::IncompatibleFeatureLevel
        | E::InvalidTransactionState
        | E::LockLost
        | E::WrongGroupKind
        | E::IncompatibleSchema
        | E::SchemaInUse
        | E::ForceRequired
        | E::RecordNotPending
        | E::ProducerFenced => Code::FailedPrecondition,
        E::TransactionAborted | E::TransactionTimedOut | E::OffsetConflict => Code::Aborted,
        E::LeaderNotAvailable
        | E::OffsetNotAvailable
        | E::NotEnoughReplicas
        | E::NotEnoughReplicasAfterAppend
        | E::StorageError
        | E::ShuttingDown
        | E::ControllerNotAvailable
        | E::CoordinatorNotAvailable
        | E::UnreleasedInstance
        | E::ConcurrentTransactions
        | E::UnstableOffsets
        | E::WriteInterrupted
        | E::AccessChanged => Code::Unavailable,
        E::RequestTimedOut => Code::DeadlineExceeded,
        E::Throttled | E::DelayLimitReached => Code::ResourceExhausted,
        E::Unsupported => Code::Unimplemented,
        E::Unauthenticated => Code::Unauthenticated,
        E::PermissionDenied => Code::PermissionDenied,
        // `Internal`, and codes of a newer core that are not in this mapping yet.
        _ => Code::Internal,
    }
}

fn any(type_url: &str, message: &impl Message) -> prost_types::Any {
    prost_types::Any { type_url: type_url.to_owned(), value: message.encode_to_vec() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_converts_to_a_status_and_a_field_and_back() {
        for code in ErrorCode::ALL {
            let error = ApiError::new(*code, "no").with_field("topic");
            assert_eq!(ApiError::from_status(&error.to_status()), Some(error.clone()));
            assert_eq!(ApiError::from_proto(&error.to_proto()), error);
            let proto = v1::ErrorCode::try_from(*code as i32).expect("each code stands in the proto");
            assert_eq!(proto.as_str_name(), format!("ERROR_CODE_{}", code.as_str()));
        }
    }

    #[test]
    fn details_convert_to_a_status_and_back() {
        let moved = ApiError::new(ErrorCode::NotLeader, "moved").with_detail(Detail::NotLeader {
            leader: BrokerId(3),
            endpoint: "b3:9292".into(),
            epoch: LeaderEpoch(7),
        });
        assert_eq!(ApiError::from_status(&moved.to_status()), Some(moved));
        let gone = ApiError::new(ErrorCode::OffsetOutOfRange, "gone").with_detail(Detail::OffsetRange {
            requested: Offset(1),
            log_start: Offset(5),
            high_watermark: Offset(9),
            parted_at: Some(Offset(7)),
        });
        assert_eq!(ApiError::from_status(&gone.to_status()), Some(gone));
        for code in [ErrorCode::CoordinatorNotAvailable, ErrorCode::NotCoordinator] {
            let elsewhere = ApiError::new(code, "elsewhere")
                .with_detail(Detail::Coordinator { id: CoordinatorId(2), endpoint: "c2:9393".into() });
            assert_eq!(ApiError::from_proto(&elsewhere.to_proto()), elsewhere);
            assert_eq!(ApiError::from_status(&elsewhere.to_status()), Some(elsewhere));
        }
    }

    #[test]
    fn plain_trailers_say_whether_to_retry() {
        let trailers = |code| {
            let status = ApiError::new(code, "no").to_status();
            let get = |name| status.metadata().get(name).map_or("-", |value| value.to_str().unwrap());
            [CODE_TRAILER, RETRIABLE_TRAILER, MAYBE_WRITTEN_TRAILER].map(get).join(" ")
        };
        assert_eq!(trailers(ErrorCode::WriteInterrupted), "WRITE_INTERRUPTED true true");
        assert_eq!(trailers(ErrorCode::LeaderNotAvailable), "LEADER_NOT_AVAILABLE true false");
        assert_eq!(trailers(ErrorCode::MessageTooLarge), "MESSAGE_TOO_LARGE false -");
    }

    #[test]
    fn plain_trailers_of_a_conflict_have_the_end_offset() {
        let detail = Detail::End { offset: Offset(7), may_fit_later: true };
        let status = ApiError::new(ErrorCode::OffsetConflict, "no").with_detail(detail).to_status();
        assert_eq!(status.metadata().get(END_OFFSET_TRAILER).unwrap(), "7");
        assert_eq!(status.metadata().get(MAY_FIT_LATER_TRAILER).unwrap(), "true");
    }

    #[test]
    fn a_transport_error_is_no_api_error() {
        assert_eq!(ApiError::from_status(&Status::unavailable("connection refused")), None);
        assert_eq!(
            ApiError::from_status(&Status::with_details(Code::Internal, "x", vec![0xff; 9].into())),
            None
        );
    }

    #[test]
    fn only_internal_maps_to_internal() {
        for code in ErrorCode::ALL {
            assert_eq!(grpc_code(*code) == Code::Internal, *code == ErrorCode::Internal, "{code}");
        }
    }
}
