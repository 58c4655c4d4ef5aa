//! Checks delayed records and conditional writes.
//!
//! - A delayed record appears once, not before its time, and after those of its producer with the same time.
//! - It does not appear after an abort or an answered cancellation. Otherwise it appears or still waits.
//! - After an answered rescheduling, only its new time counts.
//! - Of the conditional writes that expect the same end of the log, at most one is in it. Its answer is true.

use super::anomaly::{Anomaly, Kind};
use super::history::{Partition, Process, Value};
use std::collections::{BTreeMap, BTreeSet};

/// What a client knows about its write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Known {
    /// It may or may not count.
    Nothing,
    /// It counts: it is acknowledged, and its transaction is committed.
    Counts,
    /// It has lost a conflict, or its transaction is aborted.
    Void,
    /// It has counted, and a cancellation has removed it.
    Cancelled,
}

/// A delayed record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Delayed {
    /// Its producer. Values rise with each of its writes.
    pub process: Process,
    /// Its partition.
    pub partition: i32,
    /// The earliest time at which it may appear, in milliseconds since the Unix epoch.
    pub due: i64,
    /// Whether it has named this time, and not a delay.
    pub is_exact: bool,
    /// What its producer knows.
    pub known: Known,
}

/// The recorded events.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Delays {
    /// The delayed records.
    pub records: BTreeMap<Value, Delayed>,
    /// The records that a reader has got, each with the time.
    pub seen: Vec<(Value, i64)>,
    /// The records that a cancellation or rescheduling has not found, although they were stored and not due.
    pub missed: Vec<Value>,
    /// The time that each rescheduled record must have.
    pub rescheduled: BTreeMap<Value, i64>,
    /// The conditional writes: the expected offset, and what the writer knows.
    pub conditions: BTreeMap<Value, (i64, Known)>,
    /// The state after all faults.
    pub end: Option<DelaysAtEnd>,
}

/// What the cluster has after all faults.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DelaysAtEnd {
    /// The delivered records, in the order of their partitions' logs.
    pub delivered: Vec<Value>,
    /// The records that still wait.
    pub waiting: Vec<Value>,
    /// The times of the records that still wait.
    pub waiting_until: BTreeMap<Value, i64>,
    /// The committed records of the conditional writes, with their offsets.
    pub written: Vec<(i64, Value)>,
}

impl Delays {
    /// Returns all anomalies.
    pub fn check(&self) -> Vec<Anomaly> {
        let mut found = Vec::new();
        let mut report = |kind, Value(value), what: &str| {
            found.push(Anomaly {
                kind,
                partition: Partition(u32::MAX),
                detail: format!("value {value} {what}"),
            });
        };
        for (value, at) in &self.seen {
            match self.records.get(value) {
                Some(record) if *at < record.due => {
                    report(Kind::Early, *value, &format!("was read {} ms early", record.due - at))
                }
                _ => {}
            }
        }
        self.missed
            .iter()
            .for_each(|value| report(Kind::DeliveredAfterCancellation, *value, "was not found by its id"));
        let Some(DelaysAtEnd { delivered, waiting, waiting_until, written }) = &self.end else {
            return found;
        };
        for (value, due) in &self.rescheduled {
            if waiting_until.get(value).is_some_and(|until| until != due) {
                report(Kind::LostDelayed, *value, "was rescheduled, and waits for another time");
            }
        }

        let (mut present, mut last) = (BTreeSet::new(), BTreeMap::new());
        for value in delivered.iter().chain(waiting).chain(written.iter().map(|(_, value)| value)).copied() {
            if !present.insert(value) {
                report(Kind::DoubledDelayed, value, "is there twice");
            }
        }
        for value in delivered.iter().chain(waiting) {
            let Some(record) = self.records.get(value) else {
                report(Kind::Phantom, *value, "was not sent");
                continue;
            };
            let is_ordered = record.is_exact && record.known == Known::Counts;
            if is_ordered && last.insert((record.process, record.partition, record.due), value) > Some(value)
            {
                report(Kind::Reordered, *value, "comes after a later record with its time");
            }
        }
        let delayed = self.records.iter().map(|(value, record)| (value, record.known, Kind::LostDelayed));
        for (value, known, lost) in
            delayed.chain(self.conditions.iter().map(|(value, (_, known))| (value, *known, Kind::LostWrite)))
        {
            match (known, present.contains(value)) {
                (Known::Counts, false) => report(lost, *value, "is acknowledged and missing"),
                (Known::Void, true) => {
                    report(Kind::AbortedRead, *value, "is there, but was refused or aborted")
                }
                (Known::Cancelled, true) => {
                    report(Kind::DeliveredAfterCancellation, *value, "is there, but was cancelled")
                }
                _ => {}
            }
        }
        let mut end = 0;
        for (offset, value) in written {
            match self.conditions.get(value) {
                Some((expected, _)) if (end..=*offset).contains(expected) => {}
                Some((expected, _)) => report(
                    Kind::TwoWinners,
                    *value,
                    &format!("expected {expected}, and is at {offset} after {}", end - 1),
                ),
                None => report(Kind::Phantom, *value, "was not sent"),
            }
            end = offset + 1;
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rule_is_checked() {
        let record = |known| Delayed { process: Process(1), partition: 0, due: 100, is_exact: true, known };
        let states = [Known::Counts, Known::Counts, Known::Nothing, Known::Void, Known::Cancelled];
        let conditions =
            [(10, 0, Known::Counts), (11, 0, Known::Void), (12, 1, Known::Nothing), (13, 0, Known::Nothing)];
        let right = Delays {
            records: (1..).map(Value).zip(states.map(record)).collect(),
            seen: vec![(Value(1), 100)],
            missed: Vec::new(),
            rescheduled: [(Value(2), 100)].into(),
            conditions: conditions.map(|(value, expected, known)| (Value(value), (expected, known))).into(),
            end: Some(DelaysAtEnd {
                delivered: vec![Value(1)],
                waiting: vec![Value(2)],
                waiting_until: [(Value(2), 100)].into(),
                written: vec![(0, Value(10)), (3, Value(12))],
            }),
        };
        let kinds = |change: fn(&mut Delays, &mut DelaysAtEnd)| {
            let (mut delays, mut end) = (right.clone(), right.end.clone().unwrap());
            change(&mut delays, &mut end);
            Vec::from_iter(
                Delays { end: Some(end), ..delays }.check().into_iter().map(|anomaly| anomaly.kind),
            )
        };
        assert_eq!(kinds(|_, end| end.delivered.push(Value(3))), []);
        assert_eq!(kinds(|delays, _| delays.seen.push((Value(2), 99))), [Kind::Early]);
        assert_eq!(kinds(|delays, _| delays.missed.push(Value(2))), [Kind::DeliveredAfterCancellation]);
        assert_eq!(kinds(|_, end| end.waiting_until = [(Value(2), 900)].into()), [Kind::LostDelayed]);
        assert_eq!(kinds(|_, end| end.waiting.clear()), [Kind::LostDelayed]);
        assert_eq!(kinds(|_, end| end.delivered.push(Value(2))), [Kind::DoubledDelayed]);
        assert_eq!(kinds(|_, end| std::mem::swap(&mut end.delivered, &mut end.waiting)), [Kind::Reordered]);
        assert_eq!(kinds(|_, end| end.delivered.push(Value(4))), [Kind::AbortedRead]);
        assert_eq!(kinds(|_, end| end.delivered.push(Value(5))), [Kind::DeliveredAfterCancellation]);
        assert_eq!(kinds(|_, end| end.delivered.push(Value(6))), [Kind::Phantom]);
        assert_eq!(kinds(|_, end| end.written.insert(1, (1, Value(13)))), [Kind::TwoWinners; 2]);
        assert_eq!(kinds(|_, end| end.written[0].1 = Value(11)), [Kind::LostWrite, Kind::AbortedRead]);
    }
}
