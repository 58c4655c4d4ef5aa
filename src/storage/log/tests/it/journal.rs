//! Tests of the commit journal with several logs. The power fails at every call that changes the disk.
//! Afterwards each log has all records that were reported as stable, and no records of other logs or older
//! topics.

use crate::harness::{EPOCH, NOW, manager_config, plain, read_from, small, stored, tp};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use thalweg_log::storage::{OpenMode, Storage};
use thalweg_log::{Log, LogManager, ReadBound};
use thalweg_sim_disk::SimStorage;
use thalweg_types::batch::BatchIter;
use thalweg_types::{Offset, TopicId};

const DIR: &str = "/data";
const LOGS: usize = 5;
const STEPS: usize = 40;

/// The batches that one log may have, and those that it must have.
#[derive(Default)]
struct Promise {
    written: BTreeMap<Offset, Vec<Vec<u8>>>,
    stable: Offset,
    /// How often the partition was deleted. Each time another topic gets its name.
    life: u8,
    /// The power failed during a deletion. The log may belong to this topic or to the next one.
    is_doubtful: bool,
}

struct Machine {
    sim: SimStorage,
    manager: Option<LogManager>,
    promises: Vec<Promise>,
}

fn id(life: u8) -> Option<TopicId> {
    Some(TopicId([life + 1; 16]))
}

impl Machine {
    fn new(seed: u64) -> Machine {
        let promises = (0..LOGS).map(|_| Promise::default()).collect();
        Machine { sim: SimStorage::new(seed), manager: None, promises }
    }

    fn open(&mut self) -> Option<()> {
        self.manager = None;
        let storage: Arc<dyn Storage> = Arc::new(self.sim.clone());
        let config = manager_config(&[PathBuf::from(DIR)]);
        self.manager = Some(LogManager::open(storage, config, NOW, &|_| small()).ok()?);
        (0..LOGS).try_for_each(|i| self.log(i).map(drop))
    }

    /// Reopens the manager without creating missing logs.
    fn reopen(&mut self) {
        let storage: Arc<dyn Storage> = Arc::new(self.sim.clone());
        let config = manager_config(&[PathBuf::from(DIR)]);
        self.manager = LogManager::open(storage, config, NOW, &|_| small()).ok();
    }

    fn log(&self, i: usize) -> Option<Arc<Log>> {
        let manager = self.manager.as_ref()?;
        manager.get_or_create(&tp("t", i as i32), id(self.promises[i].life), small(), NOW).ok()
    }

    fn append(&mut self, i: usize, size: usize, mark: i64) -> Option<()> {
        let log = self.log(i)?;
        let batch = plain(mark, size);
        let base = log.log_end_offset();
        self.promises[i].written.entry(base).or_default().push(stored(&batch, base, EPOCH));
        log.append_as_leader(&batch, EPOCH, NOW).ok().map(drop)
    }

    fn commit(&mut self) -> Option<()> {
        self.manager.as_ref()?.run_committers();
        for i in 0..LOGS {
            let flushed = self.log(i)?.flushed_offset();
            self.promises[i].stable = self.promises[i].stable.max(flushed);
        }
        (!self.sim.is_off()).then_some(())
    }

    /// Returns `None` after a power failure.
    fn run(&mut self, seed: u64) -> Option<()> {
        self.open()?;
        for step in 0..STEPS {
            let dice = (seed.wrapping_mul(0x9e37_79b9_7f4a_7c15)
                ^ (step as u64).wrapping_mul(0xbf58_476d_1ce4_e5b9))
                >> 20;
            let i = (dice % LOGS as u64) as usize;
            match dice / 8 % 12 {
                0..=6 => {
                    for i in 0..LOGS {
                        // Some appends are too large for the current segment, or are left out.
                        let size = if i as u64 == dice / 128 % 9 { 900 } else { 40 };
                        if i as u64 != dice / 2048 % 9 {
                            self.append(i, size, step as i64)?;
                        }
                    }
                    self.commit()?;
                }
                7 => self.append(i, 60, step as i64)?,
                8 => {
                    let log = self.log(i)?;
                    let to = Offset((log.log_end_offset().get() - 2).max(0));
                    self.promises[i].stable = self.promises[i].stable.min(to);
                    let end = log.truncate_to(to, EPOCH).ok()?;
                    self.promises[i].written.retain(|base, _| *base < end);
                }
                9 => {
                    self.promises[i].is_doubtful = true;
                    self.manager.as_ref()?.delete(&tp("t", i as i32)).ok()?;
                    self.promises[i] = Promise { life: self.promises[i].life + 1, ..Promise::default() };
                    self.log(i)?;
                }
                10 => self
                    .manager
                    .as_ref()?
                    .housekeeping(NOW.saturating_add_millis(100_000 * (step as i64 + 1))),
                _ => {
                    self.manager.as_ref()?.close(None).ok()?;
                    self.open()?;
                }
            }
        }
        (!self.sim.is_off()).then_some(())
    }

    fn check(&mut self) {
        self.manager = None;
        self.sim.restart();
        let storage: Arc<dyn Storage> = Arc::new(self.sim.clone());
        let config = manager_config(&[PathBuf::from(DIR)]);
        let manager = LogManager::open(storage, config, NOW, &|_| small()).unwrap();
        assert!(!manager.is_damaged());
        for (i, promise) in self.promises.iter().enumerate().filter(|(_, promise)| !promise.is_doubtful) {
            let Some(log) = manager.get(&tp("t", i as i32)) else {
                assert_eq!(promise.stable, Offset::ZERO, "log {i} is gone");
                continue;
            };
            let end = log.log_end_offset();
            assert!(end >= promise.stable, "log {i}: stable up to {}, found {end}", promise.stable);
            for batch in BatchIter::new(&read_from(&log, log.log_start_offset(), ReadBound::LogEnd)) {
                let batch = batch.unwrap();
                let known = promise.written.get(&batch.header.base_offset);
                let known = known.is_some_and(|all| all.iter().any(|bytes| bytes == batch.bytes));
                assert!(known, "log {i}: nobody wrote the batch at {}", batch.header.base_offset);
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_power_cut_at_every_call_leaves_each_of_several_logs_what_was_stable() {
    cut_the_power_at_every_call((1..25).step_by(2), 0);
}

#[test]
#[ignore = "slow"]
fn power_cuts_while_the_journal_is_restored_leave_what_was_stable() {
    cut_the_power_at_every_call((2..13).step_by(2), 2);
}

#[test]
#[ignore = "slow"]
fn power_cuts_while_the_journal_is_restored_leave_what_was_stable_with_more_seeds() {
    cut_the_power_at_every_call((14..25).step_by(2), 2);
}

fn cut_the_power_at_every_call(seeds: impl Iterator<Item = u64>, cuts_in_restores: u64) {
    for seed in seeds {
        let mut whole = Machine::new(seed);
        assert!(whole.run(seed).is_some(), "no power cut is planned");
        let calls = whole.sim.op_count();
        whole.check();
        for cut in (seed % 5..calls).step_by(5) {
            let mut machine = Machine::new(seed.wrapping_mul(31).wrapping_add(cut));
            machine.sim.cut_after_ops(cut);
            assert!(machine.run(seed).is_none(), "the power goes at call {cut} of {calls}");
            // The power also fails while the journal is restored.
            for again in 0..cuts_in_restores {
                machine.manager = None;
                machine.sim.restart();
                machine.sim.cut_after_ops((cut / 5 + 7 * again) % 40);
                machine.reopen();
            }
            let context = std::panic::AssertUnwindSafe(|| machine.check());
            if let Err(panic) = std::panic::catch_unwind(context) {
                eprintln!("seed {seed}, power cut after call {cut} of {calls}");
                std::panic::resume_unwind(panic);
            }
        }
    }
}

/// The journal saves these records. Without it the same power failure loses them.
#[test]
fn records_of_many_logs_cost_one_sync_and_are_put_back() {
    let run = |keep_journal: bool| {
        let mut machine = Machine::new(7);
        machine.open().unwrap();
        // The first flush of a log syncs its segment.
        (0..LOGS).for_each(|i| machine.append(i, 40, 1).unwrap());
        machine.commit().unwrap();
        (0..LOGS).for_each(|i| machine.append(i, 40, 2).unwrap());
        let before = machine.sim.op_count();
        machine.commit().unwrap();
        let calls = machine.sim.op_count() - before;
        assert!(machine.promises.iter().all(|promise| promise.stable == Offset(2)));
        // This includes the calls that create and start the journal file.
        assert!(calls <= 7, "{calls} calls for {LOGS} logs");
        (0..LOGS).for_each(|i| machine.append(i, 40, 3).unwrap());
        let before = machine.sim.op_count();
        machine.commit().unwrap();
        assert_eq!(machine.sim.op_count() - before, 2, "a write and a sync, for all logs");
        let before = machine.sim.op_count();
        (0..LOGS).for_each(|i| machine.log(i).unwrap().request_flush());
        machine.commit().unwrap();
        assert_eq!(machine.sim.op_count(), before, "nothing is new");
        machine.manager = None;
        machine.sim.cut_after_ops(0);
        machine.sim.restart();
        if !keep_journal {
            let file =
                machine.sim.open(&Path::new(DIR).join("commit-0.journal"), OpenMode::Truncate).unwrap();
            file.sync_data().unwrap();
        }
        machine.open().unwrap();
        (0..LOGS).map(|i| machine.log(i).unwrap().log_end_offset().get()).sum::<i64>()
    };
    assert_eq!(run(true), 3 * LOGS as i64);
    assert!(run(false) < 3 * LOGS as i64);
}

/// A thread that still holds a deleted log must not change what the journal keeps of the next log with the
/// same name.
#[test]
fn a_deleted_log_does_not_touch_its_successors_records() {
    let mut machine = Machine::new(8);
    machine.open().unwrap();
    let old = machine.log(0).unwrap();
    machine.append(0, 40, 1).unwrap();
    machine.manager.as_ref().unwrap().delete(&tp("t", 0)).unwrap();
    machine.promises[0] = Promise { life: 1, ..Promise::default() };
    for mark in 1..3 {
        (0..LOGS).for_each(|i| machine.append(i, 40, mark).unwrap());
        machine.commit().unwrap();
    }
    assert!(old.truncate_to(Offset(0), EPOCH).is_err());
    old.request_flush();
    machine.manager.as_ref().unwrap().run_committers();
    machine.manager.as_ref().unwrap().housekeeping(NOW);
    machine.check();
}
