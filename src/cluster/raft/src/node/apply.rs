//! Applies committed entries to the state machine, takes snapshots and compacts the log.

use super::core::{Applied, Core, UnfinishedSnapshot};
use crate::error::{RaftError, RaftFailure};
use crate::machine::StateMachine;
use crate::store::{HardState, RaftStore, Snapshot, SnapshotMeta, WriteBatch};
use crate::transport::Transport;
use crate::wire;
use raft::eraftpb::{ConfChangeV2, Entry};

/// A snapshot below this size is cheap, so the settings alone say when to take one.
const SMALL_SNAPSHOT_BYTES: u64 = 4 << 20;

impl<S: RaftStore, M: StateMachine, T: Transport> Core<S, M, T> {
    /// Applies a page of committed entries in order.
    pub(super) fn apply(&mut self, entries: Vec<Entry>) -> Result<(), RaftFailure> {
        for entry in entries {
            assert!(entry.index == self.applied.index + 1, "entries are applied in order, without gaps");
            let change = wire::change_of(&entry)
                .map_err(|error| RaftFailure::Core { reason: format!("entry {}: {error}", entry.index) })?;
            let output = match change {
                Some(change) => {
                    self.apply_change(&entry, &change)?;
                    None
                }
                // The first entry of a new leader is empty.
                None if entry.data.is_empty() => None,
                None => {
                    self.machine.check(entry.index, &entry.data)?;
                    Some(self.machine.apply(entry.index, &entry.data))
                }
            };
            self.applied.index = entry.index;
            self.applied.term = entry.term;
            self.applied.bytes_since_snapshot += entry.data.len() as u64;
            self.proposals.applied(entry.index, entry.term, output);
            self.answer_change(entry.index, entry.term);
        }
        self.store_cluster_id()
    }

    /// Saves the cluster id in the store once the state machine knows it.
    pub(super) fn store_cluster_id(&mut self) -> Result<(), RaftFailure> {
        let Some(cluster_id) = self.machine.cluster_id() else { return Ok(()) };
        if self.raw.store().cluster_id() != Some(cluster_id) {
            self.raw.mut_store().learn_cluster(cluster_id)?;
        }
        Ok(())
    }

    fn apply_change(&mut self, entry: &Entry, change: &ConfChangeV2) -> Result<(), RaftFailure> {
        // The change applies from now on, so the store must know that it is committed. Otherwise the node
        // could restart with an older membership, and elect itself without the majority of the new members.
        self.persist_commit(entry.index)?;
        match self.raw.apply_conf_change(change) {
            Ok(conf) => {
                self.applied.conf = wire::conf_from_raft(&conf);
                // A new member may need a snapshot, and accepts only one whose membership includes it.
                self.applied.snapshot_required = true;
                tracing::info!(
                    node = %self.config.node_id, index = entry.index, voters = ?self.applied.conf.voters,
                    learners = ?self.applied.conf.learners, "raft membership changed"
                );
            }
            // The membership depends only on the log, so all nodes reject the same change.
            Err(error) => {
                tracing::warn!(node = %self.config.node_id, index = entry.index, %error, "raft membership change refused");
                if let Some(pending) = self.change.take_if(|pending| pending.index == entry.index) {
                    let reason = error.to_string();
                    let _ = pending.reply.send(Err(RaftError::MembershipChangeRefused { reason }));
                }
            }
        }
        Ok(())
    }

    fn answer_change(&mut self, index: u64, term: u64) {
        if let Some(pending) = self.change.take_if(|pending| pending.index <= index) {
            let is_ours = pending.index == index && pending.term == term;
            let answer =
                if is_ours { Ok(wire::membership(&self.applied.conf)) } else { Err(RaftError::Dropped) };
            // The caller may have given up.
            let _ = pending.reply.send(answer);
        }
    }

    /// Makes sure that the stored commit index is at least `index`.
    fn persist_commit(&mut self, index: u64) -> Result<(), RaftFailure> {
        if self.raw.store().hard_state().commit < index {
            let hard_state = self.hard_state_now();
            let batch = WriteBatch { hard_state: Some(hard_state), ..WriteBatch::default() };
            self.raw.mut_store().write(batch)?;
        }
        Ok(())
    }

    /// The stored hard state with the present commit index. Term and vote change only together with a Ready.
    fn hard_state_now(&self) -> HardState {
        let stored = self.raw.store().hard_state();
        let commit = self.raw.raft.raft_log.committed.min(self.raw.store().summary().last_index);
        HardState { commit: commit.max(stored.commit), ..stored }
    }

    /// Takes a snapshot if enough was applied since the last one, and compacts the log. One call writes one
    /// part of a large snapshot, so that commands are handled between the parts.
    pub(super) fn snapshot_if_due(&mut self) -> Result<(), RaftFailure> {
        if self.snapshot.is_none() && self.is_snapshot_due() {
            let Applied { index, term, .. } = self.applied;
            let meta = SnapshotMeta { index, term, conf: self.applied.conf.clone() };
            let parts = self.machine.snapshot_parts().peekable();
            self.snapshot = Some(UnfinishedSnapshot { meta, parts, bytes: 0 });
            self.applied.bytes_since_snapshot = 0;
            self.applied.snapshot_required = false;
        }
        let Some(unfinished) = &mut self.snapshot else { return Ok(()) };
        let part = unfinished.parts.next().unwrap_or_default();
        unfinished.bytes += part.len() as u64;
        if unfinished.parts.peek().is_some() {
            return Ok(self.raw.mut_store().stage(&part)?);
        }
        let Some(UnfinishedSnapshot { meta, bytes, .. }) = self.snapshot.take() else { return Ok(()) };
        self.finish_snapshot(Snapshot { meta, data: part }, bytes)
    }

    fn is_snapshot_due(&self) -> bool {
        let Applied { index, bytes_since_snapshot: since, snapshot_bytes, snapshot_required, .. } =
            self.applied;
        let entries = index - self.raw.store().snapshot_index();
        let is_due = entries >= self.config.snapshot_every_entries
            || (entries > 0 && since >= self.config.snapshot_every_bytes);
        // The more a snapshot costs, the longer the log may be, so that the cost of an entry stays the same.
        let is_worth = snapshot_bytes < SMALL_SNAPSHOT_BYTES || since >= snapshot_bytes / 2;
        snapshot_required || (is_due && is_worth)
    }

    /// Writes the rest of a snapshot, and compacts the log. `bytes` is the size of the whole snapshot.
    fn finish_snapshot(&mut self, rest: Snapshot, bytes: u64) -> Result<(), RaftFailure> {
        let index = rest.meta.index;
        // The latest commit index may exist only in memory. A snapshot must never be ahead of the stored
        // commit index.
        let hard_state = self.hard_state_now();
        let snapshot = Some(rest);
        let batch = WriteBatch { snapshot, hard_state: Some(hard_state), ..WriteBatch::default() };
        self.raw.mut_store().write(batch)?;
        self.raw.mut_store().compact(index.saturating_sub(self.config.keep_entries))?;
        self.applied.snapshot_bytes = bytes;
        tracing::info!(node = %self.config.node_id, index, bytes, "raft snapshot taken");
        Ok(())
    }

    /// Called before the node stops. Stores the commit index, so that the next start can apply all these
    /// entries without a leader.
    pub(super) fn finish(&mut self) -> Result<(), RaftFailure> {
        self.report_unknown_outcomes();
        self.persist_commit(self.applied.index)
    }
}
