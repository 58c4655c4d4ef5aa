//! Random transactions of several producers, with crashes, truncations, deletions and compaction. What a
//! reader of committed records gets is compared with a simple model.

use crate::compacted::{clean, compact, keyed, row};
use crate::harness::{EPOCH, NOW, flush, read_from, small, stamp};
use crate::transacted::{Server, committed, marker};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use thalweg_log::{Log, LogConfig, LogMode, ReadBound};
use thalweg_types::batch::{BatchIter, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_types::transaction::Outcome;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};

const HOUR: i64 = 3_600_000;
const PRODUCERS: u8 = 4;

#[derive(Debug, Clone)]
enum Op {
    /// Records with these keys, in a transaction of the producer. Without a producer: in no transaction.
    Write {
        producer: Option<u8>,
        keys: Vec<u8>,
        size: u16,
    },
    End {
        producer: u8,
        commit: bool,
    },
    /// A batch of the producer's previous transaction arrives now.
    Late {
        producer: u8,
    },
    Commit,
    RaiseHighWatermark {
        by: u8,
    },
    Clean,
    Pass {
        hours: u8,
    },
    DeleteRecords {
        back: u8,
    },
    Truncate {
        back: u8,
    },
    Housekeeping,
    Restart {
        clean: bool,
    },
}

fn op() -> impl Strategy<Value = Op> {
    let producer = prop::option::weighted(0.85, 0..PRODUCERS);
    let keys = prop::collection::vec(0u8..8, 1..4);
    prop_oneof![
        14 => (producer, keys, 1u16..200).prop_map(|(producer, keys, size)| Op::Write { producer, keys, size }),
        10 => (0..PRODUCERS, any::<bool>()).prop_map(|(producer, commit)| Op::End { producer, commit }),
        1 => (0..PRODUCERS).prop_map(|producer| Op::Late { producer }),
        4 => Just(Op::Commit),
        2 => any::<u8>().prop_map(|by| Op::RaiseHighWatermark { by }),
        2 => Just(Op::Clean),
        1 => (1u8..20).prop_map(|hours| Op::Pass { hours }),
        1 => (0u8..20).prop_map(|back| Op::DeleteRecords { back }),
        2 => (0u8..12).prop_map(|back| Op::Truncate { back }),
        1 => Just(Op::Housekeeping),
        2 => any::<bool>().prop_map(|clean| Op::Restart { clean }),
    ]
}

/// Something in the log, with the offset after it.
#[derive(Debug, Clone)]
enum Event {
    Records { producer: Option<(u8, i16)>, keys: Vec<u8>, end: i64 },
    Marker { producer: u8, epoch: i16, outcome: Outcome },
}

/// What the log says of a producer.
#[derive(Debug, Clone, Copy, Default)]
struct Producer {
    epoch: i16,
    next_sequence: i32,
    open_since: Option<i64>,
}

/// The whole history of the log, by offset.
#[derive(Debug, Default)]
struct Model {
    events: BTreeMap<i64, Event>,
}

impl Model {
    fn producer(&self, id: u8) -> Producer {
        let mut found = Producer::default();
        for (offset, event) in &self.events {
            match event {
                Event::Records { producer: Some((of, epoch)), keys, .. } if *of == id => {
                    let is_new = found.epoch != *epoch;
                    let before = if is_new { 0 } else { found.next_sequence };
                    let open_since = found.open_since.or(Some(*offset));
                    found = Producer { epoch: *epoch, next_sequence: before + keys.len() as i32, open_since };
                }
                Event::Marker { producer: of, epoch, .. } if *of == id => {
                    found = Producer { epoch: *epoch, ..Producer::default() };
                }
                _ => {}
            }
        }
        found
    }

    /// The first offset of the oldest transaction without a marker below `decided`. With `commits_count`
    /// commit markers count wherever they are. Ignores records below `from`.
    fn first_undecided(&self, from: i64, decided: i64, commits_count: bool) -> Option<i64> {
        let mut open = BTreeMap::new();
        for (offset, event) in self.events.range(from..) {
            match event {
                Event::Records { producer: Some(producer), .. } => {
                    open.entry(*producer).or_insert(*offset);
                }
                Event::Marker { producer, epoch, outcome }
                    if *offset < decided || (commits_count && *outcome == Outcome::Commit) =>
                {
                    open.remove(&(*producer, epoch - 1));
                }
                _ => {}
            }
        }
        open.into_values().min()
    }

    /// The largest offset up to `to` at which a batch ends.
    fn batch_end(&self, to: i64) -> i64 {
        let mut ends = self.events.iter().rev().map(|(offset, event)| match event {
            Event::Records { end, .. } => *end,
            Event::Marker { .. } => offset + 1,
        });
        ends.find(|end| *end <= to).unwrap_or(0)
    }

    /// The records that count, by offset, with their keys.
    fn committed(&self) -> BTreeMap<i64, u8> {
        let committed: BTreeSet<(u8, i16)> = self
            .events
            .values()
            .filter_map(|event| match event {
                Event::Marker { producer, epoch, outcome: Outcome::Commit } => Some((*producer, epoch - 1)),
                _ => None,
            })
            .collect();
        let mut found = BTreeMap::new();
        for (offset, event) in &self.events {
            if let Event::Records { producer, keys, .. } = event
                && producer.is_none_or(|producer| committed.contains(&producer))
            {
                found.extend((*offset..).zip(keys.iter().copied()));
            }
        }
        found
    }

    /// Removes everything from the offset `end` on. The batch that contains it goes as a whole.
    fn truncate(&mut self, end: i64) {
        self.events.retain(|offset, event| match event {
            Event::Records { end: after, .. } => *after <= end,
            Event::Marker { .. } => *offset < end,
        });
    }
}

struct Machine {
    server: Option<Server>,
    model: Model,
    now: Timestamp,
    /// Records below this offset are never truncated.
    committed: Offset,
    /// The leader epoch of the next append.
    epoch: LeaderEpoch,
    /// Whether the log was closed or truncated. Then committed transactions may count as decided before the
    /// high watermark passes their markers.
    was_reloaded: bool,
}

impl Machine {
    fn new(config: LogConfig) -> Machine {
        Machine {
            server: Some(Server::new(config)),
            model: Model::default(),
            now: NOW,
            committed: Offset::ZERO,
            epoch: EPOCH,
            was_reloaded: false,
        }
    }

    fn server(&self) -> &Server {
        self.server.as_ref().unwrap()
    }

    fn write(&mut self, producer: Option<u8>, keys: &[u8], size: u16) {
        let log = &self.server().log;
        let known = producer.map(|id| (id, self.model.producer(id)));
        let value = "v".repeat(size.into());
        let rows: Vec<_> = keys.iter().map(|key| row(&format!("k{key}"), Some(&value))).collect();
        let stamp = match known {
            Some((id, Producer { epoch, next_sequence, .. })) => {
                ProducerStamp { transactional: true, ..stamp(id.into(), epoch, next_sequence) }
            }
            None => ProducerStamp::NONE,
        };
        let batch = keyed(&rows, self.now, Compression::None, stamp);
        let appended = log.append_as_leader(&batch, self.epoch, self.now).unwrap();
        assert!(!appended.duplicate);
        let producer = known.map(|(id, known)| (id, known.epoch));
        let end = appended.last_offset.get() + 1;
        self.model
            .events
            .insert(appended.base_offset.get(), Event::Records { producer, keys: keys.to_vec(), end });
    }

    fn end(&mut self, id: u8, outcome: Outcome) {
        let known = self.model.producer(id);
        let marker = marker(id.into(), known.epoch, outcome);
        let appended = self.server().log.append_marker(&marker, self.epoch, self.now).unwrap();
        let event = Event::Marker { producer: id, epoch: known.epoch + 1, outcome };
        self.model.events.insert(appended.last_offset.get(), event);
    }

    /// A late batch never gets into the log.
    fn late(&self, id: u8) {
        let known = self.model.producer(id);
        if known.epoch == 0 {
            return;
        }
        let stamp = ProducerStamp { transactional: true, ..stamp(id.into(), known.epoch - 1, 0) };
        let batch = keyed(&[row("late", Some("v"))], self.now, Compression::None, stamp);
        let refused = self.server().log.append_as_leader(&batch, self.epoch, self.now).unwrap_err();
        assert_eq!(refused.code(), ErrorCode::InvalidProducerEpoch);
    }

    fn commit(&mut self) {
        let server = self.server();
        flush(&server.manager, &server.log);
        server.log.set_high_watermark(server.log.flushed_offset());
        self.committed = self.committed.max(server.log.high_watermark());
    }

    fn truncated(&mut self) {
        let end = self.server().log.log_end_offset();
        self.model.truncate(end.get());
        self.was_reloaded = true;
    }

    fn run(&mut self, op: &Op) {
        match op {
            Op::Write { producer, keys, size } => self.write(*producer, keys, *size),
            Op::End { producer, commit } => {
                self.end(*producer, if *commit { Outcome::Commit } else { Outcome::Abort });
            }
            Op::Late { producer } => self.late(*producer),
            Op::Commit => self.commit(),
            Op::RaiseHighWatermark { by } => {
                let log = &self.server().log;
                let to = log.high_watermark().advance((*by % 8).into()).min(log.flushed_offset());
                log.set_high_watermark(Offset(self.model.batch_end(to.get())));
                self.committed = self.committed.max(log.high_watermark());
            }
            Op::Clean => drop(clean(&self.server().manager, self.now, 1 << 16)),
            Op::Pass { hours } => self.now = self.now.saturating_add_millis(i64::from(*hours) * HOUR),
            Op::DeleteRecords { back } => {
                let log = &self.server().log;
                let to = log.high_watermark().get() - i64::from(*back);
                log.delete_records(Offset(to.max(0))).unwrap();
            }
            Op::Truncate { back } => {
                let log = Arc::clone(&self.server().log);
                let to = (log.log_end_offset().get() - i64::from(*back)).max(self.committed.get());
                self.epoch = LeaderEpoch(self.epoch.get() + 1);
                log.begin_epoch(self.epoch, LogMode::Following).unwrap();
                log.truncate_to(Offset(to), self.epoch).unwrap();
                self.epoch = LeaderEpoch(self.epoch.get() + 1);
                log.begin_epoch(self.epoch, LogMode::Leading).unwrap();
                self.truncated();
            }
            Op::Housekeeping => self.server().manager.housekeeping(self.now),
            Op::Restart { clean } => {
                self.server = self.server.take().map(|server| server.restart(*clean));
                self.truncated();
            }
        }
    }

    fn check(&self) {
        let log = &self.server().log;
        let (start, high_watermark) = (log.log_start_offset().get(), log.high_watermark().get());
        let stable = log.last_stable_offset().get();
        let expected = |decided, commits_count| {
            let first = self.model.first_undecided(0, decided, commits_count).unwrap_or(i64::MAX);
            first.max(start).min(high_watermark)
        };
        let least = expected(high_watermark, false);
        if self.was_reloaded {
            // The high watermark may be lower than before a crash. Compaction may already have removed an
            // aborted transaction whose marker it had passed.
            let decided = if log.config().cleanup_compact { self.committed.get() } else { high_watermark };
            assert!((least..=expected(decided, true)).contains(&stable), "{stable}, not from {least} on");
        } else {
            assert_eq!(stable, least);
        }
        for id in 0..PRODUCERS {
            let Producer { epoch, open_since, .. } = self.model.producer(id);
            let is_open = log.has_open_transaction(ProducerId(id.into()), ProducerEpoch(epoch));
            assert_eq!(is_open, open_since.is_some(), "producer {id}");
        }
        self.check_records(log, stable);
    }

    /// A reader gets all committed records, except those that compaction has removed, and no others.
    fn check_records(&self, log: &Log, stable: i64) {
        let start = log.log_start_offset().get();
        let found = visible(log);
        let committed = self.model.committed();
        let expected: BTreeMap<_, _> = committed.range(start..stable.max(start)).collect();
        for offset in &found {
            assert!(expected.contains_key(offset), "{offset} does not count");
        }
        let cleaned = log.cleaned_offset().map_or(0, Offset::get);
        // A compacted record was replaced by a later one that counts. After a restart, the high watermark may
        // be lower than before.
        let mut last = BTreeMap::new();
        for (offset, key) in committed.range(..self.committed.get().max(stable)) {
            last.insert(key, *offset);
        }
        for (offset, key) in expected {
            let is_replaced = *offset < cleaned && last[key] > *offset;
            // After a crash the stored cleaned offset may be lower than the end of the swapped segments.
            let may_be_gone =
                is_replaced || (self.was_reloaded && log.config().cleanup_compact && last[key] > *offset);
            assert!(found.contains(offset) || may_be_gone, "{offset} is missing");
        }
    }

    /// A replica that copies the log now comes to the same result, although compaction may have removed
    /// markers.
    fn check_follower(&mut self) {
        self.commit();
        let server = self.server();
        let follower = Server::new(server.config.clone());
        follower.log.begin_epoch(self.epoch, LogMode::Following).unwrap();
        let start = server.log.log_start_offset();
        let bytes = read_from(&server.log, start, ReadBound::LogEnd);
        let first = BatchIter::new(&bytes).next().map_or(start, |batch| batch.unwrap().header.base_offset);
        follower.log.truncate_fully_and_start_at(first, self.epoch).unwrap();
        follower.log.append_as_follower(&bytes, self.epoch, NOW).unwrap();
        follower.commit();
        follower.log.delete_records(start).unwrap();
        // The follower does not know a transaction whose records were all deleted.
        let open = self.model.first_undecided(first.get(), i64::MAX, true).unwrap_or(i64::MAX);
        let end = follower.log.log_end_offset();
        assert_eq!(follower.log.last_stable_offset().get(), open.min(end.get()).max(start.get()));
        let mut found = visible(&follower.log);
        found.retain(|offset| *offset < server.log.last_stable_offset().get());
        assert_eq!(found, visible(&server.log));
    }
}

/// The offsets of the records that a reader of committed records gets.
fn visible(log: &Log) -> BTreeSet<i64> {
    committed(log).into_iter().collect()
}

fn run(config: LogConfig, ops: &[Op]) {
    let mut machine = Machine::new(config);
    for op in ops {
        machine.run(op);
        machine.check();
    }
    machine.check_follower();
    // Every transaction can still be ended, and then nothing holds readers back.
    for id in 0..PRODUCERS {
        machine.end(id, Outcome::Commit);
    }
    machine.commit();
    machine.check();
    let log = &machine.server().log;
    assert_eq!(log.last_stable_offset(), log.log_end_offset());
}

#[test]
fn an_aborted_transaction_that_compaction_has_removed_stays_invisible_after_a_crash() {
    let write = |producer, records, size| Op::Write { producer, keys: vec![0; records], size };
    let ops = [
        write(None, 1, 1),
        write(None, 1, 1),
        write(None, 3, 48),
        write(Some(0), 2, 117),
        Op::Commit,
        write(None, 1, 7),
        // This stores a high watermark that is below the marker.
        Op::Housekeeping,
        Op::End { producer: 0, commit: false },
        write(None, 3, 187),
        Op::Commit,
        Op::Clean,
        Op::Restart { clean: false },
    ];
    run(compacted(), &ops);
}

#[test]
fn a_record_replaces_no_other_while_its_marker_can_be_truncated() {
    let write = |producer, keys: &[u8], size| Op::Write { producer, keys: keys.to_vec(), size };
    let ops = [
        write(None, &[0, 0], 185),
        write(None, &[0], 7),
        write(None, &[0, 0], 50),
        write(None, &[0], 1),
        Op::End { producer: 0, commit: false },
        Op::Commit,
        write(Some(1), &[0], 102),
        write(Some(0), &[0, 0], 193),
        write(None, &[1, 1, 1], 1),
        Op::End { producer: 1, commit: true },
        Op::Restart { clean: true },
        Op::RaiseHighWatermark { by: 1 },
        Op::Clean,
        Op::Truncate { back: 1 },
    ];
    run(compacted(), &ops);
}

fn compacted() -> LogConfig {
    LogConfig { delete_retention_ms: 10 * HOUR, producer_id_expiration_ms: 100_000 * HOUR, ..compact() }
}

fn cases(cases: u32) -> ProptestConfig {
    ProptestConfig { cases, max_shrink_iters: 500, failure_persistence: None, ..ProptestConfig::default() }
}

proptest! {
    #![proptest_config(cases(100))]
    #[test]
    fn readers_of_committed_records_get_what_the_model_says(ops in prop::collection::vec(op(), 1..80)) {
        run(LogConfig { producer_id_expiration_ms: 100_000 * HOUR, ..small() }, &ops);
    }
}

proptest! {
    #![proptest_config(cases(100))]
    #[test]
    #[ignore = "slow"]
    fn readers_of_a_compacted_log_get_what_the_model_says(ops in prop::collection::vec(op(), 1..100)) {
        run(compacted(), &ops);
    }
}
