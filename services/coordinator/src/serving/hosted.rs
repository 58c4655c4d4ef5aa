//! [`HostedShard`]: how a task creates its shard, and finds the mailboxes.

use crate::machine::ShardMachine;
use crate::mailboxes::Mailboxes;
use crate::node::Node;
use crate::usage::ScarceLimit;
use std::sync::Arc;
use thalweg_types::{LeaseEpoch, PartitionId};

/// A shard that this coordinator can serve. This trait connects the pure [`ShardMachine`] to the [`Node`], and
/// is the only way in which a shard has effects beyond its log and its replies.
///
/// The shard's task calls all methods, so none may block. Background tasks that a shard starts must end when
/// the shard is dropped.
pub trait HostedShard: ShardMachine {
    /// An empty shard. Fill it with [`replay`](ShardMachine::replay). A failed load creates another one under the
    /// same lease.
    fn new(at: PartitionId, lease: LeaseEpoch, node: &Node) -> Self;
    /// The mailboxes of all shards of this kind.
    fn mailboxes(node: &Node) -> &Mailboxes<Self::Call>;
    /// Hands over the output that is neither a record nor a reply, such as orders and counts. The task calls it
    /// after each step, and each output must be handed over only once.
    fn pass_on(&mut self, node: &Arc<Node>);
    /// The limits that are nearly used up. Takes constant time if there are none.
    fn scarce_limits(&self) -> Vec<ScarceLimit>;
}
