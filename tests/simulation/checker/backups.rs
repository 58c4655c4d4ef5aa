//! Checks clusters that were restored from complete restore points. Each must look as after a crash:
//!
//! - It has everything that was acknowledged before the point was requested, at the same offsets.
//! - A transaction is there completely or not at all, together with its offsets.
//! - No committed offset and no finished job is ahead of the output that was written before it.
//! - A delayed record waits or is delivered, but not both.
//! - The registry has the schema of each record.

use super::anomaly::{Anomaly, Kind};
use super::delays::{Delays, DelaysAtEnd, Known};
use super::history::{History, Outcome, Partition, Value};
use super::schemas::Schemas;
use super::transactions::{End, Transactions};
use std::collections::{BTreeMap, BTreeSet};

/// The recorded events of the workload for backups.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Backups {
    /// The acknowledged output of each input that a group has processed, by the input's offset.
    pub relayed: BTreeMap<i64, Value>,
    /// The group's highest acknowledged offset.
    pub committed: i64,
    /// The outputs that the cluster has at its end. It may have lost some that were written with `acks=1`.
    pub kept_outputs: BTreeSet<Value>,
    /// The jobs whose acceptance was acknowledged.
    pub finished_jobs: BTreeSet<Value>,
    /// What each requested point must have, by its id.
    pub promised: BTreeMap<i64, Promised>,
}

/// What was acknowledged when a point was requested.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Promised {
    /// Durable records, each with its offset if that is known.
    records: Vec<(Partition, Option<i64>, Value)>,
    delayed: Vec<Value>,
    committed: i64,
    finished_jobs: BTreeSet<Value>,
}

/// What clients have read from a restored cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RestoredCluster {
    /// The id of its point.
    pub point: i64,
    /// The committed records of the numbered partitions.
    pub records: BTreeMap<Value, (Partition, i64)>,
    /// The offsets of the group that copies in transactions.
    pub copied: BTreeMap<Partition, i64>,
    /// The offset of the group that processes the inputs.
    pub committed: i64,
    /// The inputs, which are also the jobs of a queue.
    pub inputs: BTreeSet<Value>,
    /// The outputs of the group, and the inputs whose jobs have a result.
    pub outputs: BTreeSet<Value>,
    /// The jobs that the queue has delivered.
    pub delivered_jobs: BTreeSet<Value>,
    /// The delayed records, if the run has any.
    pub delays: Option<DelaysAtEnd>,
    /// The schema ids in the records, each with the schema that the registry has for it.
    pub schemas: BTreeMap<i32, Option<Value>>,
}

/// The events of a run up to some moment.
#[derive(Debug, Clone, Copy)]
pub struct Recorded<'a> {
    /// Those of the plain topics.
    pub history: &'a History,
    /// Those of transactions.
    pub transactions: &'a Transactions,
    /// Those of delayed records.
    pub delays: &'a Delays,
    /// Those of the registry.
    pub schemas: &'a Schemas,
    /// Those of the workload for backups.
    pub backups: &'a Backups,
}

/// Stands for a partition without a number.
const OTHER: Partition = Partition(u32::MAX);

impl Recorded<'_> {
    /// Returns what a point must have that is requested now.
    pub fn promised(&self) -> Promised {
        let plain = self.history.sends.iter().filter(|send| send.promise.durable);
        let transactions = self.transactions.transactions.iter();
        let committed = transactions.filter(|one| matches!(one.end, End::Committed { .. }));
        let records =
            plain.chain(committed.flat_map(|one| &one.sends)).filter_map(|send| match send.outcome {
                Outcome::Ok { offset, .. } => Some((send.partition, offset, send.value)),
                Outcome::Unknown | Outcome::Fail { .. } => None,
            });
        let delayed = self.delays.records.iter().filter(|(_, record)| record.known == Known::Counts);
        Promised {
            records: records.collect(),
            delayed: delayed.map(|(value, _)| *value).collect(),
            committed: self.backups.committed,
            finished_jobs: self.backups.finished_jobs.clone(),
        }
    }

    /// Returns the anomalies of a restored cluster.
    pub fn check(&self, restored: &RestoredCluster) -> Vec<Anomaly> {
        let mut found = Vec::new();
        let mut report = |kind, partition, detail: String| {
            found.push(Anomaly { kind, partition, detail: format!("point {}: {detail}", restored.point) });
        };
        if let Some(promised) = self.backups.promised.get(&restored.point) {
            self.check_promised(promised, restored, &mut report);
        }
        self.check_transactions(restored, &mut report);
        self.check_copies(restored, &mut report);
        self.check_outputs(restored, &mut report);
        self.check_delays(restored, &mut report);
        self.check_schemas(restored, &mut report);
        found
    }

    fn check_promised(&self, promised: &Promised, restored: &RestoredCluster, report: &mut impl Report) {
        for (partition, offset, value) in &promised.records {
            let place = restored.records.get(value);
            if place.is_none_or(|place| *place != (*partition, offset.unwrap_or(place.1))) {
                let detail = format!("value {} was acknowledged at {offset:?}, and is at {place:?}", value.0);
                report(Kind::LostWrite, *partition, detail);
            }
        }
        if restored.committed < promised.committed {
            let detail =
                format!("offset {} was committed, but it has {}", promised.committed, restored.committed);
            report(Kind::LostCommit, OTHER, detail);
        }
        for job in promised.finished_jobs.intersection(&restored.delivered_jobs) {
            report(Kind::DeliveredAfterAcceptance, OTHER, format!("job {} runs again", job.0));
        }
        let Some(delays) = &restored.delays else { return };
        let present = BTreeSet::from_iter(delays.delivered.iter().chain(&delays.waiting));
        for value in promised.delayed.iter().filter(|value| !present.contains(value)) {
            // Otherwise its cancellation was sent.
            if self.delays.records[value].known == Known::Counts {
                report(Kind::LostDelayed, OTHER, format!("value {} neither waits nor is delivered", value.0));
            }
        }
    }

    fn check_transactions(&self, restored: &RestoredCluster, report: &mut impl Report) {
        for transaction in &self.transactions.transactions {
            let is_there = |send: &&super::Send| restored.records.contains_key(&send.value);
            let Some(there) = transaction.sends.iter().find(is_there) else { continue };
            if !transaction.has_asked {
                report(Kind::AbortedRead, there.partition, format!("value {} was aborted", there.value.0));
            } else if let Some(missing) = transaction.sends.iter().find(|send| !is_there(send)) {
                let detail =
                    format!("it has value {} of a transaction, but not {}", there.value.0, missing.value.0);
                report(Kind::TornTransaction, missing.partition, detail);
            }
        }
    }

    /// Checks that exactly the originals below the offsets of the copying group have a copy.
    fn check_copies(&self, restored: &RestoredCluster, report: &mut impl Report) {
        let mut copied = BTreeSet::new();
        for original in restored.records.keys().filter_map(|value| self.transactions.copies.get(value)) {
            let place = restored.records.get(original);
            if !copied.insert(original) {
                report(Kind::CopiedTwice, OTHER, format!("value {} has two copies", original.0));
            } else if place.is_none_or(|(partition, offset)| Some(offset) >= restored.copied.get(partition)) {
                let detail =
                    format!("the record at {place:?} has a copy, and the offsets are {:?}", restored.copied);
                report(Kind::TornTransaction, OTHER, detail);
            }
        }
        for (value, (partition, offset)) in &restored.records {
            if Some(offset) < restored.copied.get(partition) && !copied.contains(value) {
                report(
                    Kind::OffsetAhead,
                    *partition,
                    format!("offset {offset} is committed, and has no copy"),
                );
            }
        }
    }

    fn check_outputs(&self, restored: &RestoredCluster, report: &mut impl Report) {
        for (offset, output) in self.backups.relayed.range(..restored.committed) {
            if self.backups.kept_outputs.contains(output) && !restored.outputs.contains(output) {
                report(Kind::OffsetAhead, OTHER, format!("input {offset} is committed, and has no output"));
            }
        }
        for job in restored.inputs.difference(&restored.delivered_jobs) {
            if !restored.outputs.contains(job) {
                report(Kind::OffsetAhead, OTHER, format!("job {} is finished, and has no result", job.0));
            }
        }
    }

    fn check_delays(&self, restored: &RestoredCluster, report: &mut impl Report) {
        let mut present = BTreeSet::new();
        for value in restored.delays.iter().flat_map(|delays| delays.delivered.iter().chain(&delays.waiting))
        {
            if !present.insert(value) {
                report(Kind::DoubledDelayed, OTHER, format!("value {} is there twice", value.0));
            }
            if self.delays.records.get(value).is_none_or(|record| record.known == Known::Void) {
                report(Kind::AbortedRead, OTHER, format!("the delayed value {} was aborted", value.0));
            }
        }
    }

    fn check_schemas(&self, restored: &RestoredCluster, report: &mut impl Report) {
        let named = BTreeMap::from_iter(self.schemas.named.iter().copied());
        for (id, found) in &restored.schemas {
            let schema = named.get(id);
            let is_deleted =
                found.is_none() && schema.is_some_and(|schema| self.schemas.deleted.contains(schema));
            if found.as_ref() != schema && !is_deleted {
                report(Kind::MissingSchema, OTHER, format!("id {id} names {found:?}, and not {schema:?}"));
            }
        }
    }
}

/// Receives the anomalies of one restored cluster.
trait Report: FnMut(Kind, Partition, String) {}

impl<F: FnMut(Kind, Partition, String)> Report for F {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::{Process, Promise};
    use std::time::Duration;

    #[derive(Default)]
    struct Events {
        history: History,
        transactions: Transactions,
        delays: Delays,
        schemas: Schemas,
        backups: Backups,
    }

    impl Events {
        fn recorded(&self) -> Recorded<'_> {
            let Events { history, transactions, delays, schemas, backups } = self;
            Recorded { history, transactions, delays, schemas, backups }
        }

        fn kinds(&self, restored: &RestoredCluster) -> Vec<Kind> {
            self.recorded().check(restored).iter().map(|anomaly| anomaly.kind).collect()
        }
    }

    #[test]
    fn a_record_from_before_the_request_must_keep_its_offset() {
        let mut events = Events::default();
        let send = events.history.invoke(Duration::ZERO, Process(1), Partition(0), Value(1), Promise::FULL);
        events.history.ok(send, Duration::ZERO, Some(4));
        events.backups.promised.insert(0, events.recorded().promised());
        let mut restored = RestoredCluster::default();
        assert_eq!(events.kinds(&restored), [Kind::LostWrite]);
        restored.records.insert(Value(1), (Partition(0), 0));
        assert_eq!(events.kinds(&restored), [Kind::LostWrite]);
        restored.records.insert(Value(1), (Partition(0), 4));
        assert_eq!(events.kinds(&restored), []);
    }

    #[test]
    fn a_job_without_a_result_must_run_again() {
        let mut restored = RestoredCluster { inputs: [Value(1)].into(), ..Default::default() };
        assert_eq!(Events::default().kinds(&restored), [Kind::OffsetAhead]);
        restored.delivered_jobs.insert(Value(1));
        assert_eq!(Events::default().kinds(&restored), []);
    }

    #[test]
    fn a_schema_may_be_missing_only_after_its_deletion() {
        let mut events = Events::default();
        events.schemas.named.push((7, Value(1)));
        let restored = RestoredCluster { schemas: [(7, None)].into(), ..Default::default() };
        assert_eq!(events.kinds(&restored), [Kind::MissingSchema]);
        events.schemas.deleted.insert(Value(1));
        assert_eq!(events.kinds(&restored), []);
    }
}
