//! Plain records: chooses a partition for each record, and encodes one batch for each partition.

use super::request::ProduceOptions;
use bytes::Bytes;
use std::collections::HashMap;
use thalweg_proto::scan::MAX_RECORDS;
use thalweg_proto::{ApiError, v1};
use thalweg_types::batch::{BatchBuilder, HEADER_LEN, Header, record_size_bound};
use thalweg_types::compression::Compression;
use thalweg_types::partitioner::partition_for_key;
use thalweg_types::units::check_epoch_millis;
use thalweg_types::{ErrorCode, PartitionId, Timestamp, message_id};

/// The longest name of a header, in bytes.
pub const MAX_HEADER_KEY_BYTES: usize = 32_767;

/// How the partition of each record is chosen.
#[derive(Debug, Clone, Copy)]
pub enum PartitionChoice {
    /// All records go to this partition.
    Partition(PartitionId),
    /// By the hash of the key, or else of the message id. Records without both go to `keyless`.
    ByKey {
        /// The number of partitions of the topic; above 0.
        count: u32,
        /// The partition that the broker chose for the request's records without a key.
        keyless: PartitionId,
    },
}

/// The records of a request that go to one partition.
#[derive(Debug)]
pub struct PartitionBatch {
    /// The partition.
    pub partition: PartitionId,
    /// The encoded batch.
    pub batch: Bytes,
}

/// The encoded records of a request.
#[derive(Debug)]
pub struct Encoded {
    /// One batch for each partition.
    pub groups: Vec<PartitionBatch>,
    /// For each record: the index of its group, and its offset within the group's batch.
    pub places: Vec<(u32, i32)>,
}

/// Checks everything about the records that does not depend on the topic.
pub fn check(records: &[v1::Record]) -> Result<(), ApiError> {
    if records.is_empty() {
        return Err(ApiError::invalid("records", "send at least one record"));
    }
    if records.len() > MAX_RECORDS {
        return Err(ApiError::invalid(
            "records",
            format!("send at most {MAX_RECORDS} records in one request"),
        ));
    }
    for (index, record) in records.iter().enumerate() {
        let refusal = |code, field: &str, why: &str| {
            ApiError { code, ..ApiError::of_record(index, why) }
                .with_field(format!("records[{index}].{field}"))
        };
        if let Some(Err(error)) = record.timestamp_ms.map(check_epoch_millis) {
            return Err(refusal(ErrorCode::InvalidTimestamp, "timestamp_ms", &error.to_string()));
        }
        if let Err(error) = message_id::requested(record.stored_headers()) {
            return Err(refusal(ErrorCode::InvalidRequest, "headers", &error.to_string()));
        }
        if record.headers.iter().any(|header| header.stored_key().len() > MAX_HEADER_KEY_BYTES) {
            let why = format!("a header's key has at most {MAX_HEADER_KEY_BYTES} bytes");
            return Err(refusal(ErrorCode::InvalidRequest, "headers", &why));
        }
    }
    Ok(())
}

struct PartitionBuilder {
    partition: PartitionId,
    bytes: usize,
    builder: Option<BatchBuilder>,
}

/// Encodes records that passed [`check`]. `codec` is the topic's codec, if the topic sets one. Needs about as
/// much memory as the request itself.
pub fn encode(
    records: &[v1::Record],
    target: PartitionChoice,
    options: &ProduceOptions,
    codec: Option<Compression>,
    now: Timestamp,
) -> Encoded {
    let mut open: Vec<PartitionBuilder> = Vec::with_capacity(1);
    let mut by_partition: HashMap<PartitionId, usize> = HashMap::new();
    let mut places = Vec::with_capacity(records.len());
    let mut headers: Vec<Header<'_>> = Vec::new();
    // Compute the sizes first, so that each batch needs a single allocation of the right size.
    for record in records {
        let partition = partition_of(record, target);
        let group = match open.last() {
            Some(last) if last.partition == partition => open.len() - 1,
            _ => *by_partition.entry(partition).or_insert_with(|| {
                open.push(PartitionBuilder { partition, bytes: HEADER_LEN, builder: None });
                open.len() - 1
            }),
        };
        headers_of(record, &mut headers);
        open[group].bytes += record_size_bound(record.key.as_deref(), record.value.as_deref(), &headers);
        places.push((group as u32, 0));
    }
    let codec = codec.unwrap_or(options.compression);
    for (record, place) in records.iter().zip(&mut places) {
        headers_of(record, &mut headers);
        let group = &mut open[place.0 as usize];
        let bytes = group.bytes;
        place.1 = group.builder.get_or_insert_with(|| BatchBuilder::new(codec, bytes)).append(
            record.timestamp_ms.map_or(now, Timestamp),
            record.key.as_deref(),
            record.value.as_deref(),
            &headers,
        );
    }
    let groups = open
        .into_iter()
        .filter_map(|group| {
            let batch = group.builder?.finish(options.producer);
            Some(PartitionBatch { partition: group.partition, batch })
        })
        .collect();
    Encoded { groups, places }
}

/// The partition of a record.
pub fn partition_of(record: &v1::Record, target: PartitionChoice) -> PartitionId {
    match (target, &record.key) {
        (PartitionChoice::Partition(partition), _) => partition,
        (PartitionChoice::ByKey { count, .. }, Some(key)) => partition_for_key(key, count),
        (PartitionChoice::ByKey { count, keyless }, None) => {
            id_of(record).map_or(keyless, |id| partition_for_key(id.as_bytes(), count))
        }
    }
}

/// Whether the request has plain records, of which at least one has a message id.
pub fn has_message_ids(request: &v1::ProduceRequest) -> bool {
    let Some(v1::produce_request::Payload::Records(set)) = &request.payload else { return false };
    set.records.iter().any(|record| id_of(record).is_some())
}

/// Corrects the positions of the records that repeat a message id.
pub fn mark_repeats(positions: &mut [v1::RecordPosition], repeats: &[v1::Repeat]) {
    for repeat in repeats {
        if let Some(position) = positions.get_mut(repeat.index as usize) {
            position.offset = repeat.offset;
            position.repeat = true;
        }
    }
}

fn id_of(record: &v1::Record) -> Option<&str> {
    message_id::requested(record.stored_headers()).ok().flatten()
}

fn headers_of<'a>(record: &'a v1::Record, out: &mut Vec<Header<'a>>) {
    out.clear();
    out.extend(
        record
            .headers
            .iter()
            .map(|header| Header { key: header.stored_key(), value: header.value.as_deref() }),
    );
}
