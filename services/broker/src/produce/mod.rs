//! Produce: the code that the unary call and the streams share. Nothing here waits; the callers do.

mod ack_flush;
pub mod batch;
mod conflict;
pub mod delayed;
pub mod fence;
pub mod group_log;
mod join_queue;
mod parts;
pub mod records;
pub mod request;
pub mod shared_epoch;
pub mod stream;
pub mod stream_commit;
mod transactional;
pub mod unary;

pub use parts::Writes;

use crate::transaction::join::Transaction;
use ack_flush::{FLUSH_ACKS_AFTER_BYTES, yield_to_transport};
use conflict::Conflict;
use fence::Writer;
use opentelemetry::trace::SpanContext;
use rand::Rng;
use rand::seq::IteratorRandom;
use records::{Encoded, Target};
use request::{Acks, ProduceOptions};
use std::sync::Arc;
use std::time::Duration;
use thalweg_client::controllers::MetadataStore;
use thalweg_core::BrokerId;
use thalweg_core::{ErrorCode, Moment, Offset, PartitionId, Timestamp};
use thalweg_partition::Engine;
use thalweg_partition::append::{BatchToAppend, Progress, SequenceRules, Write, append_batch};
use thalweg_partition::replicas::Partition;
use thalweg_partition::topic_settings::TopicSettings;
use thalweg_partition::trace::AppendSpan;
use thalweg_partition::transaction::must_join;
use thalweg_proto::{ApiError, v1};

/// A request of which at least one part was appended.
#[derive(Debug)]
pub struct AppendedRequest {
    /// Which acks the answer needs.
    pub acks: Acks,
    /// How long to wait for these acks.
    pub timeout: Duration,
    parts: Vec<Part>,
    // For each plain record: the index of its part, and its offset relative to the part's first record.
    places: Vec<(u32, i32)>,
}

#[derive(Debug)]
enum Part {
    Written(Write),
    Refused { partition: PartitionId, error: ApiError },
}

/// Appends requests. It remembers the last partition, so that a stream to one partition looks it up only
/// once.
#[derive(Debug)]
pub struct Appender {
    writer: Writer,
    last: Option<(String, i32, Arc<Partition>)>,
    // Whether the partition has joined the transaction of the request that is being appended.
    joined: bool,
    // How the sequences of that request are checked.
    rules: SequenceRules,
    // The trace context of that request.
    caller: Option<SpanContext>,
    // The offset that it expects.
    expected: Option<Offset>,
    // Set if it was refused for that.
    conflict: Option<Conflict>,
}

/// The topic of a request. An empty `id` stands for any topic with this name.
#[derive(Debug, Clone, Copy)]
struct RequestedTopic<'a> {
    name: &'a str,
    id: &'a [u8],
}

impl Appender {
    /// Creates an appender for the requests of that writer.
    pub fn new(writer: Writer) -> Appender {
        Appender {
            writer,
            last: None,
            joined: false,
            rules: SequenceRules::FromZero,
            caller: None,
            expected: None,
            conflict: None,
        }
    }

    /// The transaction that the coordinator must add the partition to before the request is appended. `None`
    /// for a request without a transaction, for all further requests to the partition, and for a request that
    /// [`append`](Appender::append) refuses.
    pub fn must_join(&mut self, writes: &Writes, request: &v1::ProduceRequest) -> Option<Transaction> {
        if request.transactional_id.is_empty() || ProduceOptions::of(request).is_err() {
            return None;
        }
        let transaction = transactional::transaction_of(request)?;
        self.writer.check(&writes.engine.metadata, &writes.leases, request).ok()?;
        let topic = RequestedTopic { name: &request.topic, id: &request.topic_id };
        let partition = self.partition(writes, topic, request.partition?).ok()?;
        let Transaction { producer_id, producer_epoch, .. } = transaction;
        (must_join(&partition, producer_id, producer_epoch)
            || writes.transactions.is_unconfirmed(&transaction))
        .then_some(transaction)
    }

    /// Checks and appends a request. A request for one partition succeeds or fails as a whole. A request for
    /// several partitions has a result for each. `joined` says whether the partition has joined the
    /// transaction of the request. `caller` is the trace context of the request, if the request is traced.
    /// The client must not get `OFFSET_CONFLICT` before the appender's `conflict` is confirmed.
    pub fn append(
        &mut self,
        writes: &Writes,
        request: v1::ProduceRequest,
        joined: bool,
        caller: Option<SpanContext>,
        now: Timestamp,
    ) -> Result<AppendedRequest, ApiError> {
        (self.joined, self.caller, self.expected) = (joined, caller, request.expected_offset.map(Offset));
        self.writer.check(&writes.engine.metadata, &writes.leases, &request)?;
        let terms = ProduceOptions::of(&request)?;
        if request.delay.is_some() {
            return Err(ApiError::invalid("delay", "only clients can delay records"));
        }
        if self.expected.is_some() {
            crate::delay::check_level(&writes.engine)?;
        }
        let is_checked = !joined && writes.access.is_on();
        if is_checked
            && transactional::transaction_of(&request)
                .is_some_and(|of| writes.transactions.is_unconfirmed(&of))
        {
            // The leadership has arrived since `must_join`, or is elsewhere.
            self.partition(
                writes,
                RequestedTopic { name: &request.topic, id: &request.topic_id },
                request.partition.unwrap_or(-1),
            )?;
            let message =
                "the coordinator has not confirmed the producer id of this transactional id yet; retry";
            return Err(ApiError::new(ErrorCode::ConcurrentTransactions, message));
        }
        let topic = RequestedTopic { name: &request.topic, id: &request.topic_id };
        match request.payload {
            Some(v1::produce_request::Payload::RecordBatch(bytes)) => {
                let Some(partition) = request.partition else {
                    return Err(ApiError::invalid("partition", "an encoded batch needs its partition named"));
                };
                let partition = self.partition(writes, topic, partition)?;
                let write = self.write(writes, &partition, bytes, terms.acks, now, "record_batch")?;
                Ok(terms.appended(vec![Part::Written(write)], Vec::new()))
            }
            Some(v1::produce_request::Payload::Records(set)) => {
                records::check(&set.records)?;
                self.records(writes, topic, request.partition, &set.records, &terms, now)
            }
            None => Err(ApiError::invalid("payload", "send records or record_batch")),
        }
    }

    fn records(
        &mut self,
        writes: &Writes,
        topic: RequestedTopic<'_>,
        partition: Option<i32>,
        records: &[v1::Record],
        terms: &ProduceOptions,
        now: Timestamp,
    ) -> Result<AppendedRequest, ApiError> {
        let target = match partition {
            Some(partition) => Target::Partition(PartitionId(partition)),
            None => target(&writes.engine, topic.name)?,
        };
        // Every partition has the topic's codec in its settings. A partition that this broker does not lead
        // is refused further down.
        let codec = match target {
            Target::Partition(PartitionId(partition)) => {
                self.partition(writes, topic, partition)?.role().settings.compression
            }
            Target::ByKey { .. } => {
                topic_settings(&writes.engine.metadata, topic.name).and_then(|settings| settings.compression)
            }
        };
        let Encoded { groups, places } = records::encode(records, target, terms, codec, now);
        let is_single = groups.len() == 1;
        let mut parts = Vec::with_capacity(groups.len());
        for group in groups {
            let written = self.partition(writes, topic, group.partition.get()).and_then(|partition| {
                self.write(writes, &partition, group.batch, terms.acks, now, "records")
            });
            match written {
                Ok(write) => parts.push(Part::Written(write)),
                Err(error) if is_single => return Err(error),
                Err(error) => parts.push(Part::Refused { partition: group.partition, error }),
            }
        }
        Ok(terms.appended(parts, places))
    }

    fn write(
        &mut self,
        writes: &Writes,
        partition: &Arc<Partition>,
        bytes: bytes::Bytes,
        acks: Acks,
        now: Timestamp,
        field: &str,
    ) -> Result<Write, ApiError> {
        let Some(role) = partition.leading() else {
            // The leadership moved after the lookup. This error names the new leader.
            let tp = partition.topic_partition();
            return Err(writes.engine.not_led_here(tp.topic.as_str(), tp.partition.get()));
        };
        let max_inflated_bytes = writes.config.limits.max_inflated_bytes;
        let tracing = partition.traces().tracing();
        let caller = self.caller.as_ref();
        let span = caller.and_then(|caller| AppendSpan::begin(tracing, caller, partition, &role));
        let span = span.as_ref();
        let (joined, rules, expected) = (self.joined, self.rules, self.expected);
        let incoming =
            BatchToAppend { bytes, field, acks, max_inflated_bytes, joined, rules, expected, span };
        let now = Moment { wall: now, steady: writes.engine.clock.steady() };
        writes.engine.bulk_reads.wrote(partition.topic_partition().topic.as_str());
        append_batch(partition, &role, incoming, now).map_err(|error| {
            if let Some(span) = span {
                span.refused(&error);
            }
            self.conflict = expected
                .zip(error.end_offset())
                .map(|(expected, end)| Conflict::new(partition, &role, expected, end));
            with_leader(&writes.engine, partition, error)
        })
    }

    fn partition(
        &mut self,
        writes: &Writes,
        topic: RequestedTopic<'_>,
        partition: i32,
    ) -> Result<Arc<Partition>, ApiError> {
        if let Some((name, index, known)) = &self.last
            && *index == partition
            && name == topic.name
            && (topic.id.is_empty() || known.topic_id().0 == *topic.id)
            && known.leading().is_some()
        {
            return Ok(Arc::clone(known));
        }
        let found = writes.engine.led_here_of(topic.name, topic.id, partition)?;
        match &mut self.last {
            // Reuses the string with the topic's name.
            Some((name, index, known)) if name == topic.name => {
                *index = partition;
                *known = Arc::clone(&found);
            }
            last => *last = Some((topic.name.to_owned(), partition, Arc::clone(&found))),
        }
        Ok(found)
    }
}

/// The error of an append for the client.
fn with_leader(engine: &Engine, partition: &Partition, error: ApiError) -> ApiError {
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

/// Where records go that name no partition. Those without a key go to a random partition that has a leader, if any has.
///
/// Errors: `UNKNOWN_TOPIC`.
pub fn target(engine: &Engine, topic: &str) -> Result<Target, ApiError> {
    let image = engine.metadata.image();
    let found = image.topic(topic).filter(|found| !found.partitions.is_empty());
    let found = found.ok_or_else(|| engine.not_led_here(topic, 0))?;
    let count = found.partitions.len() as u32;
    let random = PartitionId(rand::rng().random_range(0..count) as i32);
    if found.partition(random).is_some_and(|partition| partition.leader != BrokerId::NONE) {
        return Ok(Target::ByKey { count, keyless: random });
    }
    let led = found.partitions().filter(|(_, partition)| partition.leader != BrokerId::NONE);
    Ok(Target::ByKey { count, keyless: led.choose(&mut rand::rng()).map_or(random, |(index, _)| index) })
}

/// The bytes of all keys, values and headers, or of the encoded batch.
fn payload_bytes(request: &v1::ProduceRequest) -> usize {
    match &request.payload {
        Some(v1::produce_request::Payload::RecordBatch(bytes)) => bytes.len(),
        Some(v1::produce_request::Payload::Records(set)) => set.records.iter().map(record_bytes).sum(),
        None => 0,
    }
}

/// The bytes of a record's key, value and headers.
fn record_bytes(record: &v1::Record) -> usize {
    record.key.as_ref().map_or(0, bytes::Bytes::len)
        + record.value.as_ref().map_or(0, bytes::Bytes::len)
        + record.headers.iter().map(v1::Header::payload_bytes).sum::<usize>()
}

/// How much memory a request counts for: its payload, or the size of its decoded records if that is larger.
/// The second also covers the positions of the records, which are kept until the answer is sent.
pub fn weight(request: &v1::ProduceRequest) -> usize {
    let decoded = match &request.payload {
        Some(v1::produce_request::Payload::Records(set)) => {
            set.records.len() * std::mem::size_of::<v1::Record>()
        }
        _ => 0,
    };
    payload_bytes(request).max(decoded)
}

impl ProduceOptions {
    fn appended(&self, parts: Vec<Part>, places: Vec<(u32, i32)>) -> AppendedRequest {
        AppendedRequest { acks: self.acks, timeout: self.timeout, parts, places }
    }
}

// === impl AppendedRequest ===

impl AppendedRequest {
    /// The writes that still wait for acks.
    pub fn waiting(&self) -> impl Iterator<Item = &Write> {
        self.parts.iter().filter_map(|part| match part {
            Part::Written(write) if write.is_waiting(self.acks) => Some(write),
            _ => None,
        })
    }

    /// Whether no write waits for acks any more.
    pub fn is_settled(&self) -> bool {
        self.waiting().next().is_none()
    }

    /// Builds the answer from the current state. Writes that still wait for acks get the error `unsettled`. A
    /// request for one partition fails as a whole.
    pub fn answer(self, unsettled: impl Fn() -> ApiError) -> Result<v1::ProduceResponse, ApiError> {
        let is_single = self.parts.len() == 1;
        let mut results = Vec::with_capacity(self.parts.len());
        let mut bases = Vec::with_capacity(if self.places.is_empty() { 0 } else { self.parts.len() });
        for part in &self.parts {
            let (partition, outcome) = match part {
                Part::Refused { partition, error } => (*partition, Err(error.clone())),
                Part::Written(write) => {
                    let outcome = match write.progress(self.acks) {
                        Progress::Done => Ok(write),
                        Progress::Waiting => Err(unsettled()),
                        Progress::Failed(error) => Err(error),
                    };
                    (write.partition.topic_partition().partition, outcome)
                }
            };
            match outcome {
                Ok(write) => {
                    results.push(result_of(write, self.acks));
                    bases.push((partition, Some(write.base_offset)));
                }
                Err(error) if is_single => return Err(error),
                Err(error) => {
                    results.push(v1::ProduceResult {
                        partition: partition.get(),
                        base_offset: Offset::NONE.get(),
                        last_offset: Offset::NONE.get(),
                        log_append_time_ms: -1,
                        error: Some(error.to_proto()),
                        ..Default::default()
                    });
                    bases.push((partition, None));
                }
            }
        }
        let positions = match self.acks {
            Acks::None => Vec::new(),
            _ => self
                .places
                .iter()
                .map(|(part, delta)| {
                    let (partition, base) = bases[*part as usize];
                    let offset = base.map_or(Offset::NONE, |base| base.advance(i64::from(*delta)));
                    v1::RecordPosition { partition: partition.get(), offset: offset.get() }
                })
                .collect(),
        };
        Ok(v1::ProduceResponse { results, positions, delay_ids: Vec::new() })
    }
}

/// The result of one write. It has offsets only if the caller asked for acks.
fn result_of(write: &Write, acks: Acks) -> v1::ProduceResult {
    let wants_acks = acks != Acks::None;
    v1::ProduceResult {
        partition: write.partition.topic_partition().partition.get(),
        base_offset: if wants_acks { write.base_offset.get() } else { Offset::NONE.get() },
        last_offset: if wants_acks { write.last_offset.get() } else { Offset::NONE.get() },
        log_append_time_ms: if wants_acks { write.log_append_time.as_millis() } else { -1 },
        log_start_offset: write.log_start.get(),
        duplicate: wants_acks && write.duplicate,
        durability: write.durability(acks).map(|(replicas, fsynced)| v1::Durability {
            replicas: i32::try_from(replicas).unwrap_or(i32::MAX),
            fsynced,
            leader_epoch: write.leader_epoch.get(),
        }),
        error: None,
        delay_id_prefix: String::new(),
    }
}

/// The settings that a topic's batches are checked against; `None` if the topic does not exist.
pub fn topic_settings(metadata: &MetadataStore, topic: &str) -> Option<TopicSettings> {
    metadata.image().topic(topic).map(|topic| TopicSettings::from(&*topic.config))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_counts_for_the_memory_that_it_needs() {
        let records = |record: v1::Record, count| {
            let records = v1::RecordSet { records: vec![record; count] };
            let payload = Some(v1::produce_request::Payload::Records(records));
            weight(&v1::ProduceRequest { payload, ..Default::default() })
        };
        assert!(records(v1::Record::default(), 1000) >= 1000 * std::mem::size_of::<(u32, i32)>());
        let large = v1::Record { value: Some(vec![0; 10_000].into()), ..Default::default() };
        assert_eq!(records(large, 3), 30_000);
        let payload = Some(v1::produce_request::Payload::RecordBatch(vec![0; 100].into()));
        assert_eq!(weight(&v1::ProduceRequest { payload, ..Default::default() }), 100);
    }
}
