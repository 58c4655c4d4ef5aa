//! Checks what a restore from the object store would give: every record that the copying group does not read
//! again must have its copy among the restored records.

use super::anomaly::{Anomaly, Kind};
use super::history::{At, Partition, Value};
use super::transactions::Transactions;
use std::collections::{BTreeMap, BTreeSet};

/// The result of a restore, if all disks had been lost at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Restore {
    /// The moment.
    pub at: At,
    /// The offsets of the group that copies.
    pub offsets: BTreeMap<Partition, i64>,
    /// The ends of the restored records.
    pub ends: BTreeMap<Partition, i64>,
}

impl Restore {
    /// Returns the first record that would never get a copy.
    pub fn check(&self, events: &Transactions) -> Option<Anomaly> {
        let drains = &events.committed.drains;
        if drains.iter().any(|drain| !drain.complete) {
            return None;
        }
        let mut copied: BTreeSet<Value> = BTreeSet::new();
        for drain in drains {
            let end = self.ends.get(&drain.partition).unwrap_or(&0);
            let restored = drain.records.iter().filter(|(offset, _)| offset < end);
            copied.extend(restored.filter_map(|(_, value)| events.copies.get(value)));
        }
        drains.iter().find_map(|drain| {
            let next = self.offsets.get(&drain.partition)?;
            let (offset, _) =
                drain.records.iter().find(|(offset, value)| offset < next && !copied.contains(value))?;
            let detail =
                format!("a restore at {:?} continues at {next}, and lacks the copy of {offset}", self.at);
            Some(Anomaly { kind: Kind::TornTransaction, partition: drain.partition, detail })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::Drain;

    #[test]
    fn a_group_that_is_ahead_of_its_restored_copies_is_found() {
        let mut events = Transactions::default();
        events.copies.insert(Value(2), Value(1));
        for (partition, value) in [(Partition(0), Value(1)), (Partition(1), Value(2))] {
            events.committed.drains.push(Drain { partition, records: vec![(0, value)], complete: true });
        }
        let mut restore = Restore::default();
        restore.offsets.insert(Partition(0), 1);
        assert!(restore.check(&events).is_some());
        restore.ends.insert(Partition(1), 1);
        assert!(restore.check(&events).is_none());
    }
}
