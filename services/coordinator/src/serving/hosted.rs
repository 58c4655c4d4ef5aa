//! [`HostedShard`]: how a task creates its shard, and finds the mailboxes.

use super::machine::ShardMachine;
use crate::mailboxes::Mailboxes;
use crate::node::Node;
use crate::usage::ScarceLimit;
use std::sync::Arc;
use thalweg_core::{LeaseEpoch, PartitionId};

/// A shard that this coordinator can serve.
pub trait HostedShard: ShardMachine {
    /// An empty shard. Fill it with [`replay`](ShardMachine::replay).
    fn new(at: PartitionId, lease: LeaseEpoch, node: &Node) -> Self;
    /// The mailboxes of all shards of this kind.
    fn mailboxes(node: &Node) -> &Mailboxes<Self::Call>;
    /// Passes on what is neither a record nor a reply. Called after each step.
    fn pass_on(&mut self, node: &Arc<Node>);
    /// The limits that are nearly used up. Takes constant time if there are none.
    fn scarce_limits(&self) -> Vec<ScarceLimit>;
}
