//! The public types for roles, status and membership.

use thalweg_types::NodeId;

/// The present role of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Role {
    /// Follows a leader or waits for one. Learners have this role too.
    #[default]
    Follower,
    /// Asks other nodes whether it could win an election, without disturbing the leader.
    PreCandidate,
    /// Is a candidate in an election.
    Candidate,
    /// Is the leader.
    Leader,
}

impl Role {
    pub(crate) fn from_raft(role: raft::StateRole) -> Role {
        match role {
            raft::StateRole::Follower => Role::Follower,
            raft::StateRole::PreCandidate => Role::PreCandidate,
            raft::StateRole::Candidate => Role::Candidate,
            raft::StateRole::Leader => Role::Leader,
        }
    }
}

/// The members of a group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Membership {
    /// The voters, in the order of their ids.
    pub voters: Vec<NodeId>,
    /// The learners, in the order of their ids. They follow but do not vote.
    pub learners: Vec<NodeId>,
}

/// A change of one member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MembershipChange {
    /// Adds a voter, or makes a learner a voter.
    AddVoter(NodeId),
    /// Adds a learner, or makes a voter a learner.
    AddLearner(NodeId),
    /// Removes a voter or learner.
    Remove(NodeId),
}

/// The progress of a member, as the leader knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// The member.
    pub id: NodeId,
    /// The index up to which the member's log is known to match the leader's log.
    pub matched: u64,
    /// Whether the member answered within the last election timeout. Always true for the leader itself.
    pub active: bool,
    /// The number of messages from the member. It increases while the member is alive, because members answer
    /// the leader's heartbeats.
    pub heard: u64,
}

/// The status of a node and its group. It may be outdated when it is read.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RaftStatus {
    /// This node.
    pub node_id: NodeId,
    /// The role of this node.
    pub role: Role,
    /// Whether this node leads and its state machine has applied everything that was committed before this
    /// leadership. Only then may decisions be based on the state machine's state.
    pub serving: bool,
    /// The current term. It increases with every election.
    pub term: u64,
    /// The known leader.
    pub leader: Option<NodeId>,
    /// The index of the last entry that is known to be committed.
    pub commit: u64,
    /// The index of the last entry that the state machine has applied.
    pub applied: u64,
    /// The index of the last entry that the store held when this process began. If a majority of the group
    /// was restored from an older copy, entries up to this index may differ from the group's.
    pub log_end_at_start: u64,
    /// The voters at the index `applied`.
    pub voters: Vec<NodeId>,
    /// The learners at the index `applied`.
    pub learners: Vec<NodeId>,
}
