//! Checks the records of transactions in topics that may lose records: by an unclean election, or because the topic
//! is deleted and created again.
//!
//! - No transaction is open after the faults have ended.
//! - A record that is still there counts exactly if its transaction is committed.
//! - No committed transaction has records in two topics with the same name.

use super::anomaly::{Anomaly, Kind};
use super::history::{Partition, Value};
use super::transactions::TransactionId;
use std::collections::BTreeMap;

/// The anomalies name their partition in the text.
pub(super) const NO_PARTITION: Partition = Partition(u32::MAX);

/// The recorded events of the side topics.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Side {
    /// The transaction of each record that was sent.
    pub writes: BTreeMap<Value, TransactionId>,
    /// What was read, before deletions and at the end.
    pub readings: Vec<SideReading>,
}

/// The content of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SideReading {
    /// The partition's name.
    pub place: String,
    /// The name and the id of its topic.
    pub topic: (&'static str, Vec<u8>),
    /// What a reader with `read_uncommitted` got.
    pub stored: Vec<Value>,
    /// At the end of the run: what a reader with `read_committed` got, and whether it reached the end.
    pub committed: Option<(Vec<Value>, bool)>,
}

impl Side {
    /// Returns all anomalies. `outcomes` tells for each transaction whether it is committed, if that is known.
    pub fn check(&self, outcomes: &[Option<bool>]) -> Vec<Anomaly> {
        let mut found = Vec::new();
        let mut topics: BTreeMap<(usize, &str), &[u8]> = BTreeMap::new();
        for SideReading { place, topic: (name, id), stored, committed } in &self.readings {
            let mut report = |kind, what: String| {
                found.push(Anomaly { kind, partition: NO_PARTITION, detail: format!("{place}: {what}") })
            };
            if let Some((_, false)) = committed {
                report(
                    Kind::HangingTransaction,
                    "readers with read_committed do not reach the end".to_owned(),
                );
            }
            for value in stored {
                let Some(TransactionId(transaction)) = self.writes.get(value).copied() else {
                    report(Kind::Phantom, format!("nobody sent value {}", value.0));
                    continue;
                };
                let seen =
                    committed.as_ref().map(|(values, is_complete)| (values.contains(value), *is_complete));
                match (outcomes[transaction], seen) {
                    (Some(false), Some((true, _))) => {
                        report(Kind::AbortedRead, format!("value {} is aborted, and counts", value.0))
                    }
                    (Some(true), Some((false, true))) => report(
                        Kind::TornTransaction,
                        format!("value {} is committed, and does not count", value.0),
                    ),
                    (Some(true), _) if *topics.entry((transaction, name)).or_insert(id) != id.as_slice() => {
                        report(
                            Kind::TornTransaction,
                            format!("the transaction of value {} has records in a deleted topic", value.0),
                        );
                    }
                    _ => {}
                }
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Transaction 0 has the values 1 and 2.
    fn kinds(is_committed: bool, readings: Vec<SideReading>) -> Vec<Kind> {
        let writes = [(Value(1), TransactionId(0)), (Value(2), TransactionId(0))].into();
        Side { writes, readings }
            .check(&[Some(is_committed)])
            .into_iter()
            .map(|anomaly| anomaly.kind)
            .collect()
    }

    fn reading(id: u8, stored: u64, committed: Option<(bool, bool)>) -> SideReading {
        let stored = vec![Value(stored)];
        let committed = committed
            .map(|(counts, is_complete)| (if counts { stored.clone() } else { Vec::new() }, is_complete));
        SideReading { place: "t-0".to_owned(), topic: ("t", vec![id]), stored, committed }
    }

    #[test]
    fn each_rule_is_checked() {
        assert_eq!(kinds(true, vec![reading(1, 1, None), reading(1, 2, Some((true, true)))]), []);
        assert_eq!(kinds(false, vec![reading(1, 1, None), reading(2, 2, Some((false, true)))]), []);
        assert_eq!(
            kinds(true, vec![reading(1, 1, None), reading(2, 2, Some((true, true)))]),
            [Kind::TornTransaction]
        );
        assert_eq!(kinds(true, vec![reading(1, 1, Some((false, true)))]), [Kind::TornTransaction]);
        assert_eq!(kinds(false, vec![reading(1, 1, Some((true, true)))]), [Kind::AbortedRead]);
        assert_eq!(kinds(true, vec![reading(1, 1, Some((false, false)))]), [Kind::HangingTransaction]);
        assert_eq!(kinds(true, vec![reading(1, 3, None)]), [Kind::Phantom]);
    }
}
