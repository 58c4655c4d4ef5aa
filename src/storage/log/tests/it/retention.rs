//! How long records stay. This depends on when they were written, and neither on their timestamps nor on a
//! wrong or changed clock.

use crate::compacted::{PLENTY, clean, keyed, row};
use crate::harness::{EPOCH, NOW, manager_config, plain, small, stored, tp};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use thalweg_log::storage::{OpenMode, Storage};
use thalweg_log::{Log, LogConfig, LogManager, ReadBound};
use thalweg_sim_disk::{FaultError, OpKind, SimStorage};
use thalweg_types::batch::ProducerStamp;
use thalweg_types::compression::Compression;
use thalweg_types::{Moment, Offset, Timestamp, TopicId};

const HOUR: i64 = 3_600_000;
const DAY: i64 = 24 * HOUR;
const WEEK: i64 = 7 * DAY;

fn later(millis: i64) -> Timestamp {
    NOW.saturating_add_millis(millis)
}

fn week() -> LogConfig {
    LogConfig { retention_ms: Some(WEEK), ..small() }
}

/// The disk of a broker, and its log while the broker runs.
struct Broker {
    sim: SimStorage,
    config: LogConfig,
    running: Option<(LogManager, Arc<Log>)>,
}

impl Broker {
    fn new(config: LogConfig) -> Broker {
        let mut broker = Broker { sim: SimStorage::new(3), config, running: None };
        broker.sim.set_time(NOW);
        broker.start(NOW);
        broker
    }

    fn log(&self) -> &Arc<Log> {
        &self.running.as_ref().unwrap().1
    }

    fn manager(&self) -> &LogManager {
        &self.running.as_ref().unwrap().0
    }

    fn start(&mut self, now: Timestamp) {
        let (config, storage) = (manager_config(&[PathBuf::from("/data")]), Arc::new(self.sim.clone()));
        let manager = LogManager::open(storage, config, now, &|_| self.config.clone()).unwrap();
        let log = manager.get_or_create(&tp("t", 0), None, self.config.clone(), now).unwrap();
        log.set_high_watermark(log.log_end_offset());
        self.running = Some((manager, log));
    }

    fn restart(&mut self, now: Timestamp) {
        let (manager, log) = self.running.take().unwrap();
        manager.close(None).unwrap();
        drop((manager, log));
        self.start(now);
    }

    /// Ends the process without closing anything, and starts it again.
    fn kill_and_start(&mut self, now: Timestamp) {
        self.manager().run_committers();
        self.running = None;
        self.start(now);
    }

    /// Appends old records at the steady time `now`, while the machine's clock shows `machine`.
    fn import(&self, machine: Timestamp, now: Moment) {
        self.sim.set_time(machine);
        self.manager().compare_clock(machine, now);
        for _ in 0..20 {
            self.log().append_as_leader(&plain(0, 300), EPOCH, now.steady).unwrap();
        }
        self.log().set_high_watermark(self.log().log_end_offset());
    }

    /// The periodic work, with clocks that agree.
    fn housekeeping(&self, now: Moment) {
        self.sim.set_time(now.wall);
        self.manager().compare_clock(now.wall, now);
        self.manager().housekeeping(now);
    }

    fn has_note(&self) -> bool {
        self.sim.exists(Path::new("/data/clock-lag")).unwrap()
    }

    /// Appends a record with this timestamp. The disk's clock shows the same time.
    fn append(&self, timestamp: i64, now: Timestamp) {
        self.sim.set_time(now);
        self.log().append_as_leader(&plain(timestamp, 300), EPOCH, now).unwrap();
        self.log().set_high_watermark(self.log().log_end_offset());
    }

    /// The number of records after applying retention.
    fn left(&self, now: impl Into<Moment>) -> i64 {
        self.log().apply_retention(now).unwrap();
        self.log().log_end_offset().get() - self.log().log_start_offset().get()
    }
}

#[test]
fn the_time_runs_from_the_write_whatever_the_timestamps_say() {
    let now = NOW.as_millis();
    let next_century = now + 36_500 * DAY;
    for timestamp in [now, now / 1_000, now * 1_000, now - 365 * DAY, next_century, 0, -1] {
        let broker = Broker::new(week());
        (0..20).for_each(|_| broker.append(timestamp, NOW));
        assert_eq!(broker.left(later(WEEK)), 20, "{timestamp}");
        assert_eq!(broker.left(later(WEEK + 1)), 0, "{timestamp}");
    }
}

#[test]
fn one_record_of_the_future_keeps_neither_its_segment_nor_those_behind_it() {
    let broker = Broker::new(week());
    for i in 0..20 {
        broker.append(later(if i == 2 { 1_000 * DAY } else { 0 }).as_millis(), NOW);
    }
    broker.append(later(DAY).as_millis(), later(DAY));
    let left = broker.left(later(WEEK + 1));
    assert!((1..=4).contains(&left), "{left}: only the segment that was written to later");
}

#[test]
fn a_restart_knows_when_a_segment_was_written() {
    let mut broker = Broker::new(week());
    (0..20).for_each(|_| broker.append(0, NOW));
    for day in 1..=6 {
        broker.restart(later(day * DAY));
        assert_eq!(broker.left(later(day * DAY)), 20);
    }
    assert_eq!(broker.left(later(WEEK + 1)), 0);
}

#[test]
fn where_nobody_knows_the_time_runs_from_the_first_look_once() {
    let mut broker = Broker { sim: SimStorage::new(3), config: week(), running: None };
    broker.start(NOW);
    for _ in 0..20 {
        broker.log().append_as_leader(&plain(0, 300), EPOCH, NOW).unwrap();
    }
    broker.restart(later(30 * DAY));
    assert_eq!(broker.left(later(30 * DAY)), 20);
    // The waiting time is the same for all segments, and another restart does not start it again.
    broker.restart(later(35 * DAY));
    assert_eq!(broker.left(later(37 * DAY)), 20);
    assert_eq!(broker.left(later(37 * DAY + 1)), 0);
}

#[test]
fn a_file_time_of_the_future_counts_as_now() {
    let mut broker = Broker::new(week());
    // The clock of the machine was years ahead.
    broker.sim.set_time(later(5_000 * DAY));
    for _ in 0..20 {
        broker.log().append_as_leader(&plain(0, 300), EPOCH, NOW).unwrap();
    }
    broker.restart(later(DAY));
    assert_eq!(broker.left(later(DAY)), 20);
    broker.restart(later(2 * DAY));
    assert_eq!(broker.left(later(DAY + WEEK)), 20);
    assert_eq!(broker.left(later(DAY + WEEK + 1)), 0);
}

#[test]
fn a_clock_that_is_set_deletes_nothing() {
    let broker = Broker::new(week());
    (0..20).for_each(|_| broker.append(NOW.as_millis(), NOW));
    let set = |wall: i64, steady: i64| Moment { wall: later(wall), steady: later(steady) };
    assert_eq!(broker.left(set(400 * DAY, DAY)), 20);
    assert_eq!(broker.left(set(-400 * DAY, 2 * DAY)), 20);
    assert_eq!(broker.left(set(0, WEEK + 1)), 0);
}

#[test]
fn what_was_written_while_the_clock_was_behind_is_saved_by_its_timestamps() {
    let mut broker = Broker::new(week());
    (0..20).for_each(|_| broker.append(NOW.as_millis(), later(-30 * DAY)));
    broker.restart(later(DAY));
    assert_eq!(broker.left(later(WEEK)), 20);
    assert_eq!(broker.left(later(WEEK + 1)), 0);
}

#[test]
fn timestamps_save_such_records_also_after_a_start_with_a_clock_that_is_a_little_behind() {
    let mut broker = Broker::new(week());
    (0..20).for_each(|_| broker.append(NOW.as_millis(), later(-30 * DAY)));
    broker.restart(later(-HOUR));
    // The wall time is the controller's.
    assert_eq!(broker.left(Moment { steady: later(-HOUR), wall: later(1_000) }), 20);
    assert_eq!(broker.left(Moment { steady: later(WEEK + 1), wall: later(WEEK + HOUR) }), 0);
}

/// Brokers that imported records at `NOW` with a clock that was 30 days behind. Each has learned that in
/// another way.
fn brokers_with_a_late_clock() -> [Broker; 3] {
    let behind = later(-30 * DAY);
    let started_behind = || {
        let mut broker = Broker::new(week());
        broker.restart(behind);
        broker
    };
    let set_back = Broker::new(week());
    set_back.import(behind, Moment { wall: behind, steady: NOW });
    let told_by_controller = started_behind();
    told_by_controller.import(behind, Moment { wall: NOW, steady: behind });
    let set_forward = started_behind();
    set_forward.import(behind, behind.into());
    set_forward.manager().compare_clock(NOW, Moment { wall: NOW, steady: behind });
    [set_back, told_by_controller, set_forward]
}

#[test]
fn old_records_that_were_written_with_a_late_clock_survive_a_restart() {
    for restart in [Broker::restart, Broker::kill_and_start] {
        for (case, mut broker) in brokers_with_a_late_clock().into_iter().enumerate() {
            restart(&mut broker, later(DAY));
            assert_eq!(broker.left(later(WEEK)), 20, "case {case}");
            assert_eq!(broker.left(later(WEEK + HOUR)), 0, "case {case}");
        }
    }
}

#[test]
fn the_note_about_a_late_clock_ends_when_the_file_times_are_corrected() {
    let mut broker = Broker::new(week());
    let behind = later(-30 * DAY);
    broker.import(behind, Moment { wall: behind, steady: NOW });
    for hours in 1..=3 {
        let now = Moment { wall: later(hours * HOUR - 30 * DAY), steady: later(hours * HOUR) };
        broker.housekeeping(now);
        assert!(broker.has_note(), "the clock is still behind");
    }
    broker.housekeeping(later(4 * HOUR).into());
    broker.manager().apply_retention_soon();
    broker.housekeeping(later(4 * HOUR + 1_000).into());
    assert!(broker.has_note(), "the corrected times may not be on the disk yet");
    broker.housekeeping(later(5 * HOUR).into());
    assert!(!broker.has_note());
    broker.kill_and_start(later(DAY));
    assert_eq!(broker.left(later(WEEK)), 20);
    assert_eq!(broker.left(later(WEEK + 1)), 0);
}

#[test]
fn file_times_are_corrected_even_if_the_disk_had_no_space_for_the_note() {
    let mut broker = Broker::new(week());
    let behind = later(-30 * DAY);
    broker.sim.fail_nth_on("clock-lag", &[OpKind::Write], 1, FaultError::NoSpace);
    broker.import(behind, Moment { wall: behind, steady: NOW });
    assert!(!broker.has_note());
    broker.sim.fail_nth_on("clock-lag", &[OpKind::Write], 1, FaultError::NoSpace);
    broker.housekeeping(later(HOUR).into());
    assert!(!broker.has_note());
    broker.kill_and_start(later(DAY));
    assert_eq!(broker.left(later(WEEK)), 20);
    assert_eq!(broker.left(later(WEEK + 1)), 0);
}

#[test]
fn a_clock_that_is_right_or_nearly_right_needs_no_note() {
    let broker = Broker::new(week());
    broker.import(later(-5_000), NOW.into());
    assert!(!broker.has_note());
}

#[test]
fn a_damaged_note_about_the_clock_starts_retention_again() {
    let [mut broker, ..] = brokers_with_a_late_clock();
    broker.sim.flip_bit(Path::new("/data/clock-lag"), 0, 1).unwrap();
    broker.restart(later(DAY));
    assert_eq!(broker.left(later(DAY)), 20);
    assert_eq!(broker.left(later(DAY + WEEK)), 20);
    assert_eq!(broker.left(later(DAY + WEEK + 1)), 0);
}

#[test]
fn retention_starts_again_once_in_a_copy_that_was_made_with_a_late_clock() {
    let mut broker = Broker::new(week());
    (0..20).for_each(|_| broker.append(0, NOW));
    broker.manager().close(None).unwrap();
    broker.running = None;
    for dir in [Path::new("/data"), Path::new("/data/t-0")] {
        for entry in broker.sim.list(dir).unwrap().into_iter().filter(|entry| !entry.is_dir) {
            let file = broker.sim.open(&dir.join(entry.name), OpenMode::ReadWrite).unwrap();
            file.set_modified(later(-300 * DAY)).unwrap();
        }
    }
    broker.start(later(DAY));
    broker.housekeeping(later(DAY).into());
    broker.housekeeping(later(DAY + HOUR).into());
    broker.restart(later(2 * DAY));
    assert_eq!(broker.left(later(DAY + WEEK)), 20);
    assert_eq!(broker.left(later(DAY + WEEK + 1)), 0);
}

#[test]
fn retention_starts_again_for_a_log_that_was_set_aside() {
    let mut broker = Broker::new(week());
    let (partition, id) = (tp("aside", 0), Some(TopicId([1; 16])));
    let (manager, log) = broker.running.as_mut().unwrap();
    *log = manager.get_or_create(&partition, id, week(), NOW).unwrap();
    (0..20).for_each(|_| broker.append(0, NOW));
    let (manager, log) = broker.running.as_mut().unwrap();
    assert!(manager.set_log_aside(&partition, None).unwrap());
    *log = manager.get_or_create(&partition, id, week(), later(30 * DAY)).unwrap();
    broker.restart(later(31 * DAY));
    let (manager, log) = broker.running.as_mut().unwrap();
    *log = manager.get(&partition).unwrap();
    assert_eq!(broker.left(later(31 * DAY)), 20);
    assert_eq!(broker.left(later(31 * DAY + WEEK + 1)), 0);
}

#[test]
fn a_copy_is_as_old_as_what_it_is_copied_from() {
    let mut broker = Broker::new(week());
    broker.sim.set_time(later(6 * DAY));
    for i in 0..20 {
        let batch = stored(&plain(0, 300), Offset(i), EPOCH);
        let copied = broker.log().append_pieces_as_follower(&[&batch], EPOCH, later(6 * DAY), NOW);
        assert_eq!(copied.unwrap(), Offset(i + 1));
    }
    broker.log().set_high_watermark(Offset(20));
    assert_eq!(broker.log().age_at(Offset(3), later(6 * DAY)), 6 * DAY);
    // No check of retention comes before the restart.
    broker.restart(later(6 * DAY + HOUR));
    assert_eq!(broker.left(later(WEEK)), 20);
    assert_eq!(broker.left(later(WEEK + 1)), 0);
}

#[test]
fn compaction_makes_nothing_younger() {
    let config =
        LogConfig { cleanup_compact: true, cleanup_delete: true, min_cleanable_dirty_permille: 0, ..week() };
    let mut broker = Broker::new(config);
    for _ in 0..40 {
        let batch = keyed(&[row("k", Some("v"))], Timestamp(0), Compression::None, ProducerStamp::NONE);
        broker.log().append_as_leader(&batch, EPOCH, NOW).unwrap();
    }
    broker.restart(later(3 * DAY));
    broker.sim.set_time(later(3 * DAY));
    assert!(clean(&broker.running.as_ref().unwrap().0, later(3 * DAY), PLENTY).is_some());
    broker.left(later(3 * DAY));
    broker.restart(later(4 * DAY));
    let all = broker.log().log_end_offset().get();
    assert_eq!(broker.left(later(WEEK)), all);
    assert_eq!(broker.left(later(WEEK + 1)), 0);
}

#[test]
fn segments_are_closed_by_when_they_were_begun() {
    let mut broker = Broker::new(LogConfig { segment_ms: DAY, segment_bytes: 1 << 20, ..week() });
    // One record each hour and a restart every ten hours. The timestamp of the first record is in the future.
    for hour in 0..=100 {
        let now = later(hour * HOUR);
        if hour % 10 == 9 {
            broker.restart(now);
        }
        broker.append(if hour == 0 { later(900 * DAY).as_millis() } else { now.as_millis() }, now);
    }
    assert_eq!(broker.log().segment_count(), 5);
    // Ten years of old records are imported at once. They must not create a segment for each day.
    let segments = broker.log().segment_count();
    for day in 0..3_650 {
        broker.append(later((day - 4_000) * DAY).as_millis(), later(100 * HOUR));
    }
    assert!(broker.log().segment_count() <= segments + 2, "{}", broker.log().segment_count());
}

#[test]
fn a_lost_segment_stays_as_long_as_the_next_one_and_can_be_copied_again() {
    let history = 0;
    let intact = Broker::new(week());
    (0..20).for_each(|_| intact.append(history, NOW));
    for is_copied in [false, true] {
        let mut broker = Broker::new(week());
        (0..20).for_each(|_| broker.append(history, NOW));
        let (manager, log) = broker.running.take().unwrap();
        manager.close(None).unwrap();
        drop((manager, log));
        broker.sim.remove_file(Path::new("/data/t-0/00000000000000000000.log")).unwrap();
        broker.start(later(DAY));
        assert_eq!(broker.left(later(DAY)), 20);
        assert_eq!(broker.log().damaged().len(), 1);
        if is_copied {
            let mut copy = broker.log().begin_repair().unwrap().unwrap();
            while !copy.is_complete() {
                let read = intact.log().read(copy.next_offset(), 500, ReadBound::LogEnd, true).unwrap();
                copy.append(&read.data, read.next_offset).unwrap();
            }
            copy.finish().unwrap();
        }
        assert_eq!(broker.left(later(WEEK)), 20);
        // It is not known when the copied records were written, so they stay for a week from now on.
        assert_eq!(broker.left(later(WEEK + 1)), if is_copied { 20 } else { 0 });
        assert_eq!(broker.left(later(2 * WEEK + 1)), 0);
    }
}

#[test]
fn a_log_that_waits_for_queues_deletes_only_what_they_do_not_need() {
    let mut broker = Broker::new(LogConfig { waits_for_queues: true, retention_bytes: Some(1), ..week() });
    broker.import(NOW, NOW.into());
    let now = later(2 * WEEK);
    broker.sim.set_time(now);
    broker.restart(now);
    let log = broker.log();
    assert_eq!(log.apply_retention(now).unwrap(), 0);

    let expired = log.expired_segments(log.config().total_retention(), now.into()).unwrap();
    assert_eq!(expired.last().unwrap().end, log.log_end_offset());
    assert_eq!(expired.iter().map(|segment| segment.bytes).sum::<u64>(), log.size_bytes());

    broker.manager().delete_expired(&[(Arc::clone(log), expired[0].end)], now.into());
    assert_eq!((log.log_start_offset(), log.stable_log_start()), (expired[0].end, expired[0].end));
    assert_eq!(log.apply_retention(now).unwrap(), 0, "an answer of the queues is used once");
    log.raise_log_start(log.log_end_offset());
    log.apply_retention(now).unwrap();
    assert_eq!(log.size_bytes(), 0);
}

#[test]
fn the_flushed_start_of_a_follower_survives_a_crash() {
    let mut broker = Broker::new(week());
    broker.import(NOW, NOW.into());
    for is_flushed in [false, true] {
        broker.log().raise_log_start(Offset(7));
        if is_flushed {
            broker.log().flush_log_start().unwrap();
        }
        let reported = broker.log().position().stable_log_start;
        assert_eq!(reported, Offset(if is_flushed { 7 } else { 0 }));
        broker.kill_and_start(NOW);
        assert_eq!(broker.log().log_start_offset(), reported);
    }
}
