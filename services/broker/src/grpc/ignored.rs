//! Finds fields that have no effect without another field. Such a request is refused if it would read or commit
//! at another position than its caller means. Otherwise the answer has one header `thalweg-warning` for each field.

use crate::access::Caller;
use crate::operations::Operations;
use thalweg_cluster_logs::api::allows_any_broker;
use thalweg_proto::error::WARNING_HEADER;
use thalweg_proto::{ApiError, v1};
use tonic::{Response, Status};

/// The most missing topics that are named.
const MAX_NAMED: usize = 10;

/// Sentences about a request.
pub type Warnings = Vec<String>;

/// Adds the warnings to an answer.
pub fn warn<T>(answer: &mut Response<T>, warnings: Warnings) {
    // A name from the request can have characters that clients refuse in a header.
    let printable = |warning: String| warning.replace(|c: char| !matches!(c, ' '..='~'), "?");
    for warning in warnings.into_iter().filter_map(|warning| printable(warning).parse().ok()) {
        answer.metadata_mut().append(WARNING_HEADER, warning);
    }
}

/// A sentence for each rule that applies. A rule is whether it applies, the field, and when it has no effect.
fn ignored<const N: usize>(rules: [(bool, &str, &str); N]) -> Warnings {
    let broken = rules.into_iter().filter(|(applies, ..)| *applies);
    broken.map(|(_, field, when)| format!("{field} has no effect {when}")).collect()
}

/// The error for the first rule that applies. The rules are as for [`ignored`].
fn refuse<const N: usize>(rules: [(bool, &str, &str); N]) -> Result<(), ApiError> {
    match rules.into_iter().find(|(applies, ..)| *applies) {
        Some((_, field, when)) => Err(ApiError::invalid(field, format!("{field} has no effect {when}"))),
        None => Ok(()),
    }
}

pub fn produce(request: &v1::ProduceRequest) -> Warnings {
    let is_batch = matches!(request.payload, Some(v1::produce_request::Payload::RecordBatch(_)));
    ignored([(is_batch && request.compression != 0, "compression", "with record_batch")])
}

/// `is_any_broker` is the routing of the stream, which its first request has chosen.
fn produce_on_stream(request: &v1::ProduceRequest, is_any_broker: bool) -> Warnings {
    let other = if is_any_broker { v1::Routing::LeaderOnly } else { v1::Routing::AnyBroker };
    let mut warnings = produce(request);
    warnings.extend(ignored([(request.routing() == other, "routing", "after the first request")]));
    warnings
}

/// Logs the first field without effect in the requests of a ProduceStream. The headers of the answer are
/// sent by then.
pub fn log_once() -> impl FnMut(&Result<v1::ProduceStreamRequest, Status>) {
    let (mut first_routing, mut has_warned) = (None, false);
    move |request| {
        let Ok(request) = request else { return };
        let is_any_broker = *first_routing.get_or_insert_with(|| allows_any_broker(request));
        let Some(produce) = request.produce.as_ref().filter(|_| !has_warned) else { return };
        for warning in produce_on_stream(produce, is_any_broker) {
            has_warned = true;
            tracing::warn!("in a request of ProduceStream, {warning}");
        }
    }
}

pub fn init_producer(request: &v1::InitProducerRequest) -> Result<(), ApiError> {
    let has_epoch = request.producer_epoch.is_some_and(|epoch| epoch > 0);
    refuse([(has_epoch && request.producer_id.is_none(), "producer_epoch", "without producer_id")])
}

pub fn list_offsets(request: &v1::ListOffsetsRequest) -> Result<(), ApiError> {
    let has_unused_offset = |wanted: &v1::ListOffsetsPartition| {
        wanted.from_offset != 0 && wanted.spec() != v1::OffsetSpec::NextRecord
    };
    refuse([
        (request.partitions.iter().any(has_unused_time), "timestamp_ms", "without OFFSET_SPEC_TIMESTAMP"),
        (request.partitions.iter().any(has_unused_offset), "from_offset", "without OFFSET_SPEC_NEXT_RECORD"),
    ])
}

fn has_unused_time(position: &v1::ListOffsetsPartition) -> bool {
    position.timestamp_ms > 0 && position.spec() != v1::OffsetSpec::Timestamp
}

pub fn tail(request: &v1::TailRequest) -> Result<(), ApiError> {
    let is_not = |start| request.start() != start;
    refuse([
        (request.offset != 0 && is_not(v1::TailStart::Offset), "offset", "without TAIL_START_OFFSET"),
        (
            request.timestamp_ms != 0 && is_not(v1::TailStart::Timestamp),
            "timestamp_ms",
            "without TAIL_START_TIMESTAMP",
        ),
        (request.decode && request.filter.is_empty(), "decode", "without filter"),
        (request.iso_times && !request.decode, "iso_times", "without decode"),
    ])
}

pub fn commit_offsets(request: &v1::CommitOffsetsRequest) -> Result<(), ApiError> {
    let (is_outside, number, life) =
        (request.member_id.is_empty(), request.commit_number, request.commit_life);
    refuse([
        (is_outside && request.member_epoch > 0, "member_epoch", "without member_id"),
        (is_outside && !request.instance_id.is_empty(), "instance_id", "without member_id"),
        (number.is_some() && life.is_none(), "commit_number", "without commit_life"),
        (life.is_some() && number.is_none(), "commit_life", "without commit_number"),
    ])
}

pub fn add_offsets(request: &v1::AddOffsetsRequest) -> Result<(), ApiError> {
    request.commit.as_ref().map_or(Ok(()), commit_offsets)
}

pub fn fetch_offsets(request: &v1::FetchOffsetsRequest) -> Result<(), ApiError> {
    refuse([(request.member_id.is_empty() && request.member_epoch > 0, "member_epoch", "without member_id")])
}

pub fn reset_offsets(request: &v1::ResetOffsetsRequest) -> Result<(), ApiError> {
    let Some(v1::reset_offsets_request::To::Position(position)) = &request.to else { return Ok(()) };
    refuse([
        (has_unused_time(position), "position.timestamp_ms", "without OFFSET_SPEC_TIMESTAMP"),
        (!position.topic.is_empty(), "position.topic", "here; name the topics in topics"),
        (position.partition != 0, "position.partition", "here; name the partitions in topics"),
    ])
}

/// Names the topics of the subscription that do not exist.
pub fn join(operations: &Operations, caller: &Caller, request: &v1::JoinRequest) -> Warnings {
    let subscription = request.options.as_ref().and_then(|options| options.subscription.as_ref());
    let missing = subscription.map(|subscription| operations.missing_topics(caller, subscription));
    let named = missing.into_iter().flatten().take(MAX_NAMED);
    named
        .map(|topic| format!("topic {topic} does not exist; the member reads it when it is created"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_named_only_if_it_has_no_effect() {
        let from = |start: v1::TailStart| {
            tail(&v1::TailRequest { start: start.into(), offset: 7, ..Default::default() })
        };
        assert_eq!(
            from(v1::TailStart::Unspecified).unwrap_err().message,
            "offset has no effect without TAIL_START_OFFSET"
        );
        assert!(from(v1::TailStart::Offset).is_ok());
        let position = v1::ListOffsetsPartition { topic: "t".into(), timestamp_ms: 5, ..Default::default() };
        let to = Some(v1::reset_offsets_request::To::Position(position));
        let error = reset_offsets(&v1::ResetOffsetsRequest { to, ..Default::default() }).unwrap_err();
        assert_eq!(error.field.as_deref(), Some("position.timestamp_ms"));
        let direct = v1::ProduceRequest { routing: v1::Routing::LeaderOnly.into(), ..Default::default() };
        assert_eq!(produce_on_stream(&direct, true), ["routing has no effect after the first request"]);
        assert!(produce_on_stream(&direct, false).is_empty());
        assert!(commit_offsets(&v1::CommitOffsetsRequest::default()).is_ok());
    }
}
