//! Frees disk space on a full disk.

use super::LogManager;
use crate::disk_space::DiskSpaceState;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use thalweg_core::Moment;

impl LogManager {
    /// The disk space that each data directory has for records.
    pub fn disk_spaces(&self) -> Vec<DiskSpaceState> {
        self.dirs.iter().map(|dir| dir.volume.disk_space.state()).collect()
    }

    /// The message ids that all logs have in memory.
    pub fn message_ids(&self) -> &crate::IdBudget {
        &self.memory.message_ids
    }

    /// The bytes of all logs that are not synced yet.
    pub fn unsynced(&self) -> &crate::Unsynced {
        &self.memory.unsynced
    }

    /// Sets the callback for writes that are refused because of too little disk space. It must return at
    /// once. Only the first call has an effect.
    pub fn on_disk_full(&self, callback: Arc<dyn Fn() + Send + Sync>) {
        self.dirs.iter().for_each(|dir| dir.volume.disk_space.on_disk_full(Arc::clone(&callback)));
    }

    /// Makes the next housekeeping apply retention, for example after a change of the configuration.
    pub fn apply_retention_soon(&self) {
        self.last_runs.lock().retention = None;
    }

    /// Frees all space in a data directory that need not be kept: segments beyond retention, deleted
    /// partitions regardless of `file.delete.delay.ms`, and reserved space. Blocks for file I/O.
    pub fn free_disk_space(&self, path: &Path, now: impl Into<Moment>) {
        let now = now.into();
        let Some(dir) = self.dirs.iter().find(|dir| dir.path() == path) else { return };
        if self.closed.load(Ordering::Acquire) || dir.volume.failure().is_some() {
            return;
        }
        self.retry_deletes();
        self.delete_folders_in(path, now.steady);
        // All of them, because the free space that the disk reports ignores quotas.
        dir.volume.deleted_logs.free_until(&*self.storage, || false);
        for log in dir.volume.logs() {
            log.release_reserved();
            if let Err(err) = log.apply_retention(now) {
                tracing::warn!(partition = %log.topic_partition(), error = %err, "retention failed");
            }
        }
    }
}
