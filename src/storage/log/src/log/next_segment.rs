//! Reserves the disk space of a busy log's next segment in the background (design/storage.md).
//!
//! Without reserved space, ext4 allocates the blocks of a file when it writes them back. It holds a lock of the file
//! while it reads block bitmaps from the busy disk, and appends wait for that lock. A reservation in the active segment
//! makes them wait too. So it is made in a file that gets its name at the next roll.

use super::{Appender, Lifecycle, Log};
use crate::config::LogConfig;
use crate::segment::Segment;
use crate::storage::OpenMode;
use std::path::PathBuf;
use thalweg_types::{Offset, Timestamp};

/// The name of the file. A start removes files with this ending.
const FILE_NAME: &str = "next-segment.tmp";
/// A log is busy if it gets this many bytes within [`BUSY_MS`].
const BUSY_BYTES: u64 = 8 << 20;
const BUSY_MS: i64 = 1_000;
/// Smaller segments are replaced before a sync could prepare the next one.
const MIN_SEGMENT_BYTES: u64 = 64 << 20;
/// A reservation takes at most 1 / `FREE_PART` of the free disk space.
const FREE_PART: u64 = 16;

/// The state of the file for the next segment.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum NextSegment {
    /// There is no file.
    #[default]
    None,
    /// The next sync of the log is followed by the reservation.
    Wanted,
    /// The file has this many reserved bytes.
    Ready(u64),
}

impl Appender {
    /// Call this after an append.
    pub(super) fn note_rate(&mut self, now: Timestamp) {
        let is_busy = self.bytes_since_flush.bytes() >= BUSY_BYTES
            && self.dirty_since.is_some_and(|since| now.millis_since(since) <= BUSY_MS);
        if is_busy && self.next_segment == NextSegment::None {
            self.next_segment = NextSegment::Wanted;
        }
    }

    /// Whether the next segment has reserved space for `len` more bytes, and the active one has not.
    pub(super) fn should_roll_early(&self, len: u64) -> bool {
        matches!(self.next_segment, NextSegment::Ready(_)) && self.active.reserved_left() < len
    }
}

impl Log {
    fn next_segment_path(&self) -> PathBuf {
        self.location.dir.join(FILE_NAME)
    }

    /// Makes the file if the log is busy, and has used half of its reserved space. Appends go on meanwhile. Errors are
    /// ignored, because the log is correct without the file.
    pub(super) fn prepare_next_segment(&self) {
        let config = self.config();
        if !config.write_caching {
            return;
        }
        // The folder keeps its name under this lock.
        let _flushing = self.flushing.lock();
        let bytes = self.segment_limit(&config);
        {
            let mut appender = self.appender.lock();
            if appender.next_segment != NextSegment::Wanted {
                return;
            }
            appender.next_segment = NextSegment::None;
            if appender.active.reserved_left() > bytes / 2 || self.lifecycle() != Lifecycle::Open {
                return;
            }
        }
        let (storage, path) = (&self.location.storage, self.next_segment_path());
        let has_space =
            || storage.available_bytes(&self.volume.path).is_ok_and(|free| free / FREE_PART >= bytes);
        if bytes < MIN_SEGMENT_BYTES || config.first_reserve_bytes == 0 || !has_space() {
            return;
        }
        let allocated = storage.open(&path, OpenMode::Truncate).and_then(|file| {
            file.reserve(0, bytes)?;
            file.allocated_bytes()
        });
        // Some file systems reserve nothing.
        let is_reserved =
            allocated.is_ok_and(|allocated| allocated.is_none_or(|allocated| allocated >= bytes));
        let mut appender = self.appender.lock();
        if is_reserved && self.lifecycle() == Lifecycle::Open {
            appender.next_segment = NextSegment::Ready(bytes);
        } else {
            let _ = storage.remove_file(&path);
        }
    }

    /// Makes the prepared file the segment that begins at `base`. `None` if there is none, or that has failed.
    pub(super) fn take_next_segment(
        &self,
        appender: &mut Appender,
        base: Offset,
        config: &LogConfig,
    ) -> Option<Segment> {
        let NextSegment::Ready(bytes) = appender.next_segment else { return None };
        let taken =
            Segment::create_from(self.location.clone(), base, config, &self.next_segment_path(), bytes);
        match taken {
            Ok(_) => appender.next_segment = NextSegment::None,
            Err(_) => self.discard_next_segment(appender),
        }
        taken.ok()
    }

    /// Removes the file, which frees its space.
    pub(super) fn discard_next_segment(&self, appender: &mut Appender) {
        if let NextSegment::Ready(_) = std::mem::take(&mut appender.next_segment) {
            // After an error, the next start removes the file.
            let _ = self.location.storage.remove_file(&self.next_segment_path());
        }
    }
}
