//! Serves a produce request of gRPC or HTTP in which headers delay records.

use super::{SplitWrite, append, are_allowed, has_delayed};
use crate::local::acks::timed_out;
use crate::produce::admission::{self, Admitted};
use crate::produce::fence::Writer;
use crate::produce::records::{self, Encoded, PartitionBatch, PartitionChoice};
use crate::produce::request::ProduceOptions;
use crate::produce::transactional::transaction_of;
use crate::produce::{AppendedRequest, Appender, Part, ValidRequest, Writes, target, topic_settings};
use futures_util::future::join_all;
use thalweg_partition::append::Write;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::{ApiError, v1};
use thalweg_types::batch::BatchIter;
use thalweg_types::delay::Delay;
use thalweg_types::message_id::Repeat;
use thalweg_types::{Offset, PartitionId, Timestamp};
use tokio::time::Instant;

/// Whether a request must be served by [`write()`]. A malformed batch is left to the ordinary append, which
/// refuses it.
pub fn has_delay_headers(writes: &Writes, request: &v1::ProduceRequest) -> bool {
    if request.delay.is_some() || !are_allowed(writes, &request.topic) {
        return false;
    }
    match &request.payload {
        Some(Payload::Records(set)) => {
            set.records.iter().any(|record| Delay::is_named(record.stored_headers()))
        }
        Some(Payload::RecordBatch(bytes)) => {
            let Some(Ok(batch)) = BatchIter::new(bytes).next() else { return false };
            has_delayed(&batch, writes.local.config.limits.max_inflated_bytes).unwrap_or(false)
        }
        None => false,
    }
}

/// Stores the delayed records of a request, and appends the others to partitions that this broker leads.
pub async fn write(
    writes: &Writes,
    writer: Writer,
    valid: ValidRequest,
    until: Instant,
) -> Result<AppendedRequest, ApiError> {
    let ValidRequest { request, validated, trace } = &valid;
    let authorized = admission::authorize_request(writes, &writer, request)?;
    let options = ProduceOptions::of(request)?;
    if request.expected_offset.is_some() {
        return Err(ApiError::invalid(
            "expected_offset",
            "a write with a delay header cannot expect an offset",
        ));
    }
    let mut admitted = Admitted::new(writes, *validated, authorized, options.acks);
    admitted.trace = trace.as_ref();
    let Encoded { groups, places } = encode(writes, request, &options, admitted.now())?;

    let appends = groups.iter().map(|group| append_group(writes, &writer, request, group, admitted, until));
    let results = join_all(appends).await;
    // The retry of a producer's write does not reach the shard, so its ids would not be known.
    let delay_ids = match &request.payload {
        Some(Payload::Records(set)) if request.producer.is_none() => {
            delay_ids(&set.records, &places, &results)
        }
        _ => Vec::new(),
    };
    let mut parts = Vec::with_capacity(groups.len());
    for (group, result) in groups.iter().zip(results) {
        parts.push(match result {
            Ok(split) => Part::Written(with_delayed_repeats(split, !delay_ids.is_empty())),
            Err(error) if groups.len() == 1 => return Err(error),
            Err(error) => Part::Refused { partition: group.partition, error },
        });
    }
    Ok(AppendedRequest { delay_ids, ..options.appended(parts, places) })
}

/// The records of a request as one batch for each partition.
fn encode(
    writes: &Writes,
    request: &v1::ProduceRequest,
    options: &ProduceOptions,
    now: Timestamp,
) -> Result<Encoded, ApiError> {
    let engine = &writes.local.engine;
    match (&request.payload, request.partition.map(PartitionId)) {
        (Some(Payload::Records(set)), partition) => {
            records::check(&set.records)?;
            let to = match partition {
                Some(partition) => PartitionChoice::Partition(partition),
                None => target(engine, &request.topic)?,
            };
            let codec =
                topic_settings(&engine.metadata, &request.topic).and_then(|settings| settings.compression);
            Ok(records::encode(&set.records, to, options, codec, now))
        }
        (Some(Payload::RecordBatch(batch)), Some(partition)) => Ok(Encoded {
            groups: vec![PartitionBatch { partition, batch: batch.clone() }],
            places: Vec::new(),
        }),
        _ => Err(ApiError::invalid("partition", "an encoded batch needs its partition named")),
    }
}

/// Writes the batch of one partition, after that has joined the request's transaction.
async fn append_group(
    writes: &Writes,
    writer: &Writer,
    request: &v1::ProduceRequest,
    group: &PartitionBatch,
    mut admitted: Admitted<'_>,
    until: Instant,
) -> Result<SplitWrite, ApiError> {
    let topic = request.topic.as_str();
    let index = group.partition.get();
    let partition = writes.local.engine.led_here_of(topic, &request.topic_id, index)?;
    if let Some(transaction) = Appender::new(writer.clone()).must_join(writes, request) {
        // The markers are not held, because their sync would have to wait for the shard.
        admission::join(writes, &transaction, &[(topic, index)], until).await?;
        admitted.joined = true;
    }
    let appending = append(writes, &partition, group.batch.clone(), admitted, &request.transactional_id);
    let result = tokio::time::timeout_at(until, appending).await.map_err(|_| timed_out())?;
    match (result, transaction_of(request)) {
        (Err(error), Some(transaction)) if admission::is_ended(&error) => {
            Err(admission::explain(writes, &transaction, topic, index, error, until).await)
        }
        (result, _) => result,
    }
}

/// The id of each record. It is empty unless the record is delayed and stored.
fn delay_ids(
    records: &[v1::Record],
    places: &[(u32, i32)],
    results: &[Result<SplitWrite, ApiError>],
) -> Vec<String> {
    let id_of = |record: &v1::Record, (group, index): (u32, i32)| {
        let prefix = &results[group as usize].as_ref().ok()?.stored.as_ref()?.delay_id_prefix;
        let delay = Delay::default().of(record.stored_headers()).ok().filter(|delay| delay.due.is_some())?;
        Some(delay.id.map_or_else(|| format!("{prefix}{index}"), str::to_owned))
    };
    records.iter().zip(places).map(|(record, place)| id_of(record, *place).unwrap_or_default()).collect()
}

/// The write to the partition, with the repeats that the shard has found. Like other delayed records, these
/// get an offset that stays empty, unless the response has their ids.
fn with_delayed_repeats(SplitWrite { mut write, stored }: SplitWrite, has_delay_ids: bool) -> Write {
    for v1::Repeat { index, .. } in stored.into_iter().flat_map(|result| result.repeats) {
        let first = if has_delay_ids { Offset::NONE } else { write.base_offset.advance(index.into()) };
        write.repeats.push(Repeat { index, first });
    }
    write.repeats.sort_unstable_by_key(|repeat| repeat.index);
    write
}
