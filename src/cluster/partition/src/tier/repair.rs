//! Replaces the segments whose objects are damaged or missing, and reports those that no replica has.

use super::failures::RUNBOOK;
use super::leader::Leader;
use super::task::StepError;
use super::upload::UploadSource;
use crate::problems::ProblemKind;
use std::ops::Range;
use thalweg_object_store::{CHUNK_BYTES, EndState, Manifest, Read, Segment, SegmentId, TierError};
use thalweg_types::Offset;
use tokio::time::Instant;

/// A segment that could not be repaired.
pub(super) struct LostSegment {
    id: SegmentId,
    offsets: Range<Offset>,
    /// The result of reading it.
    error: TierError,
    retry_at: Instant,
}

/// The offsets of a segment that have not expired.
pub(super) fn live_offsets(manifest: &Manifest, segment: &Segment) -> Range<Offset> {
    segment.id.base.max(manifest.start())..segment.end
}

impl Leader<'_> {
    /// Repairs the damaged segments that are due. Stops after an interval, so that uploads get their turn.
    pub(super) async fn repair(&mut self) -> Result<(), StepError> {
        let begun = Instant::now();
        let mut due = self.partition.tier().damaged();
        due.retain(|id| self.retry_at(id).is_none_or(|at| at <= begun));
        due.sort_by_cached_key(|id| self.retry_at(id));
        let mut result = Ok(());
        for id in due {
            result = result.and(self.repair_segment(id).await);
            if begun.elapsed() >= self.tier.interval() || matches!(result, Err(StepError::Controllers(_))) {
                break;
            }
        }
        self.report_losses();
        result
    }

    /// `None` if no repair of the segment was tried.
    fn retry_at(&self, id: &SegmentId) -> Option<Instant> {
        self.lost.get(&id.base).filter(|lost| lost.id == *id).map(|lost| lost.retry_at)
    }

    async fn repair_segment(&mut self, id: SegmentId) -> Result<(), StepError> {
        let manifest = self.partition.manifest().await?;
        let Some(segment) = manifest.segments().iter().find(|segment| segment.id == id) else {
            self.partition.tier().forget_damage(&id);
            return Ok(());
        };
        match self.upload_again(&manifest, segment).await {
            Ok(true) => return Ok(()),
            Ok(false) | Err(StepError::Tier(TierError::Log { .. })) => {}
            Err(error) => return Err(error),
        }
        // Somebody may have restored the object.
        match self.read_all(&manifest, segment).await {
            Ok(()) => self.partition.tier().forget_damage(&id),
            Err(error) if error.is_loss() => {
                let offsets = live_offsets(&manifest, segment);
                let retry_at = Instant::now() + self.tier.long_interval();
                self.lost.insert(id.base, LostSegment { id, offsets, error, retry_at });
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Replaces a segment with a copy from a replica. Returns `false` if all replicas lack its records, and
    /// [`TierError::Log`] if one that may have them fails.
    pub(super) async fn upload_again(
        &mut self,
        manifest: &Manifest,
        old: &Segment,
    ) -> Result<bool, StepError> {
        if old.is_gap() {
            self.replace_with_gap(manifest, old).await?;
            return Ok(true);
        }
        let turn = self.tier.turn_to_upload().await;
        let state = self.end_state(manifest, old).await?;
        let copied = self.copy_from_any(live_offsets(manifest, old), &state, old.last_written).await?;
        drop(turn);
        let Some(new) = copied else { return Ok(false) };
        self.replace(manifest, new).await?;
        tracing::warn!(partition = self.subject, segment = %old.id.base, "a damaged object was replaced");
        Ok(true)
    }

    /// Replaces a segment with one that has the same offsets and no records.
    pub(super) async fn replace_with_gap(
        &mut self,
        manifest: &Manifest,
        old: &Segment,
    ) -> Result<(), StepError> {
        let state = self.end_state(manifest, old).await?;
        let gap =
            self.copy(UploadSource::Nowhere, live_offsets(manifest, old), &state, old.last_written).await?;
        self.replace(manifest, gap).await
    }

    async fn replace(&mut self, manifest: &Manifest, new: Segment) -> Result<(), StepError> {
        let mut next = manifest.clone();
        next.replace(new)?;
        self.commit(next, None).await.map(drop)
    }

    /// The state for the bundle of the segment that replaces `old`.
    async fn end_state(&self, manifest: &Manifest, old: &Segment) -> Result<EndState, TierError> {
        // The producers of another cluster mean nothing here.
        if old.id.folder == *manifest.folder() {
            match self.tier.reads().end_state(old).await {
                Err(error) if error.is_loss() => {}
                stored => return stored,
            }
        }
        let epochs = manifest.epochs().between(manifest.start(), old.end).collect();
        let producers = self.producers_at(old.end).await.unwrap_or_default();
        Ok(EndState { epochs, producers })
    }

    /// Checks that the store has all records of a segment.
    pub(super) async fn read_all(&self, manifest: &Manifest, segment: &Segment) -> Result<(), TierError> {
        // The cache can have chunks of an object that is gone.
        segment.check(self.tier.objects()).await?;
        let Range { start: mut from, end } = live_offsets(manifest, segment);
        while from < end {
            let wanted = Read { from, end, max_bytes: CHUNK_BYTES, whole_first: true, needs_aborted: true };
            let read = self.tier.reads().read(manifest, wanted).await?;
            if read.next_offset <= from {
                return Err(TierError::Damaged(segment.id.log_key()));
            }
            from = read.next_offset;
        }
        Ok(())
    }

    /// Reports the first segment that is still lost, or ends the report.
    pub(super) fn report_losses(&mut self) {
        let damaged = self.partition.tier().damaged();
        self.lost.retain(|_, lost| damaged.contains(&lost.id));
        let problems = &self.context.engine.problems;
        let subject = format!("{} in the object store", self.subject);
        let Some(LostSegment { offsets, error, .. }) = self.lost.values().next() else {
            problems.clear(ProblemKind::DamagedData, &subject);
            return;
        };
        let first = offsets.start;
        let last = offsets.end.advance(-1);
        let others = match self.lost.len() {
            1 => String::new(),
            count => format!("; it is the first of {count} lost segments"),
        };
        let message = format!(
            "the records {first} to {last} of {subject} are damaged or missing, and no replica answers that \
             has them: {error}{others}"
        );
        let at = self.partition.topic_partition();
        let remedy = format!(
            "put the object back ({RUNBOOK}), or give up its records: \
             thalweg cluster store skip {} --partition {} --offset {first}",
            at.topic, at.partition
        );
        problems.set(ProblemKind::DamagedData, &subject, message, remedy);
    }
}
