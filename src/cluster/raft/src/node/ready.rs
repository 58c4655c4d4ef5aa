//! Processes one Ready of the raft crate in the order that is safe (catalogue 25):
//!
//! ```text
//!   1. send the messages that an established leader may send early (its followers write at the same time)
//!   2. write entries, hard state and snapshot in one batch, and sync it
//!   3. send the other messages: votes, acknowledgements
//!   4. report the write to the raft crate, and send what it then allows
//!   5. apply the committed entries page by page, and answer the proposers
//! ```

use super::core::Core;
use crate::error::RaftFailure;
use crate::machine::StateMachine;
use crate::store::{RaftStore, WriteBatch};
use crate::transport::{MessageClass, Transport};
use crate::wire;
use raft::eraftpb::{Message, Snapshot};
use thalweg_types::NodeId;

impl<S: RaftStore, M: StateMachine, T: Transport> Core<S, M, T> {
    /// Processes one Ready. Returns `false` if there is none.
    pub(super) fn process_ready(&mut self) -> Result<bool, RaftFailure> {
        if let Some(failure) = self.raw.store().take_failure() {
            return Err(failure.into());
        }
        if !self.raw.has_ready() {
            return Ok(false);
        }
        let mut ready = self.raw.ready();

        // The raft crate lets a leader send before it writes. This is not safe for a node that has just
        // become leader. A single voter with learners wins and appends in the same Ready in which its term
        // changes. After a crash it could lead the same term again with other entries.
        let stored = self.raw.store().hard_state();
        let early = ready.take_messages();
        let is_standing = self.raw.raft.term == stored.term && self.raw.raft.vote == stored.vote;
        let late = if is_standing {
            self.send(early);
            Vec::new()
        } else {
            early
        };

        for read in ready.take_read_states() {
            self.reads.confirmed(&read.request_ctx, read.index);
        }

        let snapshot = Some(ready.snapshot()).filter(|snapshot| !snapshot.is_empty()).cloned();
        if ready.must_sync() || snapshot.is_some() || !ready.entries().is_empty() {
            // The commit index is stored together with other changes. It is not worth a separate sync.
            let hard_state = wire::hard_state_from_raft(&self.raw.raft.hard_state());
            let batch = WriteBatch {
                snapshot: snapshot.as_ref().map(wire::snapshot_from_raft),
                reset_log: snapshot.is_some(),
                entries: ready.take_entries().iter().map(wire::entry_from_raft).collect(),
                hard_state: Some(hard_state),
            };
            self.raw.mut_store().write(batch)?;
        }

        self.send(late);
        self.send(ready.take_persisted_messages());

        if let Some(snapshot) = snapshot {
            self.install(&snapshot)?;
        }
        let mut committed = ready.take_committed_entries();
        let mut light = self.raw.advance_append(ready);
        self.send(light.take_messages());
        committed.append(&mut light.take_committed_entries());
        // Do this after the Ready, because a membership change makes the raft crate produce new output.
        self.apply(committed)?;
        self.raw.advance_apply_to(self.applied.index);
        self.step_down_if_removed();
        Ok(true)
    }

    fn send(&mut self, messages: Vec<Message>) {
        for message in messages {
            let class = wire::class(&message);
            if class == MessageClass::Snapshot {
                self.snapshots_sent.insert(message.to, self.now);
            }
            match wire::encode_message(&message) {
                Ok(bytes) => self.transport.send(NodeId(message.to), class, bytes),
                Err(error) => {
                    tracing::error!(node = %self.config.node_id, to = message.to, %error, "raft message not sent");
                }
            }
        }
    }

    /// Restores the state machine from the leader's snapshot, which is already on disk.
    fn install(&mut self, snapshot: &Snapshot) -> Result<(), RaftFailure> {
        let meta = snapshot.get_metadata();
        self.machine.restore(meta.index, &snapshot.data)?;
        self.applied.index = meta.index;
        self.applied.term = meta.term;
        self.applied.conf = wire::conf_from_raft(meta.get_conf_state());
        self.applied.bytes_since_snapshot = 0;
        self.applied.snapshot_bytes = snapshot.data.len() as u64;
        self.applied.snapshot_required = false;
        // The one that was being taken is older.
        self.snapshot = None;
        self.proposals.skipped(meta.index);
        self.store_cluster_id()?;
        tracing::info!(node = %self.config.node_id, index = meta.index, bytes = snapshot.data.len(), "raft snapshot installed");
        Ok(())
    }

    /// Ends the leadership if this node is no longer a voter. The raft crate does not do that.
    fn step_down_if_removed(&mut self) {
        let id = self.config.node_id.get();
        let conf = &self.applied.conf;
        let votes = conf.voters.contains(&id) || conf.voters_outgoing.contains(&id);
        if self.leads() && !votes {
            tracing::info!(node = %self.config.node_id, "raft leader steps down: it was removed from the voters");
            let term = self.raw.raft.term;
            self.raw.raft.become_follower(term, 0);
        }
    }
}
