//! The interface to the disk, and the state that a Raft node must store.
//!
//! ```text
//!   snapshot (index 40)        log: 39 40 41 42 43 44        hard state: term, vote, commit
//!   ├ membership               ├──────┘            │         commit is in [snapshot index, last index]
//!   └ data                     kept tail     last index
//! ```
//! There are two implementations, [`SledStore`] and `MemStore` of `tests/doubles`. One conformance suite tests both.

mod record;
mod sled;

pub use record::{ConfState, EntryKind, HardState, LogEntry, SnapshotMeta};
pub use sled::SledStore;

use crate::error::StoreError;
use bytes::Bytes;
use thalweg_types::{ClusterId, NodeId};

/// The owner of a store. Written when the store is created, and checked when it is opened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The cluster id. `None` while it is not known, because the first leader of a new group chooses it.
    pub cluster_id: Option<ClusterId>,
    /// The node.
    pub node_id: NodeId,
}

impl std::fmt::Display for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.cluster_id {
            Some(cluster_id) => write!(f, "node {} of cluster {cluster_id}", self.node_id),
            None => write!(f, "node {} of a cluster not known yet", self.node_id),
        }
    }
}

impl Identity {
    /// The identity of a store after it was opened as `expected`. A known cluster id is kept.
    pub fn opened_as(&self, expected: &Identity) -> Result<Identity, StoreError> {
        let same_cluster = match (&self.cluster_id, &expected.cluster_id) {
            (Some(found), Some(expected)) => found == expected,
            _ => true,
        };
        if self.node_id != expected.node_id || !same_cluster {
            return Err(StoreError::Identity { found: self.to_string(), expected: expected.to_string() });
        }
        let cluster_id = self.cluster_id.clone().or_else(|| expected.cluster_id.clone());
        Ok(Identity { cluster_id, node_id: self.node_id })
    }
}

/// A snapshot with its data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Snapshot {
    /// The position in the log and the membership of the snapshot.
    pub meta: SnapshotMeta,
    /// The state machine's state.
    pub data: Bytes,
}

/// Changes that must be written atomically.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WriteBatch {
    /// A new snapshot. Log entries up to its index may stay.
    pub snapshot: Option<Snapshot>,
    /// Whether the log is replaced by the snapshot and continues after it. Set for a snapshot from the
    /// leader.
    pub reset_log: bool,
    /// Entries to append, without gaps. They replace all entries from the first one's index on.
    pub entries: Vec<LogEntry>,
    /// The new hard state.
    pub hard_state: Option<HardState>,
}

impl WriteBatch {
    /// Whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.snapshot.is_none() && self.entries.is_empty() && self.hard_state.is_none()
    }
}

/// The state of a store without entries and snapshot data.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Summary {
    /// Term, vote and commit index; all 0 in an empty store.
    pub hard_state: HardState,
    /// The latest snapshot.
    pub snapshot: Option<SnapshotMeta>,
    /// The index and term of the entry before the first stored one. (0, 0) in an empty store.
    pub log_start: (u64, u64),
    /// The index of the last entry, or the index of `log_start` if there are no entries.
    pub last_index: u64,
}

/// The durable state of one node. Only one user can open it at a time. Others get [`StoreError::InUse`].
///
/// A node can read its own writes at once. After a crash the store has every batch for which `write` returned
/// `Ok`. Any other batch is there completely or not at all.
pub trait RaftStore: Send + 'static {
    /// The owner of the store.
    fn identity(&self) -> &Identity;

    /// Stores the cluster id durably if it is not known yet.
    ///
    /// Returns [`StoreError::Identity`] if the store belongs to another cluster.
    fn learn_cluster(&mut self, cluster_id: &ClusterId) -> Result<(), StoreError>;

    /// Increases the number of starts of this node durably, and returns it. The first call returns 1.
    /// Requests contain this number, so that the node can ignore late answers to requests from before a
    /// restart.
    fn begin_incarnation(&mut self) -> Result<u64, StoreError>;

    /// The state of the store.
    fn summary(&self) -> Result<Summary, StoreError>;

    /// The entries `low..high` in order: as many as fit into `max_bytes` of data, but at least one. All of
    /// them must exist.
    fn entries(&self, low: u64, high: u64, max_bytes: u64) -> Result<Vec<LogEntry>, StoreError>;

    /// The term of a stored entry.
    fn term(&self, index: u64) -> Result<u64, StoreError>;

    /// The latest snapshot with its data.
    fn snapshot(&self) -> Result<Option<Snapshot>, StoreError>;

    /// Stores a part of the data of the next snapshot, so that a long snapshot does not need one long write.
    /// The part has no effect before [`write`](RaftStore::write) gets the rest.
    fn stage(&mut self, part: &[u8]) -> Result<(), StoreError>;

    /// Writes a batch atomically. Returns when the batch would survive a power failure.
    ///
    /// The data of a snapshot follows the parts that were staged before. If the batch resets the log, its
    /// snapshot is from the leader: the staged parts are dropped.
    fn write(&mut self, batch: WriteBatch) -> Result<(), StoreError>;

    /// Removes the entries up to and including `index`. A snapshot must cover them. Does nothing if they are
    /// already removed.
    fn compact(&mut self, index: u64) -> Result<(), StoreError>;
}

impl<S: RaftStore + ?Sized> RaftStore for Box<S> {
    fn identity(&self) -> &Identity {
        (**self).identity()
    }

    fn learn_cluster(&mut self, cluster_id: &ClusterId) -> Result<(), StoreError> {
        (**self).learn_cluster(cluster_id)
    }

    fn begin_incarnation(&mut self) -> Result<u64, StoreError> {
        (**self).begin_incarnation()
    }

    fn summary(&self) -> Result<Summary, StoreError> {
        (**self).summary()
    }

    fn entries(&self, low: u64, high: u64, max_bytes: u64) -> Result<Vec<LogEntry>, StoreError> {
        (**self).entries(low, high, max_bytes)
    }

    fn term(&self, index: u64) -> Result<u64, StoreError> {
        (**self).term(index)
    }

    fn snapshot(&self) -> Result<Option<Snapshot>, StoreError> {
        (**self).snapshot()
    }

    fn stage(&mut self, part: &[u8]) -> Result<(), StoreError> {
        (**self).stage(part)
    }

    fn write(&mut self, batch: WriteBatch) -> Result<(), StoreError> {
        (**self).write(batch)
    }

    fn compact(&mut self, index: u64) -> Result<(), StoreError> {
        (**self).compact(index)
    }
}
