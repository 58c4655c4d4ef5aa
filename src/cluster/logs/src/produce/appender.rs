//! [`Appender`]: turns a produce request into one batch for each partition, and appends them.

use super::admission::{self, Admitted, Refusal, Validated};
use super::fence::Writer;
use super::records::{self, Encoded, PartitionChoice};
use super::request::ProduceOptions;
use super::{AppendedRequest, Part, Writes, target, topic_settings, transactional};
use crate::transaction::Transaction;
use opentelemetry::trace::SpanContext;
use std::sync::Arc;
use thalweg_partition::replicas::Partition;
use thalweg_partition::transaction::must_join;
use thalweg_proto::{ApiError, v1};
use thalweg_types::{ErrorCode, Offset, PartitionId};

/// A request that has passed schema validation.
#[derive(Debug)]
pub struct ValidRequest {
    /// The request.
    pub request: v1::ProduceRequest,
    /// The proof of its validation.
    pub validated: Validated,
    /// Its trace context, if it is traced.
    pub trace: Option<SpanContext>,
}

/// Appends requests. It remembers the last partition, so that a stream to one partition looks it up only
/// once.
#[derive(Debug)]
pub struct Appender {
    pub(super) writer: Writer,
    last: Option<(String, i32, Arc<Partition>)>,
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
        Appender { writer, last: None }
    }

    /// The transaction that the coordinator must add the partition to before the request is appended. `None`
    /// for a request without a transaction, for all further requests to the partition, and for a request that
    /// [`append`](Appender::append) refuses.
    pub fn must_join(&mut self, writes: &Writes, request: &v1::ProduceRequest) -> Option<Transaction> {
        if request.transactional_id.is_empty() || ProduceOptions::of(request).is_err() {
            return None;
        }
        let transaction = transactional::transaction_of(request)?;
        admission::authorize_request(writes, &self.writer, request).ok()?;
        let topic = RequestedTopic { name: &request.topic, id: &request.topic_id };
        let partition = self.partition(writes, topic, request.partition?).ok()?;
        let Transaction { producer_id, producer_epoch, .. } = transaction;
        (must_join(&partition, producer_id, producer_epoch)
            || writes.hooks.transactions.is_unconfirmed(&transaction))
        .then_some(transaction)
    }

    /// Checks and appends a request. A request for one partition succeeds or fails as a whole. A request for
    /// several partitions has a result for each. `joined` says whether the partition has joined the
    /// transaction of the request.
    pub fn append(
        &mut self,
        writes: &Writes,
        request: ValidRequest,
        joined: bool,
    ) -> Result<AppendedRequest, Refusal> {
        let ValidRequest { request, validated, trace } = request;
        let authorized = admission::authorize_request(writes, &self.writer, &request)?;
        let options = ProduceOptions::of(&request)?;
        if request.delay.is_some() {
            return Err(ApiError::invalid("delay", "only clients can delay records").into());
        }
        let topic = RequestedTopic { name: &request.topic, id: &request.topic_id };
        if !joined
            && let Some(transaction) = transactional::transaction_of(&request)
            && writes.hooks.transactions.is_unconfirmed(&transaction)
        {
            // The leadership has arrived since `must_join`, or is elsewhere.
            self.partition(writes, topic, request.partition.unwrap_or(-1))?;
            let message =
                "the coordinator has not confirmed the producer id of this transactional id yet; retry";
            return Err(ApiError::new(ErrorCode::ConcurrentTransactions, message).into());
        }

        let mut admitted = Admitted::new(writes, validated, authorized, options.acks);
        admitted.joined = joined;
        admitted.expected = request.expected_offset.map(Offset);
        admitted.trace = trace.as_ref();
        match request.payload {
            Some(v1::produce_request::Payload::RecordBatch(bytes)) => {
                let Some(partition) = request.partition else {
                    return Err(
                        ApiError::invalid("partition", "an encoded batch needs its partition named").into()
                    );
                };
                let partition = self.partition(writes, topic, partition)?;
                admitted.field = "record_batch";
                let write = admission::append(writes, &partition, bytes, admitted)?;
                Ok(options.appended(vec![Part::Written(write)], Vec::new()))
            }
            Some(v1::produce_request::Payload::Records(set)) => {
                records::check(&set.records)?;
                self.append_records(writes, topic, request.partition, &set.records, &options, admitted)
            }
            None => Err(ApiError::invalid("payload", "send records or record_batch").into()),
        }
    }

    fn append_records(
        &mut self,
        writes: &Writes,
        topic: RequestedTopic<'_>,
        partition: Option<i32>,
        records: &[v1::Record],
        options: &ProduceOptions,
        admitted: Admitted<'_>,
    ) -> Result<AppendedRequest, Refusal> {
        let target = match partition {
            Some(partition) => PartitionChoice::Partition(PartitionId(partition)),
            None => target(&writes.local.engine, topic.name)?,
        };
        // Every partition has the topic's codec in its settings. A partition that this broker does not lead
        // is refused further down.
        let codec = match target {
            PartitionChoice::Partition(PartitionId(partition)) => {
                self.partition(writes, topic, partition)?.role().settings.compression
            }
            PartitionChoice::ByKey { .. } => topic_settings(&writes.local.engine.metadata, topic.name)
                .and_then(|settings| settings.compression),
        };
        let Encoded { groups, places } = records::encode(records, target, options, codec, admitted.now());
        let is_single = groups.len() == 1;
        let mut parts = Vec::with_capacity(groups.len());
        for group in groups {
            let written = match self.partition(writes, topic, group.partition.get()) {
                Ok(partition) => admission::append(writes, &partition, group.batch, admitted),
                Err(error) => Err(error.into()),
            };
            match written {
                Ok(write) => parts.push(Part::Written(write)),
                // A conditional write always has a single partition.
                Err(refusal) if is_single => return Err(refusal),
                Err(refusal) => {
                    parts.push(Part::Refused { partition: group.partition, error: refusal.error })
                }
            }
        }
        Ok(options.appended(parts, places))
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
        let found = writes.local.engine.led_here_of(topic.name, topic.id, partition)?;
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
