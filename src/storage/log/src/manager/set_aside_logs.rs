//! Logs that are not in the cluster's metadata are set aside. They stay until a user deletes them or their
//! topic exists again.

use super::dir::DataDir;
use super::open::location;
use super::{LogManager, delete};
use crate::config::LogConfig;
use crate::error::{OpenError, ReadError, StorageError};
use crate::log::{Log, OpenLog, ReadBound};
use crate::partition_metadata;
use crate::saved_metadata;
use crate::segment::LOG_EXTENSION;
use crate::set_aside::{
    KnownTopic, LogOffsets, Note, SET_ASIDE_NOTE, SUFFIX, SetAside, folder_name, partition_of,
};
use crate::state_file::{self, StateFileError};
use crate::storage::{LogFile, OpenMode, Storage};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use thalweg_types::batch::BatchIter;
use thalweg_types::{Offset, Timestamp, TopicId, TopicPartition};

/// Bytes that are copied at a time.
const COPY_BYTES: usize = 4 << 20;
/// When a segment of a copy has this size, the copy continues in the next segment.
const COPIED_SEGMENT_BYTES: u64 = 512 << 20;
/// A time that no clock has reached.
const YEAR_2100: Timestamp = Timestamp(4_102_444_800_000);

impl LogManager {
    /// All folders that were set aside, from all data directories.
    pub fn set_aside(&self) -> Vec<SetAside> {
        self.set_aside_logs.lock().clone()
    }

    /// Closes a log and sets its folder aside, with what is known about its topic. When this returns, the log
    /// no longer exists for any caller, even after a crash. Returns whether there was such a log. After an
    /// error the log is closed, but its folder keeps its name.
    pub fn set_log_aside(
        &self,
        partition: &TopicPartition,
        topic: Option<KnownTopic>,
    ) -> Result<bool, StorageError> {
        let _changes = self.changes.lock();
        let Some(log) = self.get(partition) else { return Ok(false) };
        log.close()?;
        let note = Note { partition: partition.clone(), log: Some(LogOffsets::of(&log)), topic };
        write_note(&*self.storage, &log.dir(), &note)?;
        let renamed =
            |log: &Log, data_dir: &Path| self.rename_set_aside(data_dir, &log.dir(), note, log.topic_id());
        let Some(dir) = self.take_name_with(partition, renamed)? else { return Ok(false) };
        let synced = self.forget(dir, &[partition]);
        dir.volume.forget_deleted();
        synced.map_err(|err| StorageError::io("sync", dir.path(), err))?;
        Ok(true)
    }

    /// Copies the records of a log from `from` on into a new folder, and sets the folder aside with the topic
    /// id `id`. Used before these records are truncated. Does nothing if there is already such a folder with
    /// the same offsets. The copy is stable when this returns.
    pub fn set_records_aside(
        &self,
        log: &Log,
        from: Offset,
        id: TopicId,
        topic: Option<KnownTopic>,
    ) -> Result<(), ReadError> {
        let (partition, end) = (log.topic_partition(), log.log_end_offset());
        let high_watermark = log.high_watermark().max(from);
        let offsets = LogOffsets { start: from, end, high_watermark, is_incomplete: false };
        let is_copy = |one: &SetAside| is_of(one, Some(id), partition) && one.log == Some(offsets);
        let storage = &*self.storage;
        if self.set_aside_logs.lock().iter().any(is_copy) {
            // This sync may have failed in an earlier attempt.
            let synced = storage.sync_dir(&log.data_dir());
            return Ok(synced.map_err(|err| StorageError::io("sync", &log.data_dir(), err))?);
        }
        // Until the copy is complete, its name is that of a deleted folder, so that the next start deletes
        // it.
        let copy = log.data_dir().join(delete::deleted_name(partition, (self.config.new_id)()));
        let io = |err| StorageError::io("copy records to", &copy, err);
        storage.create_dir_all(&copy).map_err(io)?;
        let copied = copy_records(storage, log, from, &copy).and_then(|()| {
            partition_metadata::write(storage, &copy, id).map_err(StorageError::from)?;
            let note = Note { partition: partition.clone(), log: Some(offsets), topic };
            write_note(storage, &copy, &note).map_err(StorageError::from)?;
            self.rename_set_aside(&log.data_dir(), &copy, note, Some(id))?;
            Ok(storage.sync_dir(&log.data_dir()).map_err(io)?)
        });
        if copied.is_err() {
            // Ignore errors: the next start deletes the folder.
            let _ = storage.remove_dir_all(&copy);
        }
        copied
    }

    /// Deletes the folders of a topic that were set aside. Returns their number. Housekeeping deletes the
    /// files later.
    pub fn delete_set_aside(&self, topic_id: TopicId) -> Result<usize, StorageError> {
        let _changes = self.changes.lock();
        let deleted: Vec<_> =
            self.set_aside_logs.lock().iter().filter(|one| one.topic_id == Some(topic_id)).cloned().collect();
        for one in &deleted {
            let Some(dir) = self.dir_of(&one.path) else { continue };
            self.rename_deleted(dir.path(), &one.path, &one.partition, 0)?;
            self.set_aside_logs.lock().retain(|other| other.path != one.path);
            let synced = self.storage.sync_dir(dir.path());
            synced.map_err(|err| StorageError::io("sync", dir.path(), err))?;
            tracing::info!(partition = %one.partition, path = %one.path.display(), "data that was set aside is deleted");
        }
        Ok(deleted.len())
    }

    /// Saves a copy of the cluster's metadata in every working data directory, for the next start.
    pub fn save_metadata(&self, metadata: &[u8]) -> Result<(), StateFileError> {
        let mut usable = self.dirs.iter().filter(|dir| dir.volume.failure().is_none());
        usable.try_for_each(|dir| saved_metadata::write(&*self.storage, dir.path(), metadata))
    }

    /// Whether a folder of this topic and partition was set aside.
    pub fn has_set_aside(&self, topic_id: Option<TopicId>, partition: &TopicPartition) -> bool {
        self.set_aside_logs.lock().iter().any(|one| is_of(one, topic_id, partition))
    }

    /// Gives a folder that was set aside its original name, and opens its log. `None` if there is no such
    /// folder. The name must be free.
    pub(super) fn restore_set_aside(
        &self,
        partition: &TopicPartition,
        topic_id: Option<TopicId>,
        config: &LogConfig,
        now: Timestamp,
    ) -> Result<Option<Arc<Log>>, OpenError> {
        // The same partition may have been set aside several times. Use the longest log.
        let end = |one: &SetAside| one.log.map(|log| log.end);
        let mine = |one: &&SetAside| is_of(one, topic_id, partition);
        let found = self.set_aside_logs.lock().iter().filter(mine).max_by_key(|one| end(one)).cloned();
        let Some(found) = found else { return Ok(None) };
        let Some(dir) = self.dir_of(&found.path) else { return Ok(None) };
        // Otherwise retention could delete the records as soon as a user has restored them.
        let renewed = restart_retention(&*self.storage, &found.path);
        renewed.map_err(|err| StorageError::io("set the times of the files in", &found.path, err))?;
        self.reopen(dir, &found, partition, config, now).map(Some)
    }

    /// Gives a renamed folder the name of `partition`, and opens its log.
    pub(super) fn reopen(
        &self,
        dir: &DataDir,
        found: &SetAside,
        partition: &TopicPartition,
        config: &LogConfig,
        now: Timestamp,
    ) -> Result<Arc<Log>, OpenError> {
        dir.volume.check()?;
        dir.volume.forget_on_disk(&[partition])?;
        self.rename_back(dir, found, partition)?;
        self.storage.sync_dir(dir.path()).map_err(|err| StorageError::io("sync", dir.path(), err))?;
        self.set_aside_logs.lock().retain(|other| other.path != found.path);
        let log = self.open_renamed(dir, found, partition, config, now)?;
        self.add_reopened(dir, std::slice::from_ref(&log))?;
        Ok(log)
    }

    /// The first step of [`LogManager::reopen`]. Stable once the data directory is synced.
    pub(super) fn rename_back(
        &self,
        dir: &DataDir,
        found: &SetAside,
        partition: &TopicPartition,
    ) -> Result<(), StorageError> {
        let path = dir.path().join(partition.to_string());
        self.storage.rename(&found.path, &path).map_err(|err| StorageError::io("rename", &found.path, err))
    }

    /// The second step: opens the log with the offsets of its note.
    pub(super) fn open_renamed(
        &self,
        dir: &DataDir,
        found: &SetAside,
        partition: &TopicPartition,
        config: &LogConfig,
        now: Timestamp,
    ) -> Result<Arc<Log>, OpenError> {
        Log::open(OpenLog {
            location: location(&self.storage, dir.path().join(partition.to_string()), partition),
            topic_id: found.topic_id,
            volume: Arc::clone(&dir.volume),
            memory: Arc::clone(&self.memory),
            config: config.clone(),
            log_start: found.log.map_or(Offset::ZERO, |log| log.start),
            recovery_point: found.log.map(|log| log.end),
            high_watermark: found.log.map_or(Offset::ZERO, |log| log.high_watermark),
            cleaned: None,
            journaled: Vec::new(),
            clean: found.log.is_some() && !found.is_emptied(),
            incomplete: dir.volume.is_damaged() || found.log.is_some_and(|log| log.is_incomplete),
            known_end: Offset::ZERO,
            now,
        })
    }

    /// The last step: lets callers find the logs.
    pub(super) fn add_reopened(&self, dir: &DataDir, logs: &[Arc<Log>]) -> Result<(), OpenError> {
        // A crash must not restore deleted records.
        dir.volume.write_log_starts()?;
        for log in logs {
            let partition = log.topic_partition();
            self.logs.write().insert(partition.clone(), Arc::clone(log));
            // The directory's other logs may have been repaired while this one was set aside.
            if log.is_incomplete() {
                dir.volume.note_damage();
            }
            // Ignore errors: the checkpoint takes precedence over the note.
            let _ = self.storage.remove_file(&log.dir().join(SET_ASIDE_NOTE));
            tracing::info!(%partition, end = %log.log_end_offset(), "data that was set aside is in use again");
        }
        Ok(())
    }

    /// Renames a folder and adds it to the list of folders that were set aside. Stable once the data
    /// directory is synced.
    pub(super) fn rename_set_aside(
        &self,
        data_dir: &Path,
        folder: &Path,
        note: Note,
        topic_id: Option<TopicId>,
    ) -> Result<(), StorageError> {
        let path = data_dir.join(folder_name(&note.partition, (self.config.new_id)(), SUFFIX));
        self.storage.rename(folder, &path).map_err(|err| StorageError::io("rename", folder, err))?;
        tracing::warn!(
            partition = %note.partition, path = %path.display(),
            "data that the cluster no longer has is set aside; it is kept until a user deletes it"
        );
        let log_bytes = log_bytes(&*self.storage, &path);
        let Note { partition, log, topic } = note;
        self.set_aside_logs.lock().push(SetAside { partition, topic_id, path, log_bytes, topic, log });
        Ok(())
    }

    fn dir_of(&self, folder: &Path) -> Option<&DataDir> {
        self.dirs.iter().find(|dir| folder.parent() == Some(dir.path()))
    }
}

/// Copies the records of a log from `from` on into segments in another folder. Skips damaged records.
fn copy_records(storage: &dyn Storage, log: &Log, from: Offset, folder: &Path) -> Result<(), ReadError> {
    let io = |err| StorageError::io("copy records to", folder, err);
    let mut at = from;
    let mut segment: Option<(Arc<dyn LogFile>, u64)> = None;
    while at < log.log_end_offset() {
        let read = match log.read(at, COPY_BYTES, ReadBound::LogEnd, true) {
            Err(ReadError::Damaged { to, .. }) => {
                at = to.advance(1);
                segment = None;
                continue;
            }
            read => read?,
        };
        let Some(first) = BatchIter::new(&read.data).next() else { break };
        let first = first.map_err(|err| io(io::Error::new(io::ErrorKind::InvalidData, err)))?;
        let (file, position) = match segment.take().filter(|(_, size)| *size < COPIED_SEGMENT_BYTES) {
            Some(open) => open,
            None => {
                let name = format!("{:020}.{LOG_EXTENSION}", first.header.base_offset.get());
                (storage.open(&folder.join(name), OpenMode::Truncate).map_err(io)?, 0)
            }
        };
        file.write_all_at(&mut [IoSlice::new(&read.data)], position).map_err(io)?;
        file.sync_data().map_err(io)?;
        segment = Some((file, position + read.data.len() as u64));
        at = read.next_offset;
    }
    Ok(storage.sync_dir(folder).map_err(io)?)
}

fn is_of(one: &SetAside, topic_id: Option<TopicId>, partition: &TopicPartition) -> bool {
    topic_id.is_some() && one.topic_id == topic_id && one.partition.partition == partition.partition
}

pub(super) fn write_note(storage: &dyn Storage, folder: &Path, note: &Note) -> Result<(), StateFileError> {
    state_file::replace(storage, &folder.join(SET_ASIDE_NOTE), note.encode().as_bytes())
}

fn read_note(storage: &dyn Storage, folder: &Path) -> Option<Note> {
    Note::decode(&state_file::read(storage, &folder.join(SET_ASIDE_NOTE)).ok()??).ok()
}

/// The start of a log that is in no checkpoint. It has a note if [`LogManager::reopen`] was interrupted.
pub(super) fn noted_start(storage: &dyn Storage, folder: &Path) -> Offset {
    read_note(storage, folder).and_then(|note| note.log).map_or(Offset::ZERO, |log| log.start)
}

/// Finds the renamed folders with this suffix in the given data directories.
pub(super) fn find(
    storage: &dyn Storage,
    dirs: &[DataDir],
    suffix: &str,
) -> Result<Vec<SetAside>, StorageError> {
    let mut found = Vec::new();
    for dir in dirs {
        let entries = storage.list(dir.path()).map_err(|err| StorageError::io("list", dir.path(), err))?;
        let folders =
            entries.into_iter().filter(|entry| entry.is_dir && !delete::is_deleted_name(&entry.name));
        found.extend(
            folders
                .filter_map(|entry| read_folder(storage, dir.path().join(&entry.name), &entry.name, suffix)),
        );
    }
    found.sort_by(|a, b| (&a.partition, &a.path).cmp(&(&b.partition, &b.path)));
    Ok(found)
}

/// Reads a folder that was set aside. `None` for other folders. If the note is not readable, only the name is
/// used.
fn read_folder(storage: &dyn Storage, path: PathBuf, name: &str, suffix: &str) -> Option<SetAside> {
    let partition = partition_of(name, suffix)?;
    let note = read_note(storage, &path);
    let Note { partition, log, topic } = note.unwrap_or(Note { partition, log: None, topic: None });
    let topic_id = partition_metadata::read(storage, &path).ok().flatten();
    let log_bytes = log_bytes(storage, &path);
    Some(SetAside { partition, topic_id, path, log_bytes, topic, log })
}

fn is_segment(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == LOG_EXTENSION)
}

/// Dates all segments in a folder in the future. Their age then counts from the next round of retention,
/// whatever the clock shows now.
fn restart_retention(storage: &dyn Storage, folder: &Path) -> io::Result<()> {
    let files = storage.list(folder)?.into_iter().map(|entry| folder.join(entry.name));
    let mut segments = files.filter(|path| is_segment(path));
    segments.try_for_each(|path| storage.open(&path, OpenMode::ReadWrite)?.set_modified(YEAR_2100))
}

/// Bytes of all readable segments in a folder.
pub(super) fn log_bytes(storage: &dyn Storage, folder: &Path) -> u64 {
    let files = storage.list(folder).unwrap_or_default().into_iter().map(|entry| folder.join(entry.name));
    let len = |path: PathBuf| -> io::Result<u64> { storage.open(&path, OpenMode::Read)?.len() };
    files.filter(|path| is_segment(path)).map(|path| len(path).unwrap_or(0)).sum()
}
