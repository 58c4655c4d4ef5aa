//! Checks transactions. Readers with `read_committed` and readers with `read_uncommitted` see two different
//! logs of the same partitions, and each is checked like any other log.
//!
//! ```text
//!                     the producer never asked for the commit,
//!                     or the server reported an abort           ──► nobody may read the records
//!   transaction ──►   the commit was acknowledged               ──► everybody must read all records
//!                     the commit has no answer                  ──► either, but the same for all readers
//! ```
//! Some producers copy records, and add the offsets of the originals to the transaction. At the end, every
//! original must have exactly one copy, and must be below the committed offset.

use super::anomaly::{Anomaly, Kind};
use super::check::check;
use super::history::{At, Drain, History, Outcome, Partition, Poll, Process, Send, Value};
use super::lives::send as new_send;
use super::side::Side;
use std::collections::{BTreeMap, BTreeSet};

/// Identifies a transaction in the recorded events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransactionId(pub(super) usize);

/// Identifies a record of a transaction in the recorded events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WriteId(usize, usize);

/// What the producer knows about the end of its transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The producer has not asked for the commit, or the server has reported an abort.
    Aborted,
    /// The producer has asked for the commit, and has no answer.
    Unknown {
        /// When the commit was first sent.
        asked: At,
    },
    /// The commit was acknowledged.
    Committed {
        /// When the commit was first sent.
        asked: At,
        /// When the answer arrived.
        at: At,
    },
}

/// A transaction of one producer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    /// The producer.
    pub process: Process,
    /// Its records, in the order in which they were sent.
    pub sends: Vec<Send>,
    /// How it ended.
    pub end: End,
    /// Whether its producer has asked for the commit, whatever the answer was.
    pub has_asked: bool,
}

/// What readers of one isolation level have received.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Readings {
    /// Every poll, in the order of the answers.
    pub polls: Vec<Poll>,
    /// The final content of each partition.
    pub drains: Vec<Drain>,
}

/// All recorded events of the topics with transactions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Transactions {
    /// Every transaction, in the order of their first records.
    pub transactions: Vec<Transaction>,
    /// Records that belong to no transaction.
    pub plain: Vec<Send>,
    /// The original of each copy.
    pub copies: BTreeMap<Value, Value>,
    /// The final committed offsets of the group that copies, for each partition with originals.
    pub offsets: BTreeMap<Partition, i64>,
    /// What readers with `read_committed` have received.
    pub committed: Readings,
    /// What readers with `read_uncommitted` have received.
    pub uncommitted: Readings,
    /// The events of the side topics.
    pub side: Side,
}

/// Recording.
impl Transactions {
    /// Records the start of a transaction.
    pub fn begin(&mut self, process: Process) -> TransactionId {
        self.transactions.push(Transaction {
            process,
            sends: Vec::new(),
            end: End::Aborted,
            has_asked: false,
        });
        TransactionId(self.transactions.len() - 1)
    }

    /// Records that a record is sent.
    pub fn send(&mut self, id: TransactionId, at: At, partition: Partition, value: Value) -> WriteId {
        let transaction = &mut self.transactions[id.0];
        transaction.sends.push(new_send(transaction.process, partition, value, at));
        WriteId(id.0, transaction.sends.len() - 1)
    }

    /// Records that a record was acknowledged.
    pub fn written(&mut self, write: WriteId, at: At, offset: Option<i64>) {
        self.transactions[write.0].sends[write.1].outcome = Outcome::Ok { at, offset };
    }

    /// Records that the producer asks for the commit. Only the first call counts.
    pub fn asks_for_commit(&mut self, id: TransactionId, at: At) {
        self.transactions[id.0].has_asked = true;
        let end = &mut self.transactions[id.0].end;
        if *end == End::Aborted {
            *end = End::Unknown { asked: at };
        }
    }

    /// Records that the transaction is committed.
    pub fn committed(&mut self, id: TransactionId, now: At) {
        let end = &mut self.transactions[id.0].end;
        if let End::Unknown { asked } = *end {
            *end = End::Committed { asked, at: now };
        }
    }

    /// Records that the server has aborted the transaction.
    pub fn aborted(&mut self, id: TransactionId) {
        self.transactions[id.0].end = End::Aborted;
    }

    /// Returns the number of acknowledged commits.
    pub fn commits(&self) -> usize {
        self.transactions.iter().filter(|one| matches!(one.end, End::Committed { .. })).count()
    }
}

/// Checking.
impl Transactions {
    /// Returns all anomalies.
    pub fn check(&self) -> Vec<Anomaly> {
        let mut found = Vec::new();
        let everything = self.history(&self.uncommitted, |_, send| send.outcome);
        found.extend(named("read_uncommitted", check(&everything)));
        // Such a drain is reported as a hanging transaction, unless nothing can be read.
        let readable = |partition| {
            let of = |drain: &&Drain| drain.partition == partition;
            self.uncommitted.drains.iter().find(of).is_some_and(|drain| drain.complete)
        };
        let mut visible = self.history(&self.committed, |transaction, send| match transaction.end {
            End::Aborted => Outcome::Fail { at: send.invoked },
            End::Unknown { .. } => Outcome::Unknown,
            End::Committed { at, .. } => match send.outcome {
                Outcome::Ok { offset, .. } => Outcome::Ok { at, offset },
                other => other,
            },
        });
        let (drains, hanging): (Vec<Drain>, Vec<Drain>) =
            visible.drains.into_iter().partition(|drain| drain.complete || !readable(drain.partition));
        visible.drains = drains;
        for drain in hanging {
            let last = drain.records.last().map(|(offset, _)| offset);
            let detail = format!("readers with read_committed cannot pass a transaction after {last:?}");
            found.push(Anomaly { kind: Kind::HangingTransaction, partition: drain.partition, detail });
        }
        found.extend(named("read_committed", check(&visible)));
        self.early_reads(&mut found);
        self.torn(&mut found);
        self.copied_once(&mut found);
        found.extend(self.side.check(&self.outcomes()));
        found
    }

    /// Returns for each transaction whether it is committed. Where its producer does not know, its records tell.
    fn outcomes(&self) -> Vec<Option<bool>> {
        let drains = &self.committed.drains;
        let values: BTreeSet<Value> =
            drains.iter().flat_map(|drain| drain.records.iter().map(|(_, value)| *value)).collect();
        let is_complete = drains.iter().all(|drain| drain.complete);
        let outcome = |transaction: &Transaction| match transaction.end {
            End::Aborted => Some(false),
            End::Committed { .. } => Some(true),
            End::Unknown { .. } => {
                is_complete.then(|| transaction.sends.iter().any(|send| values.contains(&send.value)))
            }
        };
        self.transactions.iter().map(outcome).collect()
    }

    /// Returns the log that readers of one isolation level see.
    fn history(&self, readings: &Readings, outcome: impl Fn(&Transaction, &Send) -> Outcome) -> History {
        let each = self.transactions.iter().flat_map(|one| one.sends.iter().map(move |send| (one, send)));
        let sends = each.map(|(one, send)| Send { outcome: outcome(one, send), ..*send });
        History {
            sends: sends.chain(self.plain.iter().copied()).collect(),
            polls: readings.polls.clone(),
            drains: readings.drains.clone(),
            ..History::default()
        }
    }

    /// Finds records that a reader with `read_committed` received before their producer asked for the commit.
    fn early_reads(&self, found: &mut Vec<Anomaly>) {
        let mut asked_at: BTreeMap<Value, At> = BTreeMap::new();
        for transaction in &self.transactions {
            if let End::Unknown { asked } | End::Committed { asked, .. } = transaction.end {
                asked_at.extend(transaction.sends.iter().map(|send| (send.value, asked)));
            }
        }
        for poll in &self.committed.polls {
            for (offset, value) in &poll.records {
                if let Some(asked) = asked_at.get(value).copied().filter(|asked| poll.at < *asked) {
                    // Each record is reported once.
                    asked_at.remove(value);
                    let detail = format!(
                        "value {} at offset {offset} was read with read_committed at {:?}, before its commit was sent at {asked:?}",
                        value.0, poll.at
                    );
                    found.push(Anomaly { kind: Kind::AbortedRead, partition: poll.partition, detail });
                }
            }
        }
    }

    /// Finds transactions of which only a part can be read at the end.
    fn torn(&self, found: &mut Vec<Anomaly>) {
        let complete: Vec<&Drain> = self.committed.drains.iter().filter(|drain| drain.complete).collect();
        let partitions: BTreeSet<Partition> = complete.iter().map(|drain| drain.partition).collect();
        let values: BTreeSet<Value> =
            complete.iter().flat_map(|drain| drain.records.iter().map(|(_, value)| *value)).collect();
        for transaction in &self.transactions {
            let sends = transaction.sends.iter().filter(|send| partitions.contains(&send.partition));
            let (there, missing): (Vec<&Send>, Vec<&Send>) =
                sends.partition(|send| values.contains(&send.value));
            if let (Some(one), Some(other)) = (there.first(), missing.first()) {
                let detail = format!(
                    "{} of {} records of a transaction can be read: value {} in partition {}, but not value {} in partition {}; {:?}",
                    there.len(),
                    there.len() + missing.len(),
                    one.value.0,
                    one.partition.0,
                    other.value.0,
                    other.partition.0,
                    transaction.end
                );
                found.push(Anomaly { kind: Kind::TornTransaction, partition: other.partition, detail });
            }
        }
    }

    /// Checks that each original was copied once and in order, together with its offset.
    fn copied_once(&self, found: &mut Vec<Anomaly>) {
        if self.committed.drains.iter().any(|drain| !drain.complete) {
            return;
        }
        let mut places: BTreeMap<Value, (Partition, i64)> = BTreeMap::new();
        let mut copied: BTreeMap<Value, Vec<(Partition, i64)>> = BTreeMap::new();
        for drain in &self.committed.drains {
            for (offset, value) in &drain.records {
                places.insert(*value, (drain.partition, *offset));
                if let Some(original) = self.copies.get(value) {
                    copied.entry(*original).or_default().push((drain.partition, *offset));
                }
            }
        }
        for (original, copies) in copied.iter().filter(|(_, copies)| copies.len() > 1) {
            let detail = format!("the record with value {} was copied to {copies:?}", original.0);
            found.push(Anomaly { kind: Kind::CopiedTwice, partition: copies[0].0, detail });
        }
        for (value, (partition, offset)) in &places {
            let Some(end) = self.offsets.get(partition) else { continue };
            let (kind, detail) = match (offset < end, copied.contains_key(value)) {
                (true, true) => continue,
                (true, false) => {
                    (Kind::TornTransaction, format!("offset {end} is committed, but {offset} has no copy"))
                }
                (false, true) => {
                    (Kind::TornTransaction, format!("{offset} has a copy, but offset {end} is committed"))
                }
                (false, false) => (Kind::Undelivered, format!("{offset} was not copied")),
            };
            found.push(Anomaly { kind, partition: *partition, detail });
        }
        for drain in &self.committed.drains {
            let mut last: BTreeMap<Partition, i64> = BTreeMap::new();
            for (at, value) in &drain.records {
                let original = self.copies.get(value).and_then(|original| places.get(original));
                let Some((partition, offset)) = original else { continue };
                if let Some(before) = last.insert(*partition, *offset).filter(|before| before > offset) {
                    let detail = format!(
                        "the copy at {at} is of offset {offset} in partition {}, and an earlier one of {before}",
                        partition.0
                    );
                    found.push(Anomaly { kind: Kind::Reordered, partition: drain.partition, detail });
                }
            }
        }
    }
}

/// Says which readers show the anomalies.
fn named(isolation: &'static str, found: Vec<Anomaly>) -> impl Iterator<Item = Anomaly> {
    let named = move |one: Anomaly| Anomaly { detail: format!("with {isolation}: {}", one.detail), ..one };
    found.into_iter().map(named)
}
