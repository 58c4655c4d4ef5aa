//! Keeps the logs of deleted topics, and opens them again or purges them.

use super::dir::{DataDir, MIN_BATCH};
use super::set_aside_logs::{log_bytes, write_note};
use super::{LogManager, NewLog};
use crate::batched_storage::BatchedStorage;
use crate::config::LogConfig;
use crate::deleted_logs::SUFFIX;
use crate::error::{OpenError, StorageError};
use crate::log::Log;
use crate::parallel::for_all;
use crate::set_aside::{KnownTopic, LogOffsets, MAX_NAME, Note, SetAside, folder_name};
use crate::storage::Storage;
use parking_lot::Mutex;
use std::path::Path;
use std::sync::Arc;
use thalweg_types::{PartitionId, Timestamp, TopicId, TopicPartition};

/// The log of a deleted topic.
#[derive(Debug)]
pub struct LogToKeep {
    /// The log, which nobody uses any more.
    pub log: Arc<Log>,
    /// Its topic. `known_at` is the version of the deletion.
    pub topic: KnownTopic,
}

impl LogToKeep {
    fn note(&self) -> Note {
        let partition = self.log.topic_partition().clone();
        Note { partition, log: Some(LogOffsets::of(&self.log)), topic: Some(self.topic.clone()) }
    }
}

impl LogManager {
    /// Closes logs and renames their folders. [`LogManager::get_or_create`] opens such a folder again if it
    /// gets the same topic id. Logs that cannot be kept, for example on a full disk, stay in the manager, and
    /// the caller must delete them.
    pub fn keep_deleted(&self, logs: &[LogToKeep]) {
        let _changes = self.changes.lock();
        for dir in &self.dirs {
            let here = Vec::from_iter(logs.iter().filter(|one| one.log.data_dir() == dir.path()));
            if !here.is_empty()
                && let Err(error) = self.keep_in(dir, &here)
            {
                tracing::warn!(dir = %dir.path().display(), %error, "the logs of a deleted topic cannot be kept");
            }
        }
    }

    fn keep_in(&self, dir: &DataDir, logs: &[&LogToKeep]) -> Result<(), StorageError> {
        dir.close_some(logs.iter().map(|one| Arc::clone(&one.log)).collect(), self.threads())?;
        self.write_notes(dir, logs)?;
        let mut renamed = Vec::new();
        let result = logs.iter().try_for_each(|one| {
            self.rename_kept(dir, one)?;
            renamed.push(one.log.topic_partition());
            Ok(())
        });
        let synced = self.forget(dir, &renamed);
        // A name that is cut does not tell the next start that the log was deleted and not lost.
        if renamed.iter().any(|partition| folder_name(partition, [0; 16], SUFFIX).len() >= MAX_NAME) {
            dir.volume.forget_deleted();
        }
        synced.map_err(|err| StorageError::io("sync", dir.path(), err)).and(result)
    }

    /// Writes the notes of closed logs. Many notes share their syncs.
    fn write_notes(&self, dir: &DataDir, logs: &[&LogToKeep]) -> Result<(), StorageError> {
        let threads = self.threads();
        let write = |storage: &dyn Storage| {
            for_all(logs, threads, |one| write_note(storage, &one.log.dir(), &one.note()))
        };
        let mut written = None;
        if logs.len() >= MIN_BATCH {
            let batch = BatchedStorage::new(Arc::clone(&self.storage));
            let synced = batch.finish(dir.path(), threads, || written = Some(write(&batch)));
            synced.map_err(|err| StorageError::io("sync", dir.path(), err))?;
        }
        Ok(written.unwrap_or_else(|| write(&*self.storage))?)
    }

    fn rename_kept(&self, dir: &DataDir, kept: &LogToKeep) -> Result<(), StorageError> {
        let Note { partition, log, topic } = kept.note();
        let topic_id = kept.log.topic_id();
        let path = dir.path().join(folder_name(&partition, (self.config.new_id)(), SUFFIX));
        let rename = |log: &Log, _: &Path| {
            self.storage.rename(&log.dir(), &path).map_err(|err| StorageError::io("rename", &log.dir(), err))
        };
        if self.take_name_with(&partition, rename)?.is_some() {
            let log_bytes = log_bytes(&*self.storage, &path);
            dir.volume.deleted_logs.insert(SetAside { partition, topic_id, path, log_bytes, topic, log });
        }
        Ok(())
    }

    /// Whether the records of this partition of a deleted topic are still kept.
    pub fn keeps_deleted(&self, topic: TopicId, partition: PartitionId) -> bool {
        self.dirs.iter().any(|dir| dir.volume.deleted_logs.has(topic, partition, |one| !one.is_emptied()))
    }

    /// Whether this partition of a deleted topic has a folder, with or without its records.
    pub(super) fn has_deleted_folder(&self, topic: TopicId, partition: PartitionId) -> bool {
        self.dirs.iter().any(|dir| dir.volume.deleted_logs.has(topic, partition, |_| true))
    }

    /// Opens those of the logs that are kept, with one sync and one checkpoint for each data directory. After
    /// an error, the rest is opened one by one when it is requested.
    pub(super) fn undelete_many(&self, wanted: &[NewLog], now: Timestamp) {
        for dir in &self.dirs {
            let mut found = Vec::new();
            for log in wanted {
                if let Some(id) = log.topic_id
                    && self.has_deleted_folder(id, log.partition.partition)
                    && self.is_free(&log.partition)
                    && let Some(folder) = dir.volume.deleted_logs.take(id, log.partition.partition)
                {
                    found.push((folder, log));
                }
            }
            if !found.is_empty()
                && let Err(error) = self.reopen_all(dir, &found, now)
            {
                tracing::warn!(dir = %dir.path().display(), %error, "cannot open all undeleted logs at once");
                found.into_iter().for_each(|(folder, _)| self.list_again(dir, folder));
            }
        }
    }

    fn reopen_all(
        &self,
        dir: &DataDir,
        found: &[(SetAside, &NewLog)],
        now: Timestamp,
    ) -> Result<(), OpenError> {
        dir.volume.check()?;
        dir.volume.forget_on_disk(&Vec::from_iter(found.iter().map(|(_, log)| &log.partition)))?;
        for (folder, log) in found {
            self.rename_back(dir, folder, &log.partition)?;
        }
        self.storage.sync_dir(dir.path()).map_err(|err| StorageError::io("sync", dir.path(), err))?;
        let opened = Mutex::new(Vec::new());
        let result = for_all(found, self.threads(), |(folder, log)| {
            self.open_renamed(dir, folder, &log.partition, &log.config, now)
                .map(|log| opened.lock().push(log))
        });
        self.add_reopened(dir, &opened.into_inner()).and(result)
    }

    /// Opens the kept log of a topic that exists again. `None` if there is none. The name must be free.
    pub(super) fn undelete(
        &self,
        partition: &TopicPartition,
        topic: TopicId,
        config: &LogConfig,
        now: Timestamp,
    ) -> Result<Option<Arc<Log>>, OpenError> {
        for dir in &self.dirs {
            let Some(folder) = dir.volume.deleted_logs.take(topic, partition.partition) else { continue };
            let opened = self.reopen(dir, &folder, partition, config, now);
            if opened.is_err() {
                self.list_again(dir, folder);
            }
            return opened.map(Some);
        }
        Ok(None)
    }

    /// Deletes the kept logs that are not needed. Housekeeping deletes the files. Returns whether it has
    /// succeeded; otherwise call it again later.
    pub fn purge_deleted(&self, is_needed: impl Fn(&SetAside) -> bool) -> bool {
        let _changes = self.changes.lock();
        let mut is_done = true;
        for dir in &self.dirs {
            // The renames need no sync: the next start would purge the folders again.
            for folder in dir.volume.deleted_logs.take_unless(&is_needed) {
                if let Err(error) = self.rename_deleted(dir.path(), &folder.path, &folder.partition, 0) {
                    tracing::warn!(partition = %folder.partition, %error, "cannot purge a deleted log yet");
                    self.list_again(dir, folder);
                    is_done = false;
                }
            }
        }
        is_done
    }

    /// Puts a folder back into the list after a failure, unless the folder is gone.
    fn list_again(&self, dir: &DataDir, folder: SetAside) {
        if self.storage.exists(&folder.path).unwrap_or(true) {
            dir.volume.deleted_logs.insert(folder);
        }
    }

    /// Removes the records of deleted topics from the disks that have little free space.
    pub(super) fn free_deleted(&self) {
        for DataDir { volume, .. } in &self.dirs {
            volume.deleted_logs.free_until(&*self.storage, || !volume.disk_space.is_short());
        }
    }
}
