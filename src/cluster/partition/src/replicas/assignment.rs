//! Which leader each partition follows. The replica manager hands these assignments to the follower side.

use super::Partition;
use crate::mailbox::Mailbox;
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_types::{BrokerId, LeaderEpoch, TopicPartition};

/// The leader that a partition follows.
#[derive(Debug, Clone)]
pub struct Assignment {
    /// The partition.
    pub partition: Arc<Partition>,
    /// `None` if the partition follows nobody: this broker leads it, it has no leader, or its replica was
    /// removed from this broker.
    pub target: Option<Target>,
}

/// A leader to follow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Target {
    /// The leader.
    pub leader: BrokerId,
    /// Its epoch.
    pub epoch: LeaderEpoch,
    /// Whether a reassignment adds this broker's replica.
    pub adding: bool,
}

impl Assignment {
    /// The assignment that follows from the partition's role.
    pub fn of(partition: &Arc<Partition>, me: BrokerId) -> Assignment {
        let target = partition.following().map(|role| Target {
            leader: role.leader,
            epoch: role.leader_epoch,
            adding: role.adding.contains(&me),
        });
        Assignment { partition: Arc::clone(partition), target }
    }

    /// An assignment to follow nobody.
    pub fn none(partition: &Arc<Partition>) -> Assignment {
        Assignment { partition: Arc::clone(partition), target: None }
    }
}

/// Assignments that the follower side has not taken yet. Only the latest one of each partition counts.
#[derive(Debug, Default)]
pub struct Assignments {
    unread: Mailbox<TopicPartition, Assignment>,
}

impl Assignments {
    /// Adds an assignment. Call this after the log and the role have changed to the assignment's epoch.
    pub fn post(&self, assignment: Assignment) {
        self.unread.put(assignment.partition.topic_partition().clone(), assignment);
    }

    /// Adds the partition's current assignment again, unless its replica was removed. The role may change on another
    /// thread meanwhile: an older assignment never replaces the new one.
    pub fn post_again(&self, partition: &Arc<Partition>, me: BrokerId) {
        let current = || (!partition.is_retired()).then(|| Assignment::of(partition, me));
        self.unread.put_with(partition.topic_partition().clone(), current);
    }

    /// Waits until there are assignments.
    pub async fn wait(&self) {
        self.unread.wait().await;
    }

    /// Takes all assignments.
    pub fn take(&self) -> BTreeMap<TopicPartition, Assignment> {
        self.unread.take()
    }
}
