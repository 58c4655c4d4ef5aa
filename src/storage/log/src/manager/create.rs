//! Creates many logs at once. All files are written first, and then one sync for each data directory makes
//! them stable.
//!
//! A log that is created alone needs three syncs: for the folder's name, the topic id and the segment's name.
//! For ten thousand new partitions that would be thirty thousand syncs.

use super::LogManager;
use super::dir::DataDir;
use super::dir_choice::Arrival;
use super::open::location;
use crate::config::LogConfig;
use crate::error::{OpenError, StorageError};
use crate::log::{Log, OpenLog};
use crate::partition_metadata;
use std::io;
use std::sync::Arc;
use thalweg_types::{Offset, Timestamp, TopicId, TopicPartition};

/// With fewer new logs than this in a data directory, each log is synced by itself. The sync of a batch
/// covers the whole file system, including the writes of other programs.
const MIN_BATCH: usize = 8;

/// A log to create.
#[derive(Debug, Clone)]
pub struct NewLog {
    /// The partition.
    pub partition: TopicPartition,
    /// The topic's id.
    pub topic_id: Option<TopicId>,
    /// Its configuration.
    pub config: LogConfig,
    /// Whether other replicas may already have records, which this log will copy.
    pub has_backlog: bool,
}

type Opened = Result<Arc<Log>, OpenError>;

impl LogManager {
    /// [`LogManager::get_or_create`] for many logs. Returns the results in the same order. New logs are
    /// stable when this returns. Each partition may occur only once. `arrivals` returns the logs that
    /// are still being copied, for the choice of directories.
    pub fn get_or_create_many(
        &self,
        wanted: &[NewLog],
        arrivals: impl FnOnce() -> Vec<Arrival>,
        now: Timestamp,
    ) -> Vec<Opened> {
        let _changes = self.changes.lock();
        self.undelete_many(wanted, now);
        let mut answers: Vec<Option<Opened>> = wanted.iter().map(|_| None).collect();
        let mut new: Vec<(usize, &DataDir)> = Vec::new();
        let mut choice = self.dir_choice(arrivals);
        for (i, log) in wanted.iter().enumerate() {
            if self.is_free(&log.partition)
                && !self.has_renamed_folder(log)
                && let Some(dir) = choice.choose(log.has_backlog)
            {
                new.push((i, dir));
                continue;
            }
            // Partitions that already have a log or a folder are handled one by one.
            let choose_dir = || choice.choose(log.has_backlog);
            let NewLog { partition, topic_id, config, .. } = log;
            answers[i] =
                Some(self.get_or_create_locked(partition, *topic_id, config.clone(), choose_dir, now));
        }
        for dir in &self.dirs {
            let here: Vec<usize> =
                new.iter().filter(|(_, at)| std::ptr::eq(*at, dir)).map(|(i, _)| *i).collect();
            if here.len() < MIN_BATCH {
                here.iter().for_each(|i| answers[*i] = Some(self.create_one(dir, &wanted[*i], now)));
                continue;
            }
            let logs: Vec<&NewLog> = here.iter().map(|i| &wanted[*i]).collect();
            for (i, answer) in here.into_iter().zip(self.create_batch(dir, &logs, now)) {
                answers[i] = Some(answer);
            }
        }
        answers.into_iter().map(|answer| answer.unwrap_or(Err(OpenError::AllFailed))).collect()
    }

    fn create_one(&self, dir: &DataDir, log: &NewLog, now: Timestamp) -> Opened {
        self.get_or_create_locked(&log.partition, log.topic_id, log.config.clone(), || Some(dir), now)
    }

    /// Whether the log was set aside, or kept after the deletion of its topic.
    fn has_renamed_folder(&self, log: &NewLog) -> bool {
        self.has_set_aside(log.topic_id, &log.partition)
            || log.topic_id.is_some_and(|id| self.has_deleted_folder(id, log.partition.partition))
    }

    /// Whether there is neither a log nor a folder with the partition's name.
    pub(super) fn is_free(&self, partition: &TopicPartition) -> bool {
        let name = partition.to_string();
        let is_there = |dir: &DataDir| self.storage.exists(&dir.path().join(&name)).unwrap_or(true);
        let is_lost = self.missing.lock().contains_key(partition);
        self.check_open().is_ok()
            && !is_lost
            && self.get(partition).is_none()
            && !self.dirs.iter().any(is_there)
    }

    fn create_batch(&self, dir: &DataDir, wanted: &[&NewLog], now: Timestamp) -> Vec<Opened> {
        let batch = match self.storage.begin_batch(dir.path()) {
            Ok(Some(batch)) => batch,
            // The storage does not support batches, or there is no free file handle.
            Ok(None) | Err(_) => return wanted.iter().map(|log| self.create_one(dir, log, now)).collect(),
        };
        let names: Vec<_> = wanted.iter().map(|log| &log.partition).collect();
        if dir.volume.forget_on_disk(&names).is_err() {
            // Each log reports its own error.
            return wanted.iter().map(|log| self.create_one(dir, log, now)).collect();
        }
        let mut created: Vec<Opened> = wanted.iter().map(|log| self.write_new(dir, log, now)).collect();
        let synced = batch.sync();
        if let Err(err) = &synced {
            tracing::error!(dir = %dir.path().display(), error = %err, "cannot make new logs stable");
            for log in &mut created {
                *log = Err(StorageError::io("sync", dir.path(), same_error(err)).into());
            }
        }
        for (answer, log) in created.iter().zip(wanted) {
            match answer {
                Ok(created) => drop(self.logs.write().insert(log.partition.clone(), Arc::clone(created))),
                // Ignore errors: the next call or start uses what is left, or sets it aside.
                Err(err) => {
                    if let OpenError::Storage(err) = err {
                        dir.volume.watch.note(err);
                    }
                    dir.volume.forget(&log.partition);
                    let _ = self.storage.remove_dir_all(&dir.path().join(log.partition.to_string()));
                }
            }
        }
        let count = created.iter().filter(|answer| answer.is_ok()).count();
        tracing::info!(logs = count, dir = %dir.path().display(), "logs created");
        created
    }

    /// Writes the folder, topic id and first segment of a new log. They are not stable yet.
    fn write_new(&self, dir: &DataDir, log: &NewLog, now: Timestamp) -> Opened {
        let path = dir.path().join(log.partition.to_string());
        self.storage.create_dir(&path).map_err(|err| StorageError::io("create", &path, err))?;
        if let Some(id) = log.topic_id {
            partition_metadata::write_in_batch(&*self.storage, &path, id)?;
        }
        Log::create_in_batch(OpenLog {
            location: location(&self.storage, path, &log.partition),
            topic_id: log.topic_id,
            volume: Arc::clone(&dir.volume),
            memory: Arc::clone(&self.memory),
            config: log.config.clone(),
            log_start: Offset::ZERO,
            recovery_point: Some(Offset::ZERO),
            high_watermark: Offset::ZERO,
            cleaned: None,
            journaled: Vec::new(),
            clean: true,
            incomplete: false,
            known_end: Offset::ZERO,
            now,
        })
    }
}

/// A copy of an error, because several callers get it.
pub(super) fn same_error(err: &io::Error) -> io::Error {
    match err.raw_os_error() {
        Some(code) => io::Error::from_raw_os_error(code),
        None => io::Error::new(err.kind(), err.to_string()),
    }
}
