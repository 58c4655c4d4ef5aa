//! Notices that a follower of a compacted log was away for so long that it may have missed deletions.
//!
//! The leader removes a tombstone or a marker `delete.retention.ms` after it was first compacted. A follower that
//! has the older records and never gets the tombstone would keep the key, or keep the transaction open. While a
//! follower's stream is open, the leader keeps what that follower has not read. So the follower must copy the whole
//! log again if both hold:
//! - When its stream began, it had last [caught up](CaughtUp) more than `delete.retention.ms` ago.
//! - The leader sends batches from which compaction has removed records.

use super::{Appender, Log, OpenLog};
use crate::caught_up::CaughtUp;
use crate::error::{AppendError, ReadError};
use thalweg_types::batch::{BatchHeader, BatchIter};
use thalweg_types::planted::{Bug, planted};
use thalweg_types::{LeaderEpoch, Offset, Timestamp};

/// What a replica knows about deletions that it may have missed.
#[derive(Debug, Default)]
pub(super) struct Copying {
    /// Records that are copied on the way to the leader's end do not change this, however young they look.
    caught_up: Option<CaughtUp>,
    /// An append as the leader. It counts when it is committed, because another replica may lead already.
    uncommitted: Option<CaughtUp>,
    /// Whether the log was outdated when its present stream began, and has not caught up since.
    began_outdated: bool,
}

impl Copying {
    /// Takes what the checkpoint knows about a log.
    pub fn load(open: &OpenLog) -> Copying {
        let stored = |id| open.volume.caught_up.of(id, open.location.partition.partition).pop();
        Copying { caught_up: open.topic_id.and_then(stored), ..Copying::default() }
    }

    /// Notes that the leadership or the stream has ended. Appends before the next stream come from a repair.
    pub fn end_epoch(&mut self, high_watermark: Offset) {
        self.commit(high_watermark);
        self.uncommitted = None;
        self.began_outdated = false;
    }

    fn commit(&mut self, high_watermark: Offset) {
        if let Some(committed) = self.uncommitted.take_if(|append| append.end <= high_watermark) {
            self.caught_up = Some(committed);
        }
    }
}

impl Log {
    /// Notes that the follower asks the leader of `epoch` for the records from its log's end on.
    pub fn begin_copying(&self, epoch: LeaderEpoch, now: Timestamp) {
        let copying = &mut self.appender.lock().copying;
        let end = self.log_end_offset();
        if self.log_start_offset() >= end {
            let empty = CaughtUp { only_in: Some(epoch), ..self.caught_up_at(end, now) };
            *copying = Copying { caught_up: Some(empty), ..Copying::default() };
            return;
        }
        if planted(Bug::CopyLooksComplete) {
            let age_ms = self.age_at(Offset(end.get() - 1), now);
            copying.caught_up = Some(self.caught_up_at(end, now.saturating_add_millis(-age_ms)));
            copying.began_outdated |= self.is_outdated_by(copying, now);
            return;
        }
        copying.caught_up.take_if(|known| known.end > end || known.only_in.is_some_and(|only| only != epoch));
        copying.began_outdated = self.is_outdated_by(copying, now);
    }

    /// Notes the high watermark that the leader had at the time `sent` or later. A log that has reached it has missed
    /// nothing.
    pub fn note_leaders_end(&self, high_watermark: Offset, sent: impl FnOnce() -> Timestamp) {
        if self.log_end_offset() < high_watermark || !self.may_have_gaps() {
            return;
        }
        let caught_up = self.caught_up_at(high_watermark, sent());
        let copying = &mut self.appender.lock().copying;
        copying.began_outdated = false;
        // A leader that was replaced may still send its last high watermark, but cannot raise it.
        if copying.caught_up.is_none_or(|known| known.end < high_watermark || known.only_in.is_some()) {
            copying.caught_up = Some(caught_up);
        }
    }

    /// Whether only the open stream keeps the leader from removing deletions that this follower lacks.
    pub fn is_outdated(&self, now: Timestamp) -> bool {
        self.is_outdated_by(&self.appender.lock().copying, now)
    }

    /// The entry for the checkpoint.
    pub(crate) fn caught_up(&self) -> Option<CaughtUp> {
        if !self.may_have_gaps() {
            return None;
        }
        let copying = &mut self.appender.lock().copying;
        copying.commit(self.high_watermark());
        copying.caught_up
    }

    /// Notes an append as the leader.
    pub(super) fn note_led(&self, appender: &mut Appender, now: Timestamp) {
        if self.may_have_gaps() {
            appender.copying.commit(self.high_watermark());
            appender.copying.uncommitted.get_or_insert_with(|| self.caught_up_at(self.log_end_offset(), now));
        }
    }

    /// Checks that no deletion can be missing between the log and the leader's next batches.
    pub(super) fn check_deletes(
        &self,
        appender: &Appender,
        headers: &[BatchHeader],
    ) -> Result<(), AppendError> {
        if appender.copying.began_outdated && lacks_records(self.log_end_offset(), headers.iter().copied()) {
            return Err(AppendError::MissedDeletes);
        }
        Ok(())
    }

    /// Checks that a follower may get these batches from `from` on. Compacted ones could make it drop its log, which
    /// may be the only copy of a segment that is damaged here.
    pub(super) fn check_no_copy_is_needed(&self, from: Offset, batches: &[u8]) -> Result<(), ReadError> {
        let headers = BatchIter::new(batches).flatten().map(|batch| batch.header);
        match self.first_damaged().filter(|damaged| *damaged < from && self.may_have_gaps()) {
            Some(damaged) if lacks_records(from, headers) => Err(self.damaged_from(damaged, damaged)),
            _ => Ok(()),
        }
    }

    /// Whether a tombstone after the log's last record may have expired.
    fn is_outdated_by(&self, copying: &Copying, now: Timestamp) -> bool {
        let retention_ms = self.config().delete_retention_ms;
        self.may_have_gaps() && !copying.caught_up.is_some_and(|known| known.is_recent(retention_ms, now))
    }

    fn caught_up_at(&self, end: Offset, at: Timestamp) -> CaughtUp {
        CaughtUp { end, at, retention_ms: self.config().delete_retention_ms, only_in: None }
    }
}

/// Whether some offsets from `from` to the end of the batches have no record.
fn lacks_records(from: Offset, headers: impl Iterator<Item = BatchHeader>) -> bool {
    let add = |(records, _): (i64, Offset), header: BatchHeader| {
        (records + i64::from(header.record_count), header.next_offset())
    };
    let (records, end) = headers.fold((0, from), add);
    records < end.get() - from.get()
}
