//! Checks the batches of a source's response, and makes them fit the end of the log.

use bytes::Bytes;
use thalweg_metadata::mirror::ForkPoint;
use thalweg_types::batch::{BatchError, BatchHeader, BatchIter, BatchRef, MAGIC, empty_batch};
use thalweg_types::config::catalogue::MAX_MESSAGE_BYTES;
use thalweg_types::transaction::EndMarker;
use thalweg_types::{LeaderEpoch, Offset, ProducerId};

/// The position of a batch's magic byte. It is the same in Kafka's older formats.
const MAGIC_AT: usize = 16;
/// The most offsets that a segment spans.
const MAX_SPAN: i64 = i32::MAX as i64 - 1;
/// The largest gap. It needs about a thousand segments.
const MAX_GAP: i64 = 1 << 41;
/// The highest offset. It leaves room for the writes after a promotion.
const MAX_OFFSET: i64 = 1 << 62;
/// The producer of the marker with which Thalweg's Kafka port ends a gap.
const GAP_PRODUCER: ProducerId = ProducerId(i64::MAX);

/// The end of a log, and what its next batches must be like.
#[derive(Debug, Clone, Copy)]
pub struct LogEnd {
    /// The offset after its last record.
    pub end: Offset,
    /// The leader epoch of that record.
    pub last_epoch: Option<LeaderEpoch>,
    /// Its last batch, while that must be compared with the source's.
    pub last_batch: Option<BatchHeader>,
    /// The source's log start, if the copy continues there. It may be inside a batch.
    pub source_start: Option<Offset>,
    /// The epoch of the source's leader.
    pub source_epoch: LeaderEpoch,
    /// Set if the log had records before it became a mirror.
    pub fork: Option<ForkPoint>,
}

/// Batches that continue a log.
#[derive(Debug, Default)]
pub struct Continuation {
    /// The batches. Their checksums are not checked yet.
    pub pieces: Vec<Bytes>,
    /// The log's end after them.
    pub end: Offset,
    /// The leader epoch of its last record then.
    pub last_epoch: Option<LeaderEpoch>,
    /// Whether some of their offsets have no record.
    pub lacks_records: bool,
    /// Whether the response had a whole batch.
    pub has_any: bool,
}

/// Why a response is not appended.
#[derive(Debug, PartialEq, Eq)]
pub enum Unfit {
    /// The bytes are damaged. Another attempt or another replica may have the right ones.
    Damaged(BatchError),
    /// The source has other records than the log, or records that it cannot store.
    Incompatible(String),
}

/// The batches of a response that the log lacks.
pub fn continuation(log: &LogEnd, response: &Bytes) -> Result<Continuation, Unfit> {
    let mut next = Continuation { end: log.end, last_epoch: log.last_epoch, ..Default::default() };
    let mut batches = BatchIter::new(response);
    // The unchanged batches since the last piece.
    let mut run = 0..0;
    loop {
        let rest = batches.remaining();
        if rest.get(MAGIC_AT).is_some_and(|magic| matches!(*magic as i8, 0..MAGIC)) {
            return Err(incompatible(next.end, "the source has records in a format from before Kafka 0.11"));
        }
        let batch = match batches.next() {
            None | Some(Err(BatchError::Truncated { .. })) => break,
            Some(batch) => batch.map_err(Unfit::Damaged)?,
        };
        next.has_any = true;
        let at = response.len() - rest.len();
        if !(0..MAX_OFFSET).contains(&batch.header.base_offset.get()) {
            return Err(incompatible(next.end, "the source has a batch with an impossible offset"));
        }
        if batch.header.last_offset() < log.end && next.end == log.end {
            log.last_batch.map_or(Ok(()), |own| compare(&own, &batch))?;
            continue;
        }
        let changed = check(log, &next, &batch)?;
        let header =
            changed.as_deref().map_or(Ok(batch.header), BatchHeader::parse).map_err(Unfit::Damaged)?;
        let fillers = fillers(next.end, &header)?;
        if changed.is_some() || !fillers.is_empty() || run.end != at {
            next.pieces.extend((!run.is_empty()).then(|| response.slice(run)));
            next.pieces.extend(fillers);
            run = at..at;
        }
        match changed {
            Some(changed) => next.pieces.push(changed),
            None => run.end += batch.bytes.len(),
        }
        next.lacks_records |= i64::from(header.record_count) < header.next_offset().get() - next.end.get();
        next.end = header.next_offset();
        next.last_epoch = Some(header.leader_epoch);
    }
    next.pieces.extend((!run.is_empty()).then(|| response.slice(run)));
    Ok(next)
}

/// Batches without records that move the end of a log to `end`, because the source has deleted all before it.
pub fn skip_to(log: &LogEnd, end: Offset, epoch: LeaderEpoch) -> Result<Continuation, Unfit> {
    let epoch = epoch.max(log.last_epoch.unwrap_or(LeaderEpoch(0)));
    let last = end.advance(-1);
    let log = LogEnd { source_start: None, fork: None, ..*log };
    continuation(&log, &empty_batch(last, last, epoch))
}

/// Checks a batch that the log lacks. Returns what to append in its place, if it must be changed.
fn check(log: &LogEnd, before: &Continuation, batch: &BatchRef<'_>) -> Result<Option<Bytes>, Unfit> {
    let header = &batch.header;
    let base = header.base_offset;
    let epoch = header.leader_epoch;
    if !(LeaderEpoch(0)..=log.source_epoch).contains(&epoch) {
        return Err(incompatible(base, "the source has a batch without a valid leader epoch"));
    }
    // The last epoch of a former source marks its divergent records, so no new record may have it.
    let is_before_fork =
        log.fork.is_some_and(|fork| header.next_offset() > fork.offset && epoch <= fork.last_epoch);
    if Some(epoch) < before.last_epoch || is_before_fork {
        return Err(incompatible(base, "the source has records of an earlier leader than the copy"));
    }
    if batch.bytes.len() > MAX_MESSAGE_BYTES as usize {
        return Err(incompatible(
            base,
            &format!("the source has a batch of more than {} MiB", MAX_MESSAGE_BYTES >> 20),
        ));
    }
    header.attributes.compression().map_err(|_| incompatible(base, "the source has an unknown codec"))?;
    if header.attributes.is_control() && header.record_count > 0 {
        batch.verify().map_err(Unfit::Damaged)?;
        if header.producer_id == GAP_PRODUCER && base >= before.end {
            return Ok(Some(empty_batch(base, header.last_offset(), epoch)));
        }
        EndMarker::decode(batch)
            .map_err(|_| incompatible(base, "the source has an unknown control record"))?;
    }
    match log.source_start.filter(|start| before.end == log.end && base < *start) {
        Some(start) if start <= header.last_offset() => {
            batch.verify().map_err(Unfit::Damaged)?;
            batch.starting_at(start, MAX_MESSAGE_BYTES as usize).map(Some).map_err(Unfit::Damaged)
        }
        _ if base < before.end => Err(incompatible(before.end, "the source has other records than the copy")),
        _ => Ok(None),
    }
}

/// Checks that a batch of the source is the log's last one, or lies before it. Compaction may have changed either.
fn compare(own: &BatchHeader, batch: &BatchRef<'_>) -> Result<(), Unfit> {
    let other = &batch.header;
    if own.record_count == 0 || other.last_offset() < own.base_offset || other.producer_id == GAP_PRODUCER {
        return Ok(());
    }
    let is_whole = |header: &BatchHeader| {
        header.record_count - 1 == header.last_offset_delta && !header.attributes.has_delete_horizon()
    };
    let is_comparable = is_whole(own) && is_whole(other) && own.base_offset == other.base_offset;
    if own.last_offset() == other.last_offset()
        && own.leader_epoch == other.leader_epoch
        && (own.crc == other.crc || !is_comparable)
    {
        return Ok(());
    }
    batch.verify().map_err(Unfit::Damaged)?;
    Err(incompatible(own.base_offset, "the source has other records than the copy"))
}

/// The batches without records that a log needs before this one. A segment begins where the one before it ends,
/// and cannot span a very large gap. Each has one offset, so that it contains the end of no other replica's log.
fn fillers(mut end: Offset, header: &BatchHeader) -> Result<Vec<Bytes>, Unfit> {
    if header.base_offset.get() - end.get() > MAX_GAP {
        return Err(incompatible(end, "the source has a gap of more than 2^41 offsets"));
    }
    let mut fillers = Vec::new();
    while header.last_offset().get() - end.get() > MAX_SPAN && end < header.base_offset {
        let at = end.advance(MAX_SPAN).min(header.base_offset.advance(-1));
        fillers.push(empty_batch(at, at, header.leader_epoch));
        end = at.advance(1);
    }
    Ok(fillers)
}

fn incompatible(at: Offset, why: &str) -> Unfit {
    Unfit::Incompatible(format!("at offset {at}, {why}"))
}

#[cfg(test)]
mod tests;
