//! The unary Produce: appends the records, waits for the acks and answers.

use super::fence::Writer;
use super::request::{DEFAULT_TIMEOUT, ProduceOptions, has_no_answer};
use super::transactional::transaction_of;
use super::{AppendedRequest, Appender, weight};
use crate::access::Caller;
use crate::local::acks::{timed_out, wait_for_acks};
use crate::produce::Writes;
use crate::trace;
use crate::transaction::join::{Transaction, explain, join};
use crate::transaction::join_span::JoinSpan;
use opentelemetry::trace::SpanContext;
use thalweg_core::{ErrorCode, Offset};
use thalweg_partition::errors;
use thalweg_proto::{ApiError, v1};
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
    let Some(_charge) = writes.in_flight.try_charge(weight(&request)) else {
        return Err(ApiError::new(
            ErrorCode::Throttled,
            "the broker holds as many bytes of unacknowledged records as it may; retry after a pause",
        ));
    };
    let replicas = &writes.engine.replicas;
    if !replicas.write_pause().is_zero() {
        let until = Instant::now() + MAX_DISK_WAIT;
        let room =
            tokio::time::timeout_at(deadline.map_or(until, |at| at.min(until)), replicas.room_on_disks());
        let message = "the broker's disks are behind its writes; retry after a pause";
        room.await.map_err(|_| ApiError::new(ErrorCode::Throttled, message))?;
    }
    let without_acks = has_no_answer(&request);
    let partition = request.partition.unwrap_or(-1);
    let caller = trace::current(writes.engine.replicas.tracing());
    let begun = Instant::now();
    let appended = match append(writes, request, writer, caller, deadline).await {
        Ok(appended) => appended,
        Err(error) if without_acks => {
            tracing::debug!(%error, "a produce request without acks was refused");
            return Ok(v1::ProduceResponse {
                results: vec![result_without_acks(partition)],
                ..Default::default()
            });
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
        () = writes.engine.answers_due() => appended.answer(errors::shutting_down),
    }
}

/// Appends the records, after their partition has joined the transaction if they belong to one.
async fn append(
    writes: &Writes,
    request: v1::ProduceRequest,
    writer: Writer,
    caller: Option<SpanContext>,
    deadline: Option<Instant>,
) -> Result<AppendedRequest, ApiError> {
    if let Writer::Client(access) = &writer {
        writes.schemas.validate(access, &request).await?;
    }
    let until =
        Instant::now() + ProduceOptions::of(&request).map_or(DEFAULT_TIMEOUT, |options| options.timeout);
    let until = deadline.map_or(until, |deadline| until.min(deadline));
    let mut appender = Appender::new(writer);
    let appended = match transaction_of(&request) {
        Some(transaction) => append_in(writes, &mut appender, (transaction, request), caller, until).await,
        None => appender.append(writes, request, false, caller, writes.engine.clock.now()),
    };
    match appender.conflict.take() {
        Some(conflict) => Err(conflict.confirmed(writes, until).await),
        None => appended,
    }
}

async fn append_in(
    writes: &Writes,
    appender: &mut Appender,
    (transaction, request): (Transaction, v1::ProduceRequest),
    caller: Option<SpanContext>,
    until: Instant,
) -> Result<AppendedRequest, ApiError> {
    let client = Caller::of_broker(until);
    let (topic, partition) = (request.topic.clone(), request.partition.unwrap_or(-1));
    let joins = appender.must_join(writes, &request).is_some();
    let mut markers = Vec::new();
    if joins {
        let span = JoinSpan::begin(&writes.transactions, caller.as_ref(), &topic, partition);
        let joined = join(&writes.transactions, &client, &transaction, [(topic.as_str(), partition)]).await;
        span.into_iter().for_each(|span| span.end(&joined));
        markers = joined?;
    }
    let appended = appender.append(writes, request, joins, caller, writes.engine.clock.now());
    drop(markers);
    match appended {
        Err(error) => {
            Err(explain(&writes.transactions, &client, &transaction, (&topic, partition), error).await)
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

fn result_without_acks(partition: i32) -> v1::ProduceResult {
    v1::ProduceResult {
        partition,
        base_offset: Offset::NONE.get(),
        last_offset: Offset::NONE.get(),
        log_append_time_ms: -1,
        ..Default::default()
    }
}
