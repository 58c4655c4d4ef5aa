//! Counts the repeated elements of a request before it is decoded. An empty element needs two bytes in the
//! encoded message, but up to a hundred in memory. So a request of an allowed length could need hundreds of
//! megabytes when decoded.
//!
//! The scan only reads the tags and lengths on the path to a repeated field. Requests that are too short to
//! exceed a limit are not scanned. The generator finds these paths in the protos, for every request of the
//! public API.

use crate::error::ApiError;
use crate::v1;
use prost::encoding::decode_varint;
use std::any::TypeId;

/// The maximum number of plain records in one produce request.
pub const MAX_RECORDS: usize = 100_000;
/// The maximum number of headers in one produce request, over all records.
pub const MAX_HEADERS: usize = 400_000;
/// The maximum number of names, partitions and similar elements in any other request. The limits of the calls
/// are lower; they are checked after decoding.
pub const MAX_ELEMENTS: usize = 100_000;
/// The size of the shortest element in an encoded message, in bytes: a tag and a length.
const MIN_ELEMENT_BYTES: usize = 2;
/// The maximum number of different counts for one type of request.
const COUNTS: usize = 2;

/// A field whose elements are counted, whose contents are scanned, or both.
struct Field {
    number: u64,
    counted: Option<Counted>,
    inside: &'static [Field],
}

struct Counted {
    // The index of the count.
    at: usize,
    most: usize,
    name: &'static str,
}

const fn inside(number: u64, inside: &'static [Field]) -> Field {
    Field { number, counted: None, inside }
}

const fn counted(number: u64, name: &'static str, inside: &'static [Field]) -> Field {
    Field { number, counted: Some(Counted { at: 0, most: MAX_ELEMENTS, name }), inside }
}

/// Like [`counted`], for the records of a produce request.
const fn records(number: u64, name: &'static str, inside: &'static [Field]) -> Field {
    Field { number, counted: Some(Counted { at: 0, most: MAX_RECORDS, name }), inside }
}

/// Like [`counted`], for the headers of records. They have a count of their own.
const fn headers(number: u64, name: &'static str, inside: &'static [Field]) -> Field {
    Field { number, counted: Some(Counted { at: 1, most: MAX_HEADERS, name }), inside }
}

// Defines `fn fields_of(request: TypeId) -> &'static [Field]`.
include!("generated/repeated_fields.rs");

/// Checks an encoded message of type `T`. Malformed bytes are ignored, because the decoder refuses them.
///
/// Errors: `INVALID_REQUEST` with the field that has too many elements.
pub fn check<T: 'static>(bytes: &[u8]) -> Result<(), ApiError> {
    if bytes.len() / MIN_ELEMENT_BYTES <= MAX_RECORDS.min(MAX_ELEMENTS) {
        return Ok(());
    }
    match fields_of(TypeId::of::<T>()) {
        [] => Ok(()),
        fields => scan_fields(bytes, fields, &mut [0; COUNTS]),
    }
}

fn scan_fields(
    mut rest: &[u8],
    fields: &'static [Field],
    counts: &mut [usize; COUNTS],
) -> Result<(), ApiError> {
    while !rest.is_empty() {
        let Ok(key) = decode_varint(&mut rest) else { return Ok(()) };
        let (number, wire_type) = (key >> 3, key & 7);
        let skipped = match wire_type {
            0 => match decode_varint(&mut rest) {
                Ok(_) => continue,
                Err(_) => return Ok(()),
            },
            1 => 8,
            2 => match decode_varint(&mut rest).map(usize::try_from) {
                Ok(Ok(length)) => length,
                _ => return Ok(()),
            },
            5 => 4,
            // Groups are not part of proto3. The elements after a group could not be counted.
            _ => return Err(ApiError::invalid("", "the request is not encoded as proto3 requires")),
        };
        let Some((value, behind)) = rest.split_at_checked(skipped) else { return Ok(()) };
        rest = behind;
        let known = |field: &&Field| wire_type == 2 && field.number == number;
        let Some(field) = fields.iter().find(known) else { continue };
        if let Some(Counted { at, most, name }) = &field.counted {
            counts[*at] += 1;
            if counts[*at] > *most {
                return Err(ApiError::invalid(*name, format!("send at most {most} {name} in one request")));
            }
        }
        if !field.inside.is_empty() {
            scan_fields(value, field.inside, counts)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;
    use thalweg_types::ErrorCode;

    fn records(count: usize, headers: usize) -> v1::ProduceRequest {
        let header = v1::Header::default();
        let record = v1::Record { headers: vec![header; headers], ..Default::default() };
        v1::ProduceRequest {
            topic: "t".into(),
            payload: Some(v1::produce_request::Payload::Records(v1::RecordSet {
                records: vec![record; count],
            })),
            acks: 3,
            ..Default::default()
        }
    }

    fn refused<T: Message + 'static>(message: &T) -> Option<String> {
        let error = check::<T>(&message.encode_to_vec()).err()?;
        assert_eq!(error.code, ErrorCode::InvalidRequest);
        error.field
    }

    #[test]
    fn the_limits_of_repeated_fields_are_exact() {
        let stream = |produce| v1::ProduceStreamRequest {
            correlation_id: 7,
            produce: Some(produce),
            ..Default::default()
        };
        assert_eq!(refused(&records(MAX_RECORDS, 1)), None);
        assert_eq!(refused(&stream(records(MAX_RECORDS, 1))), None);
        assert_eq!(refused(&records(MAX_RECORDS + 1, 0)).as_deref(), Some("records"));
        assert_eq!(refused(&stream(records(MAX_RECORDS + 1, 0))).as_deref(), Some("records"));
        assert_eq!(refused(&records(4, MAX_HEADERS / 4)), None);
        assert_eq!(refused(&records(4, MAX_HEADERS / 4 + 1)).as_deref(), Some("headers"));
        let names = |count| v1::MetadataRequest { topics: vec![String::new(); count] };
        assert_eq!(refused(&names(MAX_ELEMENTS)), None);
        assert_eq!(refused(&names(MAX_ELEMENTS + 1)).as_deref(), Some("topics"));
        let paused = |count| v1::PollRequest {
            paused: vec![v1::TopicPartitions::default(); count],
            ..Default::default()
        };
        assert_eq!(refused(&paused(MAX_ELEMENTS)), None);
        assert_eq!(refused(&paused(MAX_ELEMENTS + 1)).as_deref(), Some("paused"));
        let offsets = |count| vec![v1::OffsetToCommit::default(); count];
        let commit = |count| v1::CommitOffsetsRequest { offsets: offsets(count), ..Default::default() };
        assert_eq!(refused(&commit(MAX_ELEMENTS)), None);
        assert_eq!(refused(&commit(MAX_ELEMENTS + 1)).as_deref(), Some("offsets"));
        let command =
            v1::SubscribeCommit { commit_id: 1, offsets: offsets(MAX_ELEMENTS + 1), ..Default::default() };
        let command = Some(v1::subscribe_request::Command::Commit(command));
        let subscribe = v1::SubscribeRequest { command, dealt_with: None };
        assert_eq!(refused(&subscribe).as_deref(), Some("offsets"));
    }

    #[test]
    fn requests_of_all_services_are_counted() {
        let ids = |count| v1::DescribeTransactionsRequest { transactional_ids: vec![String::new(); count] };
        assert_eq!(refused(&ids(MAX_ELEMENTS)), None);
        assert_eq!(refused(&ids(MAX_ELEMENTS + 1)).as_deref(), Some("transactional_ids"));
        let rules = v1::AddAccessRulesRequest { rules: vec![v1::AccessRule::default(); MAX_ELEMENTS + 1] };
        assert_eq!(refused(&rules).as_deref(), Some("rules"));
        // The commit is a request of its own too.
        let offsets = vec![v1::OffsetToCommit::default(); MAX_ELEMENTS + 1];
        let commit = Some(v1::CommitOffsetsRequest { offsets, ..Default::default() });
        let offsets = v1::AddOffsetsRequest { commit, ..Default::default() };
        assert_eq!(refused(&offsets).as_deref(), Some("offsets"));
    }

    #[test]
    fn elements_of_repeated_occurrences_are_added_up() {
        // A decoder merges a field that occurs twice.
        let mut bytes = records(MAX_RECORDS, 0).encode_to_vec();
        assert!(check::<v1::ProduceRequest>(&bytes).is_ok());
        bytes.extend(records(1, 0).encode_to_vec());
        assert!(check::<v1::ProduceRequest>(&bytes).is_err());
    }

    #[test]
    fn a_large_payload_and_garbage_are_left_to_the_decoder() {
        let payload = v1::produce_request::Payload::RecordBatch(vec![0x0b; 1 << 20].into());
        let batch = v1::ProduceRequest { payload: Some(payload), ..Default::default() };
        assert_eq!(refused(&batch), None);
        let encoded = records(50_000, 1).encode_to_vec();
        for cut in [1, 5, encoded.len() / 2, encoded.len() - 1] {
            assert!(check::<v1::ProduceRequest>(&encoded[..cut]).is_ok());
        }
        // A group: the elements after it would not be counted.
        let mut group = vec![0x7b; 8];
        group.extend(records(MAX_RECORDS + 1, 0).encode_to_vec());
        assert!(check::<v1::ProduceRequest>(&group).is_err());
    }
}
