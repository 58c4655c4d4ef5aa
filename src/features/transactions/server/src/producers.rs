//! [`TransactionalProducers`]: remembers which producer ids belong to which transactional ids.
//!
//! A partition knows only the producer id of an open transaction, and a caller's permissions concern the
//! transactional id. Without this link, a caller could name its own transactional id and write into another's
//! transaction.

use parking_lot::RwLock;
use std::collections::HashMap;
use thalweg_cluster_logs::transaction::Transaction;
use thalweg_types::ProducerId;
use thalweg_types::transaction::TransactionalId;

/// The most pairs that are remembered. The coordinators are asked again about those that are forgotten.
const MAX_PAIRS: usize = 100_000;

/// The pairs that coordinators have confirmed.
#[derive(Debug, Default)]
pub struct TransactionalProducers(RwLock<HashMap<ProducerId, TransactionalId>>);

impl TransactionalProducers {
    /// Whether a coordinator has confirmed that the producer id is that of the transactional id.
    pub fn is_confirmed(&self, transaction: &Transaction) -> bool {
        self.0.read().get(&transaction.producer_id) == Some(&transaction.id)
    }

    /// Notes that a coordinator has added a partition to this transaction.
    pub fn confirm(&self, transaction: &Transaction) {
        let mut pairs = self.0.write();
        if pairs.len() >= MAX_PAIRS {
            pairs.clear();
        }
        pairs.insert(transaction.producer_id, transaction.id.clone());
    }
}
