//! Checks a topic that is deleted and created again. Each creation starts a new topic with a separate
//! history, here called a life.
//!
//! ```text
//!   created ─────────── life 0 ─────────── deleted   created ─────────── life 1 ───────────
//!        send and ack in one life: the record is in life 0
//!                                       no ack, or ack in a later life: the record
//!                                       may be in either life, or in none
//! ```
//! A client that knows the new topic must never write to the deleted one. So its records belong to the new
//! life even before all brokers know the new topic.
//!
//! The events are assigned to lives, and each life is checked like any other partition. The events of readers
//! are assigned by their records and not by time, because a broker without a connection to the controllers
//! may still serve a deleted topic.

use super::anomaly::{Anomaly, Kind};
use super::check::check;
use super::history::{At, Drain, History, Outcome, Partition, Poll, Process, Promise, Send, Value};
use std::collections::{BTreeMap, BTreeSet};
use thalweg_types::TopicId;

/// One life of the topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Life {
    /// The topic's id.
    pub id: TopicId,
    /// When all brokers knew the new topic.
    pub created: At,
    /// When the deletion was requested.
    pub deleted: Option<At>,
}

/// The records that one reader has received without a seek.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reading {
    /// The reader.
    pub process: Process,
    /// The partition.
    pub partition: Partition,
    /// When the reader was told to start at the first record.
    pub from: At,
    /// When each record arrived, with its offset and value.
    pub records: Vec<(At, i64, Value)>,
}

/// All recorded events of the topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Lives {
    /// The lives, in order.
    pub lives: Vec<Life>,
    /// Every send, in order. All sends are durable and idempotent.
    pub sends: Vec<Send>,
    /// The topic that the client knew when it sent a record.
    pub known: BTreeMap<Value, TopicId>,
    /// All readings.
    pub readings: Vec<Reading>,
    /// The final content, if it definitely belongs to the last life.
    pub drains: Vec<Drain>,
}

impl Life {
    fn holds(&self, from: At, to: At) -> bool {
        from >= self.created && self.deleted.is_none_or(|deleted| to <= deleted)
    }
}

impl Lives {
    /// Returns the life to which a send definitely belongs.
    fn of(&self, send: &Send) -> Option<usize> {
        let Outcome::Ok { at, .. } = send.outcome else { return None };
        let known = self.known.get(&send.value);
        self.lives.iter().position(|life| {
            let from = if known == Some(&life.id) { life.created } else { send.invoked };
            life.holds(from, at)
        })
    }

    /// Returns the life of consecutive records of a reader; the last one, if they belong to several. `None`
    /// if this is not certain.
    fn life_of(&self, run: &[(At, i64, Value)]) -> Option<usize> {
        let values: BTreeSet<Value> = run.iter().map(|(_, _, value)| *value).collect();
        self.sends.iter().filter(|send| values.contains(&send.value)).filter_map(|send| self.of(send)).max()
    }

    /// Returns the anomalies of all lives. `reading_on`: also check readers that continue when the topic is
    /// replaced.
    pub fn check(&self, reading_on: bool) -> Vec<Anomaly> {
        let mut found = Vec::new();
        for number in 0..self.lives.len() {
            let mut anomalies = check(&self.history(number));
            anomalies.extend(self.skipped_starts(number, reading_on));
            for anomaly in &mut anomalies {
                anomaly.detail = format!("life {number} of the topic: {}", anomaly.detail);
            }
            found.append(&mut anomalies);
        }
        found
    }

    /// Returns the history of one life.
    fn history(&self, number: usize) -> History {
        let mut history = History::default();
        for send in &self.sends {
            match self.of(send) {
                Some(of) if of == number => history.sends.push(*send),
                Some(_) => {}
                None => history.sends.push(Send { outcome: unknown_life(send.outcome), ..*send }),
            }
        }
        let life_of: BTreeMap<Value, usize> =
            self.sends.iter().filter_map(|send| Some((send.value, self.of(send)?))).collect();
        for reading in &self.readings {
            // Offsets increase within a life, and start again in the next one. A reader that continues may
            // have missed the change; a reader that started later may not.
            let goes_on = |(_, before, one): &(At, i64, Value), (_, after, next): &(At, i64, Value)| {
                let lives = life_of.get(one).zip(life_of.get(next));
                let moves_on =
                    lives.is_some_and(|(one, next)| one < next && reading.from < self.lives[*next].created);
                before < after && !moves_on
            };
            for run in reading.records.chunk_by(goes_on) {
                if self.life_of(run) == Some(number) {
                    let records = run.iter().map(|(_, offset, value)| (*offset, *value)).collect();
                    let (process, partition) = (reading.process, reading.partition);
                    history.polls.push(Poll { process, session: 0, partition, at: reading.from, records });
                }
            }
        }
        if number + 1 == self.lives.len() {
            history.drains.clone_from(&self.drains);
        }
        history
    }

    /// Finds readers that did not receive the first records of a life. Every reader must start at the first
    /// record, also if it continues when the topic is replaced.
    fn skipped_starts(&self, number: usize, reading_on: bool) -> Vec<Anomaly> {
        let here: BTreeSet<Value> =
            self.sends.iter().filter(|send| self.of(send) == Some(number)).map(|send| send.value).collect();
        let first_known = |partition| {
            let acked =
                self.sends.iter().filter(|send| here.contains(&send.value) && send.partition == partition);
            acked
                .filter_map(|send| if let Outcome::Ok { offset, .. } = send.outcome { offset } else { None })
                .min()
        };
        let mut found = Vec::new();
        let begun_here = |reading: &&Reading| reading_on || reading.from >= self.lives[number].created;
        for reading in self.readings.iter().filter(begun_here) {
            let given = reading.records.iter().find(|(_, _, value)| here.contains(value));
            let (Some((_, given, _)), Some(first)) = (given, first_known(reading.partition)) else {
                continue;
            };
            if *given > first {
                let detail = format!(
                    "reader {}, which started at {:?}, received {given} first, without {first}",
                    reading.process.0, reading.from
                );
                found.push(Anomaly { kind: Kind::PollSkip, partition: reading.partition, detail });
            }
        }
        found
    }
}

/// Makes the result of a send unknown, because it is not certain to which life the send belongs.
fn unknown_life(outcome: Outcome) -> Outcome {
    match outcome {
        Outcome::Ok { .. } | Outcome::Unknown => Outcome::Unknown,
        Outcome::Fail { at } => Outcome::Fail { at },
    }
}

/// Creates a send to this topic, which is durable and idempotent.
pub fn send(process: Process, partition: Partition, value: Value, invoked: At) -> Send {
    Send { process, partition, value, promise: Promise::FULL, invoked, outcome: Outcome::Unknown }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const P: Partition = Partition(0);

    fn at(second: u64) -> At {
        Duration::from_secs(second)
    }

    /// Life 0 lasts from second 0 to 10, and life 1 starts at second 20. Each contains the records 0 and 1.
    fn lives() -> Lives {
        let acked = |value, second, offset| Send {
            outcome: Outcome::Ok { at: at(second + 1), offset: Some(offset) },
            ..send(Process(1), P, Value(value), at(second))
        };
        Lives {
            lives: vec![
                Life { id: TopicId([0; 16]), created: at(0), deleted: Some(at(10)) },
                Life { id: TopicId([1; 16]), created: at(20), deleted: None },
            ],
            sends: vec![
                acked(10, 1, 0),
                acked(11, 2, 1),
                acked(12, 9, 7),
                acked(20, 21, 0),
                acked(21, 22, 1),
            ],
            known: BTreeMap::new(),
            readings: Vec::new(),
            drains: vec![Drain {
                partition: P,
                records: vec![(0, Value(20)), (1, Value(21))],
                complete: true,
            }],
        }
    }

    fn reading(process: u32, from: u64, records: &[(u64, i64, u64)]) -> Reading {
        let records = records.iter().map(|(second, offset, value)| (at(*second), *offset, Value(*value)));
        Reading { process: Process(process), partition: P, from: at(from), records: records.collect() }
    }

    fn kinds(lives: &Lives) -> Vec<Kind> {
        lives.check(true).iter().map(|anomaly| anomaly.kind).collect()
    }

    #[test]
    fn each_life_has_separate_records() {
        let mut lives = lives();
        lives.readings.push(reading(5, 1, &[(3, 0, 10), (3, 1, 11)]));
        lives.readings.push(reading(6, 21, &[(23, 0, 20), (23, 1, 21)]));
        // A reader that continues starts at the first record of the new life.
        lives.readings.push(reading(7, 1, &[(3, 0, 10), (3, 1, 11), (23, 0, 20), (23, 1, 21)]));
        assert_eq!(kinds(&lives), []);
    }

    #[test]
    fn a_record_of_an_earlier_life_must_not_come_back() {
        let mut lives = lives();
        // A broker that does not know the new life yet may still serve the old one.
        lives.readings.push(reading(8, 21, &[(23, 0, 10), (24, 1, 11)]));
        assert_eq!(kinds(&lives), []);
        lives.readings.push(reading(9, 21, &[(23, 0, 10), (24, 1, 21)]));
        assert!(kinds(&lives).contains(&Kind::Phantom));
        lives.readings.clear();
        lives.drains[0].records[0].1 = Value(10);
        assert!(kinds(&lives).contains(&Kind::Phantom));
    }

    #[test]
    fn acknowledged_records_of_the_last_life_must_exist() {
        let mut lives = lives();
        lives.drains[0].records.pop();
        assert_eq!(kinds(&lives), [Kind::Unseen]);
        // A send during a deletion has an unknown result.
        lives.sends[4].invoked = at(9);
        assert_eq!(kinds(&lives), []);
        // Unless the client knows the new topic, even if some brokers do not know it yet.
        lives.known.insert(Value(21), TopicId([1; 16]));
        assert_eq!(kinds(&lives), [Kind::Unseen]);
        lives.known.insert(Value(21), TopicId([0; 16]));
        assert_eq!(kinds(&lives), []);
    }

    #[test]
    fn a_reader_that_stays_must_not_skip_the_start() {
        let mut lives = lives();
        lives.readings.push(reading(9, 1, &[(3, 0, 10), (23, 1, 21)]));
        assert_eq!(kinds(&lives), [Kind::PollSkip]);
        assert_eq!(lives.check(false), []);
    }
}
