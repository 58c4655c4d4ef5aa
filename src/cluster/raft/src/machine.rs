//! The interface to the replicated state machine.

use crate::error::{ApplyError, RestoreError};
use crate::types::Role;
use bytes::Bytes;
use thalweg_types::ClusterId;

/// The encoded state in parts, of which there is at least one. Each part is encoded when it is taken.
pub type SnapshotParts = Box<dyn Iterator<Item = Bytes> + Send>;

/// The replicated state machine. The node's loop owns it and makes only one call at a time. The state machine
/// itself must publish what other code needs, for example through a watch channel or an atomically swapped
/// image.
///
/// ```text
///   restore(snapshot)  apply(s+1)  apply(s+2) ... role_changed(Leader) apply(n) ... snapshot()
///   └── at start, and when too far behind the leader
/// ```
///
/// `apply` must be deterministic, so commands must contain all times and random values. After a restart all
/// commands since the last snapshot are applied again.
pub trait StateMachine: Send + 'static {
    /// The result of a command, for its proposer.
    type Output: Send + 'static;

    /// Checks whether this node can apply the committed command at `index`. An error ends the node before the
    /// command is applied. A command that only newer versions know must not be skipped, because the state
    /// would then differ from that of the other nodes.
    fn check(&self, _index: u64, _command: &[u8]) -> Result<(), ApplyError> {
        Ok(())
    }

    /// The first command of a new leadership of this node. In each term it enters the log before any command
    /// from a caller. This is called when all earlier committed commands are applied. If it returns `None`,
    /// there is no such command yet, and it is called again later.
    fn opening(&mut self) -> Option<Bytes> {
        None
    }

    /// Applies the committed command at `index`. Indexes increase, but with gaps, because Raft uses some of
    /// them itself.
    fn apply(&mut self, index: u64, command: &[u8]) -> Self::Output;

    /// Encodes the whole state after the last applied command.
    fn snapshot(&self) -> Bytes;

    /// The same as [`snapshot`](StateMachine::snapshot) in parts. Between two parts the node handles
    /// commands, so that a large state does not delay them. The parts describe the state at the time of this
    /// call, whatever is applied later.
    fn snapshot_parts(&self) -> SnapshotParts {
        Box::new(std::iter::once(self.snapshot()))
    }

    /// Replaces the whole state by a snapshot that was taken at `index`.
    fn restore(&mut self, index: u64, snapshot: &[u8]) -> Result<(), RestoreError>;

    /// The cluster id of the state, once a command or snapshot has set it. The node saves it in its store. If
    /// a snapshot or command belongs to another cluster, the node ends.
    fn cluster_id(&self) -> Option<&ClusterId> {
        None
    }

    /// Called when the node's role changes. `Leader` is reported only after everything that was committed
    /// before this leadership is applied. The state is then complete until another role is reported.
    fn role_changed(&mut self, _role: Role) {}
}
