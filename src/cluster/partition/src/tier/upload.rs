//! Copies records to the object store: new segments, and those between the manifest and the disk.

use super::leader::Leader;
use super::task::StepError;
use crate::problems::ProblemKind;
use crate::repair::other_replicas;
use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use thalweg_log::{LogRead, ReadBound};
use thalweg_object_store::{CHUNK_BYTES, EndState, Manifest, Segment, SegmentId, TierError};
use thalweg_runtime::blocking;
use thalweg_types::batch::lost_batch;
use thalweg_types::{BrokerId, ErrorCode, LeaderEpoch, Offset, Timestamp};

/// A commit follows after this many segments, at the latest.
const SEGMENTS_PER_COMMIT: usize = 32;
/// A commit follows the segment that reaches this size.
const BYTES_PER_COMMIT: u64 = 256 << 20;

/// Where the records of an upload come from.
#[derive(Debug, Clone, Copy)]
pub(super) enum UploadSource {
    Disk,
    Replica(BrokerId),
    /// Nobody has them. Batches without records take their offsets.
    Nowhere,
}

impl Leader<'_> {
    /// Uploads the next closed segments, oldest first, and commits them. Returns whether more are waiting.
    pub(super) async fn upload(&mut self, manifest: &Manifest) -> Result<bool, StepError> {
        let (log, tier) = (self.partition.log(), self.tier);
        let next_upload = |from| log.next_upload(from, self.context.engine.clock.steady());
        if next_upload(manifest.end()).is_none() {
            return Ok(false);
        }
        let end = log.high_watermark();
        if let Some((before_upload, tier)) =
            self.context.before_upload.as_ref().zip(self.context.engine.replicas.tier())
        {
            before_upload(Arc::clone(tier)).await?;
        }
        let turn = tier.turn_to_upload().await;
        let (mut next, mut bytes, mut failure) = (manifest.clone(), 0, None);
        for _ in 0..SEGMENTS_PER_COMMIT {
            let Some(upload) =
                next_upload(next.end()).filter(|upload| bytes < BYTES_PER_COMMIT && upload.end <= end)
            else {
                break;
            };
            let (range, epochs) = (next.end()..upload.end, log.epochs());
            let epochs = Vec::from_iter(epochs.between(range.start, range.end));
            let copied = async {
                let all = next.epochs().entries().iter().chain(&epochs).copied().collect();
                let state = EndState { epochs: all, producers: self.producers_at(range.end).await? };
                self.copy(UploadSource::Disk, range, &state, upload.last_written).await
            };
            match copied.await {
                Ok(segment) => {
                    bytes += segment.bytes;
                    next.add_epochs(epochs);
                    next.append(segment)?;
                }
                Err(error) => {
                    failure = Some(error);
                    break;
                }
            }
        }
        drop(turn);
        let has_more = next_upload(next.end()).is_some();
        if next.end() > manifest.end() {
            self.commit(next, None).await?;
        }
        failure.map_or(Ok(has_more), |error| Err(error.into()))
    }

    pub(super) async fn producers_at(&self, base: Offset) -> Result<Bytes, TierError> {
        let log = Arc::clone(self.partition.log());
        Ok(blocking::run(move || log.producers_at(base)).await.map_err(stopped)??.into())
    }

    /// Uploads the records between the manifest and the disk. Such a gap is left if this replica's retention was ahead of
    /// another leader's when the uploads began, or if objects are lost together with the metadata.
    pub(super) async fn close_gap(&mut self, manifest: Arc<Manifest>) -> Result<Arc<Manifest>, StepError> {
        let gap = manifest.end()..self.partition.log().log_start_offset();
        if gap.is_empty() || !self.partition.uses_tier() {
            return Ok(manifest);
        }
        let mut next = Manifest::clone(&manifest);
        let Some(last_written) = manifest.segments().last().map(|last| last.last_written) else {
            next.raise_start(gap.end);
            return self.commit(next, None).await;
        };
        let epochs = manifest.epochs().entries().to_vec();
        let state = EndState { epochs, producers: self.producers_at(gap.end).await.unwrap_or_default() };
        let copied = self.copy_from_any(gap.clone(), &state, last_written).await?;
        let is_lost = copied.is_none();
        next.append(match copied {
            Some(segment) => segment,
            None => self.copy(UploadSource::Nowhere, gap.clone(), &state, last_written).await?,
        })?;
        let committed = self.commit(next, Some(LeaderEpoch::NONE)).await?;
        if is_lost {
            let at = self.partition.topic_partition();
            let message = format!(
                "the records {} to {} of {at} are neither in the object store nor on a replica; readers skip them",
                gap.start,
                gap.end.get() - 1
            );
            let remedy = "see docs/runbooks/object-store.md; a restart of this broker ends this report";
            self.context.engine.problems.set(
                ProblemKind::DamagedData,
                &format!("gap in {at}"),
                message,
                remedy,
            );
        }
        Ok(committed)
    }

    /// Uploads records from the first replica that has them all. `None` if all have answered that they do not.
    pub(super) async fn copy_from_any(
        &self,
        range: Range<Offset>,
        state: &EndState,
        last_written: Timestamp,
    ) -> Result<Option<Segment>, TierError> {
        let others = other_replicas::others(&self.context.engine, self.partition)
            .into_iter()
            .map(UploadSource::Replica);
        let mut unanswered = None;
        for source in [UploadSource::Disk].into_iter().chain(others) {
            match self.copy(source, range.clone(), state, last_written).await {
                Ok(segment) => return Ok(Some(segment)),
                Err(TierError::Log { code: ErrorCode::OffsetOutOfRange, .. } | TierError::Source { .. }) => {}
                Err(error @ TierError::Log { .. }) => unanswered = Some(error),
                Err(error) => return Err(error),
            }
        }
        unanswered.map_or(Ok(None), Err)
    }

    pub(super) async fn copy(
        &self,
        source: UploadSource,
        range: Range<Offset>,
        state: &EndState,
        last_written: Timestamp,
    ) -> Result<Segment, TierError> {
        let folder = self.partition.folder(self.tier);
        let id = SegmentId { folder, base: range.start, leader_epoch: self.epoch, attempt: rand::random() };
        let read = |at| self.read(source, at..range.end);
        let segment =
            thalweg_object_store::upload(self.tier.objects(), id, (range.end, state), last_written, read)
                .await?;
        self.tier.counts().uploaded_bytes.fetch_add(segment.bytes, Ordering::Relaxed);
        Ok(segment)
    }

    /// Reads the next batches of a range.
    async fn read(
        &self,
        source: UploadSource,
        Range { start: at, end }: Range<Offset>,
    ) -> Result<LogRead, TierError> {
        let (engine, log) = (&self.context.engine, Arc::clone(self.partition.log()));
        let made = |data, last_stable_offset, aborted| LogRead {
            data,
            last_stable_offset,
            aborted,
            // An upload takes these from the batches, or needs none.
            next_offset: at,
            last_epoch: LeaderEpoch::NONE,
            high_watermark: last_stable_offset,
            log_start_offset: at,
            log_end_offset: last_stable_offset,
        };
        match source {
            UploadSource::Disk => {
                let read = blocking::run(move || log.read(at, CHUNK_BYTES, ReadBound::StoredStable, true));
                let read = read.await.map_err(stopped)??;
                // Producers come first if the processors are busy.
                tokio::time::sleep(engine.bulk_reads.reserve(read.data.len())).await;
                Ok(read)
            }
            UploadSource::Replica(id) => {
                let answer = other_replicas::read_for_upload(engine, self.partition, id, at).await;
                let answer = answer.map_err(|error| TierError::Log {
                    code: error.code,
                    message: format!(
                        "broker {id} may have records that the store lacks, but fails: {}",
                        error.message
                    ),
                })?;
                let is_behind = answer.log_start_offset <= at.get() && answer.last_stable_offset < end.get();
                let aborted = thalweg_object_store::decode_aborted(answer.aborted)
                    .filter(|_| !is_behind)
                    .ok_or_else(|| TierError::Log {
                        code: ErrorCode::OffsetNotAvailable,
                        message: format!("broker {id} is behind"),
                    })?;
                Ok(made(answer.record_batches, Offset(answer.last_stable_offset), aborted))
            }
            UploadSource::Nowhere => {
                let last = Offset(end.get() - 1).min(at.advance(i64::from(i32::MAX) - 1));
                // A reader continues with this epoch. With an earlier one, its position would count as diverged.
                let known = self.partition.epoch_of_record(last);
                let epoch =
                    known.or(self.partition.epoch_of_record(at.advance(-1))).unwrap_or(LeaderEpoch(0));
                Ok(made(lost_batch(at, last, epoch), end, Vec::new()))
            }
        }
    }
}

fn stopped(error: tokio::task::JoinError) -> TierError {
    TierError::Log { code: ErrorCode::Internal, message: error.to_string() }
}
