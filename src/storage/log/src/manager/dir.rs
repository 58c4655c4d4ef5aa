//! One data directory of a log manager.

use super::{DirState, IsForeign, KnownTopicId, LogManagerConfig};
use crate::batched_storage::BatchedStorage;
use crate::data_dir::{self, LastShutdown, LockError};
use crate::disk_space;
use crate::error::{OpenError, StorageError};
use crate::log::Log;
use crate::meta_properties::MetaProperties;
use crate::parallel::for_all;
use crate::state_file::{StateFileError, StateFileErrorKind};
use crate::storage::{DirLock, Storage};
use crate::uuid_text::DirectoryId;
use crate::volume::Volume;
use std::path::Path;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use thalweg_types::{BrokerEpoch, Offset};

/// With fewer logs than this, each one is synced by itself. The sync of a batch covers the whole file system,
/// including the writes of other programs.
pub(super) const MIN_BATCH: usize = 64;

pub(super) struct DataDir {
    pub volume: Arc<Volume>,
    pub id: DirectoryId,
    /// Equal for directories that share their disk space.
    pub file_system: u64,
    /// Whether the directory was last closed cleanly.
    pub clean: bool,
    /// The broker epoch at that time, if the marker has it.
    pub clean_epoch: Option<BrokerEpoch>,
    /// The last broker epoch that the directory knows. `None` if it was last used by a version that did not
    /// store it.
    pub registration: Option<BrokerEpoch>,
    pub is_foreign: IsForeign,
    pub known_topic_id: KnownTopicId,
    /// Where the next search for deleted segments begins.
    pub checked_logs: AtomicUsize,
    opened: OnceLock<Opened>,
    _lock: Box<dyn DirLock>,
}

impl Drop for DataDir {
    /// The reclaimer must not delete files after the directory is unlocked.
    fn drop(&mut self) {
        self.volume.reclaimer.stop();
    }
}

/// How the logs were opened.
#[derive(Clone, Copy, Default)]
struct Opened {
    took: Duration,
    recovered: usize,
}

impl DataDir {
    /// Opens a data directory: locks it, checks its owner, and only then deletes the clean-shutdown marker.
    pub fn open(
        storage: &Arc<dyn Storage>,
        path: &Path,
        config: &LogManagerConfig,
    ) -> Result<DataDir, OpenError> {
        storage.create_dir_all(path).map_err(|err| StorageError::io("create", path, err))?;
        let lock = data_dir::lock(&**storage, path).map_err(|err| match err {
            LockError::InUse(dir) => OpenError::InUse { dir },
            LockError::Io { dir, source } => StorageError::io("lock", &dir, source).into(),
        })?;
        let new_id = DirectoryId((config.new_id)());
        let claimed = MetaProperties::claim(&**storage, path, &config.cluster_id, config.node_id, new_id);
        let properties = claimed.map_err(|err| match err.kind {
            StateFileErrorKind::Properties(source) => OpenError::Foreign { dir: path.to_owned(), source },
            _ => err.into(),
        })?;
        disk_space::release_reserve(&**storage, path);
        data_dir::remove_leftovers(&**storage, path)?;
        let (clean, clean_epoch) = match data_dir::take_clean_shutdown(&**storage, path)? {
            LastShutdown::Clean(epoch) => (true, epoch),
            LastShutdown::Unclean => (false, None),
        };
        let registration = data_dir::read_registration(&**storage, path)?.max(clean_epoch);
        let [a, b, c, d, e, f, g, h, ..] = (config.new_id)();
        let secret = u64::from_be_bytes([a, b, c, d, e, f, g, h]);
        let volume = Volume::new(Arc::clone(storage), path.to_owned(), secret);
        volume.first_batches.load();
        volume.summaries.load();
        volume.caught_up.load();
        volume.long_work.get_or_init(|| config.long_work);
        volume.set_damaged(data_dir::is_damaged(&**storage, path)?);
        let (id, opened) = (properties.directory_id, OnceLock::new());
        let is_foreign = Arc::clone(&config.is_foreign);
        let file_system = storage.file_system(path).map_err(|err| StorageError::io("read", path, err))?;
        let checked_logs = AtomicUsize::new(0);
        Ok(DataDir {
            volume,
            id,
            file_system,
            clean,
            clean_epoch,
            registration,
            is_foreign,
            known_topic_id: Arc::clone(&config.known_topic_id),
            checked_logs,
            opened,
            _lock: lock,
        })
    }

    /// Stores the damage that was found when the logs were opened. Call this before the recovery points are
    /// written again.
    pub fn note_damage(
        &self,
        storage: &dyn Storage,
        of_journal: bool,
        has_missing: bool,
    ) -> Result<(), StateFileError> {
        let logs = self.volume.logs();
        if of_journal {
            tracing::error!(dir = %self.path().display(), "the commit journal is damaged, records may be lost");
            logs.iter().for_each(|log| log.mark_end_missing(Offset::ZERO));
        }
        if of_journal || has_missing || logs.iter().any(|log| log.recovery_report().lost_stable.is_some()) {
            data_dir::mark_damaged(storage, self.path())?;
            self.volume.set_damaged(true);
        }
        Ok(())
    }

    /// Notes that the logs are open, and how long that took.
    pub fn note_opened(&self, took: Duration) {
        let recovered = self.volume.logs().iter().filter(|log| log.recovery_report().recovered).count();
        let _ = self.opened.set(Opened { took, recovered });
    }

    pub fn path(&self) -> &Path {
        &self.volume.path
    }

    pub fn state(&self, storage: &dyn Storage) -> DirState {
        let logs = self.volume.logs();
        let Opened { took, recovered } = self.opened.get().copied().unwrap_or_default();
        DirState {
            path: self.path().to_owned(),
            id: self.id,
            failed: self.volume.failure().map(str::to_owned),
            logs: logs.len(),
            log_bytes: logs.iter().map(|log| log.size_bytes()).sum(),
            available_bytes: storage.available_bytes(self.path()).ok(),
            capacity_bytes: storage.capacity_bytes(self.path()).ok(),
            waiting_for_sync: self.volume.queue.len(),
            opened_in: took,
            recovered_logs: recovered,
        }
    }

    /// Closes all logs with up to `threads` threads, and writes the clean-shutdown marker.
    pub fn close(
        &self,
        storage: &dyn Storage,
        epoch: Option<BrokerEpoch>,
        threads: usize,
    ) -> Result<(), StorageError> {
        disk_space::release_reserve(storage, self.path());
        let closed = self.close_logs(storage, epoch, threads);
        self.volume.disk_space.take_reserve();
        closed
    }

    fn close_logs(
        &self,
        storage: &dyn Storage,
        epoch: Option<BrokerEpoch>,
        threads: usize,
    ) -> Result<(), StorageError> {
        self.close_some(self.volume.logs(), threads)?;
        self.volume.check()?;
        self.volume.write_log_starts()?;
        self.volume.write_high_watermarks()?;
        self.volume.write_recovery_points()?;
        if let Err(err) = self.volume.write_segment_checkpoints() {
            // The next start only knows fewer segments.
            tracing::warn!(dir = %self.path().display(), error = %err, "cannot write a checkpoint");
        }
        self.volume.journal.clear()?;
        // Write the marker last, because it confirms everything above.
        data_dir::write_clean_shutdown(storage, self.path(), epoch)?;
        tracing::info!(dir = %self.path().display(), "data directory closed");
        Ok(())
    }

    /// Closes these logs, even if one fails. Returns the first error.
    pub fn close_some(&self, logs: Vec<Arc<Log>>, threads: usize) -> Result<(), StorageError> {
        // A batch covers one file system.
        let (linked, logs): (Vec<_>, Vec<_>) =
            logs.into_iter().partition(|log| self.volume.storage.is_link(&log.dir()));
        let linked = for_all(&linked, threads, |log| log.close());
        linked.and(self.close_together(&logs, threads))
    }

    fn close_together(&self, logs: &[Arc<Log>], threads: usize) -> Result<(), StorageError> {
        if threads > 1 && logs.len() >= MIN_BATCH {
            let batch = BatchedStorage::new(Arc::clone(&self.volume.storage));
            let mut written = Ok(());
            let write = || written = for_all(logs, threads, |log| log.close_in_batch(&batch));
            let done = batch.finish(self.path(), threads, write);
            written?;
            if done.map_err(|err| StorageError::io("sync", self.path(), err))?.is_some() {
                // The records are on the disk already. The sync of each file reports errors that the kernel
                // noted before the batch.
                return for_all(logs, threads, |log| log.flush());
            }
        }
        for_all(logs, threads, |log| log.close())
    }
}
