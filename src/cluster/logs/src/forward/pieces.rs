//! Writes plain records that exceed one batch as several batches, one after the other.

use super::produce::send;
use crate::ClusterLogs;
use crate::caller::Access;
use crate::produce::admission::Validated;
use crate::produce::fence::Writer;
use crate::produce::records::{self, PartitionChoice};
use crate::produce::request::{ProduceOptions, has_no_answer};
use crate::produce::{admission, delayed, topic_settings};
use std::ops::Range;
use thalweg_partition::append::check_batch;
use thalweg_partition::topic_settings::TopicSettings;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::{ApiError, v1};
use thalweg_types::batch::HEADER_LEN;
use thalweg_types::{ErrorCode, PartitionId};
use tokio::time::Instant;

/// The most bytes that a batch needs for a record beside its key, value and headers.
const RECORD_OVERHEAD: usize = 36;
/// The most bytes that a batch needs for a header beside its key and value.
const HEADER_OVERHEAD: usize = 10;

/// The request's records and the topic's settings, if the records are valid and may not fit one batch.
pub fn oversized<'a>(
    logs: &ClusterLogs,
    request: &'a v1::ProduceRequest,
) -> Option<(&'a [v1::Record], TopicSettings)> {
    let Some(Payload::Records(v1::RecordSet { records })) = &request.payload else { return None };
    // A conditional write is appended whole or not at all.
    if records.len() < 2 || request.expected_offset.is_some() {
        return None;
    }
    let settings = topic_settings(&logs.local.engine.metadata, &request.topic)?;
    let is_large = HEADER_LEN + records.iter().map(size).sum::<usize>() > settings.max_message_bytes;
    (is_large && records::check(records).is_ok()).then_some((records, settings))
}

/// Writes the records of a request that names its partition: in one batch if they fit, and otherwise in
/// several.
/// `validated` is set if this broker has validated them already. It has checked the client's permissions.
pub async fn produce_to_one(
    logs: &ClusterLogs,
    request: v1::ProduceRequest,
    validated: Option<Validated>,
    until: Instant,
) -> Result<v1::ProduceResponse, ApiError> {
    if request.delay.is_some() {
        let validated = match validated {
            Some(validated) => validated,
            None => admission::validate_request(&logs.writes, &Access::Unlimited, &request).await?,
        };
        let authorized =
            admission::authorize_request(&logs.writes, &Writer::Client(Access::Unlimited), &request)?;
        return Box::pin(delayed::write(&logs.writes, request, validated, authorized, until)).await;
    }
    let Some((records, settings)) = oversized(logs, &request) else {
        return send(logs, request, until).await;
    };
    // They may fit after all, for example with compression. Without acks, the leader does not tell.
    if !has_no_answer(&request) {
        match send(logs, request.clone(), until).await {
            Err(error) if error.code == ErrorCode::MessageTooLarge => {}
            answer => return answer,
        }
    }
    let pieces = cut(records, settings.max_message_bytes);
    // An invalid record must fail the request before any piece is written.
    let options = ProduceOptions::of(&request)?;
    let now = logs.local.engine.clock.now();
    for piece in &pieces {
        let target = PartitionChoice::Partition(PartitionId(0));
        for group in
            records::encode(&records[piece.clone()], target, &options, settings.compression, now).groups
        {
            check_batch(group.batch, &settings, logs.local.config.limits.max_inflated_bytes, now, "records")
                .map_err(|error| error.renumbered(|in_piece| Some(piece.start + in_piece)))?;
        }
    }
    send_pieces(logs, request, pieces, until).await
}

async fn send_pieces(
    logs: &ClusterLogs,
    mut request: v1::ProduceRequest,
    pieces: Vec<Range<usize>>,
    until: Instant,
) -> Result<v1::ProduceResponse, ApiError> {
    let mut records = match request.payload.take() {
        Some(Payload::Records(set)) => set.records.into_iter(),
        _ => Vec::new().into_iter(),
    };
    let mut whole = v1::ProduceResponse::default();
    let mut forgotten = None;
    for piece in pieces {
        let records = records.by_ref().take(piece.len()).collect();
        let part = v1::ProduceRequest {
            payload: Some(Payload::Records(v1::RecordSet { records })),
            producer: request.producer.map(|producer| advance(producer, piece.start)),
            ..request.clone()
        };
        match send(logs, part, until).await {
            Ok(answer) => append(&mut whole, answer),
            // An earlier attempt has written this piece, but perhaps not the later ones.
            Err(error) if error.code == ErrorCode::DuplicateSequence => forgotten = Some(error),
            Err(error) if piece.start == 0 => return Err(error),
            Err(error) => return Err(error.after_written(piece.start)),
        }
    }
    forgotten.map_or(Ok(whole), Err)
}

/// The records of each batch. A record that may exceed the limit gets a batch of its own.
fn cut(records: &[v1::Record], limit: usize) -> Vec<Range<usize>> {
    let mut pieces = Vec::new();
    let mut start = 0;
    let mut bytes = HEADER_LEN;
    for (at, size) in records.iter().map(size).enumerate() {
        if bytes + size > limit && at > start {
            pieces.push(start..at);
            start = at;
            bytes = HEADER_LEN;
        }
        bytes += size;
    }
    pieces.push(start..records.len());
    pieces
}

/// The most bytes that a record takes in a batch without compression.
fn size(record: &v1::Record) -> usize {
    let len = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, bytes::Bytes::len);
    let headers = record.headers.iter().map(|header| HEADER_OVERHEAD + header.key.len() + len(&header.value));
    RECORD_OVERHEAD + len(&record.key) + len(&record.value) + headers.sum::<usize>()
}

/// The producer's sequence after so many records.
fn advance(producer: v1::ProducerSequence, records: usize) -> v1::ProducerSequence {
    // A request has at most 100,000 records. After the highest sequence comes 0.
    v1::ProducerSequence { sequence: producer.sequence.wrapping_add(records as i32) & i32::MAX, ..producer }
}

/// Adds the answer for a piece to that for the earlier pieces.
fn append(whole: &mut v1::ProduceResponse, mut piece: v1::ProduceResponse) {
    if let (Some(before), Some(last)) = (whole.results.first_mut(), piece.results.first_mut()) {
        last.base_offset = before.base_offset;
        last.duplicate &= before.duplicate;
        last.repeats.iter_mut().for_each(|repeat| repeat.index += whole.positions.len() as u32);
        last.repeats.splice(..0, before.repeats.drain(..));
    }
    whole.results = piece.results;
    if !whole.delay_ids.is_empty() || !piece.delay_ids.is_empty() {
        // A piece without delay headers has no ids.
        whole.delay_ids.resize(whole.positions.len(), String::new());
        piece.delay_ids.resize(piece.positions.len(), String::new());
        whole.delay_ids.append(&mut piece.delay_ids);
    }
    whole.positions.append(&mut piece.positions);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_piece_fits_or_has_one_record() {
        let cut_at = |sizes: &[usize]| {
            let record = |size: &usize| v1::Record {
                value: Some(vec![0; size - RECORD_OVERHEAD].into()),
                ..Default::default()
            };
            cut(&sizes.iter().map(record).collect::<Vec<_>>(), HEADER_LEN + 100)
        };
        assert_eq!(cut_at(&[50, 50, 100, 40, 61, 39]), [0..2, 2..3, 3..4, 4..6]);
        assert_eq!(cut_at(&[50, 101, 50]), [0..1, 1..2, 2..3]);
        assert_eq!(cut_at(&[101, 50]), [0..1, 1..2]);
    }

    #[test]
    fn the_sequence_continues_with_0() {
        let producer = v1::ProducerSequence { sequence: i32::MAX - 1, ..Default::default() };
        assert_eq!([1, 2, 5].map(|records| advance(producer, records).sequence), [i32::MAX, 0, 3]);
    }
}
