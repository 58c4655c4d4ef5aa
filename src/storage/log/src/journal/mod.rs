//! The commit journal makes small appends to many logs stable with one sync.
//!
//! Each log has its own file, and a sync covers one file. Small appends to fifty partitions would need fifty
//! syncs in each round. The committer writes these records a second time, into one journal file, and syncs
//! only that file. The journal's blocks are already allocated, so its sync is also cheaper than the sync of a
//! segment that has grown. Records are always read from the segments. The journal is read only after a crash,
//! to restore records that the segment files have lost.
//!
//! ```text
//!   append ─► segment (page cache) ─┬─ many bytes: sync of the segment ─► flushed
//!                                   └─ few bytes ─► journal ─► one sync ─► flushed
//! ```
//!
//! The journal has two halves. When one half is full or a minute old, new frames go to the other one. The
//! logs in the first half are then synced by themselves.
//!
//! The journal holds every record that was reported as stable and is not yet synced in its segment.
//! Before a log is truncated, or a new log gets the name of an old one, the
//! journal must forget the old records.

mod frame;

use frame::FrameReader;
pub(crate) use frame::{Frame, JournaledRecords};

use crate::error::StorageError;
use crate::storage::{LogFile, OpenMode, Storage};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{ErrorKind, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use thalweg_types::TopicPartition;

/// The files of the two halves in each data directory.
const FILES: [&str; 2] = ["commit-0.journal", "commit-1.journal"];
/// The largest size of a half on a large disk, in bytes.
const MAX_BYTES: u64 = 32 << 20;
/// Zeros that are written after a frame when it reaches the end of the file, in bytes. Later frames overwrite
/// them. A sync then need not store a new file length or new blocks, which costs more than the frame itself.
const AHEAD_BYTES: usize = 256 << 10;

/// The journal of one data directory.
pub(crate) struct Journal {
    storage: Arc<dyn Storage>,
    dir: PathBuf,
    /// When a half has this many bytes, new frames go to the other half.
    max_bytes: u64,
    state: Mutex<State>,
}

struct State {
    halves: [Half; 2],
    /// Index of the half that takes new frames.
    current: usize,
    /// The generation of the current half.
    generation: u64,
    /// Index of the half with the newer frames on disk. This is the other half until the current one has a
    /// frame.
    newest: usize,
    /// Whether the last write failed. The journal then takes no frames until [`Journal::switch_half`].
    has_failed: bool,
}

#[derive(Default)]
struct Half {
    file: Option<Arc<dyn LogFile>>,
    /// Number of frames in the present generation.
    frames: u32,
    position: u64,
    /// The length of the file, as far as its blocks are known to be allocated.
    len: u64,
    /// Logs with records in the file.
    known: BTreeSet<TopicPartition>,
    /// The logs among them whose segments may not be stable yet.
    unsynced: BTreeSet<TopicPartition>,
}

/// The content of a journal after a crash.
#[derive(Debug, Default)]
pub(crate) struct JournalContent {
    /// The records of each log, oldest first.
    pub logs: BTreeMap<TopicPartition, Vec<JournaledRecords>>,
    /// Whether stable frames are damaged.
    pub is_damaged: bool,
}

impl std::fmt::Debug for Journal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let state = self.state.lock();
        let mut out = f.debug_struct("Journal");
        out.field("dir", &self.dir).field("position", &state.halves[state.current].position);
        out.finish_non_exhaustive()
    }
}

impl State {
    /// Switches to the other half if no log needs its records. Returns whether it switched. Never leaves a
    /// half without frames, because the generations on disk must follow each other.
    fn switch_half(&mut self) -> bool {
        let has_frames = self.halves[self.current].frames > 0;
        let other = &mut self.halves[1 - self.current];
        if !has_frames || !other.unsynced.is_empty() {
            return false;
        }
        (other.frames, other.position) = (0, 0);
        self.current = 1 - self.current;
        self.generation = self.generation.wrapping_add(1);
        true
    }
}

impl Journal {
    /// Creates the journal of a data directory. Does no I/O. `generation` must be secret, because a record
    /// whose bytes look like a frame of this generation would be read as a frame. Each half has at most
    /// `max_bytes`.
    pub fn new(storage: Arc<dyn Storage>, dir: &Path, generation: u64, max_bytes: u64) -> Journal {
        let state =
            State { halves: Default::default(), current: 0, generation, newest: 0, has_failed: false };
        let max_bytes = max_bytes.min(MAX_BYTES);
        Journal { storage, dir: dir.to_owned(), max_bytes, state: Mutex::new(state) }
    }

    /// Reads the frames of the previous process. Call this before the first write.
    pub fn read(&self) -> Result<JournalContent, StorageError> {
        let (mut found, mut generations) = (JournalContent::default(), Vec::new());
        for (half, name) in FILES.into_iter().enumerate() {
            let path = self.dir.join(name);
            let io = |err| StorageError::io("read", &path, err);
            let file = match self.storage.open(&path, OpenMode::Read) {
                Ok(file) => file,
                Err(err) if err.kind() == ErrorKind::NotFound => continue,
                Err(err) => return Err(io(err)),
            };
            let (mut frames, mut entries) = (FrameReader::new(&*file).map_err(io)?, Vec::new());
            while let Some(frame) = frames.next().map_err(io)? {
                entries.extend(frame);
            }
            found.is_damaged |= frames.is_damaged().map_err(io)?;
            generations.extend(frames.generation().map(|generation| (generation, half, entries)));
        }
        if let [(one, ..), (other, ..)] = &generations[..]
            && other.wrapping_add(1) == *one
        {
            generations.reverse();
        }
        if let Some((_, newest, _)) = generations.last() {
            self.state.lock().newest = *newest;
        }
        for (partition, piece) in generations.into_iter().flat_map(|(.., entries)| entries) {
            match piece {
                Some(piece) => found.logs.entry(partition).or_default().push(piece),
                None => drop(found.logs.remove(&partition)),
            }
        }
        Ok(found)
    }

    /// Empties the journal. All logs must be stable without it, and nothing may be written to them meanwhile.
    /// The older half is emptied first, because the newer half says which of its records to ignore.
    pub fn clear(&self) -> Result<(), StorageError> {
        let mut state = self.state.lock();
        for at in [1 - state.newest, state.newest] {
            let (half, path) = (&mut state.halves[at], self.dir.join(FILES[at]));
            let io = |err| StorageError::io("empty", &path, err);
            let file = match self.storage.open(&path, OpenMode::ReadWrite) {
                Ok(file) => file,
                Err(err) if err.kind() == ErrorKind::NotFound => continue,
                Err(err) => return Err(io(err)),
            };
            if !file.is_empty().map_err(io)? {
                file.set_len(0).and_then(|()| file.sync_data()).map_err(io)?;
            }
            *half = Half { file: Some(file), ..Half::default() };
        }
        Ok(())
    }

    /// Whether the journal takes frames. It does not while both halves are full.
    pub fn is_open(&self) -> bool {
        let state = self.state.lock();
        let is_full = state.halves[state.current].position >= self.max_bytes;
        !state.has_failed && (!is_full || state.halves[1 - state.current].unsynced.is_empty())
    }

    /// Called periodically. Switches to the other half, so that the logs in this one are synced by
    /// themselves. Also allows writes again after an error. Returns whether logs must be synced.
    pub fn switch_half(&self) -> bool {
        let mut state = self.state.lock();
        state.has_failed = false;
        state.switch_half();
        !state.halves[1 - state.current].unsynced.is_empty()
    }

    /// Writes a frame and syncs it. After an error the frame does not count as written. A failed sync is
    /// final for the disk, and the caller must handle it.
    pub fn write(&self, frame: &mut Frame) -> Result<(), WriteError> {
        let mut state = self.state.lock();
        if state.halves[state.current].position >= self.max_bytes {
            state.switch_half();
        }
        self.write_frame(&mut state, frame)?;
        let current = state.current;
        let half = &mut state.halves[current];
        for partition in frame.partitions() {
            half.known.insert(partition.clone());
            half.unsynced.insert(partition.clone());
        }
        Ok(())
    }

    fn write_frame(&self, state: &mut State, frame: &mut Frame) -> Result<(), WriteError> {
        let (current, generation) = (state.current, state.generation);
        let written = self.write_half(&mut state.halves[current], FILES[current], generation, frame);
        if state.halves[current].frames > 0 {
            state.newest = current;
        }
        state.has_failed |= written.is_err();
        written
    }

    fn write_half(
        &self,
        half: &mut Half,
        name: &str,
        generation: u64,
        frame: &mut Frame,
    ) -> Result<(), WriteError> {
        let path = self.dir.join(name);
        let refused = |err| WriteError::Refused(StorageError::io("write", &path, err));
        let unsynced = |err| WriteError::Unsynced(StorageError::io("sync", &path, err));
        let file = match &half.file {
            Some(file) => Arc::clone(file),
            None => {
                let file = self.storage.open(&path, OpenMode::Truncate).map_err(refused)?;
                self.storage.sync_dir(&self.dir).map_err(refused)?;
                half.file = Some(Arc::clone(&file));
                file
            }
        };
        let put = |half: &mut Half, frame: &mut Frame| {
            let bytes = frame.seal(generation, half.frames);
            let end = half.position + bytes.len() as u64;
            file.write_all_at(&mut [IoSlice::new(bytes)], half.position).map_err(refused)?;
            if end > half.len {
                // A full disk may still have space for frames, even if not for all the zeros.
                half.len = match file.write_all_at(&mut [IoSlice::new(&vec![0; AHEAD_BYTES])], end) {
                    Ok(()) => end + AHEAD_BYTES as u64,
                    Err(_) => file.len().map_or(end, |len| len.max(end)),
                };
            }
            file.sync_data().map_err(unsynced)?;
            half.frames += 1;
            half.position = end;
            Ok(())
        };
        if half.frames == 0 {
            // Start with an empty frame, which a power failure cannot leave incomplete. All old frames after
            // it then belong to an older generation.
            put(half, &mut Frame::default())?;
            half.known.clear();
        }
        put(half, frame)
    }

    /// Notes that the log's segments are stable up to the flushed offset.
    pub fn segments_synced(&self, partition: &TopicPartition) {
        for half in &mut self.state.lock().halves {
            half.unsynced.remove(partition);
        }
    }

    /// At most `most` logs that prevent the other half from being reused.
    pub fn unsynced_logs(&self, most: usize) -> Vec<TopicPartition> {
        let state = self.state.lock();
        state.halves[1 - state.current].unsynced.iter().take(most).cloned().collect()
    }

    /// Makes sure that a crash does not restore any present record of these logs. Their segments must be
    /// stable or deleted. Does no I/O if the journal has no records of them.
    pub fn forget(&self, partitions: &[&TopicPartition]) -> Result<(), WriteError> {
        let mut state = self.state.lock();
        let mut frame = Frame::default();
        let is_known = |name: &TopicPartition| state.halves.iter().any(|half| half.known.contains(name));
        partitions.iter().filter(|name| is_known(name)).for_each(|name| frame.forget(name));
        if frame.is_empty() {
            return Ok(());
        }
        match self.write_frame(&mut state, &mut frame) {
            // On a full disk the start of the other half can still be written, because its blocks are
            // allocated.
            Err(WriteError::Refused(_)) if state.switch_half() => self.write_frame(&mut state, &mut frame)?,
            written => written?,
        }
        for half in &mut state.halves {
            for partition in partitions {
                half.known.remove(*partition);
                half.unsynced.remove(*partition);
            }
        }
        Ok(())
    }
}

/// Why a frame is not stable.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WriteError {
    /// The write failed or was incomplete.
    #[error(transparent)]
    Refused(StorageError),
    /// The sync failed. The state of the disk is unknown.
    #[error(transparent)]
    Unsynced(StorageError),
}

impl From<WriteError> for StorageError {
    fn from(err: WriteError) -> StorageError {
        match err {
            WriteError::Refused(err) | WriteError::Unsynced(err) => err,
        }
    }
}

#[cfg(test)]
mod tests;
