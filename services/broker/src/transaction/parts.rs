//! [`Transactions`]: what transactions and producer ids need.

use super::join::Transaction;
use super::marker_counts::MarkerCounts;
use super::producers::TransactionalProducers;
use crate::access::AccessControl;
use crate::byte_budget::ByteBudget;
use crate::config::BrokerConfig;
use crate::coordinator::Coordinators;
use crate::local::Local;
use crate::peers::Peers;
use crate::transaction::producer_ids::ProducerIds;
use std::sync::Arc;
use thalweg_partition::Engine;

/// What transactions and producer ids need.
pub struct Transactions {
    /// The broker's configuration.
    pub config: Arc<BrokerConfig>,
    /// The partition engine.
    pub engine: Arc<Engine>,
    /// Limits the bytes of answers.
    pub answers: Arc<ByteBudget>,
    /// This broker's partitions and metadata.
    pub local: Arc<Local>,
    /// The calls to the coordinators.
    pub coordinators: Arc<Coordinators>,
    /// The connections to the other brokers.
    pub peers: Arc<Peers>,
    /// Who may do what.
    pub access: Arc<AccessControl>,
    /// Counts the markers that ended transactions.
    pub marker_counts: MarkerCounts,
    /// The producer ids that this broker hands out.
    pub producer_ids: ProducerIds,
    /// The transactional ids of the producers that write here.
    pub producers: TransactionalProducers,
}

impl Transactions {
    /// Whether the coordinator must confirm that the producer id is that of the transactional id.
    pub fn is_unconfirmed(&self, transaction: &Transaction) -> bool {
        self.access.is_on() && !self.producers.is_confirmed(transaction)
    }
}
