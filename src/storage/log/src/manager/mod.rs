//! Manages all logs of a broker in all its data directories.

mod clean;
mod clock_lag;
mod create;
mod delete;
mod dir;
mod dir_choice;
mod disk_space;
mod failed_disks;
mod housekeeping;
mod open;
mod set_aside_logs;
mod undelete;

use crate::committer::Committer;
use crate::config::LogConfig;
use crate::data_dir;
use crate::error::{OpenError, StorageError};
use crate::log::Log;
use crate::open_files::FileCloser;
use crate::pool::Memory;
use crate::set_aside::SetAside;
use crate::storage::Storage;
use crate::tail::DEFAULT_TAIL_BYTES;
use crate::uuid_text::DirectoryId;
use crate::volume::FlushObserver;
use clock_lag::ClockLag;
pub use create::NewLog;
use delete::DeletedFolder;
use dir::DataDir;
pub use dir_choice::Arrival;
use housekeeping::LastRuns;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use thalweg_types::{BrokerEpoch, BrokerId, ClusterId, Offset, TopicId, TopicPartition};
pub use undelete::LogToKeep;

/// Free read buffers that are kept for reuse, in bytes.
pub const DEFAULT_FREE_BUFFER_BYTES: usize = 32 << 20;
/// The commit journal takes the new records of a log if they have at most this many bytes. With more bytes, a
/// sync of the log itself costs less than the second write.
pub const DEFAULT_JOURNALED_BYTES: u64 = 64 << 10;
/// `log.retention.check.interval.ms`: how often retention runs.
pub const DEFAULT_RETENTION_CHECK_MS: i64 = 300_000;
/// `log.flush.offset.checkpoint.interval.ms`: how often recovery points and log starts are stored.
pub const DEFAULT_CHECKPOINT_MS: i64 = 60_000;
/// `replica.high.watermark.checkpoint.interval.ms`: how often the high watermarks are stored.
pub const DEFAULT_HIGH_WATERMARK_CHECKPOINT_MS: i64 = 5_000;

/// The most threads for work on many logs. They mostly wait for the disk.
const MAX_THREADS: usize = 32;

/// How the committers run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum CommitMode {
    /// In one thread for each data directory.
    #[default]
    Threads,
    /// Without threads. A simulation calls [`LogManager::run_committers`].
    Manual,
}

/// Returns whether a folder with this partition name and topic id does not belong to the cluster.
pub type IsForeign = Arc<dyn Fn(&TopicPartition, Option<TopicId>) -> bool + Send + Sync>;

/// Returns the id of the topic to which the folder of this partition must belong, if that is certain.
pub type KnownTopicId = Arc<dyn Fn(&TopicPartition) -> Option<TopicId> + Send + Sync>;

/// Calls work that may take seconds, on the thread of a reader that expects a quick answer.
pub type LongWork = fn(&mut dyn FnMut());

/// The configuration of a log manager.
#[derive(Clone)]
pub struct LogManagerConfig {
    /// `log.dirs`: the data directories. Missing ones are created.
    pub dirs: Vec<PathBuf>,
    /// The cluster that owns the directories.
    pub cluster_id: ClusterId,
    /// The node that owns the directories.
    pub node_id: BrokerId,
    /// How the committers run.
    pub commit_mode: CommitMode,
    /// Free read buffers that are kept for reuse, in bytes. Default [`DEFAULT_FREE_BUFFER_BYTES`].
    pub free_buffer_bytes: usize,
    /// Memory for recent batches that followers have not read yet, in bytes for all logs. 0 disables it.
    /// Default [`DEFAULT_TAIL_BYTES`].
    pub tail_bytes: usize,
    /// The limit of [`LogManager::unsynced`]. Default [`DEFAULT_MAX_UNSYNCED_BYTES`](crate::DEFAULT_MAX_UNSYNCED_BYTES).
    pub max_unsynced_bytes: u64,
    /// The limit of [`LogManager::message_ids`].
    pub max_message_ids: u64,
    /// The commit journal takes the new records of a log if they have at most this many bytes. If only a few
    /// logs wait, the limit is an eighth of it. 0 disables the journal. Default [`DEFAULT_JOURNALED_BYTES`].
    pub journaled_bytes: u64,
    /// Default [`DEFAULT_RETENTION_CHECK_MS`].
    pub retention_check_ms: i64,
    /// Default [`DEFAULT_CHECKPOINT_MS`].
    pub checkpoint_ms: i64,
    /// Default [`DEFAULT_HIGH_WATERMARK_CHECKPOINT_MS`].
    pub high_watermark_checkpoint_ms: i64,
    /// Creates the id of a new data directory and the ids in the names of deleted folders. Random by default.
    /// A simulation sets its own function.
    pub new_id: Arc<dyn Fn() -> [u8; 16] + Send + Sync>,
    /// Folders for which this returns true are neither opened nor changed. A user may have put them there. By
    /// default every folder with a partition's name belongs to the cluster.
    pub is_foreign: IsForeign,
    /// Tells what a damaged `partition.metadata` must contain. By default nothing is known.
    pub known_topic_id: KnownTopicId,
    /// Lets the caller move other tasks away from a thread that builds an index. By default the work is only called.
    pub long_work: LongWork,
}

impl LogManagerConfig {
    /// A configuration with default values.
    pub fn new(dirs: Vec<PathBuf>, cluster_id: ClusterId, node_id: BrokerId) -> Self {
        LogManagerConfig {
            dirs,
            cluster_id,
            node_id,
            commit_mode: CommitMode::Threads,
            free_buffer_bytes: DEFAULT_FREE_BUFFER_BYTES,
            tail_bytes: DEFAULT_TAIL_BYTES,
            max_unsynced_bytes: crate::DEFAULT_MAX_UNSYNCED_BYTES,
            max_message_ids: crate::DEFAULT_MAX_MESSAGE_IDS,
            journaled_bytes: DEFAULT_JOURNALED_BYTES,
            retention_check_ms: DEFAULT_RETENTION_CHECK_MS,
            checkpoint_ms: DEFAULT_CHECKPOINT_MS,
            high_watermark_checkpoint_ms: DEFAULT_HIGH_WATERMARK_CHECKPOINT_MS,
            new_id: Arc::new(random_id),
            is_foreign: Arc::new(|_, _| false),
            known_topic_id: Arc::new(|_| None),
            long_work: |work| work(),
        }
    }
}

impl fmt::Debug for LogManagerConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LogManagerConfig { dirs, cluster_id, node_id, commit_mode, .. } = self;
        let mut out = f.debug_struct("LogManagerConfig");
        out.field("dirs", dirs).field("cluster_id", cluster_id).field("node_id", node_id);
        out.field("commit_mode", commit_mode).finish_non_exhaustive()
    }
}

/// A random UUID (version 4). The random numbers come from the seeds of the standard library's hashers.
fn random_id() -> [u8; 16] {
    let half = || RandomState::new().hash_one(std::process::id()).to_be_bytes();
    let mut id = [0; 16];
    id[..8].copy_from_slice(&half());
    id[8..].copy_from_slice(&half());
    id[6] = id[6] & 0x0f | 0x40;
    id[8] = id[8] & 0x3f | 0x80;
    id
}

/// The state of a data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirState {
    /// The path of the directory.
    pub path: PathBuf,
    /// The id of the directory.
    pub id: DirectoryId,
    /// Why the directory failed. `None` if it works.
    pub failed: Option<String>,
    /// Number of logs.
    pub logs: usize,
    /// Bytes of batches in the logs.
    pub log_bytes: u64,
    /// Free bytes on the disk. `None` if the file system does not report them.
    pub available_bytes: Option<u64>,
    /// Size of the file system in bytes. `None` if it is not reported.
    pub capacity_bytes: Option<u64>,
    /// Number of logs that wait for a sync.
    pub waiting_for_sync: usize,
    /// How long it took to open the logs at the start, including recovery.
    pub opened_in: Duration,
    /// Number of logs that were scanned at the start.
    pub recovered_logs: usize,
}

/// All logs of a broker. Holds the locks of the data directories until it is dropped.
pub struct LogManager {
    config: LogManagerConfig,
    storage: Arc<dyn Storage>,
    memory: Arc<Memory>,
    logs: RwLock<BTreeMap<TopicPartition, Arc<Log>>>,
    /// Held while logs are created or deleted, which happens one at a time.
    changes: Mutex<()>,
    deleted: Mutex<Vec<DeletedFolder>>,
    set_aside_logs: Mutex<Vec<SetAside>>,
    /// Logs whose deletion failed and is tried again.
    failed_deletes: Mutex<BTreeSet<TopicPartition>>,
    /// Logs whose folders are missing although they had stable records, and a lower bound of each log's end.
    missing: Mutex<BTreeMap<TopicPartition, Offset>>,
    last_runs: Mutex<LastRuns>,
    clock_lag: Mutex<ClockLag>,
    closed: AtomicBool,
    /// Whether the periodic work must end early, because the broker stops.
    interrupted: AtomicBool,
    /// Declared before `dirs`, so that the committers stop before the directories are unlocked.
    committers: Vec<Committer>,
    _file_closers: Vec<FileCloser>,
    dirs: Vec<DataDir>,
}

impl fmt::Debug for LogManager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("LogManager");
        out.field("dirs", &self.config.dirs).field("logs", &self.logs.read().len()).finish_non_exhaustive()
    }
}

impl LogManager {
    /// The log of a partition, if it exists here.
    pub fn get(&self, partition: &TopicPartition) -> Option<Arc<Log>> {
        self.logs.read().get(partition).cloned()
    }

    /// All logs, ordered by topic and partition.
    pub fn logs(&self) -> Vec<Arc<Log>> {
        self.logs.read().values().cloned().collect()
    }

    /// The state of all data directories.
    pub fn dir_states(&self) -> Vec<DirState> {
        self.dirs.iter().map(|dir| dir.state(&*self.storage)).collect()
    }

    /// Sets the observer for the syncs of each directory: `observer_of` returns it for the directory's path.
    /// Only the first call has an effect.
    pub fn on_flush(&self, observer_of: impl Fn(&Path) -> FlushObserver) {
        self.dirs.iter().for_each(|dir| dir.volume.observe(observer_of(dir.path())));
    }

    /// The broker epoch under which all directories were last closed cleanly. `None` if a directory is new or
    /// was not closed cleanly.
    pub fn clean_shutdown_epoch(&self) -> Option<BrokerEpoch> {
        let mut epochs = self.dirs.iter().map(|dir| dir.clean_epoch);
        let first = epochs.next().flatten()?;
        epochs.all(|epoch| epoch == Some(first)).then_some(first)
    }

    /// The first data directory that failed, and the reason. `None` if all work.
    pub fn failed_dir(&self) -> Option<(PathBuf, String)> {
        let failed = |dir: &DataDir| Some((dir.path().to_owned(), dir.volume.failure()?.to_owned()));
        self.dirs.iter().find_map(failed)
    }

    /// Whether stable records were lost (a damaged disk, catalogue 11) and not all of them are copied again
    /// yet. Survives a restart.
    pub fn is_damaged(&self) -> bool {
        self.dirs.iter().any(|dir| dir.volume.is_damaged())
    }

    /// Whether a log was recovered after a crash and other replicas have not confirmed its end yet.
    pub fn is_unconfirmed(&self) -> bool {
        self.logs.read().values().any(|log| log.is_unconfirmed())
    }

    /// Removes the damage mark of each directory whose logs are all complete and undamaged again.
    pub fn forget_repaired(&self) {
        for dir in self.dirs.iter().filter(|dir| dir.volume.is_damaged()) {
            let is_lacking = |log: &Arc<Log>| log.is_incomplete() || !log.damaged().is_empty();
            if dir.volume.logs().iter().any(is_lacking) || !self.missing.lock().is_empty() {
                continue;
            }
            dir.volume.set_damaged(false);
            match data_dir::forget_damage(&*self.storage, dir.path()) {
                Ok(()) => {
                    tracing::info!(dir = %dir.path().display(), "nothing is missing in the data directory any more")
                }
                Err(err) => {
                    dir.volume.set_damaged(true);
                    tracing::warn!(dir = %dir.path().display(), error = %err, "the note of a damage is still there");
                }
            }
        }
    }

    /// Sets the callback for damage in a log. It must return at once. Only the first call has an effect.
    pub fn on_damage(&self, callback: Arc<dyn Fn() + Send + Sync>) {
        self.dirs.iter().for_each(|dir| dir.volume.on_damage(&callback));
    }

    /// Compares the directories with the broker epoch of the last registration. A directory that was last
    /// used under an earlier epoch is an older copy, for example from a backup. All its logs may lack records
    /// at their ends. Call this before the broker registers again.
    pub fn check_registration(&self, epoch: BrokerEpoch) {
        for dir in &self.dirs {
            let Some(known) = dir.registration.filter(|known| *known < epoch) else { continue };
            tracing::error!(
                dir = %dir.path().display(), last_used = %known, last_registered = %epoch,
                "the data directory is an older copy; what it lacks is copied from other replicas"
            );
            dir.volume.logs().iter().for_each(|log| log.mark_end_missing(Offset::ZERO));
            dir.volume.note_damage();
        }
    }

    /// Stores the broker epoch under which the directories are used from now on.
    pub fn note_registration(&self, epoch: BrokerEpoch) {
        for dir in &self.dirs {
            // Without this note an older copy of the directory is not recognised. Nothing else depends on it.
            if let Err(err) = data_dir::write_registration(&*self.storage, dir.path(), epoch) {
                tracing::warn!(dir = %dir.path().display(), error = %err, "cannot note the broker's registration");
            }
        }
    }

    /// Removes the missing logs that were not requested. Their partitions are on other brokers now, or were
    /// deleted. Call this after the logs of all partitions of this broker were requested.
    pub fn forget_missing(&self) {
        self.missing.lock().clear();
    }

    /// Sets the callback for the failure of a data directory. Calls it at once if one has already failed. It
    /// must return at once.
    pub fn on_dir_failure(&self, callback: Arc<dyn Fn() + Send + Sync>) {
        self.dirs.iter().for_each(|dir| dir.volume.on_failure(&callback));
    }

    /// Sets the callback for [`CommitMode::Manual`] that is called when a log requests a sync and no other
    /// log waits. It must return at once. Only the first call has an effect.
    pub fn on_sync_request(&self, callback: Arc<dyn Fn() + Send + Sync>) {
        self.committers.iter().for_each(|committer| committer.set_callback(Arc::clone(&callback)));
    }

    /// Syncs the queued logs, with [`CommitMode::Manual`]. Returns their number.
    pub fn run_committers(&self) -> usize {
        self.committers.iter().map(Committer::run_once).sum()
    }

    /// Replaces the configuration of all logs of a topic.
    pub fn update_config(&self, topic: &str, config: &LogConfig) {
        for log in self.logs() {
            if log.topic_partition().topic.as_str() == topic {
                log.update_config(config.clone());
            }
        }
    }

    /// Closes all logs: syncs them, releases reserved space, and writes snapshots and checkpoints. If that
    /// succeeds, also writes the clean-shutdown marker with `broker_epoch`. Afterwards appends are refused,
    /// and reads go on.
    ///
    /// All logs are closed even if one fails. Returns the first error. A directory that was not closed
    /// cleanly is recovered at the next start.
    pub fn close(&self, broker_epoch: Option<BrokerEpoch>) -> Result<(), StorageError> {
        let _changes = self.changes.lock();
        if self.closed.swap(true, Ordering::AcqRel) {
            return Ok(());
        }
        let threads = self.threads();
        let mut first_error = None;
        for dir in &self.dirs {
            if let Err(err) = dir.close(&*self.storage, broker_epoch, threads) {
                tracing::error!(dir = %dir.path().display(), error = %err, "data directory not closed cleanly");
                first_error.get_or_insert(err);
            }
        }
        first_error.map_or(Ok(()), Err)
    }

    /// The number of threads for work on many logs.
    fn threads(&self) -> usize {
        match self.config.commit_mode {
            // A simulation has only one thread.
            CommitMode::Manual => 1,
            CommitMode::Threads => MAX_THREADS,
        }
    }

    fn check_open(&self) -> Result<(), OpenError> {
        if self.closed.load(Ordering::Acquire) { Err(OpenError::Closed) } else { Ok(()) }
    }
}
