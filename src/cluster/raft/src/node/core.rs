//! The logic of a node, without its own clock, queues or network. Ticks, messages and requests are passed in
//! as calls. [`Core::turn`] then writes the results to the disk, sends messages to the peers and applies
//! commands to the state machine.

use super::proposals::Proposals;
use super::reads::Reads;
use crate::config::RaftConfig;
use crate::error::{RaftError, RaftFailure};
use crate::handle::{Reply, Request};
use crate::machine::{SnapshotParts, StateMachine};
use crate::storage::LogStorage;
use crate::store::{ConfState, RaftStore, SnapshotMeta};
use crate::transport::Transport;
use crate::types::{Membership, RaftStatus, Role};
use crate::wire;
use bytes::Bytes;
use raft::eraftpb::{Entry, Message, MessageType};
use raft::{ProgressState, RawNode, SnapshotStatus, StateRole};
use std::collections::BTreeMap;
use std::iter::Peekable;
use thalweg_types::NodeId;
use tokio::sync::watch;

/// If the leader's process has ended, the voters start their elections this many ticks apart. This is enough
/// time for one election.
const CAMPAIGN_SPACING_TICKS: u64 = 3;
/// Pages of committed entries that are applied before the loop checks its queues again.
const PAGES_PER_TURN: usize = 8;

pub(super) struct Core<S: RaftStore, M: StateMachine, T> {
    pub(super) config: RaftConfig,
    pub(super) raw: RawNode<LogStorage<S>>,
    pub(super) machine: M,
    pub(super) transport: T,
    pub(super) applied: Applied,
    /// The snapshot that is being taken.
    pub(super) snapshot: Option<UnfinishedSnapshot>,
    pub(super) proposals: Proposals<M::Output>,
    pub(super) change: Option<PendingChange>,
    pub(super) reads: Reads,
    /// Number of messages received from each member.
    pub(super) heard: BTreeMap<u64, u64>,
    /// The peers to which a snapshot is being sent, and the tick at which it was sent.
    pub(super) snapshots_sent: BTreeMap<u64, u64>,
    pub(super) now: u64,
    /// The role that was last reported to the state machine.
    reported_role: Role,
    /// The last known leader and term, to detect changes.
    last_leader_and_term: (u64, u64),
    /// When the leader was lost while proposals were in the log.
    leader_lost_at: Option<u64>,
    /// When to start an election because the leader's process has ended.
    campaign_at: Option<u64>,
    may_campaign_alone: bool,
    /// The last term in which this node has added the state machine's opening command to the log.
    opened_term: u64,
    log_end_at_start: u64,
    /// The term of the pre-votes that this node asked for before it raised its term to `first_term`.
    asked_term: Option<u64>,
}

/// The progress of the state machine.
pub(super) struct Applied {
    pub(super) index: u64,
    pub(super) term: u64,
    pub(super) conf: ConfState,
    pub(super) bytes_since_snapshot: u64,
    /// The size of the last snapshot in bytes.
    pub(super) snapshot_bytes: u64,
    /// Whether a snapshot must be taken even if little was applied.
    pub(super) snapshot_required: bool,
}

/// A snapshot that is written part by part.
pub(super) struct UnfinishedSnapshot {
    pub(super) meta: SnapshotMeta,
    pub(super) parts: Peekable<SnapshotParts>,
    pub(super) bytes: u64,
}

/// A membership change in the log, and its waiting caller.
pub(super) struct PendingChange {
    pub(super) index: u64,
    pub(super) term: u64,
    pub(super) reply: Reply<Membership>,
}

impl<S: RaftStore, M: StateMachine, T: Transport> Core<S, M, T> {
    pub(super) fn new(
        config: RaftConfig,
        raw: RawNode<LogStorage<S>>,
        machine: M,
        transport: T,
        incarnation: u64,
        meta: SnapshotMeta,
        snapshot_bytes: u64,
    ) -> Core<S, M, T> {
        let reads = Reads::new(config.node_id, incarnation);
        let last_leader_and_term = (raw.raft.leader_id, raw.raft.term);
        let log_end_at_start = raw.raft.raft_log.last_index();
        Core {
            config,
            raw,
            machine,
            transport,
            applied: Applied {
                index: meta.index,
                term: meta.term,
                conf: meta.conf,
                bytes_since_snapshot: 0,
                snapshot_bytes,
                snapshot_required: false,
            },
            snapshot: None,
            proposals: Proposals::new(),
            change: None,
            reads,
            heard: BTreeMap::new(),
            snapshots_sent: BTreeMap::new(),
            now: 0,
            reported_role: Role::Follower,
            last_leader_and_term,
            leader_lost_at: None,
            campaign_at: None,
            may_campaign_alone: true,
            opened_term: 0,
            log_end_at_start,
            asked_term: None,
        }
    }

    pub(super) fn config(&self) -> &RaftConfig {
        &self.config
    }

    // === input ===

    pub(super) fn tick(&mut self) {
        self.now += 1;
        // Start an election only if all committed entries are applied. A committed membership change decides
        // who votes, and the raft crate would read all unapplied entries into memory to find one.
        if self.leads() || self.caught_up() {
            self.raw.tick();
        }
        self.campaign_if_due();
        let leader = self.leader();
        self.reads.tick(self.now, self.config.election_ticks as u64, leader);
        self.retry_snapshots();
        let timeout = 2 * self.config.election_ticks as u64;
        if self.leader_lost_at.is_some_and(|leader_lost_at| self.now - leader_lost_at >= timeout) {
            self.report_unknown_outcomes();
        }
    }

    pub(super) fn step(&mut self, bytes: &[u8]) -> Result<(), RaftFailure> {
        let mut message = match wire::decode_message(bytes) {
            Ok(message) => message,
            Err(error) => {
                tracing::warn!(node = %self.config.node_id, %error, "raft message refused");
                return Ok(());
            }
        };
        if !self.is_acceptable(&message) {
            tracing::debug!(
                node = %self.config.node_id, from = message.from, to = message.to,
                kind = ?message.get_msg_type(), "raft message ignored"
            );
            return Ok(());
        }
        // Count only members, so that the map stays small.
        if self.raw.raft.prs().get(message.from).is_some() {
            *self.heard.entry(message.from).or_default() += 1;
        }
        let last_index = self.raw.raft.raft_log.last_index();
        if message.get_msg_type() == MessageType::MsgHeartbeat
            && message.term >= self.raw.raft.term
            && message.commit > last_index
        {
            // Otherwise the raft crate would panic with "to_commit is out of range".
            return Err(RaftFailure::LostEntries {
                node_id: self.config.node_id,
                acknowledged: message.commit,
                last_index,
            });
        }
        if let Some(index) = self.committed_conflict(&message) {
            return Err(RaftFailure::OtherHistory { node_id: self.config.node_id, index });
        }
        self.raise_term(&mut message);
        if let Err(error) = self.raw.step(message) {
            tracing::debug!(node = %self.config.node_id, %error, "raft message had no effect");
        }
        Ok(())
    }

    /// The index of an entry of the leader that differs from a committed entry of this node. The raft crate
    /// would panic, or ignore the leader's entries for ever.
    fn committed_conflict(&self, message: &Message) -> Option<u64> {
        let raft = &self.raw.raft;
        if message.get_msg_type() != MessageType::MsgAppend || message.term < raft.term {
            return None;
        }
        // If two logs have the same entry, all entries before it are the same. So the newest one is enough.
        let entries = message.entries.iter().map(|entry| (entry.index, entry.term));
        let known = |(index, _): &(u64, u64)| (1..=raft.raft_log.committed).contains(index);
        let (index, term) =
            [(message.index, message.log_term)].into_iter().chain(entries).filter(known).last()?;
        // The term of a compacted entry is not known.
        let own = raft.raft_log.term(index).ok().filter(|own| *own != 0)?;
        (own != term).then_some(index)
    }

    /// Raises the term to `first_term` if this message may win the pre-vote. Nobody else has used that term,
    /// and without the majority's pre-votes a raised term would disturb a working leader.
    fn raise_term(&mut self, message: &mut Message) {
        let is_granted = message.get_msg_type() == MessageType::MsgRequestPreVoteResponse && !message.reject;
        let raft = &mut self.raw.raft;
        if !is_granted || raft.state != StateRole::PreCandidate {
            return;
        }
        let next = raft.term + 1;
        if next < self.config.first_term && message.term == next {
            self.asked_term = Some(next);
            (raft.term, raft.vote) = (self.config.first_term - 1, 0);
        }
        if self.asked_term == Some(message.term) {
            message.term = raft.term + 1;
        }
    }

    fn is_acceptable(&self, message: &Message) -> bool {
        use MessageType::*;
        let kind = match message.get_msg_type() {
            MsgHup | MsgBeat | MsgUnreachable | MsgSnapStatus | MsgCheckQuorum => false,
            // These are not forwarded between nodes. A proposer gets the leader's id and sends the request
            // there.
            MsgPropose | MsgTransferLeader => false,
            // This message means "start an election now".
            MsgTimeoutNow => self.caught_up(),
            _ => true,
        };
        kind && message.to == self.config.node_id.get() && message.from != 0 && message.from != message.to
    }

    pub(super) fn request(&mut self, request: Request<M::Output>) {
        match request {
            Request::Propose { command, reply, permit } => self.proposals.push(command, reply, permit),
            Request::Read { reply } => {
                self.reads.push(reply, self.now + self.config.read_timeout_ticks);
            }
            Request::Change { change, reply } => self.change_membership(change, reply),
            Request::Transfer { to, reply } => {
                let answer = self.transfer(to);
                // The caller may have given up.
                let _ = reply.send(answer);
            }
            Request::HandOver { reply } => {
                let begun = self.hand_over();
                let _ = reply.send(Ok(begun));
            }
            Request::Progress { reply } => {
                let _ = reply.send(self.progress());
            }
        }
    }

    pub(super) fn unreachable(&mut self, peer: NodeId) {
        self.raw.report_unreachable(peer.get());
    }

    pub(super) fn snapshot_failed(&mut self, peer: NodeId) {
        if self.snapshots_sent.remove(&peer.get()).is_some() {
            self.raw.report_snapshot(peer.get(), SnapshotStatus::Failure);
        }
    }

    /// Handles the end of the process of `peer`. If `peer` was the leader, this node starts an election soon.
    /// The voters do so one after another, so that they do not compete. Each one also gives the others time
    /// to notice the end.
    pub(super) fn process_ended(&mut self, peer: NodeId) {
        if self.leads() || self.raw.raft.leader_id != peer.get() {
            return;
        }
        let voters = &self.applied.conf.voters;
        let own = self.config.node_id.get();
        let rank = voters.iter().filter(|id| **id != peer.get() && **id < own).count() as u64;
        tracing::info!(node = %self.config.node_id, leader = %peer, "raft leader is gone");
        let term = self.raw.raft.term;
        // From now on this node can vote for another one, because it no longer waits for the old leader.
        self.raw.raft.become_follower(term, 0);
        self.campaign_at = Some(self.now + 1 + CAMPAIGN_SPACING_TICKS * rank);
    }

    fn campaign_if_due(&mut self) {
        let Some(at) = self.campaign_at else { return };
        if self.raw.raft.leader_id != 0 || self.raw.raft.state != StateRole::Follower {
            self.campaign_at = None;
        } else if self.now >= at && self.caught_up() {
            self.campaign_at = None;
            if let Err(error) = self.raw.campaign() {
                tracing::debug!(node = %self.config.node_id, %error, "raft campaign not begun");
            }
        }
    }

    // === processing ===

    /// Completes everything that was decided so far: appends, syncs, sends, applies and answers.
    pub(super) fn turn(&mut self) -> Result<(), RaftFailure> {
        for _ in 0..PAGES_PER_TURN {
            self.append_waiting();
            self.begin_read_round();
            if !self.process_ready()? {
                self.campaign_if_alone()?;
                if !self.raw.has_ready() {
                    break;
                }
            }
            self.notice_leader_change();
        }
        self.reads.applied(self.applied.index);
        self.snapshot_if_due()
    }

    pub(super) fn has_room(&self) -> bool {
        self.proposals.has_room()
    }

    pub(super) fn has_more(&self) -> bool {
        self.raw.has_ready() || self.snapshot.is_some()
    }

    pub(super) fn leads(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    pub(super) fn leader(&self) -> Option<NodeId> {
        Some(self.raw.raft.leader_id).filter(|id| *id != 0).map(NodeId)
    }

    /// Whether everything that is known to be committed is applied.
    fn caught_up(&self) -> bool {
        self.applied.index >= self.raw.raft.raft_log.committed
    }

    fn is_alone(&self) -> bool {
        self.applied.conf.voters == [self.config.node_id.get()]
            && self.applied.conf.voters_outgoing.is_empty()
    }

    /// Starts an election at once if this node is the only voter. It need not wait for the election timeout,
    /// because nobody else can lead.
    fn campaign_if_alone(&mut self) -> Result<(), RaftFailure> {
        if !self.may_campaign_alone || !self.caught_up() {
            return Ok(());
        }
        self.may_campaign_alone = false;
        if self.is_alone() && !self.leads() {
            self.raw.campaign().map_err(|error| RaftFailure::Core { reason: error.to_string() })?;
        }
        Ok(())
    }

    /// Passes waiting commands to Raft, many of them in one append.
    fn append_waiting(&mut self) {
        if !self.leads() {
            let leader = self.leader();
            self.proposals.refuse_waiting(leader);
            return;
        }
        if !self.open_leadership() {
            return;
        }
        loop {
            let commands = self.proposals.next_batch(self.config.max_size_per_msg);
            if commands.is_empty() {
                return;
            }
            let count = commands.len();
            let first_index = self.raw.raft.raft_log.last_index() + 1;
            if !self.append(commands) {
                return;
            }
            self.proposals.entered_log(count, first_index, self.raw.raft.term);
        }
    }

    /// Adds commands to the log. Returns `false` if they must wait, because too much is uncommitted or the
    /// leadership is being transferred.
    fn append(&mut self, commands: Vec<Bytes>) -> bool {
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.config.node_id.get();
        let entries: Vec<Entry> = commands.into_iter().map(entry_of).collect();
        message.set_entries(entries.into());
        self.raw.raft.step(message).is_ok()
    }

    /// Adds the state machine's opening command to the log, once in each term. Returns `false` if the
    /// commands of callers must wait for it.
    fn open_leadership(&mut self) -> bool {
        let term = self.raw.raft.term;
        if self.opened_term == term {
            return true;
        }
        // The state machine needs everything that was committed before this leadership.
        if !self.raw.raft.apply_to_current_term() {
            return false;
        }
        let Some(opening) = self.machine.opening() else { return true };
        if self.append(vec![opening]) {
            self.opened_term = term;
        }
        self.opened_term == term
    }

    fn begin_read_round(&mut self) {
        // A new leader does not know the latest commit index before it has committed an entry in its own term
        // (catalogue 27). The raft crate would silently drop the request.
        let can_ask =
            if self.leads() { self.raw.raft.commit_to_current_term() } else { self.raw.raft.leader_id != 0 };
        if can_ask && self.reads.wants_round() {
            let context = self.reads.begin_round(self.now);
            self.raw.read_index(context);
        }
    }

    fn notice_leader_change(&mut self) {
        let seen = (self.raw.raft.leader_id, self.raw.raft.term);
        if seen == self.last_leader_and_term {
            return;
        }
        self.last_leader_and_term = seen;
        self.reads.ask_all_again();
        if self.leads() {
            // New entries get indexes after the present end of the log.
            self.report_unknown_outcomes();
        } else if self.leader_lost_at.is_none() && (self.proposals.any_in_log() || self.change.is_some()) {
            // The new leader may still commit these proposals. Wait some time for that.
            self.leader_lost_at = Some(self.now);
        }
    }

    pub(super) fn report_unknown_outcomes(&mut self) {
        self.leader_lost_at = None;
        self.proposals.report_unknown_outcomes();
        if let Some(change) = self.change.take() {
            let _ = change.reply.send(Err(RaftError::OutcomeUnknown));
        }
    }

    fn retry_snapshots(&mut self) {
        if !self.leads() {
            self.snapshots_sent.clear();
            return;
        }
        let (now, timeout) = (self.now, self.config.snapshot_retry_ticks);
        let prs = self.raw.raft.prs();
        self.snapshots_sent
            .retain(|id, _| prs.get(*id).is_some_and(|pr| pr.state == ProgressState::Snapshot));
        let late: Vec<u64> = self
            .snapshots_sent
            .iter()
            .filter(|(_, sent)| now.saturating_sub(**sent) >= timeout)
            .map(|(id, _)| *id)
            .collect();
        late.into_iter().for_each(|id| self.snapshot_failed(NodeId(id)));
    }

    // === status ===

    /// Publishes the status if it changed, and reports a new role to the state machine.
    pub(super) fn publish(&mut self, status: &watch::Sender<RaftStatus>) {
        let raft = &self.raw.raft;
        let role = Role::from_raft(raft.state);
        let serving = role == Role::Leader && raft.apply_to_current_term();
        let membership = wire::membership(&self.applied.conf);
        let next = RaftStatus {
            node_id: self.config.node_id,
            role,
            serving,
            term: raft.term,
            leader: self.leader(),
            commit: raft.raft_log.committed,
            applied: self.applied.index,
            log_end_at_start: self.log_end_at_start,
            voters: membership.voters,
            learners: membership.learners,
        };
        if self.reported_role != role && (role != Role::Leader || serving) {
            tracing::info!(node = %next.node_id, ?role, term = next.term, leader = ?next.leader.map(NodeId::get), "raft role changed");
            self.reported_role = role;
            self.machine.role_changed(role);
        }
        status.send_if_modified(|current| {
            let changed = *current != next;
            if changed {
                *current = next;
            }
            changed
        });
    }
}

fn entry_of(command: Bytes) -> Entry {
    Entry { data: command, ..Entry::default() }
}
