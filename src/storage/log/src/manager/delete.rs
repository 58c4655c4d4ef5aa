//! Deletes logs. The folder is renamed at once, and its files are deleted later, so that the deletion of
//! gigabytes delays nobody.

use super::LogManager;
use super::create::same_error;
use super::dir::DataDir;
use crate::error::StorageError;
use crate::log::Log;
use crate::reclaim::{self, Reclaimer};
use crate::segment::LOG_EXTENSION;
use crate::set_aside::{MAX_NAME, folder_name};
use crate::storage::{OpenMode, Storage};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use thalweg_types::{Timestamp, TopicPartition};

/// The end of the folder name of a deleted partition.
const SUFFIX: &str = "-delete";

/// The time between two attempts to delete a folder, in milliseconds.
const RETRY_MS: i64 = 60_000;

/// A renamed folder that will be deleted.
#[derive(Debug)]
pub(super) struct DeletedFolder {
    path: PathBuf,
    delay_ms: i64,
    /// When to delete the folder. Set by the first housekeeping after the rename.
    due: Option<Timestamp>,
}

impl DeletedFolder {
    /// A folder that the next housekeeping deletes.
    pub(super) fn without_delay(path: PathBuf) -> DeletedFolder {
        DeletedFolder { path, delay_ms: 0, due: None }
    }
}

/// Whether this is the folder name of a deleted partition.
pub(super) fn is_deleted_name(name: &str) -> bool {
    name.ends_with(SUFFIX) && name.contains('.')
}

/// `<topic>-<partition>.<32 hex digits>-delete`. The topic's name is cut if the folder name would be too
/// long, as in Kafka.
pub(super) fn deleted_name(partition: &TopicPartition, id: [u8; 16]) -> String {
    folder_name(partition, id, SUFFIX)
}

/// Deletes everything in a folder, and keeps the folder.
pub(super) fn remove_content(storage: &dyn Storage, folder: &Path) -> io::Result<()> {
    storage.list(folder)?.into_iter().try_for_each(|entry| {
        let path = folder.join(&entry.name);
        if entry.is_dir { storage.remove_dir_all(&path) } else { storage.remove_file(&path) }
    })
}

impl LogManager {
    /// Deletes the log of a partition. When this returns, the log no longer exists for any caller, even after
    /// a crash. Housekeeping deletes the files after `file.delete.delay.ms`. Returns whether there was such a
    /// log.
    ///
    /// If the folder cannot be renamed, the log does not change. Housekeeping then tries again, unless the
    /// log is requested again. If only the sync of the data directory fails, the log is deleted, but a crash
    /// may restore its folder with the old topic id.
    pub fn delete(&self, partition: &TopicPartition) -> Result<bool, StorageError> {
        let _changes = self.changes.lock();
        self.delete_locked(partition)
    }

    /// Deletes the logs of many partitions like [`LogManager::delete`], with one sync for each data
    /// directory. Returns the results in the same order.
    pub fn delete_many(&self, partitions: &[TopicPartition]) -> Vec<Result<bool, StorageError>> {
        let _changes = self.changes.lock();
        let renamed: Vec<_> = partitions.iter().map(|partition| self.take_name(partition)).collect();
        let mut failed = Vec::new();
        for dir in &self.dirs {
            let is_here =
                |at: &Result<Option<&DataDir>, _>| matches!(at, Ok(Some(at)) if std::ptr::eq(*at, dir));
            let here = renamed.iter().zip(partitions).filter(|(at, _)| is_here(at));
            let here: Vec<_> = here.map(|(_, partition)| partition).collect();
            if !here.is_empty()
                && let Err(err) = self.forget(dir, &here)
            {
                failed.push((dir.path(), err));
            }
        }
        let answer = |renamed: Result<Option<&DataDir>, StorageError>| match renamed? {
            None => Ok(false),
            Some(dir) => match failed.iter().find(|(path, _)| *path == dir.path()) {
                None => Ok(true),
                Some((path, err)) => Err(StorageError::io("sync", path, same_error(err))),
            },
        };
        renamed.into_iter().map(answer).collect()
    }

    /// [`LogManager::delete`] for a caller that holds the `changes` lock.
    pub(super) fn delete_locked(&self, partition: &TopicPartition) -> Result<bool, StorageError> {
        let Some(dir) = self.take_name(partition)? else { return Ok(false) };
        self.forget(dir, &[partition]).map_err(|err| StorageError::io("sync", dir.path(), err))?;
        Ok(true)
    }

    /// Makes the renames of folders stable, and then removes their logs from the journal. In this order: if a
    /// crash restores a log, it needs its records in the journal.
    pub(super) fn forget(&self, dir: &DataDir, partitions: &[&TopicPartition]) -> io::Result<()> {
        let synced = self.storage.sync_dir(dir.path());
        partitions.iter().for_each(|partition| dir.volume.forget(partition));
        dir.volume.queue.wake();
        // The checkpoints have a line for each log, so they are written once for many deletions. Until then,
        // the renamed folder tells the next start that a log was deleted and not lost, unless its name is
        // cut. A new log with this name is created only after these files are correct.
        dir.volume.note_deleted();
        let is_cut = |partition: &&TopicPartition| deleted_name(partition, [0; 16]).len() >= MAX_NAME;
        if partitions.iter().any(is_cut) {
            dir.volume.forget_deleted();
        }
        synced
    }

    /// Removes a log from the manager and renames its folder for deletion. Stable once the data directory is
    /// synced.
    fn take_name(&self, partition: &TopicPartition) -> Result<Option<&DataDir>, StorageError> {
        let rename_deleted = |log: &Log, data_dir: &Path| {
            self.rename_deleted(data_dir, &log.dir(), partition, log.config().file_delete_delay_ms)
        };
        self.take_name_with(partition, rename_deleted).inspect_err(|_| {
            self.failed_deletes.lock().insert(partition.clone());
        })
    }

    /// Removes a log from the manager. `rename` renames its folder.
    pub(super) fn take_name_with(
        &self,
        partition: &TopicPartition,
        rename: impl FnOnce(&Log, &Path) -> Result<(), StorageError>,
    ) -> Result<Option<&DataDir>, StorageError> {
        if self.closed.load(Ordering::Acquire) {
            return Err(StorageError::Closed { partition: partition.clone() });
        }
        let Some(log) = self.get(partition) else { return Ok(None) };
        let data_dir = log.data_dir();
        let Some(dir) = self.dirs.iter().find(|dir| dir.path() == data_dir) else { return Ok(None) };
        // Rename the folder first. Until then a restart, or a new topic with the same name, would find the
        // old records.
        log.delete_with(|| rename(&log, &data_dir))?;
        self.failed_deletes.lock().remove(partition);
        self.logs.write().remove(partition);
        tracing::info!(partition = %partition, "log removed");
        Ok(Some(dir))
    }

    /// Renames a folder, so that housekeeping deletes it. Stable once the data directory is synced.
    pub(super) fn rename_deleted(
        &self,
        data_dir: &Path,
        folder: &Path,
        partition: &TopicPartition,
        delay_ms: i64,
    ) -> Result<(), StorageError> {
        let path = data_dir.join(deleted_name(partition, (self.config.new_id)()));
        self.storage.rename(folder, &path).map_err(|err| StorageError::io("rename", folder, err))?;
        let deleted = DeletedFolder { path, delay_ms, due: None };
        self.deleted.lock().push(deleted);
        Ok(())
    }

    /// Repeats the failed deletions.
    pub(super) fn retry_deletes(&self) {
        let failed: Vec<_> = self.failed_deletes.lock().iter().cloned().collect();
        for partition in failed {
            let _changes = self.changes.lock();
            // The log may have been requested again meanwhile.
            if self.failed_deletes.lock().contains(&partition)
                && let Err(err) = self.delete_locked(&partition)
            {
                tracing::warn!(partition = %partition, error = %err, "cannot delete a log yet");
            }
        }
    }

    /// Deletes the folders that are due. On a disk with little free space, deletes all of them.
    pub(super) fn delete_folders(&self, now: Timestamp) {
        if self.deleted.lock().is_empty() {
            return;
        }
        for dir in self.dirs.iter().filter(|dir| dir.volume.disk_space.is_short()) {
            self.delete_folders_in(dir.path(), now);
        }
        let mut due = Vec::new();
        let mut all = self.deleted.lock();
        for deleted in std::mem::take(&mut *all) {
            let at = deleted.due.unwrap_or(now.saturating_add_millis(deleted.delay_ms));
            if at <= now { due.push(deleted) } else { all.push(DeletedFolder { due: Some(at), ..deleted }) }
        }
        drop(all);
        self.remove(due, now);
    }

    /// Deletes the folders in a data directory, whether or not they are due.
    pub(super) fn delete_folders_in(&self, data_dir: &Path, now: Timestamp) {
        let mut all = self.deleted.lock();
        let due = all.extract_if(.., |deleted| deleted.path.starts_with(data_dir)).collect();
        drop(all);
        self.remove(due, now);
    }

    /// Deletes folders. A folder stays while the checkpoints contain its log. Without the folder, the next
    /// start would count the log as lost.
    fn remove(&self, mut due: Vec<DeletedFolder>, now: Timestamp) {
        // Wait for a deletion that has renamed its folders, but not yet noted that.
        drop(self.changes.lock());
        let retry_at = Some(now.saturating_add_millis(RETRY_MS));
        let mut kept = Vec::new();
        for dir in &self.dirs {
            let volume = &dir.volume;
            let here: Vec<_> =
                due.extract_if(.., |deleted| deleted.path.parent() == Some(dir.path())).collect();
            let forget = || volume.failure().is_none() && volume.forget_deleted();
            let mut is_forgotten = forget();
            if !is_forgotten && !here.is_empty() {
                // On a full disk, the checkpoints need the space of the files. Errors are reported when the
                // folder is deleted.
                here.iter().for_each(|deleted| drop(remove_content(&*self.storage, &deleted.path)));
                is_forgotten = forget();
            }
            for deleted in here {
                if volume.reclaimer.is_busy() {
                    kept.push(deleted);
                } else if !is_forgotten || !self.remove_folder(&deleted.path, &volume.reclaimer) {
                    kept.push(DeletedFolder { due: retry_at, ..deleted });
                }
            }
        }
        self.deleted.lock().extend(kept);
    }

    /// Deletes the folder of a deleted log. Returns whether it is gone.
    fn remove_folder(&self, folder: &Path, reclaimer: &Reclaimer) -> bool {
        self.remove_large(folder, reclaimer);
        match self.storage.remove_dir_all(folder) {
            Err(err) if err.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(path = %folder.display(), error = %err, "cannot remove a deleted partition yet");
                false
            }
            _ => true,
        }
    }

    /// Deletes the large segments in a folder but keeps their files open, so that their space is freed in
    /// small pieces. Ignores errors, because the whole folder is deleted afterwards.
    fn remove_large(&self, folder: &Path, reclaimer: &Reclaimer) {
        for entry in self.storage.list(folder).unwrap_or_default() {
            let path = folder.join(&entry.name);
            if path.extension().is_some_and(|extension| extension == LOG_EXTENSION)
                && let Ok(file) = self.storage.open(&path, OpenMode::ReadWrite)
                && reclaim::is_large(&*file)
                && self.storage.remove_file(&path).is_ok()
            {
                reclaimer.take_file(file);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_types::{PartitionId, TopicName};

    #[test]
    fn the_longest_topic_name_still_gives_a_file_name() {
        for len in [1, 200, 249] {
            let topic = TopicName::new(&"x".repeat(len)).unwrap();
            let name = deleted_name(&TopicPartition::new(topic, PartitionId(12345)), [0xab; 16]);
            assert!(name.len() <= MAX_NAME && is_deleted_name(&name), "{name}");
        }
    }
}
