//! The admission path, which every write passes: those of gRPC, HTTP and Kafka's protocol, of coordinators,
//! and of features.
//!
//! ```text
//!   validate ─────► authorize ─────────► join ─────────────┬─► append ─► the partition's log
//!   (schemas)   (permissions, internal   (first write of   │                    ▲
//!                topics, leases)          a transaction)   └─► delay store ─► append_due
//! ```
//!
//! Unary calls, streams and Kafka's requests wait for these steps in different ways, so each calls them
//! itself. But none can forget one: [`append`] needs a [`Validated`] and an [`Authorized`], which only
//! this module creates, and the log refuses a transaction that has not joined.

use super::conflict::Conflict;
use super::fence::{Writer, check_owner, refuse_internal};
use super::{Writes, delay_headers};
use crate::CallFuture;
use crate::access::producer_of_batch;
use crate::caller::{Access, Caller};
use crate::hooks::{EarlyMarkers, JoinMode};
use crate::local::LocalBroker;
use crate::local::acks::{acknowledged, timed_out};
use crate::logs::PartitionRef;
use crate::trace::{AppendParent, append_span};
use crate::transaction::Transaction;
use bytes::Bytes;
use opentelemetry::trace::SpanContext;
use std::sync::Arc;
use thalweg_partition::append::{
    Acks, AppendOptions, BatchToAppend, SequenceRules, Write, append_batch, append_valid,
};
use thalweg_partition::replicas::{Partition, Role};
use thalweg_partition::trace::AppendSpan;
use thalweg_partition::{Engine, errors};
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::{Operation, Resource, Verdict};
use thalweg_types::batch::{BatchHeader, Limits, ValidBatch};
use thalweg_types::transaction::BatchToWrite;
use thalweg_types::{ErrorCode, Moment, Offset, Timestamp};
use tokio::time::Instant;

/// The proof that a write has passed schema validation, or needs none.
#[derive(Debug, Clone, Copy)]
pub struct Validated(());

impl Validated {
    /// For messages without records of users: the state of coordinators, and commits.
    pub const NO_USER_RECORDS: Validated = Validated(());
}

/// The proof that the writer may write to the topic.
#[derive(Debug, Clone, Copy)]
pub struct Authorized(());

/// Validates the records of a write, if their topic asks for that.
async fn validate(
    writes: &Writes,
    access: &Access,
    topic: &str,
    payload: &Payload,
) -> Result<Validated, ApiError> {
    let validator = &writes.hooks.validator;
    if validator.is_required(topic) {
        validator.validate(access, topic, payload).await?;
    }
    Ok(Validated(()))
}

/// Whether the broker that the client has called must validate its records, because a rule denies the client a
/// schema. A leader does not know the client, and would name the schema's fields in its refusal.
pub fn needs_callers_rights(writes: &Writes, access: &Access, topic: &str) -> bool {
    matches!(access, Access::Limited(_))
        && writes.hooks.validator.is_required(topic)
        && access.verdict(Operation::Read, Resource::ALL_SUBJECTS) == Verdict::Denied
}

/// Validates the records of a request. A request without records is refused later.
pub async fn validate_request(
    writes: &Writes,
    access: &Access,
    request: &v1::ProduceRequest,
) -> Result<Validated, ApiError> {
    match &request.payload {
        Some(payload) => validate(writes, access, &request.topic, payload).await,
        None => Ok(Validated::NO_USER_RECORDS),
    }
}

/// Validates the batches of a Kafka request. Each has its own result.
pub async fn validate_batches(
    writes: &Writes,
    access: &Access,
    batches: &[BatchToWrite<'_>],
) -> Vec<Result<Validated, ApiError>> {
    let mut results = Vec::with_capacity(batches.len());
    for batch in batches {
        if !writes.hooks.validator.is_required(batch.topic) {
            results.push(Ok(Validated(())));
            continue;
        }
        let payload = Payload::RecordBatch(batch.bytes.clone());
        results.push(validate(writes, access, batch.topic, &payload).await);
    }
    results
}

/// Checks that a writer may make this request.
///
/// Errors: `PERMISSION_DENIED`, `POLICY_VIOLATION`, `STALE_COORDINATOR_EPOCH`.
pub fn authorize_request(
    writes: &Writes,
    writer: &Writer,
    request: &v1::ProduceRequest,
) -> Result<Authorized, ApiError> {
    if let Writer::Client(access) = writer {
        access.check_produce(request)?;
    }
    check_owner(&writes.local.engine.metadata, &writes.leases, writer, request)?;
    Ok(Authorized(()))
}

/// The same checks for a batch of a Kafka client.
pub fn authorize_batch(
    writes: &Writes,
    access: &Access,
    batch: &BatchToWrite<'_>,
    transactional_id: Option<&str>,
) -> Result<Authorized, ApiError> {
    match transactional_id {
        Some(id) => {
            access.check(Operation::Write, Resource::transactional_id(id))?;
            access.check(Operation::Write, Resource::topic(batch.topic))?;
        }
        None => access.check_write(batch.topic, || producer_of_batch(&batch.bytes))?,
    }
    refuse_internal(&writes.local.engine.metadata, batch.topic)?;
    refuse_hidden_batch(&batch.bytes, "records")?;
    Ok(Authorized(()))
}

/// Refuses a request with a batch for one queue, which other readers would never get. Only a redrive writes such
/// batches, with unary calls. A leader cannot tell those from a client's forwarded calls, so the broker that the
/// client has called checks this.
pub fn refuse_hidden_request(request: &v1::ProduceRequest) -> Result<(), ApiError> {
    match &request.payload {
        Some(Payload::RecordBatch(batch)) => refuse_hidden_batch(batch, "record_batch"),
        _ => Ok(()),
    }
}

fn refuse_hidden_batch(batch: &[u8], field: &str) -> Result<(), ApiError> {
    if BatchHeader::parse(batch).is_ok_and(|header| header.attributes.has_queue_bit()) {
        return Err(ApiError::invalid(field, "bit 14 of a batch's attributes is reserved for redriven jobs"));
    }
    Ok(())
}

/// Adds partitions to a transaction that has its own epoch, and appends the markers of the previous one. Keep
/// the markers until the records are appended.
pub async fn join(
    writes: &Writes,
    transaction: &Transaction,
    partitions: &[(&str, i32)],
    until: Instant,
) -> Result<EarlyMarkers, ApiError> {
    let hook = &writes.hooks.transactions;
    let joined = hook.join(&Caller::of_broker(until), transaction, partitions, JoinMode::OwnEpoch).await?;
    hook.write_markers(transaction, &joined, partitions).await
}

/// Whether a partition may have refused a batch because its transaction has ended.
pub fn is_ended(error: &ApiError) -> bool {
    matches!(error.code, ErrorCode::InvalidProducerEpoch | ErrorCode::ConcurrentTransactions)
}

/// Finds the reason for an error that [`is_ended`]. The partition only knows that the epoch is old. The
/// coordinator knows why the transaction has ended.
pub async fn explain(
    writes: &Writes,
    transaction: &Transaction,
    topic: &str,
    partition: i32,
    error: ApiError,
    until: Instant,
) -> ApiError {
    join(writes, transaction, &[(topic, partition)], until).await.err().unwrap_or(error)
}

/// The results of the earlier steps, and the options of the append.
#[derive(Debug, Clone, Copy)]
pub struct Admitted<'a> {
    /// The acks that the writer waits for.
    pub acks: Acks,
    /// The name of the request's field with the records, for error messages.
    pub field: &'static str,
    /// How the producer's sequence is checked.
    pub rules: SequenceRules,
    /// Whether the partition has just joined the write's transaction.
    pub joined: bool,
    /// The offset that a conditional write expects.
    pub expected: Option<Offset>,
    /// The trace context, if the write is traced.
    pub trace: Option<&'a SpanContext>,
    /// The time of the write. It is private, so that only [`Admitted::new`] creates this type.
    now: Timestamp,
}

impl Admitted<'_> {
    /// An unconditional write outside of transactions.
    pub fn new(writes: &Writes, _: Validated, _: Authorized, acks: Acks) -> Self {
        Admitted {
            acks,
            field: "records",
            rules: SequenceRules::FromZero,
            joined: false,
            expected: None,
            trace: None,
            now: writes.local.engine.clock.now(),
        }
    }

    /// The time of the write.
    pub fn now(&self) -> Timestamp {
        self.now
    }

    /// Whether the write came over Kafka's protocol.
    pub(super) fn is_from_kafka(&self) -> bool {
        matches!(self.rules, SequenceRules::Kafka { .. } | SequenceRules::SharedEpoch(_))
    }

    /// Starts the span of the append, if the write is traced. Kafka's requests have no trace context, but
    /// their records may have.
    pub(super) fn begin_span(
        &self,
        partition: &Partition,
        role: &Role,
        batch: &[u8],
        max_inflated_bytes: usize,
    ) -> Option<AppendSpan> {
        let parent =
            if self.is_from_kafka() { AppendParent::FirstSender } else { AppendParent::Caller(self.trace?) };
        append_span(parent, partition, role, batch, max_inflated_bytes)
    }
}

/// The reason why nothing was appended.
#[derive(Debug)]
pub struct Refusal {
    /// The error.
    pub error: ApiError,
    /// Set if a conditional write has found another end offset. The client then gets the error of
    /// [`Conflict::confirmed`] instead.
    pub conflict: Option<Box<Conflict>>,
}

impl From<ApiError> for Refusal {
    fn from(error: ApiError) -> Refusal {
        Refusal { error, conflict: None }
    }
}

/// Checks a batch against its topic and its producer's sequence, and appends it. Does not wait for replicas.
pub fn append(
    writes: &Writes,
    partition: &Arc<Partition>,
    bytes: Bytes,
    admitted: Admitted<'_>,
) -> Result<Write, Refusal> {
    let Admitted { acks, field, rules, joined, expected, now, .. } = admitted;
    let engine = &writes.local.engine;
    let at = partition.topic_partition();
    let Some(role) = partition.leading() else {
        // The leadership moved after the lookup. This error names the new leader.
        return Err(engine.not_led_here(at.topic.as_str(), at.partition.get()).into());
    };
    let max_inflated_bytes = writes.local.config.limits.max_inflated_bytes;
    let span = admitted.begin_span(partition, &role, &bytes, max_inflated_bytes);
    let span = span.as_ref();
    let dedup = Some(&**engine);
    let batch =
        BatchToAppend { bytes, field, acks, max_inflated_bytes, joined, rules, expected, span, dedup };
    let now = Moment { wall: now, steady: engine.clock.steady() };
    engine.bulk_reads.wrote(at.topic.as_str());
    append_batch(partition, &role, batch, now).map_err(|error| {
        if let Some(span) = span {
            span.refused(&error);
        }
        let conflict = expected
            .zip(error.end_offset())
            .map(|(expected, end)| Box::new(Conflict::new(partition, &role, expected, end)));
        Refusal { error: with_leader(engine, partition, error), conflict }
    })
}

/// Like [`append`], for a batch of a Kafka client. If the topic allows it, the records with a delay header go
/// to the delay store. Only then does this function wait.
pub async fn append_or_delay(
    writes: &Writes,
    partition: &Arc<Partition>,
    bytes: Bytes,
    admitted: Admitted<'_>,
    transactional_id: &str,
) -> Result<Write, ApiError> {
    if delay_headers::are_allowed(writes, partition.topic_partition().topic.as_str()) {
        // Boxed, so that the writes to other topics do not carry its state.
        let appending = Box::pin(delay_headers::append(writes, partition, bytes, admitted, transactional_id));
        return appending.await.map(|split| split.write);
    }
    append(writes, partition, bytes, admitted).map_err(|refusal| refusal.error)
}

impl LocalBroker {
    /// Appends a batch of due records to a partition that this broker leads, and waits for the in-sync
    /// replicas. The records were admitted when they were delayed, so the topic's present limits do not
    /// refuse them.
    pub fn append_due(&self, to: PartitionRef, batch: Bytes, until: Instant) -> CallFuture<'_, ()> {
        Box::pin(async move {
            let room = self.engine.replicas.room_on_disks();
            tokio::time::timeout_at(until, room).await.map_err(|_| timed_out())?;
            let write = append_without_limits(&self.engine, &to, batch)?;
            acknowledged(&self.engine, &write, until).await
        })
    }
}

fn append_without_limits(engine: &Engine, to: &PartitionRef, batch: Bytes) -> Result<Write, ApiError> {
    let partition = engine.led_here_of(&to.topic, &to.topic_id_field(), to.index.get())?;
    let role = partition.leading().ok_or_else(|| engine.not_led_here(&to.topic, to.index.get()))?;
    let limits = Limits { max_batch_bytes: usize::MAX, ..Limits::default() };
    let of_batch = |error| errors::of_batch(&error, "batch");
    let mut batch = ValidBatch::check(batch, &limits).map_err(of_batch)?;
    if let Some(codec) = role.settings.compression {
        batch = batch.recompressed(codec, &limits).map_err(of_batch)?;
    }
    let span = append_span(AppendParent::None, &partition, &role, batch.bytes(), limits.max_inflated_bytes);
    let options = AppendOptions { span: span.as_ref(), ..AppendOptions::OWN };
    append_valid(&partition, &role, &batch, options, engine.clock.moment())
        .inspect_err(|error| span.iter().for_each(|span| span.refused(error)))
}

/// The error of an append for the client.
pub(super) fn with_leader(engine: &Engine, partition: &Partition, error: ApiError) -> ApiError {
    match error.code {
        // The leadership moved while the batch was checked, and nothing was appended. The error with
        // the new leader's address tells the client that. Without the address, it would mean that the
        // leader changed after the append and before the acks.
        ErrorCode::NotLeader | ErrorCode::FencedLeaderEpoch => {
            let tp = partition.topic_partition();
            engine.not_led_here(tp.topic.as_str(), tp.partition.get())
        }
        _ => error,
    }
}
