//! Checks deduplication. A run is shorter than the window, and each id is the value of its records.
//!
//! - At most one committed record has an id.
//! - Each acknowledgement names the offset of that record.
//! - The records of a confirmed trim do not return.

use super::anomaly::{Anomaly, Kind};
use super::history::{Partition, Value};
use std::collections::BTreeMap;

/// The recorded writes with message ids.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MessageIds {
    /// Each id that was sent, in the order of the first attempts.
    pub sent: Vec<Value>,
    /// The acknowledged writes outside of transactions or in committed ones. An unknown offset is -1.
    pub acknowledged: Vec<(i64, Value)>,
    /// The committed records with their offsets. They are read before their deletion, or after all faults.
    pub stored: Vec<(i64, Value)>,
    /// The offset after them.
    pub read_end: i64,
    /// The log starts that trims have confirmed, in order.
    pub confirmed_starts: Vec<i64>,
    /// Whether files or metadata may have been lost, or replaced by older copies. Later starts are not recorded.
    pub may_undo_trims: bool,
    /// Whether all records are read.
    pub is_drained: bool,
}

impl MessageIds {
    /// Returns all anomalies.
    pub fn check(&self) -> Vec<Anomaly> {
        let mut found = Vec::new();
        for starts in self.confirmed_starts.windows(2).filter(|starts| starts[1] < starts[0]) {
            let detail = format!("the log start went back from {} to {}", starts[0], starts[1]);
            found.push(Anomaly { kind: Kind::TrimUndone, partition: Partition(u32::MAX), detail });
        }
        if !self.is_drained {
            return found;
        }
        let mut report = |kind, id: &Value, what: String| {
            let detail = format!("message id {} {what}", id.0);
            found.push(Anomaly { kind, partition: Partition(u32::MAX), detail });
        };
        let mut offsets = BTreeMap::new();
        for (offset, id) in &self.stored {
            let first = *offsets.entry(id).or_insert(offset);
            if first != offset {
                report(Kind::StoredRepeat, id, format!("is at the offsets {first} and {offset}"));
            }
        }
        for (offset, id) in &self.acknowledged {
            match offsets.get(id) {
                None => report(Kind::LostWrite, id, format!("was acknowledged at {offset}, and is missing")),
                Some(first) if *offset >= 0 && *first != offset => {
                    report(Kind::InconsistentOffsets, id, format!("is at {first}, and not at {offset}"));
                }
                Some(_) => {}
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rule_is_checked() {
        let kinds = |acknowledged: &[i64], stored: &[i64]| {
            let at = |offsets: &[i64]| Vec::from_iter(offsets.iter().map(|offset| (*offset, Value(1))));
            let ids = MessageIds {
                acknowledged: at(acknowledged),
                stored: at(stored),
                is_drained: true,
                ..Default::default()
            };
            Vec::from_iter(ids.check().into_iter().map(|anomaly| anomaly.kind))
        };
        assert_eq!(kinds(&[3, 3, -1], &[3]), []);
        assert_eq!(kinds(&[3], &[3, 4]), [Kind::StoredRepeat]);
        assert_eq!(kinds(&[3], &[]), [Kind::LostWrite]);
        assert_eq!(kinds(&[4], &[3]), [Kind::InconsistentOffsets]);
    }

    #[test]
    fn a_confirmed_start_must_not_go_back() {
        let ids = MessageIds { confirmed_starts: vec![3, 3, 8, 3], ..Default::default() };
        assert_eq!(Vec::from_iter(ids.check().into_iter().map(|anomaly| anomaly.kind)), [Kind::TrimUndone]);
    }
}
