//! [`TransactionalProducers`]: remembers which producer ids belong to which transactional ids.
//!
//! A partition knows only the producer id of an open transaction, and a caller's rights concern the transactional
//! id. Without this link, a caller could name its own transactional id and write into another's transaction.

use super::join::Transaction;
use std::collections::HashMap;
use std::sync::{PoisonError, RwLock};
use thalweg_core::ProducerId;
use thalweg_core::transaction::TransactionalId;

/// The most pairs that are remembered. The coordinators are asked again about those that are forgotten.
const MAX_PAIRS: usize = 100_000;

/// The pairs that coordinators have confirmed.
#[derive(Debug, Default)]
pub struct TransactionalProducers(RwLock<HashMap<ProducerId, TransactionalId>>);

impl TransactionalProducers {
    /// Whether a coordinator has confirmed that the producer id is that of the transactional id.
    pub fn is_confirmed(&self, of: &Transaction) -> bool {
        self.0.read().unwrap_or_else(PoisonError::into_inner).get(&of.producer_id) == Some(&of.id)
    }

    /// Notes that a coordinator has added a partition to this transaction.
    pub fn confirm(&self, of: &Transaction) {
        let mut pairs = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if pairs.len() >= MAX_PAIRS {
            pairs.clear();
        }
        pairs.insert(of.producer_id, of.id.clone());
    }
}
