//! Decodes stored batches to plain records.

use bytes::Bytes;
use thalweg_proto::v1;
use thalweg_types::Offset;
use thalweg_types::batch::{BatchError, BatchHeader, BatchIter, HeadersView, RecordView, TimestampType};
use thalweg_types::compression::Compression;

/// What a record counts for in addition to its key, value and headers, in bytes: tags, lengths, offset and
/// timestamp.
const RECORD_OVERHEAD: usize = 24;
/// The same for each header: tags and lengths.
const HEADER_OVERHEAD: usize = 12;

/// Which records to decode.
#[derive(Debug, Clone, Copy)]
pub struct RecordSelection {
    /// The first offset.
    pub from: Offset,
    /// Stop before this offset.
    pub until: Option<Offset>,
    /// Stop after the record that reaches this many bytes. The first record is returned whatever its size.
    pub max_bytes: usize,
    /// Stop after this many records.
    pub max_records: u64,
    /// The most bytes that one batch may have when it is decompressed.
    pub max_inflated_bytes: usize,
}

/// The decoded records.
#[derive(Debug)]
pub struct Decoded {
    /// The records, in order.
    pub records: Vec<v1::Record>,
    /// The offset to continue from. The same data can contain more records.
    pub next_offset: Offset,
    /// The size of the records, in bytes.
    pub bytes: usize,
    /// Whether the data has no further records. Then continue after the data, which may be above
    /// `next_offset`.
    pub is_complete: bool,
}

/// Decodes whole batches. `scratch` holds decompressed data and is reused.
pub fn decode(data: &Bytes, wanted: RecordSelection, scratch: &mut Vec<u8>) -> Result<Decoded, BatchError> {
    let mut out = Decoded { records: Vec::new(), next_offset: wanted.from, bytes: 0, is_complete: false };
    for batch in BatchIter::new(data) {
        let batch = batch?;
        let header = batch.header;
        if header.next_offset() <= wanted.from {
            continue;
        }
        // Control batches are for brokers. Readers skip them.
        if !header.attributes.is_control() {
            let plain = header.attributes.compression()? == Compression::None;
            let whole = batch.walk_with_permit(scratch, wanted.max_inflated_bytes, |records| {
                for record in records {
                    let record = record?;
                    if record.offset < wanted.from {
                        continue;
                    }
                    out.next_offset = record.offset;
                    let full =
                        out.bytes >= wanted.max_bytes || out.records.len() as u64 >= wanted.max_records;
                    if full || wanted.until.is_some_and(|until| record.offset >= until) {
                        return Ok(false);
                    }
                    let record = to_proto(&record, &header, |part| match plain {
                        // Uncompressed data is shared with `data` and not copied.
                        true => data.slice_ref(part),
                        false => Bytes::copy_from_slice(part),
                    });
                    out.bytes += weight(&record);
                    out.records.push(record);
                }
                Ok(true)
            })?;
            if !whole {
                return Ok(out);
            }
        }
        out.next_offset = header.next_offset();
    }
    out.is_complete = true;
    Ok(out)
}

/// How many records the batches contain, according to their headers.
pub fn count_records(data: &[u8]) -> u64 {
    BatchIter::new(data)
        .map_while(Result::ok)
        .map(|batch| u64::try_from(batch.header.record_count).unwrap_or(0))
        .sum()
}

/// The size of a record in an answer, in bytes.
pub fn weight(record: &v1::Record) -> usize {
    let headers = record.headers.iter();
    RECORD_OVERHEAD
        + record.key.as_ref().map_or(0, Bytes::len)
        + record.value.as_ref().map_or(0, Bytes::len)
        + headers.map(|header| HEADER_OVERHEAD + header.payload_bytes()).sum::<usize>()
}

/// Converts a record of the batch with this header. `bytes` copies or shares its parts.
pub fn to_proto(
    record: &RecordView<'_>,
    batch: &BatchHeader,
    bytes: impl Fn(&[u8]) -> Bytes + Copy,
) -> v1::Record {
    v1::Record {
        key: record.key.map(bytes),
        value: record.value.map(bytes),
        headers: headers(record.headers, bytes),
        timestamp_ms: Some(record.timestamp.as_millis()),
        offset: record.offset.get(),
        timestamp_type: timestamp_type(batch.attributes.timestamp_type()) as i32,
        key_schema: None,
        value_schema: None,
    }
}

fn headers(view: HeadersView<'_>, bytes: impl Fn(&[u8]) -> Bytes) -> Vec<v1::Header> {
    view.iter().map(|header| v1::Header::new(header.key, header.value.map(&bytes))).collect()
}

fn timestamp_type(kind: TimestampType) -> v1::TimestampType {
    match kind {
        TimestampType::CreateTime => v1::TimestampType::CreateTime,
        TimestampType::LogAppendTime => v1::TimestampType::LogAppendTime,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_types::Timestamp;
    use thalweg_types::batch::{BatchBuilder, Header, ProducerStamp};

    fn batch(codec: Compression, values: &[&str]) -> Bytes {
        let mut builder = BatchBuilder::new(codec, 1024);
        for value in values {
            let header = Header { key: b"h", value: Some(b"x") };
            builder.append(Timestamp(5), None, Some(value.as_bytes()), &[header]);
        }
        builder.finish(ProducerStamp::NONE)
    }

    fn wanted(from: i64) -> RecordSelection {
        RecordSelection {
            from: Offset(from),
            until: None,
            max_bytes: 1 << 20,
            max_records: 100,
            max_inflated_bytes: 1 << 20,
        }
    }

    fn values(decoded: &Decoded) -> Vec<&[u8]> {
        decoded.records.iter().filter_map(|record| record.value.as_deref()).collect()
    }

    #[test]
    fn records_below_the_offset_are_skipped_with_every_codec() {
        for codec in Compression::ALL {
            let data = batch(codec, &["a", "b", "c"]);
            let decoded = decode(&data, wanted(1), &mut Vec::new()).unwrap();
            assert_eq!(values(&decoded), [b"b", b"c"]);
            assert_eq!(decoded.next_offset, Offset(3));
            assert_eq!(decoded.records[0].headers[0].key, "h");
            assert_eq!(decoded.records[0].timestamp_ms, Some(5));
        }
    }

    #[test]
    fn a_batch_is_split_at_the_limits_and_continues_there() {
        let data = batch(Compression::Zstd, &["a", "b", "c"]);
        for bound in [
            RecordSelection { max_bytes: 1, ..wanted(1) },
            RecordSelection { max_records: 1, ..wanted(1) },
            RecordSelection { until: Some(Offset(2)), ..wanted(1) },
        ] {
            let decoded = decode(&data, bound, &mut Vec::new()).unwrap();
            assert_eq!((values(&decoded), decoded.next_offset), (vec![&b"b"[..]], Offset(2)));
        }
        assert_eq!(count_records(&data), 3);
    }
}
