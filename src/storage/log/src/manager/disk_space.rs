//! Reports the disk space, and frees space on a full disk.

use super::LogManager;
use super::dir::DataDir;
use crate::disk_space::{DiskSpaceState, DiskUsage};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use thalweg_types::Moment;

impl LogManager {
    /// The disk space that each data directory has for records.
    pub fn disk_spaces(&self) -> Vec<DiskSpaceState> {
        self.dirs.iter().map(|dir| dir.volume.disk_space.state()).collect()
    }

    /// The usage of each file system. Data directories on the same one count once.
    pub fn disk_usages(&self) -> Vec<DiskUsage> {
        self.dirs_by_file_system().iter().map(|dirs| self.usage_of(dirs[0])).collect()
    }

    /// How many more bytes the replicas that move to this data directory may use.
    pub fn room_for_moves(&self, path: &Path) -> u64 {
        let dir = self.dirs.iter().find(|dir| dir.path() == path);
        dir.map_or(0, |dir| self.usage_of(dir).room_for_moves())
    }

    /// The usage of a data directory's file system.
    pub(super) fn usage_of(&self, dir: &DataDir) -> DiskUsage {
        let mut neighbours = self.dirs.iter().filter(|other| other.file_system == dir.file_system);
        dir.volume.disk_space.usage(neighbours.any(|other| other.volume.deleted_logs.has_records()))
    }

    /// The data directories that have not failed, with one list for each file system.
    pub(super) fn dirs_by_file_system(&self) -> Vec<Vec<&DataDir>> {
        let mut groups: BTreeMap<u64, Vec<&DataDir>> = BTreeMap::new();
        for dir in self.dirs.iter().filter(|dir| dir.volume.failure().is_none()) {
            groups.entry(dir.file_system).or_default().push(dir);
        }
        groups.into_values().collect()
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
