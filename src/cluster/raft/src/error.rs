//! The errors of the Raft node. [`RaftError`] concerns one request. [`RaftFailure`] ends the node.

use crate::config::ConfigError;
use std::io;
use std::path::PathBuf;
use thalweg_types::{ErrorCode, NodeId};

/// Why a request failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RaftError {
    /// This node is not the leader, and nothing was proposed. Ask the leader.
    #[error("this controller does not lead; the leader is {}", leader.map_or("not known".to_owned(), |id| id.to_string()))]
    NotLeader {
        /// The leader, as far as this node knows.
        leader: Option<NodeId>,
    },
    /// Another leader overwrote the proposal. It was not applied and never will be. It can be sent again
    /// safely.
    #[error("the proposal was dropped: another leader took over")]
    Dropped,
    /// The node lost its leadership before the proposal was committed. The proposal may or may not be
    /// applied.
    #[error("leadership was lost before the proposal was committed; it may still happen")]
    OutcomeUnknown,
    /// No quorum confirmed the read in time.
    #[error("no quorum confirmed the read in time")]
    ReadTimedOut,
    /// The command is empty. Raft uses empty entries itself.
    #[error("an empty command cannot be proposed")]
    EmptyCommand,
    /// The command is too long.
    #[error("the command has {bytes} bytes, more than {limit}")]
    CommandTooLarge {
        /// The length of the command in bytes.
        bytes: usize,
        /// The largest allowed length in bytes.
        limit: usize,
    },
    /// Another membership change is in progress. Only one is allowed at a time.
    #[error("another membership change is not finished yet")]
    MembershipChangeInProgress,
    /// The change is not valid, for example the removal of the last voter.
    #[error("the membership change is refused: {reason}")]
    MembershipChangeRefused {
        /// The reason.
        reason: String,
    },
    /// The node has stopped, or is stopping.
    #[error("the raft node has stopped")]
    Stopped,
}

impl RaftError {
    /// The error code for API clients. It says whether to retry.
    pub fn code(&self) -> ErrorCode {
        match self {
            RaftError::NotLeader { leader: Some(_) } => ErrorCode::NotLeader,
            RaftError::NotLeader { leader: None } | RaftError::Dropped | RaftError::ReadTimedOut => {
                ErrorCode::ControllerNotAvailable
            }
            RaftError::OutcomeUnknown => ErrorCode::RequestTimedOut,
            RaftError::EmptyCommand
            | RaftError::CommandTooLarge { .. }
            | RaftError::MembershipChangeRefused { .. } => ErrorCode::InvalidRequest,
            RaftError::MembershipChangeInProgress => ErrorCode::Throttled,
            RaftError::Stopped => ErrorCode::ShuttingDown,
        }
    }
}

/// Why a store could not be opened, read or written. The node must stop after any of these errors. A failed
/// sync is never repeated, because the kernel may have dropped the pages (catalogue 12).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// Another process, or another node in this process, uses the store.
    #[error("the raft store {} is in use by another process", path.display())]
    InUse {
        /// The store's folder.
        path: PathBuf,
    },
    /// The store has an unknown format.
    #[error("the raft store has format {found}; this version reads format {supported}")]
    Format {
        /// The format on disk.
        found: u32,
        /// The format of this version.
        supported: u32,
    },
    /// The folder belongs to another node or cluster.
    #[error("the raft store belongs to {found}, not to {expected}")]
    Identity {
        /// What the folder says.
        found: String,
        /// What this node is.
        expected: String,
    },
    /// The file system returned an error.
    #[error("raft store: {action} failed: {source}")]
    Io {
        /// The operation.
        action: &'static str,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The content of the store is not valid. The operator must remove this voter, delete its folder, and add
    /// the voter with a new id.
    #[error(
        "the raft store is damaged: {what}; remove this voter from the group and add it again under a new id"
    )]
    Damaged {
        /// What was found.
        what: String,
    },
    /// A test simulated a power failure.
    #[error("a test simulated a power failure")]
    SimulatedPowerFailure,
}

/// The state machine could not read a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the snapshot cannot be read: {reason}")]
pub struct RestoreError {
    /// The reason, for the operator.
    pub reason: String,
}

/// The state machine cannot apply a committed command.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the committed command at index {index} cannot be read: {reason}")]
pub struct ApplyError {
    /// The index of the command.
    pub index: u64,
    /// The reason, for the operator.
    pub reason: String,
}

/// Why the node could not start, or why it ended. The owner of the node must handle this. The node itself
/// does not retry.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RaftFailure {
    /// A setting is not valid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The state machine could not read a snapshot.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// The state machine cannot apply a committed command.
    #[error(transparent)]
    Apply(#[from] ApplyError),
    /// The leader knows entries of this node that its store does not contain. The disk was lost or replaced
    /// by an older copy. So the earlier votes and acknowledgements of this node are not reliable.
    #[error(
        "node {node_id} has acknowledged entries up to {acknowledged} but its store ends at {last_index}: its volume \
         was lost or is an old copy; remove this voter from the group and add it again, empty, under a new id"
    )]
    LostEntries {
        /// This node.
        node_id: NodeId,
        /// The last index that this node has acknowledged to the leader.
        acknowledged: u64,
        /// The last index in its store.
        last_index: u64,
    },
    /// The leader's log differs from what this node knows to be committed. A majority of the group was
    /// restored from older copies.
    #[error(
        "node {node_id} has the committed entry {index}, and its group has another one: the other nodes were restored from \
         an older copy; remove this voter from the group (thalweg cluster remove-voter {node_id}) and add it again, empty, \
         under a new id"
    )]
    OtherHistory {
        /// This node.
        node_id: NodeId,
        /// The index of an entry that differs.
        index: u64,
    },
    /// The raft crate returned an unexpected error.
    #[error("the raft core failed: {reason}")]
    Core {
        /// The error message of the raft crate.
        reason: String,
    },
    /// The thread could not be started.
    #[error("the raft thread cannot be started")]
    Spawn(#[source] io::Error),
    /// The node's thread panicked. This is a bug, or the raft crate found an invalid state.
    #[error("the raft thread panicked: {message}")]
    Panicked {
        /// The panic's message.
        message: String,
    },
}

impl RaftFailure {
    /// The error code for reports.
    pub fn code(&self) -> ErrorCode {
        match self {
            RaftFailure::Config(_) => ErrorCode::InvalidConfig,
            RaftFailure::Store(_) => ErrorCode::StorageError,
            _ => ErrorCode::Internal,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_types::Retriable;

    #[test]
    fn a_caller_is_told_whether_to_try_again() {
        assert_eq!(
            RaftError::NotLeader { leader: Some(NodeId(2)) }.code().retriable(),
            Retriable::AfterRefresh
        );
        assert_eq!(RaftError::NotLeader { leader: None }.code().retriable(), Retriable::Yes);
        assert_eq!(RaftError::Dropped.code().retriable(), Retriable::Yes);
        assert_eq!(RaftError::EmptyCommand.code().retriable(), Retriable::No);
        assert_eq!(
            RaftError::NotLeader { leader: None }.to_string(),
            "this controller does not lead; the leader is not known"
        );
    }
}
