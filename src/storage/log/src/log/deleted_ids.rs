//! Keeps the message ids of deleted records until their window ends (design/writes.md).
//!
//! Each replica saves the ids before its log's start passes them. Saved ids count only below that start. Those
//! above it are left from a crash or a truncation, and are replaced before the start moves again.

use super::aborts::OutcomeWalk;
use super::{Appender, Log, LogMode, ReadBound};
use crate::error::{ReadError, StorageError};
use crate::id_files::{IDS_PER_FILE, IdFiles, StoredId};
use crate::message_ids::{MessageIds, each_stored_id};
use crate::segment::Location;
use crate::storage::OpenMode;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use thalweg_types::batch::BatchIter;
use thalweg_types::transaction::Outcome;
use thalweg_types::{LeaderEpoch, Offset, Timestamp};

/// An empty file which says that the log has had message ids. Other logs delete their records unread.
pub(super) const MARKER_FILE: &str = "has-message-ids";
/// The size of one read.
const READ_BYTES: usize = 4 << 20;

/// What a log's folder has about message ids.
#[derive(Debug, Default)]
pub(super) struct FoundIdFiles {
    pub has_marker: bool,
    pub starts: BTreeSet<Offset>,
}

/// The state of one log.
#[derive(Debug)]
pub(super) struct DeletedIds {
    /// Held from the saving of ids until the start has moved. Take it before all other locks of the log.
    pub files: Mutex<IdFiles>,
    /// See [`Log::message_ids_end`].
    end: AtomicI64,
    /// The start that [`Log::finish_raising_log_start`] is to set.
    wanted_start: AtomicI64,
    /// Whether a call of it is due.
    is_raise_due: AtomicBool,
}

impl DeletedIds {
    pub fn new(location: Location, found: FoundIdFiles, log_end: Offset) -> DeletedIds {
        // Above the end, so that even an empty log replaces left-over ids before its start moves.
        let end =
            if found.has_marker || !found.starts.is_empty() { log_end.advance(1) } else { Offset::ZERO };
        DeletedIds {
            files: Mutex::new(IdFiles::new(location, found.starts)),
            end: AtomicI64::new(end.get()),
            wanted_start: AtomicI64::new(0),
            is_raise_due: AtomicBool::new(false),
        }
    }

    /// Asks for a higher start. Returns whether that needs a new call of [`Log::finish_raising_log_start`].
    pub fn want_start(&self, start: Offset) -> bool {
        self.wanted_start.fetch_max(start.get(), Ordering::AcqRel) < start.get()
            && !self.is_raise_due.swap(true, Ordering::AcqRel)
    }

    /// The highest start that was asked for.
    pub fn wanted_start(&self) -> Offset {
        Offset(self.wanted_start.load(Ordering::Acquire))
    }

    /// Withdraws that request, because other records will get its offsets.
    pub fn forget_wanted_start(&self) {
        self.wanted_start.store(0, Ordering::Release);
    }
}

/// Some of the ids of a range of offsets.
#[derive(Debug)]
pub struct IdPage {
    /// Sorted by offset.
    pub ids: Vec<StoredId>,
    /// The offset at which the next page begins.
    pub next: Offset,
}

impl Log {
    /// An offset from which on no record has a message id. Zero if the log has never had one.
    pub fn message_ids_end(&self) -> Offset {
        Offset(self.deleted_ids.end.load(Ordering::Acquire))
    }

    /// Takes over the [`Log::message_ids_end`] of another replica. Call this before you append its records.
    pub fn expect_message_ids(&self, end: Offset) -> Result<(), StorageError> {
        if end <= self.message_ids_end() {
            return Ok(());
        }
        self.raise_message_ids_end(&self.appender.lock(), end)
    }

    /// The append lock keeps the folder from being deleted meanwhile.
    pub(super) fn raise_message_ids_end(&self, _: &Appender, end: Offset) -> Result<(), StorageError> {
        if self.message_ids_end() == Offset::ZERO {
            self.check_writable()?;
            let Location { storage, dir, .. } = &self.location;
            let path = dir.join(MARKER_FILE);
            let created = storage.open(&path, OpenMode::Truncate).and_then(|_| storage.sync_dir(dir));
            if let Err(err) = created {
                let err = StorageError::io("create", &path, err);
                self.volume.watch.note(&err);
                return Err(err);
            }
        }
        self.deleted_ids.end.fetch_max(end.get(), Ordering::AcqRel);
        Ok(())
    }

    /// Whether the log's start can only move after a search for ids.
    pub(super) fn may_have_unsaved_ids(&self) -> bool {
        self.message_ids_end() > self.log_start_offset()
    }

    /// Whether [`Log::read_message_ids`] may find anything below `before`. Does not block.
    pub fn may_have_message_ids_below(&self, before: Offset) -> bool {
        // In this order: ids are saved before the start passes them.
        self.message_ids_end() > Offset::ZERO
            && (self.log_start_offset() < before
                || self.deleted_ids.files.try_lock().is_none_or(|files| files.has_ids_below(before)))
    }

    /// The first ids among these offsets, whether or not their records are deleted. Blocks for file I/O.
    pub fn read_message_ids(&self, offsets: Range<Offset>) -> Result<IdPage, StorageError> {
        let files = self.deleted_ids.files.lock();
        let log_start = self.log_start_offset();
        if offsets.start >= log_start {
            return Ok(self.find_ids(offsets));
        }
        let (mut ids, next_file) = files.read_at(offsets.start)?;
        let next = next_file.unwrap_or(log_start).min(log_start).min(offsets.end);
        ids.retain(|id| (offsets.start..next).contains(&id.offset));
        Ok(IdPage { ids, next })
    }

    /// Replaces the saved ids by those of another replica, and calls `start_over`, after which the log must
    /// start behind them. The log must follow in `epoch`.
    pub fn with_deleted_ids(
        &self,
        ids: Vec<StoredId>,
        epoch: LeaderEpoch,
        start_over: impl FnOnce() -> Result<Offset, ReadError>,
    ) -> Result<Offset, ReadError> {
        let mut files = self.deleted_ids.files.lock();
        {
            let _maintenance = self.maintenance.lock();
            self.check_writable()?;
            self.check_fence(&self.appender.lock(), epoch, LogMode::Following)?;
            // The log's own older ids stay. The other replica may have lost them.
            let from =
                ids.first().map_or(Offset(i64::MAX), |first| first.offset).min(self.log_start_offset());
            self.report_unsaved(files.replace_from(from, ids));
        }
        start_over()
    }

    /// Adds the ids of another replica that are below the log's start. The log must follow in `epoch`.
    pub fn restore_deleted_ids(&self, mut ids: Vec<StoredId>, epoch: LeaderEpoch) -> Result<(), ReadError> {
        let mut files = self.deleted_ids.files.lock();
        let _maintenance = self.maintenance.lock();
        self.check_writable()?;
        self.check_fence(&self.appender.lock(), epoch, LogMode::Following)?;
        let own = files.read_all()?;
        ids.retain(|id| own.binary_search_by_key(&id.offset, |own| own.offset).is_err());
        let Some(first_missing) = ids.first().map(|id| id.offset) else { return Ok(()) };
        ids.extend(own.into_iter().filter(|own| own.offset > first_missing));
        ids.sort_by_key(|id| id.offset);
        self.report_unsaved(files.replace_from(first_missing, ids));
        Ok(())
    }

    /// Saves ids, and then moves the start as [`Log::raise_log_start`] was asked to. Blocks for file I/O.
    pub fn finish_raising_log_start(&self) {
        let mut files = self.deleted_ids.files.lock();
        let _maintenance = self.maintenance.lock();
        self.deleted_ids.is_raise_due.swap(false, Ordering::AcqRel);
        let start = self.deleted_ids.wanted_start();
        if self.check_writable().is_ok() {
            self.save_ids(&mut files, start);
            let _appender = self.appender.lock();
            self.log_start.fetch_max(start.get(), Ordering::AcqRel);
        }
    }

    /// Saves the ids from the log's start up to `before`. The caller holds the maintenance lock.
    pub(super) fn save_ids(&self, files: &mut IdFiles, before: Offset) {
        if !self.may_have_unsaved_ids() || self.check_writable().is_err() {
            return;
        }
        let mut next = self.log_start_offset();
        while next < before {
            let from = next;
            let mut ids = Vec::new();
            while next < before && ids.len() < 16 * IDS_PER_FILE {
                let page = self.find_ids(next..before);
                ids.extend(page.ids);
                next = page.next;
            }
            self.report_unsaved(files.replace_from(from, ids));
        }
    }

    /// Tries again to save the ids whose write has failed. Blocks for file I/O.
    pub(crate) fn retry_saving_ids(&self) {
        let mut files = self.deleted_ids.files.lock();
        if !files.has_unsaved() {
            return;
        }
        let _maintenance = self.maintenance.lock();
        if self.check_writable().is_ok() {
            self.report_unsaved(files.save());
        }
    }

    /// A failure does not stop the deletion, which may be what frees a full disk.
    fn report_unsaved(&self, saved: Result<(), StorageError>) {
        if let Err(error) = saved {
            tracing::error!(
                partition = %self.topic_partition(), %error,
                "cannot save the message ids of deleted records yet; after a restart, their repeats can be stored"
            );
        }
    }

    /// Removes the saved ids whose window has ended. The caller holds the maintenance lock.
    pub(super) fn remove_expired_ids(&self, files: &mut IdFiles, now: Timestamp) {
        if files.is_empty() || self.check_writable().is_err() {
            return;
        }
        let window = self.new_message_ids();
        if let Err(error) = files.remove_expired(|stored| window.is_expired(stored, now)) {
            tracing::warn!(partition = %self.topic_partition(), %error, "cannot remove expired message ids yet");
        }
    }

    /// The first ids among the records at these offsets. Leaves out the rest of an unreadable segment: its
    /// deletion must stay possible.
    fn find_ids(&self, offsets: Range<Offset>) -> IdPage {
        let window = self.new_message_ids();
        let now = self.appender.lock().now;
        let from = offsets.start.max(self.first_recent_segment(&window, now));
        if from >= offsets.end.min(self.message_ids_end()) {
            return IdPage { ids: Vec::new(), next: offsets.end };
        }
        let mut page = self.scan_ids(from..offsets.end, &window, now).unwrap_or_else(|error| {
            tracing::error!(
                partition = %self.topic_partition(), %from, %error,
                "cannot read the message ids of records that are being deleted; their repeats can be stored"
            );
            let next = self.next_closed(from, now).map_or(offsets.end, |segment| segment.end);
            IdPage { ids: Vec::new(), next }
        });
        page.next = if page.next > from { page.next.min(offsets.end) } else { offsets.end };
        page
    }

    /// The ids of one read. Those of transactions count only if the log has the commit marker, because a second
    /// record is better than none.
    fn scan_ids(
        &self,
        offsets: Range<Offset>,
        window: &MessageIds,
        now: Timestamp,
    ) -> Result<IdPage, Box<dyn std::error::Error>> {
        let from = offsets.start;
        // After a restart, the high watermark can be below the markers, or inside the first batch.
        let read = self.read(from, READ_BYTES, ReadBound::LogEnd, true)?;
        let mut outcomes = OutcomeWalk::new(self);
        let mut page = IdPage { ids: Vec::new(), next: read.next_offset };
        let mut undecided = 0;
        for batch in BatchIter::new(&read.data) {
            let batch = batch?;
            if page.ids.len() >= IDS_PER_FILE || batch.header.base_offset >= offsets.end {
                page.next = batch.header.base_offset;
                break;
            }
            let outcome = outcomes.outcome(self, &batch.header)?;
            each_stored_id(&batch, |id, offset, stored, fingerprint| {
                if !offsets.contains(&offset) || window.is_expired(stored, now) {
                    return;
                }
                match outcome {
                    // A time in the future comes from a wrong clock.
                    Some(Outcome::Commit) => {
                        page.ids.push(StoredId {
                            id: id.into(),
                            offset,
                            stored: stored.min(now),
                            fingerprint,
                        });
                    }
                    Some(Outcome::Abort) => {}
                    None => undecided += 1,
                }
            })?;
        }
        if undecided > 0 {
            tracing::error!(
                partition = %self.topic_partition(), %from, ids = undecided,
                "a deletion passes an open transaction; repeats of the transactional records can be stored"
            );
        }
        Ok(page)
    }
}
