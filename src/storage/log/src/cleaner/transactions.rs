//! What compaction does with the batches of transactions.
//!
//! - Records of aborted transactions are removed at once. They do not replace earlier records of their keys.
//! - A marker stays as long as a record of its transaction. Then it gets a delete horizon, like a tombstone:
//!   a reader that has already read the records may still need the marker.
//! - The last marker of a known producer stays, because it has the producer's epoch.

use super::rewrite::Rules;
use crate::error::ReadError;
use crate::log::{AbortedWalk, LastBatch};
use std::collections::{HashMap, HashSet};
use thalweg_types::ProducerId;
use thalweg_types::batch::BatchHeader;

/// What happens to a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BatchAction {
    /// The batch stays as it is.
    Keep,
    /// The records decide.
    Compact,
    /// The batch is a marker without a transaction, and gets a delete horizon.
    Expire,
    /// All records of the batch go.
    Remove,
}

/// The transactions at one position of the log. The batches are passed in their order, from the start of the
/// log on.
pub(super) struct Transactions {
    aborted: AbortedWalk,
    /// The producers whose present transaction has records that stay.
    with_records: HashSet<ProducerId>,
    last_batches: HashMap<ProducerId, LastBatch>,
}

impl Transactions {
    pub fn new(last_batches: HashMap<ProducerId, LastBatch>) -> Transactions {
        Transactions { aborted: AbortedWalk::default(), with_records: HashSet::new(), last_batches }
    }

    /// Whether the batch is the last one of a known producer.
    pub fn is_last(&self, header: &BatchHeader) -> bool {
        let last = match header.attributes.is_control() {
            true => LastBatch::Marker(header.producer_epoch),
            false => LastBatch::Records(header.producer_epoch, header.last_offset()),
        };
        self.last_batches.get(&header.producer_id) == Some(&last)
    }

    /// Decides about the next batch.
    pub fn decide(&mut self, rules: &Rules<'_>, header: &BatchHeader) -> Result<BatchAction, ReadError> {
        if header.base_offset >= rules.end {
            return Ok(BatchAction::Keep);
        }
        if !header.attributes.is_control() {
            let is_aborted = self.aborted.contains(rules.log, header)?;
            return Ok(if is_aborted { BatchAction::Remove } else { BatchAction::Compact });
        }
        let has_records = self.with_records.remove(&header.producer_id);
        Ok(match header.record_count {
            // Other software has emptied the marker.
            0 => BatchAction::Remove,
            _ if has_records => BatchAction::Keep,
            _ if !header.attributes.has_delete_horizon() => BatchAction::Expire,
            _ if rules.is_horizon_past(header) && !self.is_last(header) => BatchAction::Remove,
            _ => BatchAction::Keep,
        })
    }

    /// Notes how many records of a batch stay.
    pub fn kept(&mut self, header: &BatchHeader, records: u64) {
        if records > 0 && header.attributes.is_transactional() && !header.attributes.is_control() {
            self.with_records.insert(header.producer_id);
        }
    }
}
