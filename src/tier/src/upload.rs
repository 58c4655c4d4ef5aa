//! Copies a range of a log to the store.

use crate::bundle::{Chunk, Index, encode_aborted};
use crate::object_writer::ObjectWriter;
use crate::{EndState, Segment, SegmentId, TierError};
use bytes::Bytes;
use object_store::ObjectStore;
use thalweg_core::batch::BatchIter;
use thalweg_core::{Offset, Timestamp};
use thalweg_log::{LogRead, ReadError};

/// How many bytes each read of an upload should have. Readers download the same pieces, one request for each.
pub const CHUNK_BYTES: usize = 4 << 20;

/// Uploads the records from `id.base` to before `end` as one segment, and checks their checksums on the way.
///
/// `read` reads the log at an offset, with [`StoredStable`](thalweg_log::ReadBound::StoredStable) and at least one
/// batch. `end` must be the end of a local segment, and not above the last stable offset. `id.base` may be inside of
/// one, because the segments of replicas can end at different offsets.
///
/// Nothing reads the segment until a manifest has it. After an error, repeat the upload with another `id.attempt`.
pub async fn upload<F: Future<Output = Result<LogRead, ReadError>>>(
    store: &dyn ObjectStore,
    id: SegmentId,
    (end, state): (Offset, &EndState),
    last_written: Timestamp,
    mut read: impl FnMut(Offset) -> F,
) -> Result<Segment, TierError> {
    if !(Offset::ZERO..end).contains(&id.base) {
        return Err(TierError::Misplaced { base: id.base, end });
    }
    let (mut log, mut bundle) =
        (ObjectWriter::new(store, id.log_key()), ObjectWriter::new(store, id.bundle_key()));
    let written = async {
        let (mut chunks, mut at) = (Vec::new(), id.base);
        while at < end {
            let refused = |reason: String| TierError::Source { at, reason };
            let found = read(at).await.map_err(|error| refused(error.to_string()))?;
            let (len, next, max_timestamp) = check(&found, at, end).map_err(refused)?;
            // In a log that was compacted, a read can pass `end`.
            let aborted = Vec::from_iter(found.aborted.iter().filter(|one| one.first_offset < next).copied());
            let batches = log.append(found.data.slice(..len)).await?.ok_or_else(|| too_large(at))?;
            let aborted =
                bundle.append(encode_aborted(&aborted).into()).await?.ok_or_else(|| too_large(at))?;
            chunks.push(Chunk { end: next, max_timestamp, batches, aborted });
            at = next;
        }
        let max_timestamp = chunks.iter().map(|chunk| chunk.max_timestamp).max().unwrap_or(Timestamp::NONE);
        let end_state = bundle.append(state.encode().into()).await?.ok_or_else(|| too_large(end))?;
        let index = Bytes::from(Index { chunks, end_state }.encode());
        let index = bundle.append(index).await?.ok_or_else(|| too_large(end))?;
        log.finish().await?;
        bundle.finish().await?;
        Ok(Segment { id, end, bytes: log.len(), max_timestamp, last_written, index })
    };
    let written = written.await;
    if written.is_err() {
        log.discard().await;
        bundle.discard().await;
    }
    written
}

/// Checks the batches of a read at `from`. Of those before `end`, returns the size, the offset at which the next read
/// begins, and the largest timestamp of a record.
fn check(read: &LogRead, from: Offset, end: Offset) -> Result<(usize, Offset, Timestamp), String> {
    if end > read.last_stable_offset {
        return Err(format!("only the records before {} are stable", read.last_stable_offset));
    }
    let (mut len, mut next, mut max_timestamp) = (0, from, Timestamp::NONE);
    for batch in BatchIter::new(&read.data) {
        let batch =
            batch.and_then(|batch| batch.verify().map(|()| batch)).map_err(|error| error.to_string())?;
        let header = batch.header;
        if header.base_offset >= end {
            return Ok((len, end, max_timestamp));
        }
        // Only the first batch may begin earlier: records before `from` can be deleted.
        if header.next_offset() <= next
            || header.next_offset() > end
            || (len > 0 && header.base_offset < next)
        {
            return Err(format!("the batch at {} is out of place", header.base_offset));
        }
        (len, next) = (len + batch.bytes.len(), header.next_offset());
        if !header.attributes.is_control() {
            max_timestamp = max_timestamp.max(header.max_timestamp);
        }
    }
    if len == 0 { Err("the log has no batch there".to_owned()) } else { Ok((len, next, max_timestamp)) }
}

fn too_large(at: Offset) -> TierError {
    TierError::Source { at, reason: "a part of the segment is too large to be read again".to_owned() }
}
