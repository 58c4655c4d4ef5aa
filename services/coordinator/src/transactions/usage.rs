//! The use of the limits that the transactional ids of a shard share.

use super::TransactionShard;
use super::entry::TransactionEntry;
use crate::usage::ScarceLimit;

impl TransactionShard {
    /// The limits that are nearly used up.
    pub(crate) fn scarce_transaction_limits(&self) -> Vec<ScarceLimit> {
        let check = |name, used, max, amount: fn(&TransactionEntry) -> usize| {
            let users = self.ids.iter().map(|(id, entry)| (id.as_str(), amount(entry)));
            ScarceLimit::check(name, used, max, users)
        };
        let config = &self.config;
        let limits = [
            check("transactional ids", self.ids.len(), config.max_ids, |_| 1),
            check("open transactions", self.open.len(), config.max_open, |entry| {
                usize::from(entry.open_since().is_some())
            }),
            check(
                "bytes of transactions",
                self.partition_bytes,
                config.max_partition_bytes,
                TransactionEntry::partition_bytes,
            ),
            check("waiting calls of transactions", self.held.len(), config.max_held, |entry| {
                entry.held.len()
            }),
        ];
        limits.into_iter().flatten().collect()
    }
}
