//! The settings and limits of a Raft node.

use std::time::Duration;
use thalweg_types::NodeId;

/// The largest command of one proposal, in bytes.
pub const MAX_COMMAND_BYTES: usize = 4 << 20;
/// The largest message that is accepted from a peer, in bytes. A snapshot is sent as one message.
pub const MAX_MESSAGE_BYTES: usize = 512 << 20;
/// How many requests (proposals, reads, membership changes) the node queues. Further callers wait.
pub const REQUEST_QUEUE: usize = 1024;
/// How many bytes of commands the node queues. Further callers wait.
pub const REQUEST_QUEUE_BYTES: usize = 16 << 20;
/// How many messages from peers the node queues. Further messages are dropped, as on a network.
pub const INBOX_QUEUE: usize = 4096;
/// How many bytes of messages from peers the node queues. One message is always accepted.
pub const INBOX_QUEUE_BYTES: usize = 64 << 20;

/// The settings of one node. Times are counted in ticks, so that a simulation can control them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftConfig {
    /// The id of this node. Never 0. It must not be used again after the node has lost its volume.
    pub node_id: NodeId,
    /// The initial voters of a new group. Used only if the store is empty. All initial voters must get the
    /// same list and the same initial state machine.
    ///
    /// If the list is empty, the node joins a running group: it waits until the leader adds it and sends a
    /// snapshot.
    pub voters: Vec<NodeId>,
    /// The first term in which this node can be elected, if it is higher than the next one. Default 0.
    ///
    /// If nodes are restored from older copies, they could otherwise use terms again in which entries were
    /// written that the copies lack. Raft would take two different entries for the same. The time at which
    /// the process started, in milliseconds, is higher than any term of an earlier process.
    pub first_term: u64,
    /// The length of a tick. Default 100 ms.
    pub tick: Duration,
    /// A follower starts an election after this many ticks without a leader, or up to twice as many at
    /// random. Default 10.
    pub election_ticks: usize,
    /// The number of ticks between two heartbeats of the leader. Less than `election_ticks`. Default 2.
    pub heartbeat_ticks: usize,
    /// The largest size of the entries in one append message, in bytes. Default 1 MiB.
    pub max_size_per_msg: u64,
    /// The most append messages in flight to one follower. Default 64.
    pub max_inflight_msgs: usize,
    /// The most bytes of uncommitted entries. Further proposals wait. Default 16 MiB.
    pub max_uncommitted_size: u64,
    /// The most bytes of committed entries that are read from the store and applied at a time. Default 1 MiB.
    pub max_committed_size_per_ready: u64,
    /// A snapshot is taken after this many applied entries. Default 10,000.
    pub snapshot_every_entries: u64,
    /// A snapshot is taken after this many applied bytes. Default 32 MiB.
    pub snapshot_every_bytes: u64,
    /// The number of entries before a snapshot that stay in the log. A follower that is only a little behind
    /// then needs no snapshot. Default 2,000.
    pub keep_entries: u64,
    /// A snapshot is sent again if a follower does not answer within this many ticks. Default 100.
    pub snapshot_retry_ticks: u64,
    /// A linearizable read fails after this many ticks. Default 50.
    pub read_timeout_ticks: u64,
}

impl RaftConfig {
    /// The default settings for a node and its initial voters.
    pub fn new(node_id: NodeId, voters: Vec<NodeId>) -> RaftConfig {
        RaftConfig {
            node_id,
            voters,
            first_term: 0,
            tick: Duration::from_millis(100),
            election_ticks: 10,
            heartbeat_ticks: 2,
            max_size_per_msg: 1 << 20,
            max_inflight_msgs: 64,
            max_uncommitted_size: 16 << 20,
            max_committed_size_per_ready: 1 << 20,
            snapshot_every_entries: 10_000,
            snapshot_every_bytes: 32 << 20,
            keep_entries: 2_000,
            snapshot_retry_ticks: 100,
            read_timeout_ticks: 50,
        }
    }

    /// Checks settings that the raft crate does not check, or for which it panics.
    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        if self.node_id.get() == 0 || self.voters.iter().any(|voter| voter.get() == 0) {
            return Err(ConfigError::ZeroNodeId);
        }
        let mut voters = self.voters.clone();
        voters.sort();
        voters.dedup();
        if voters.len() != self.voters.len() {
            return Err(ConfigError::DuplicateVoter);
        }
        if !voters.is_empty() && !voters.contains(&self.node_id) {
            return Err(ConfigError::NotAVoter { node_id: self.node_id });
        }
        if self.tick.is_zero() {
            return Err(ConfigError::ZeroTick);
        }
        if self.heartbeat_ticks == 0 || self.heartbeat_ticks >= self.election_ticks {
            return Err(ConfigError::Heartbeat);
        }
        if self.snapshot_every_entries == 0 || self.snapshot_every_bytes == 0 {
            return Err(ConfigError::SnapshotEvery);
        }
        Ok(())
    }

    /// The settings of the raft crate. `applied` is the index of the snapshot from which the state machine
    /// was restored.
    pub(crate) fn to_raft(&self, applied: u64) -> raft::Config {
        raft::Config {
            id: self.node_id.get(),
            election_tick: self.election_ticks,
            heartbeat_tick: self.heartbeat_ticks,
            applied,
            max_size_per_msg: self.max_size_per_msg,
            max_inflight_msgs: self.max_inflight_msgs,
            check_quorum: true,
            pre_vote: true,
            read_only_option: raft::ReadOnlyOption::Safe,
            max_uncommitted_size: self.max_uncommitted_size.max(self.max_size_per_msg),
            max_committed_size_per_ready: self.max_committed_size_per_ready,
            ..raft::Config::default()
        }
    }
}

/// A setting is not valid. Not retriable.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// A node id is 0, which means "no node".
    #[error("a raft node id must not be 0")]
    ZeroNodeId,
    /// A voter is listed twice.
    #[error("a voter is listed twice")]
    DuplicateVoter,
    /// The initial voters do not include this node.
    #[error(
        "node {node_id} is not one of the founding voters; give it no voters to let it join a running group"
    )]
    NotAVoter {
        /// This node.
        node_id: NodeId,
    },
    /// A tick has no duration.
    #[error("the raft tick must be longer than 0")]
    ZeroTick,
    /// Followers would start an election between two heartbeats.
    #[error("raft heartbeat_ticks must be at least 1 and less than election_ticks")]
    Heartbeat,
    /// A snapshot would be taken all the time.
    #[error("the raft snapshot thresholds must be at least 1")]
    SnapshotEvery,
    /// The raft crate rejects the settings.
    #[error("raft refuses its configuration: {reason}")]
    Refused {
        /// The error message of the raft crate.
        reason: String,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_accepted_by_us_and_by_the_raft_crate() {
        let config = RaftConfig::new(NodeId(1), vec![NodeId(1), NodeId(2), NodeId(3)]);
        config.check().unwrap();
        let raft = config.to_raft(0);
        raft.validate().unwrap();
        assert!(raft.check_quorum && raft.pre_vote);
    }

    #[test]
    fn a_setting_that_cannot_work_is_refused() {
        let good = RaftConfig::new(NodeId(1), vec![NodeId(1)]);
        let refused = |change: fn(&mut RaftConfig)| {
            let mut config = good.clone();
            change(&mut config);
            config.check().unwrap_err()
        };
        assert_eq!(refused(|c| c.node_id = NodeId(0)), ConfigError::ZeroNodeId);
        assert_eq!(refused(|c| c.voters = vec![NodeId(1), NodeId(1)]), ConfigError::DuplicateVoter);
        assert_eq!(refused(|c| c.node_id = NodeId(9)), ConfigError::NotAVoter { node_id: NodeId(9) });
        assert_eq!(refused(|c| c.tick = Duration::ZERO), ConfigError::ZeroTick);
        assert_eq!(refused(|c| c.heartbeat_ticks = 10), ConfigError::Heartbeat);
        assert_eq!(refused(|c| c.snapshot_every_entries = 0), ConfigError::SnapshotEvery);
    }
}
