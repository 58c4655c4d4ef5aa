//! Tests of the ledger. A model plays the group, the reader and the application.

use super::jobs::JobNumber;
use super::ledger::{Commit, Ledger, Mode};
use super::partition::{Commits, Read};
use super::{Batching, HandlerError, PartitionChange, ProcessorConfig, ProcessorError, Work};
use crate::ConsumerRecord;
use crate::testing::make_record;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use thalweg_types::group::{MemberEpoch, Partitions, Position};
use thalweg_types::{Offset, PartitionId, TopicId, TopicIdPartition, TopicPartition};

/// The end offset of each partition.
const END: i64 = 60;
const PARTITIONS: i32 = 3;

fn record(partition: i32, offset: i64) -> ConsumerRecord {
    ConsumerRecord { partition: PartitionId(partition), offset: Offset(offset), ..make_record(vec![0; 900]) }
}

fn at(partition: i32) -> TopicPartition {
    record(partition, 0).at()
}

/// Every fifth offset has a marker instead of a record, including the last one.
fn has_record(offset: i64) -> bool {
    offset % 5 != 4
}

/// A ledger, and the world around it. Each step checks the guarantees.
struct Model {
    ledger: Ledger,
    now: Duration,
    /// The partitions that the group has assigned to the member, and whether it wants them back.
    owned: BTreeMap<i32, bool>,
    /// The partitions that the application was told to have.
    announced: BTreeSet<TopicPartition>,
    reading: BTreeMap<i32, i64>,
    running: Vec<(JobNumber, Work)>,
    letters: Vec<(JobNumber, ConsumerRecord)>,
    committed: BTreeMap<i32, i64>,
    /// How often each record was finished.
    finished: BTreeMap<(i32, i64), u32>,
}

impl Model {
    fn new(config: ProcessorConfig, mode: Mode) -> Model {
        let mut ledger = Ledger::new(config);
        ledger.mode = mode;
        ledger.buffer_bytes = 12_000;
        Model {
            ledger,
            now: Duration::ZERO,
            owned: BTreeMap::new(),
            announced: BTreeSet::new(),
            reading: BTreeMap::new(),
            running: Vec::new(),
            letters: Vec::new(),
            committed: BTreeMap::new(),
            finished: BTreeMap::new(),
        }
    }

    /// A member that has the first two partitions, and handles single records.
    fn started(config: ProcessorConfig, commits: Commits) -> Model {
        let mut model =
            Model::new(config, Mode { batching: Batching::SINGLE, commits, reports_changes: false });
        model.assign(0);
        model.assign(1);
        model.obey();
        model.obey();
        model
    }

    fn assign(&mut self, partition: i32) {
        if let Entry::Vacant(free) = self.owned.entry(partition) {
            free.insert(false);
            self.ledger.assign(vec![(at(partition), TopicId::default(), MemberEpoch(1))]);
        }
    }

    fn revoke(&mut self, partition: i32) {
        if let Some(is_revoked @ false) = self.owned.get_mut(&partition) {
            *is_revoked = true;
            let id = TopicIdPartition { topic: TopicId::default(), partition: PartitionId(partition) };
            self.ledger.revoke(Partitions::from([id]), vec![at(partition)]);
        }
    }

    fn lose(&mut self) {
        self.ledger.lose(&Vec::from_iter(std::mem::take(&mut self.owned).into_keys().map(at)));
    }

    /// Carries out the orders.
    fn obey(&mut self) {
        let orders = self.ledger.orders(self.now);
        for (at, read) in orders.reads {
            let partition = at.partition.get();
            self.reading.remove(&partition);
            match read {
                Read::Nothing => {}
                Read::FindStart(_) => {
                    let committed = self.committed.get(&partition).copied();
                    self.ledger.start(&at, Position::at(Offset(committed.unwrap_or(0))), committed.is_some());
                }
                Read::From(_, position) => drop(self.reading.insert(partition, position.offset.get())),
            }
        }
        self.letters.extend(orders.letters.into_iter().map(|letter| (letter.job, letter.record)));
        for id in orders.given_back.into_iter().flatten() {
            assert_eq!(self.owned.remove(&id.partition.get()), Some(true));
            assert!(!self.busy_partitions().contains(&id.partition), "a running job is given back");
        }
    }

    /// The reader delivers up to this many offsets, if the buffer has room.
    fn fetch(&mut self, partition: i32, count: usize) {
        for _ in 0..count {
            let Some(next) = self.reading.get_mut(&partition).filter(|next| **next < END) else { return };
            if !self.ledger.outlook(self.now).has_room {
                return;
            }
            let offset = std::mem::replace(next, *next + 1);
            self.ledger.receive(&at(partition), |one| match has_record(offset) {
                true => one.push(record(partition, offset)),
                false => one.skip_to(Offset(offset + 1), None),
            });
        }
    }

    fn busy_partitions(&self) -> BTreeSet<PartitionId> {
        self.running.iter().flat_map(|(_, work)| partitions_of(work)).collect()
    }

    /// The application takes work. Returns the offsets of its records.
    fn take(&mut self) -> Option<Vec<i64>> {
        self.ledger.watch_batch(self.now);
        let has_work = self.ledger.has_work(self.now);
        let (job, work) = self.ledger.take(self.now)?;
        assert!(has_work, "nobody would have been woken");
        assert!(self.busy_partitions().is_disjoint(&partitions_of(&work)), "two jobs have one partition");
        let mut offsets = Vec::new();
        match &work {
            Work::Change(PartitionChange::Assigned(all)) => {
                assert!(all.iter().all(|at| self.announced.insert(at.clone())));
            }
            Work::Change(PartitionChange::Revoked(all)) => {
                assert!(all.iter().all(|at| self.announced.remove(at)))
            }
            Work::Records(records) => {
                assert!(records.len() <= self.ledger.mode.batching.max_records);
                for record in records {
                    assert!(self.owned.contains_key(&record.partition.get()));
                    assert_eq!(self.announced.contains(&record.at()), self.ledger.mode.reports_changes);
                    offsets.push(record.offset.get());
                }
            }
        }
        self.running.push((job, work));
        assert!(self.running.len() <= self.ledger.config.concurrency);
        Some(offsets)
    }

    /// The application ends a running attempt.
    fn finish(&mut self, index: usize, outcome: Result<(), HandlerError>) {
        let (job, work) = self.running.remove(index);
        match work {
            Work::Change(_) => self.ledger.finish(job, Ok(()), self.now),
            Work::Records(records) if self.ledger.mode.commits == Commits::Transactional => {
                // A transaction has time for two records.
                let handled = &records[..records.len().min(2)];
                self.ledger.shorten(job, handled.len());
                match self.ledger.begin_commit_of(job) {
                    Ok(commit) if outcome.is_ok() => {
                        self.note_finished(handled);
                        self.store(&commit);
                    }
                    _ => self.ledger.shorten(job, 0),
                }
                self.ledger.finish(job, Ok(()), self.now);
            }
            Work::Records(records) => {
                if outcome.is_ok() {
                    self.note_finished(&records);
                }
                self.ledger.finish(job, outcome, self.now);
            }
        }
    }

    fn write_letters(&mut self) {
        for (job, record) in std::mem::take(&mut self.letters) {
            self.note_finished(&[record]);
            self.ledger.complete(job);
        }
    }

    fn note_finished(&mut self, records: &[ConsumerRecord]) {
        for record in records {
            self.check_finished_below(record.partition.get(), record.offset.get());
            *self.finished.entry((record.partition.get(), record.offset.get())).or_default() += 1;
        }
    }

    fn check_finished_below(&self, partition: i32, end: i64) {
        let is_open =
            |offset: &i64| has_record(*offset) && !self.finished.contains_key(&(partition, *offset));
        assert_eq!((0..end).find(is_open), None, "a record of partition {partition} before {end} is skipped");
    }

    /// Commits, and returns the offset of the first partition.
    fn commit(&mut self) -> Option<i64> {
        let commit = self.ledger.begin_commit();
        self.store(&commit);
        self.committed.get(&0).copied()
    }

    fn store(&mut self, commit: &Commit) {
        for (at, offset) in &commit.offsets {
            assert!(self.owned.contains_key(&at.partition.get()));
            self.check_finished_below(at.partition.get(), offset.what.offset.get());
            self.committed.insert(at.partition.get(), offset.what.offset.get());
        }
        self.ledger.end_commit(commit);
    }

    fn random_step(&mut self, random: &mut StdRng, may_lose: bool) {
        let partition = random.random_range(0..PARTITIONS);
        match random.random_range(0..100) {
            0..8 => self.assign(partition),
            8 => self.revoke(partition),
            9 if may_lose => self.lose(),
            10..25 => self.obey(),
            25..45 => self.fetch(partition, random.random_range(1..12)),
            45..70 => drop(self.take()),
            70..88 if !self.running.is_empty() => {
                let outcome = match random.random_range(0..10) {
                    0 => Err(HandlerError::permanent("")),
                    1..3 => Err(HandlerError::failed("")),
                    _ => Ok(()),
                };
                self.finish(random.random_range(0..self.running.len()), outcome);
            }
            88..91 => self.write_letters(),
            91..93 => drop(self.commit()),
            // A commit without an answer.
            93 => drop(self.ledger.begin_commit()),
            _ => self.now += Duration::from_millis(150),
        }
        self.ledger.watch_batch(self.now);
        let bytes = self.ledger.partitions.values().map(|partition| partition.bytes()).sum::<usize>();
        assert_eq!(self.ledger.bytes, bytes);
    }

    /// Runs without faults until nothing is left to do.
    fn settle(&mut self) {
        for _ in 0..2 * END * i64::from(PARTITIONS) {
            self.now += Duration::from_secs(1);
            self.obey();
            for partition in 0..PARTITIONS {
                self.assign(partition);
                self.fetch(partition, 3);
            }
            self.take();
            while !self.running.is_empty() {
                self.finish(0, Ok(()));
            }
            self.write_letters();
            self.commit();
        }
    }
}

fn partitions_of(work: &Work) -> BTreeSet<PartitionId> {
    match work {
        Work::Records(records) => records.iter().map(|record| record.partition).collect(),
        Work::Change(change) => change.partitions().iter().map(|at| at.partition).collect(),
    }
}

fn config() -> ProcessorConfig {
    ProcessorConfig::new("g", ["test"])
}

#[test]
fn random_runs_keep_the_order_and_commit_only_finished_records() {
    for seed in 0..150 {
        println!("seed {seed}");
        let mut random = StdRng::seed_from_u64(seed);
        let commits = if seed % 3 == 0 { Commits::Transactional } else { Commits::Automatic };
        let batching = Batching::default().max_records(if random.random() { 1 } else { 7 });
        let config = config().concurrency(random.random_range(1..4)).dead_letter("dead");
        let mut model = Model::new(config, Mode { batching, commits, reports_changes: random.random() });
        let may_lose = random.random();
        for _ in 0..600 {
            model.random_step(&mut random, may_lose);
        }
        let stops_early = seed % 5 == 0;
        if stops_early {
            model.ledger.stop();
        }
        model.settle();
        if !may_lose || commits == Commits::Transactional {
            assert!(model.finished.values().all(|count| *count == 1), "a record is repeated");
        }
        if stops_early {
            assert!(model.ledger.outlook(model.now).is_drained && model.announced.is_empty());
        } else {
            assert_eq!(Vec::from_iter(model.committed.into_values()), [END; PARTITIONS as usize]);
        }
    }
}

#[test]
fn without_a_dead_letter_topic_the_processor_stops_at_a_record_that_fails() {
    let mut model = Model::started(config(), Commits::Automatic);
    model.fetch(0, 3);
    model.take();
    model.finish(0, Ok(()));
    for pause in [200, 400, 0] {
        assert_eq!(model.take(), Some(vec![1]));
        model.finish(0, Err(HandlerError::failed("")));
        assert_eq!(model.take(), None);
        model.now += Duration::from_millis(pause);
    }
    assert!(matches!(model.ledger.failure, Some(ProcessorError::HandlerFailed { offset: Offset(1), .. })));
    assert_eq!(model.commit(), Some(1));
}

#[test]
fn a_seek_counts_only_if_its_job_finishes() {
    for (outcome, expected) in [(Ok(()), 50), (Err(HandlerError::permanent("")), 0)] {
        let mut model = Model::started(config(), Commits::Automatic);
        model.fetch(0, 3);
        model.take();
        assert!(model.ledger.seek(&at(0), Offset(50)));
        // This record was on its way.
        model.fetch(0, 1);
        assert_eq!(model.commit(), Some(0));
        model.finish(0, outcome);
        assert_eq!(model.take(), None);
        model.finished.extend((0..50).map(|offset| ((0, offset), 1)));
        assert_eq!(model.commit(), Some(expected));
    }
}

#[test]
fn the_seek_of_a_failed_attempt_is_undone() {
    for error in [HandlerError::failed(""), HandlerError::permanent("")] {
        for max_records in [1, 2] {
            let mut model = Model::started(config().dead_letter("dead"), Commits::Automatic);
            model.ledger.mode.batching.max_records = max_records;
            model.fetch(0, 4);
            model.take();
            for offset in [40, 50] {
                assert!(model.ledger.seek(&at(0), Offset(offset)));
            }
            model.obey();
            model.fetch(0, 2);
            model.finish(0, Err(error.clone()));
            // The model checks that no record is skipped.
            model.settle();
            assert_eq!(model.commit(), Some(END));
            assert!(model.finished.values().all(|count| *count == 1), "a record is repeated");
        }
    }
}

#[test]
fn a_commit_reports_a_running_job_whose_partition_was_lost_and_assigned_again() {
    let mut model = Model::started(config(), Commits::Automatic);
    model.fetch(0, 1);
    model.take();
    model.lose();
    model.assign(0);
    assert!(!model.ledger.mark(&[record(0, 0)]));
    assert!(!model.ledger.mark_all());
}

#[test]
fn a_commit_reports_the_uncommitted_records_of_an_idle_partition_that_has_gone() {
    let ways: [fn(&mut Model); 2] = [Model::lose, |model| model.revoke(0)];
    for go in ways {
        for is_committed in [false, true] {
            let mut model = Model::started(config(), Commits::Manual);
            model.fetch(0, 2);
            model.take();
            model.finish(0, Ok(()));
            if is_committed {
                assert!(model.ledger.mark_all());
            }
            model.commit();
            go(&mut model);
            model.obey();
            assert!(!model.ledger.partitions.contains_key(&at(0)));
            assert_eq!(model.ledger.mark_all(), is_committed);
            assert!(model.ledger.mark_all());
        }
    }
}

#[test]
fn a_commit_reports_records_that_the_group_has_refused_in_the_background() {
    let mut model = Model::started(config(), Commits::Automatic);
    model.fetch(0, 1);
    model.take();
    model.finish(0, Ok(()));
    let mut commit = model.ledger.begin_commit();
    commit.lost.insert(at(0));
    model.ledger.end_commit(&commit);
    assert!(!model.ledger.mark(&[record(0, 0)]));
    assert!(!model.ledger.mark_all());
}

#[test]
fn work_that_nobody_takes_ends_the_processor() {
    fn fails_within(model: &mut Model, seconds: u32) -> bool {
        for _ in 0..seconds {
            model.ledger.watch_batch(model.now);
            model.ledger.age_untaken_work(Duration::from_secs(1), model.now);
        }
        matches!(model.ledger.failure, Some(ProcessorError::JobTimedOut { .. }))
    }
    for is_notice in [false, true] {
        let mut model = Model::started(config().job_timeout(Duration::from_secs(2)), Commits::Automatic);
        assert!(!fails_within(&mut model, 10));
        model.fetch(0, 1);
        assert!(!fails_within(&mut model, 3));
        model.take();
        model.finish(0, Ok(()));
        if is_notice {
            model.ledger.mode.reports_changes = true;
            model.assign(2);
        } else {
            model.fetch(0, 1);
        }
        assert!(!fails_within(&mut model, 3));
        assert!(fails_within(&mut model, 1));
        assert!(model.ledger.outlook(model.now).is_drained);
        assert_eq!(model.commit(), Some(1));
    }
}

#[test]
fn a_manual_commit_includes_markers_but_no_other_record() {
    let mut model = Model::started(config(), Commits::Manual);
    model.fetch(0, 4);
    while model.take().is_some() {
        model.finish(0, Ok(()));
    }
    assert_eq!(model.commit(), Some(0));
    for (offset, is_accepted, expected) in [(1, true, 2), (0, true, 2), (5, false, 2), (3, true, 4)] {
        assert_eq!(model.ledger.mark(&[record(0, offset)]), is_accepted);
        assert_eq!(model.commit(), Some(expected));
    }
    model.fetch(0, 2);
    assert_eq!(model.commit(), Some(5));
}

#[test]
fn a_slow_partition_is_paused_only_if_a_handler_is_free() {
    for concurrency in [1, 2] {
        let mut model = Model::started(config().concurrency(concurrency), Commits::Automatic);
        model.fetch(0, 1);
        model.take();
        model.fetch(0, 50);
        model.obey();
        assert_eq!(model.reading.contains_key(&0), concurrency == 1);
        model.fetch(1, 1);
        assert_eq!(model.take().is_some(), concurrency == 2);
    }
}

#[test]
fn a_job_that_hangs_is_not_committed() {
    let mut model = Model::started(config().job_timeout(Duration::from_secs(2)), Commits::Automatic);
    model.fetch(0, 2);
    model.take();
    for is_drained in [false, false, false, true] {
        model.ledger.age_jobs(Duration::from_secs(1));
        assert_eq!(model.ledger.outlook(model.now).is_drained, is_drained);
    }
    assert!(matches!(model.ledger.failure, Some(ProcessorError::JobTimedOut { .. })));
    model.finish(0, Ok(()));
    assert_eq!(model.commit(), Some(0));
}
