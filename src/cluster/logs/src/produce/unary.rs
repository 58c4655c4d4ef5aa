//! The unary Produce: appends the records, waits for the acks and answers.

use super::admission::{self, Refusal, Validated};
use super::delay_headers::request::{self as with_headers, has_delay_headers};
use super::fence::Writer;
use super::join_span::JoinSpan;
use super::request::{has_no_answer, timeout_of};
use super::transactional::transaction_of;
use super::{AppendedRequest, Appender, ValidRequest, weight};
use crate::local::acks::{timed_out, wait_for_acks};
use crate::produce::Writes;
use crate::trace;
use crate::transaction::Transaction;
use opentelemetry::trace::SpanContext;
use thalweg_partition::errors;
use thalweg_proto::{ApiError, v1};
use thalweg_types::{ErrorCode, Offset};
use tokio::time::Instant;

/// How long a call waits while too many bytes are not synced.
const MAX_DISK_WAIT: std::time::Duration = std::time::Duration::from_secs(2);

/// Serves one call. `deadline` is the time by which the answer must be sent, if the call has a deadline.
pub async fn produce(
    writes: &Writes,
    request: v1::ProduceRequest,
    writer: Writer,
    deadline: Option<Instant>,
) -> Result<v1::ProduceResponse, ApiError> {
    let Some(_charge) = writes.local.in_flight.try_charge(weight(&request)) else {
        return Err(ApiError::new(
            ErrorCode::Throttled,
            "the broker holds as many bytes of unacknowledged records as it may; retry after a pause",
        ));
    };
    let replicas = &writes.local.engine.replicas;
    if !replicas.write_pause().is_zero() {
        let until = Instant::now() + MAX_DISK_WAIT;
        let room =
            tokio::time::timeout_at(deadline.map_or(until, |at| at.min(until)), replicas.room_on_disks());
        let message = "the broker's disks are behind its writes; retry after a pause";
        room.await.map_err(|_| ApiError::new(ErrorCode::Throttled, message))?;
    }
    let without_acks = has_no_answer(&request);
    let partition = request.partition.unwrap_or(-1);
    let caller = trace::current(writes.local.engine.replicas.tracing());
    let begun = Instant::now();
    let appended = match append_past_markers(writes, request, writer, caller, deadline).await {
        Ok(appended) => appended,
        Err(error) if without_acks => {
            writes.local.refused_without_acks(&error);
            return Ok(response_without_acks(partition));
        }
        Err(error) => return Err(error),
    };
    if appended.is_settled() {
        return appended.answer(timed_out);
    }
    let until = begun + appended.timeout;
    let until = deadline.map_or(until, |deadline| until.min(deadline));
    tokio::select! {
        () = settle(&appended) => appended.answer(timed_out),
        () = tokio::time::sleep_until(until) => appended.answer(timed_out),
        () = writes.local.engine.answers_due() => appended.answer(errors::shutting_down),
    }
}

/// Like [`append`], with a second attempt for a conditional write. The first one may only have found out that
/// the offsets after the expected one can be skipped.
async fn append_past_markers(
    writes: &Writes,
    request: v1::ProduceRequest,
    writer: Writer,
    caller: Option<SpanContext>,
    deadline: Option<Instant>,
) -> Result<AppendedRequest, ApiError> {
    if request.expected_offset.is_some() {
        match append(writes, request.clone(), writer.clone(), caller.clone(), deadline).await {
            Err(error) if error.code == ErrorCode::OffsetNotAvailable => {}
            result => return result,
        }
    }
    append(writes, request, writer, caller, deadline).await
}

/// Appends the records, after their partition has joined the transaction if they belong to one.
async fn append(
    writes: &Writes,
    request: v1::ProduceRequest,
    writer: Writer,
    caller: Option<SpanContext>,
    deadline: Option<Instant>,
) -> Result<AppendedRequest, ApiError> {
    let validated = match &writer {
        Writer::Client(access) => admission::validate_request(writes, access, &request).await?,
        Writer::Coordinator(_) => Validated::NO_USER_RECORDS,
    };
    let until = Instant::now() + timeout_of(&request);
    let until = deadline.map_or(until, |deadline| until.min(deadline));
    let transaction = transaction_of(&request);
    let request = ValidRequest { request, validated, trace: caller };
    if has_delay_headers(writes, &request.request) {
        // Boxed, so that other writes do not carry its state.
        return Box::pin(with_headers::write(writes, writer, request, until)).await;
    }
    let mut appender = Appender::new(writer);
    let appended = match transaction {
        Some(transaction) => append_in(writes, &mut appender, &transaction, request, until).await,
        None => appender.append(writes, request, false),
    };
    match appended {
        Ok(appended) => Ok(appended),
        Err(Refusal { conflict: Some(conflict), .. }) => Err(conflict.confirmed(writes, until).await),
        Err(Refusal { error, .. }) => Err(error),
    }
}

/// Appends a request of a transaction.
async fn append_in(
    writes: &Writes,
    appender: &mut Appender,
    transaction: &Transaction,
    valid: ValidRequest,
    until: Instant,
) -> Result<AppendedRequest, Refusal> {
    let topic = valid.request.topic.clone();
    let partition = valid.request.partition.unwrap_or(-1);
    let joins = appender.must_join(writes, &valid.request).is_some();
    let mut markers = Vec::new();
    if joins {
        let span = JoinSpan::begin(&writes.local, valid.trace.as_ref(), &topic, partition);
        let joined = admission::join(writes, transaction, &[(topic.as_str(), partition)], until).await;
        if let Some(span) = span {
            span.end(&joined);
        }
        markers = joined?;
    }
    let appended = appender.append(writes, valid, joins);
    drop(markers);
    match appended {
        Err(Refusal { error, .. }) if admission::is_ended(&error) => {
            Err(admission::explain(writes, transaction, &topic, partition, error, until).await.into())
        }
        appended => appended,
    }
}

/// Waits until no write waits for acks any more.
async fn settle(appended: &AppendedRequest) {
    while let Some(write) = appended.waiting().next() {
        wait_for_acks(write, appended.acks).await;
    }
}

/// The response to a refused request with `acks=none`. It looks like a success.
pub fn response_without_acks(partition: i32) -> v1::ProduceResponse {
    let result = v1::ProduceResult {
        partition,
        base_offset: Offset::NONE.get(),
        last_offset: Offset::NONE.get(),
        log_append_time_ms: -1,
        ..Default::default()
    };
    v1::ProduceResponse { results: vec![result], ..Default::default() }
}
