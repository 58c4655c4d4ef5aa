//! The log of a partition, stored in files. The format is Kafka's, byte for byte: segments, sparse indexes,
//! the leader-epoch checkpoint and producer snapshots. Recovery and retention are here too.
//!
//! A [`LogManager`] opens the data directories and holds one [`Log`] for each partition. An append writes to
//! the page cache. The [`Committer`] of each data directory then syncs the appended records of many logs
//! together.

mod batched_storage;
mod caught_up;
pub mod checkpoint;
mod cleaner;
mod committer;
mod config;
pub mod data_dir;
mod deleted_logs;
mod disk_space;
mod disk_watch;
pub mod dump;
mod error;
mod first_batches;
mod id_files;
mod index;
mod journal;
pub mod leader_epoch;
mod log;
mod manager;
mod message_ids;
pub mod meta_properties;
mod open_files;
mod parallel;
pub mod partition_metadata;
mod pool;
pub mod producer_state;
mod reclaim;
mod registry;
mod saved_metadata;
mod segment;
mod segment_checkpoint;
mod set_aside;
pub mod state_file;
mod summary;
mod tail;
mod unsynced;
mod uuid_text;
mod volume;

pub use cleaner::{
    CleanJob, CleanStats, CleanStep, DEFAULT_DEDUPE_BUFFER_BYTES, MIN_DEDUPE_BUFFER_BYTES, Pace, Syncs,
};
pub use committer::{Committer, FlushListener};
pub use config::{FIRST_RESERVE_BYTES, LogConfig, MAX_RESERVE_BYTES, MAX_SEGMENT_BYTES, RetentionLimits};
pub use disk_space::{DiskSpaceState, DiskUsage};
pub use disk_watch::DISK_CHECK_INTERVAL;
pub use error::{AppendError, OpenError, ReadError, StorageError};
pub use id_files::StoredId;
pub use index::aborted::AbortedTransaction;
pub use log::{
    Appended, CleaningLimit, CutFile, DamagedRange, Fenced, Found, IdPage, Log, LogMode, LogPosition,
    LogRead, MAX_READ_BYTES, NextUpload, PendingCleaning, ReadBound, RecoveryReport, SegmentRepair, TailRead,
    TailReader,
};
pub use manager::{
    Arrival, CommitMode, DEFAULT_CHECKPOINT_MS, DEFAULT_FREE_BUFFER_BYTES,
    DEFAULT_HIGH_WATERMARK_CHECKPOINT_MS, DEFAULT_JOURNALED_BYTES, DEFAULT_RETENTION_CHECK_MS, DirState,
    IsForeign, KnownTopicId, LogManager, LogManagerConfig, LogToKeep, LongWork, NewLog,
};
pub use message_ids::{DEFAULT_MAX_MESSAGE_IDS, IdBudget, IdError, MessageIds};
pub use pool::{BufferPool, PooledBuffer};
pub use producer_state::SequenceError;
pub use saved_metadata::{SAVED_METADATA, read_saved_metadata};
pub use set_aside::{KnownTopic, SET_ASIDE_NOTE, SetAside};
pub use tail::DEFAULT_TAIL_BYTES;
pub use thalweg_files as storage;
pub use unsynced::{DEFAULT_MAX_UNSYNCED_BYTES, Unsynced};
pub use uuid_text::DirectoryId;
pub use volume::FlushObserver;
