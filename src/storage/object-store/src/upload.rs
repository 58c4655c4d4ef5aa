//! Copies a range of a log to the store.

use crate::blocks::BlockTable;
use crate::bundle::{Chunk, Index, encode_aborted};
use crate::object_writer::ObjectWriter;
use crate::{EndState, Segment, SegmentId, TierError};
use bytes::Bytes;
use object_store::ObjectStore;
use std::collections::BTreeMap;
use std::ops::Range;
use thalweg_log::LogRead;
use thalweg_types::batch::BatchIter;
use thalweg_types::{Offset, Timestamp};

/// How many bytes each read of an upload should ask for. With batches of the usual size, a chunk then has 4 MiB or more.
pub const CHUNK_BYTES: usize = 5 << 20;
/// Chunks share a list of aborted transactions until it has this many entries.
const LIST_ENTRIES: usize = 2048;

/// Uploads the records from `id.base` to before `end` as one segment, and checks their checksums on the way.
///
/// `read` reads the log at an offset, with [`StoredStable`](thalweg_log::ReadBound::StoredStable) and at least one
/// batch. Each read becomes a chunk. `end` must not be inside a batch, or above the last stable offset. The range need not
/// be a local segment, because the segments of replicas can end at different offsets.
///
/// Nothing reads the segment until a manifest has it. After an error, repeat the upload with another `id.attempt`.
pub async fn upload<E: Into<TierError>, F: Future<Output = Result<LogRead, E>>>(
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
        // The next list of aborted transactions in the order of the log's reads, and the chunks that share it.
        let (mut aborted, mut unlisted) = (BTreeMap::new(), Vec::new());
        while at < end {
            let found = read(at).await.map_err(Into::into)?;
            let checked = check(&found, at..end, at == id.base);
            let (len, next, max_timestamp) = checked.map_err(|reason| TierError::Source { at, reason })?;
            let batches = log.append(found.data.slice(..len)).await?.ok_or_else(|| too_large(at))?;
            let table = BlockTable::of(&found.data[..len], next).encode();
            let blocks = bundle.append(table).await?.ok_or_else(|| too_large(at))?;
            unlisted.push((next, max_timestamp, batches, blocks));
            aborted.extend(found.aborted.iter().map(|one| ((one.producer_id, one.first_offset), *one)));
            at = next;
            if aborted.len() >= LIST_ENTRIES || at == end {
                let list = encode_aborted(&Vec::from_iter(std::mem::take(&mut aborted).into_values()));
                let aborted = bundle.append(list.into()).await?.ok_or_else(|| too_large(at))?;
                chunks.extend(unlisted.drain(..).map(|(end, max_timestamp, batches, blocks)| Chunk {
                    end,
                    max_timestamp,
                    batches,
                    aborted,
                    blocks,
                }));
            }
        }
        let max_timestamp = chunks.iter().map(|chunk| chunk.max_timestamp).max().unwrap_or(Timestamp::NONE);
        let end_state = bundle.append(state.encode().into()).await?.ok_or_else(|| too_large(end))?;
        let index = Bytes::from(Index { chunks, end_state }.encode());
        let index = bundle.append(index).await?.ok_or_else(|| too_large(end))?;
        let segment = Segment { id, end, bytes: log.len(), max_timestamp, last_written, index };
        bundle.append(segment.footer()).await?;
        log.finish().await?;
        bundle.finish().await?;
        Ok(segment)
    };
    let written = written.await;
    if written.is_err() {
        log.discard().await;
        bundle.discard().await;
    }
    written
}

/// Checks the batches of a read that began at the start of `range`, and ignores those after its end. Returns their size,
/// the offset of the next read, and their largest timestamp.
fn check(read: &LogRead, range: Range<Offset>, is_first: bool) -> Result<(usize, Offset, Timestamp), String> {
    let Range { start: from, end } = range;
    if end > read.last_stable_offset {
        return Err(format!("only the records before {} are stable", read.last_stable_offset));
    }
    let (mut len, mut next, mut max_timestamp) = (0, from, Timestamp::NONE);
    for batch in BatchIter::new(&read.data) {
        let batch =
            batch.and_then(|batch| batch.verify().map(|()| batch)).map_err(|error| error.to_string())?;
        let header = batch.header;
        // In a log that was compacted, the next batch can be far behind.
        if header.base_offset >= end {
            return Ok((len, end, max_timestamp));
        }
        // A segment's first batch may begin earlier, because its first records can be deleted.
        let overlaps = header.base_offset < next && (len > 0 || !is_first);
        if overlaps || header.next_offset() <= next || header.next_offset() > end {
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
    TierError::Source {
        at,
        reason: "a batch or the state of the producers is too large to be read again".to_owned(),
    }
}
