//! Implements [`HostedShard`] for the transactional ids of a shard.

use super::hosted::HostedShard;
use crate::mailboxes::Mailboxes;
use crate::node::Node;
use crate::transactions::{TransactionCall, TransactionShard};
use crate::usage::ScarceLimit;
use std::sync::Arc;
use thalweg_types::{LeaseEpoch, PartitionId};

impl HostedShard for TransactionShard {
    fn new(at: PartitionId, lease: LeaseEpoch, node: &Node) -> TransactionShard {
        let config = node.config.transactions.clone();
        TransactionShard::new(at, lease, node.config.node_id, config)
            .with_gauges(node.transaction_metrics.add_shard())
    }

    fn mailboxes(node: &Node) -> &Mailboxes<TransactionCall> {
        &node.transactions
    }

    fn scarce_limits(&self) -> Vec<ScarceLimit> {
        self.scarce_transaction_limits()
    }

    fn pass_on(&mut self, node: &Arc<Node>) {
        self.report(&node.transaction_metrics, &node.tracing);
        for order in self.take_orders() {
            node.markers.send(order);
        }
    }
}
