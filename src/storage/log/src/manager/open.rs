//! Opens the data directories and creates logs in them.

use super::clock_lag::ClockLag;
use super::delete::DeletedFolder;
use super::dir::DataDir;
use super::{CommitMode, LogManager, LogManagerConfig, delete, set_aside_logs};
use crate::checkpoint::{
    CLEANER_CHECKPOINT, HIGH_WATERMARK_CHECKPOINT, LOG_START_CHECKPOINT, RECOVERY_POINT_CHECKPOINT,
};
use crate::committer::Committer;
use crate::config::LogConfig;
use crate::data_dir;
use crate::deleted_logs;
use crate::error::{OpenError, StorageError};
use crate::journal::{JournalContent, JournaledRecords};
use crate::log::{Log, OpenLog};
use crate::open_files::FileCloser;
use crate::partition_metadata;
use crate::pool::{BufferPool, Memory};
use crate::segment::{LOG_EXTENSION, Location};
use crate::set_aside::{self, Note};
use crate::state_file::StateFileError;
use crate::storage::{OpenMode, Storage};
use crate::tail::TailBudget;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Instant;
use thalweg_types::{Offset, Timestamp, TopicId, TopicPartition};

impl LogManager {
    /// Locks and checks the data directories, and opens all logs in them. Logs in a directory that was not
    /// closed cleanly are recovered, which may take long. Calls `config_for` once for each partition.
    pub fn open(
        storage: Arc<dyn Storage>,
        config: LogManagerConfig,
        now: Timestamp,
        config_for: &(dyn Fn(&TopicPartition) -> LogConfig + Sync),
    ) -> Result<LogManager, OpenError> {
        let distinct: BTreeSet<_> = config.dirs.iter().collect();
        if config.dirs.is_empty() || distinct.len() < config.dirs.len() {
            return Err(OpenError::NoDirs);
        }
        let mut dirs = Vec::new();
        for path in &config.dirs {
            dirs.push(DataDir::open(&storage, path, &config)?);
        }
        let pool = BufferPool::new(config.free_buffer_bytes);
        let unsynced = crate::Unsynced::new(config.max_unsynced_bytes);
        let message_ids = crate::IdBudget::new(config.max_message_ids);
        let memory =
            Arc::new(Memory { pool, tails: TailBudget::new(config.tail_bytes), unsynced, message_ids });
        let (mut logs, mut missing, mut deleted) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
        for dir in &dirs {
            // The time is only reported.
            let begun = Instant::now();
            let journal = if dir.clean { JournalContent::default() } else { dir.volume.journal.read()? };
            let threads = openers(config.commit_mode);
            let lost = open_logs(&storage, dir, &memory, now, config_for, threads, &journal.logs, &mut logs)?;
            dir.note_damage(&*storage, journal.is_damaged, !lost.is_empty())?;
            missing.extend(lost);
            dir.note_opened(begun.elapsed());
            // All records from the journal are now stable in the segments.
            dir.volume.journal.clear()?;
            deleted.extend(renew_checkpoints(&*storage, dir)?);
        }
        let (mut committers, mut file_closers) = (Vec::new(), Vec::new());
        for dir in &dirs {
            let volume = Arc::clone(&dir.volume);
            committers.push(match config.commit_mode {
                CommitMode::Manual => Committer::manual(volume, config.journaled_bytes),
                CommitMode::Threads => {
                    volume.reclaimer.start();
                    let closer = FileCloser::start(Arc::clone(&volume));
                    file_closers.push(
                        closer.map_err(|err| StorageError::io("start the closer of", dir.path(), err))?,
                    );
                    Committer::start(volume, config.journaled_bytes)
                        .map_err(|err| StorageError::io("start the committer of", dir.path(), err))?
                }
            });
        }
        let clock_lag = Mutex::new(ClockLag::open(&*storage, &dirs));
        let set_aside = set_aside_logs::find(&*storage, &dirs, set_aside::SUFFIX)?;
        for dir in &dirs {
            let kept = set_aside_logs::find(&*storage, std::slice::from_ref(dir), deleted_logs::SUFFIX)?;
            kept.into_iter().for_each(|folder| dir.volume.deleted_logs.insert(folder));
        }
        dirs.iter().for_each(|dir| dir.volume.disk_space.take_reserve());
        tracing::info!(logs = logs.len(), dirs = dirs.len(), "logs opened");
        Ok(LogManager {
            config,
            storage,
            memory,
            logs: RwLock::new(logs),
            changes: Mutex::default(),
            deleted: Mutex::new(deleted),
            set_aside_logs: Mutex::new(set_aside),
            failed_deletes: Mutex::default(),
            missing: Mutex::new(missing),
            last_runs: Mutex::default(),
            clock_lag,
            closed: AtomicBool::new(false),
            interrupted: AtomicBool::new(false),
            committers,
            _file_closers: file_closers,
            dirs,
        })
    }

    /// The log of a partition. Creates the log if it does not exist.
    ///
    /// A log with another topic id is an error. It belongs to an older topic with the same name and must be
    /// deleted first. A folder with the partition's name that is not a log of this topic is set aside, and
    /// never used.
    pub fn get_or_create(
        &self,
        partition: &TopicPartition,
        topic_id: Option<TopicId>,
        config: LogConfig,
        now: Timestamp,
    ) -> Result<Arc<Log>, OpenError> {
        let _changes = self.changes.lock();
        self.get_or_create_locked(
            partition,
            topic_id,
            config,
            || self.dir_choice(Vec::new).choose(false),
            now,
        )
    }

    /// [`LogManager::get_or_create`] for a caller that holds the `changes` lock. `choose_dir` is called if the log
    /// is new.
    pub(super) fn get_or_create_locked<'a>(
        &'a self,
        partition: &TopicPartition,
        topic_id: Option<TopicId>,
        config: LogConfig,
        choose_dir: impl FnOnce() -> Option<&'a DataDir>,
        now: Timestamp,
    ) -> Result<Arc<Log>, OpenError> {
        self.check_open()?;
        if let Some(log) = self.get(partition) {
            let is_failed_delete = self.failed_deletes.lock().contains(partition);
            let is_same = topic_id.is_none() || log.topic_id().is_none() || log.topic_id() == topic_id;
            if is_same || !is_failed_delete {
                let log = self.check_topic(log, topic_id)?;
                self.failed_deletes.lock().remove(partition);
                return Ok(log);
            }
            self.delete_locked(partition)?;
        }
        let (dir, adopted) = match self.clear_name(partition, topic_id, &config)? {
            Some(dir) => (dir, true),
            None => {
                if let Some(id) = topic_id
                    && let Some(log) = self.undelete(partition, id, &config, now)?
                {
                    return Ok(log);
                }
                if let Some(log) = self.restore_set_aside(partition, topic_id, &config, now)? {
                    return Ok(log);
                }
                (choose_dir().ok_or(OpenError::AllFailed)?, false)
            }
        };
        dir.volume.forget_on_disk(&[partition]).inspect_err(|err| dir.volume.watch.note(err))?;
        let path = dir.path().join(partition.to_string());
        let log = create(&self.storage, dir, &self.memory, partition, &path, topic_id, config, adopted, now);
        let log = match log {
            Ok(log) => {
                if let Some(known_end) = self.missing.lock().remove(partition) {
                    log.mark_end_missing(known_end);
                }
                log
            }
            Err(err) => {
                if let OpenError::Storage(err) = &err {
                    dir.volume.watch.note(err);
                }
                // Ignore errors: the next call or start uses what is left, or sets it aside.
                if !adopted {
                    let _ = self.storage.remove_dir_all(&path);
                }
                return Err(err);
            }
        };
        self.logs.write().insert(partition.clone(), Arc::clone(&log));
        tracing::info!(partition = %partition, dir = %dir.path().display(), "log created");
        Ok(log)
    }

    /// Renames folders that have the partition's name but are not its log, because a creation failed or
    /// somebody copied them. Folders with records are set aside, others are deleted. Returns the data
    /// directory that has a folder with the same topic id, if there is one.
    fn clear_name(
        &self,
        partition: &TopicPartition,
        topic_id: Option<TopicId>,
        config: &LogConfig,
    ) -> Result<Option<&DataDir>, OpenError> {
        let mut same = None;
        for dir in self.dirs.iter().filter(|dir| dir.volume.failure().is_none()) {
            let path = dir.path().join(partition.to_string());
            if !self.storage.exists(&path).map_err(|err| StorageError::io("look for", &path, err))? {
                continue;
            }
            let found = match partition_metadata::read(&*self.storage, &path) {
                Ok(found) => found,
                Err(err) if err.is_corrupt() => None,
                Err(err) => return Err(err.into()),
            };
            if found.is_some() && found == topic_id && same.is_none() {
                same = Some(dir);
                continue;
            }
            if holds_no_record(&*self.storage, &path)? {
                self.rename_deleted(dir.path(), &path, partition, config.file_delete_delay_ms)?;
            } else {
                let note = Note { partition: partition.clone(), log: None, topic: None };
                self.rename_set_aside(dir.path(), &path, note, found)?;
            }
            let synced = self.storage.sync_dir(dir.path());
            synced.map_err(|err| StorageError::io("sync", dir.path(), err))?;
        }
        Ok(same)
    }

    fn check_topic(&self, log: Arc<Log>, wanted: Option<TopicId>) -> Result<Arc<Log>, OpenError> {
        match (log.topic_id(), wanted) {
            (Some(found), Some(wanted)) if found != wanted => {
                let partition = log.topic_partition().clone();
                Err(OpenError::OtherTopic { partition, found: Some(found), wanted: Some(wanted) })
            }
            (None, Some(wanted)) => {
                partition_metadata::write(&*self.storage, &log.dir(), wanted)?;
                log.adopt_topic_id(wanted);
                Ok(log)
            }
            _ => Ok(log),
        }
    }
}

/// The smallest number of folders that are opened by several threads.
const PARALLEL_FROM: usize = 64;
/// The largest number of threads that open logs. They mostly wait for the disk.
const MAX_OPENERS: usize = 8;

/// Everything that is needed to open the logs of one directory.
struct Opener<'a> {
    storage: &'a Arc<dyn Storage>,
    dir: &'a DataDir,
    memory: &'a Arc<Memory>,
    now: Timestamp,
    config_for: &'a (dyn Fn(&TopicPartition) -> LogConfig + Sync),
    journaled: &'a BTreeMap<TopicPartition, Vec<JournaledRecords>>,
    recovery_points: BTreeMap<TopicPartition, Offset>,
    log_starts: BTreeMap<TopicPartition, Offset>,
    high_watermarks: BTreeMap<TopicPartition, Offset>,
    cleaned: BTreeMap<TopicPartition, Offset>,
}

#[allow(
    clippy::too_many_arguments,
    reason = "each is a different thing, and the only caller has them at hand"
)]
fn open_logs(
    storage: &Arc<dyn Storage>,
    dir: &DataDir,
    memory: &Arc<Memory>,
    now: Timestamp,
    config_for: &(dyn Fn(&TopicPartition) -> LogConfig + Sync),
    threads: usize,
    journaled: &BTreeMap<TopicPartition, Vec<JournaledRecords>>,
    logs: &mut BTreeMap<TopicPartition, Arc<Log>>,
) -> Result<BTreeMap<TopicPartition, Offset>, OpenError> {
    let volume = &dir.volume;
    let opener = Opener {
        storage,
        dir,
        memory,
        now,
        config_for,
        journaled,
        recovery_points: volume.read_offsets(RECOVERY_POINT_CHECKPOINT)?,
        log_starts: volume.read_offsets(LOG_START_CHECKPOINT)?,
        high_watermarks: volume.read_offsets(HIGH_WATERMARK_CHECKPOINT)?,
        cleaned: volume.read_offsets(CLEANER_CHECKPOINT)?,
    };
    if opener.cleaned.is_empty() {
        volume.note_no_cleaner_offsets();
    }
    let entries = storage.list(dir.path()).map_err(|err| StorageError::io("list", dir.path(), err))?;
    let names: Vec<_> = entries.into_iter().filter(|entry| entry.is_dir).map(|entry| entry.name).collect();
    let opened = if threads < 2 || names.len() < PARALLEL_FROM {
        opener.open_all(&names)?
    } else {
        let opener = &opener;
        std::thread::scope(|scope| {
            let pieces = names.chunks(names.len().div_ceil(threads));
            let openers: Vec<_> = pieces.map(|names| scope.spawn(move || opener.open_all(names))).collect();
            let mut all = Vec::new();
            for opened in openers {
                all.extend(opened.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
            }
            Ok::<_, OpenError>(all)
        })?
    };
    let mut missing = opener.missing(&names);
    for (partition, log) in opened {
        missing.remove(&partition);
        let second = log.dir();
        if let Some(first) = logs.insert(partition.clone(), log) {
            return Err(OpenError::Twice { partition, first: first.dir(), second });
        }
    }
    for (partition, end) in &missing {
        tracing::error!(%partition, %end, dir = %dir.path().display(), "the folder of a partition is missing");
    }
    Ok(missing)
}

/// Writes the checkpoints without deleted logs and without the old offsets of shortened logs. Deletes the
/// folders of deleted partitions that an earlier process left. Returns those that must stay for now.
fn renew_checkpoints(storage: &dyn Storage, dir: &DataDir) -> Result<Vec<DeletedFolder>, OpenError> {
    let volume = &dir.volume;
    volume.write_recovery_points()?;
    let entries = storage.list(dir.path()).map_err(|err| StorageError::io("list", dir.path(), err))?;
    let deleted = entries.into_iter().filter(|entry| entry.is_dir && delete::is_deleted_name(&entry.name));
    let mut deleted: Vec<_> = deleted.map(|entry| dir.path().join(entry.name)).collect();
    // On a full disk, the other checkpoints need the space of the files.
    for path in &deleted {
        delete::remove_content(storage, path).map_err(|err| StorageError::io("remove", path, err))?;
    }
    volume.write_log_starts()?;
    let high_watermarks = volume.write_high_watermarks();
    // While the high watermark of a deleted log is on disk, its folder shows that the log was not lost.
    if high_watermarks.is_ok() {
        for path in deleted.drain(..) {
            storage.remove_dir_all(&path).map_err(|err| StorageError::io("remove", &path, err))?;
        }
    } else if !deleted.is_empty() {
        volume.note_deleted();
    }
    // Old offsets in these files do no harm. They are checked again before a new log gets the name.
    let written = [high_watermarks, volume.write_cleaner_offsets(), volume.forget_segments()];
    for err in written.into_iter().filter_map(Result::err) {
        tracing::warn!(dir = %dir.path().display(), error = %err, "cannot write a checkpoint yet");
    }
    Ok(deleted.into_iter().map(DeletedFolder::without_delay).collect())
}

/// The number of threads that may open logs.
fn openers(mode: CommitMode) -> usize {
    match mode {
        // A simulation has only one thread.
        CommitMode::Manual => 1,
        CommitMode::Threads => MAX_OPENERS,
    }
}

impl Opener<'_> {
    fn open_all(&self, names: &[String]) -> Result<Vec<(TopicPartition, Arc<Log>)>, OpenError> {
        names.iter().filter_map(|name| self.open(name).transpose()).collect()
    }

    /// Partitions that had stable records according to the checkpoints, and a lower bound of each log's end.
    /// Deleted partitions are left out, because the checkpoints may be older than the deletion.
    fn missing(&self, names: &[String]) -> BTreeMap<TopicPartition, Offset> {
        // The folder name is `<topic>-<partition>.<id>-delete`. The topic's name may contain dots too.
        let names = names.iter().filter(|name| !self.is_of_earlier_topic(name));
        let deleted: BTreeSet<&str> = names.filter_map(|name| Some(name.rsplit_once('.')?.0)).collect();
        let start =
            |partition: &TopicPartition| self.log_starts.get(partition).copied().unwrap_or(Offset::ZERO);
        let mut ends = self.high_watermarks.clone();
        for (partition, stable) in &self.recovery_points {
            let end = ends.entry(partition.clone()).or_default();
            *end = (*end).max(*stable);
        }
        ends.retain(|partition, end| {
            *end > start(partition) && !deleted.contains(partition.to_string().as_str())
        });
        ends
    }

    /// Whether this is the kept folder of a deleted topic, and this broker has had a new topic with its name
    /// since. The checkpoints then describe the new topic, so the folder must not hide its loss.
    fn is_of_earlier_topic(&self, name: &str) -> bool {
        let partition = set_aside::partition_of(name, deleted_logs::SUFFIX);
        partition.and_then(|partition| (self.dir.known_topic_id)(&partition)).is_some_and(|current| {
            let kept = partition_metadata::read(&**self.storage, &self.dir.path().join(name));
            kept.is_ok_and(|kept| kept != Some(current))
        })
    }

    /// Sets a folder aside whose topic nobody knows: it may be a deleted topic with the same name. The partition then
    /// counts as one whose folder is missing.
    fn set_aside(
        &self,
        partition: &TopicPartition,
        folder: &Path,
        cause: &StateFileError,
    ) -> Result<(), OpenError> {
        let (storage, data_dir) = (&**self.storage, self.dir.path());
        // After a crash, the next start would take the renamed folder for that of a deleted partition.
        if self.missing(&[]).contains_key(partition) {
            data_dir::mark_damaged(storage, data_dir)?;
        }
        let id = i128::from(self.now.0).to_be_bytes();
        let path = data_dir.join(set_aside::folder_name(partition, id, set_aside::SUFFIX));
        storage.rename(folder, &path).map_err(|err| StorageError::io("rename", folder, err))?;
        tracing::error!(%partition, path = %path.display(), error = %cause, "a folder whose topic is not known is set aside");
        Ok(storage.sync_dir(data_dir).map_err(|err| StorageError::io("sync", data_dir, err))?)
    }

    /// Opens the log in a folder. `None` if the folder has none.
    fn open(&self, name: &str) -> Result<Option<(TopicPartition, Arc<Log>)>, OpenError> {
        let Opener { storage, dir, memory, now, config_for, .. } = self;
        let path = dir.path().join(name);
        if delete::is_deleted_name(name) {
            return Ok(None);
        }
        let Ok(partition) = name.parse::<TopicPartition>() else {
            let has_suffix = |suffix| set_aside::partition_of(name, suffix).is_some();
            if name != "lost+found" && !has_suffix(set_aside::SUFFIX) && !has_suffix(deleted_logs::SUFFIX) {
                tracing::warn!(path = %path.display(), "a folder that is no partition's is left alone");
            }
            return Ok(None);
        };
        let read = partition_metadata::read(&***storage, &path);
        let topic_id = match partition_metadata::repair(&***storage, &path, read, || {
            (dir.known_topic_id)(&partition)
        }) {
            Err(err) if err.is_corrupt() && holds_no_record(&***storage, &path)? => {
                tracing::warn!(partition = %partition, error = %err, "a folder whose creation a crash cut short is removed");
                storage.remove_dir_all(&path).map_err(|err| StorageError::io("remove", &path, err))?;
                return Ok(None);
            }
            Err(err) if err.is_corrupt() && (dir.is_foreign)(&partition, None) => None,
            Err(err) if err.is_corrupt() => return self.set_aside(&partition, &path, &err).map(|()| None),
            read => read?,
        };
        if (dir.is_foreign)(&partition, topic_id) {
            tracing::warn!(path = %path.display(), "a folder that is no partition of this cluster is left alone");
            return Ok(None);
        }
        let at = |map: &BTreeMap<_, Offset>| map.get(&partition).copied();
        let log_start =
            at(&self.log_starts).unwrap_or_else(|| set_aside_logs::noted_start(&***storage, &path));
        let log = Log::open(OpenLog {
            topic_id,
            location: location(storage, path, &partition),
            volume: Arc::clone(&dir.volume),
            memory: Arc::clone(memory),
            config: config_for(&partition),
            log_start,
            recovery_point: at(&self.recovery_points),
            high_watermark: at(&self.high_watermarks).unwrap_or(Offset::ZERO),
            cleaned: at(&self.cleaned),
            journaled: self.journaled.get(&partition).cloned().unwrap_or_default(),
            clean: dir.clean,
            // The mark covers the whole directory, so each of its logs may be incomplete.
            incomplete: dir.volume.is_damaged(),
            known_end: Offset::ZERO,
            now: *now,
        })?;
        if log.recovery_report().recovered {
            tracing::debug!(partition = %partition, end = %log.log_end_offset(), "log recovered");
        }
        Ok(Some((partition, log)))
    }
}

/// Whether all segments in a folder are empty, and no recovery has kept records there.
fn holds_no_record(storage: &dyn Storage, path: &Path) -> Result<bool, StorageError> {
    let io = |err| StorageError::io("look into", path, err);
    for entry in storage.list(path).map_err(io)? {
        let file = path.join(&entry.name);
        let has_batches =
            |extension: &OsStr| [LOG_EXTENSION, "cut", "damaged"].iter().any(|known| extension == *known);
        if file.extension().is_some_and(has_batches)
            && !storage.open(&file, OpenMode::Read).and_then(|file| file.is_empty()).map_err(io)?
        {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(super) fn location(storage: &Arc<dyn Storage>, path: PathBuf, partition: &TopicPartition) -> Location {
    Location { storage: Arc::clone(storage), dir: path.into(), partition: Arc::new(partition.clone()) }
}

#[allow(
    clippy::too_many_arguments,
    reason = "each is a different thing, and the only caller has them at hand"
)]
fn create(
    storage: &Arc<dyn Storage>,
    dir: &DataDir,
    memory: &Arc<Memory>,
    partition: &TopicPartition,
    path: &Path,
    topic_id: Option<TopicId>,
    config: LogConfig,
    adopted: bool,
    now: Timestamp,
) -> Result<Arc<Log>, OpenError> {
    storage.create_dir_all(path).map_err(|err| StorageError::io("create", path, err))?;
    if let Some(id) = topic_id {
        partition_metadata::write(&**storage, path, id)?;
    }
    Log::open(OpenLog {
        location: location(storage, path.to_owned(), partition),
        topic_id,
        volume: Arc::clone(&dir.volume),
        memory: Arc::clone(memory),
        config,
        log_start: if adopted { set_aside_logs::noted_start(&**storage, path) } else { Offset::ZERO },
        // A new folder needs no scan. This saves a sync and two files for each new partition.
        recovery_point: (!adopted).then_some(Offset::ZERO),
        high_watermark: Offset::ZERO,
        cleaned: None,
        journaled: Vec::new(),
        clean: !adopted,
        incomplete: false,
        known_end: Offset::ZERO,
        now,
    })
}
