//! How long records stay. This depends on when they were written, and neither on their timestamps nor on a
//! wrong or changed clock.

use crate::compacted::{PLENTY, clean, keyed, row};
use crate::harness::{EPOCH, NOW, manager_config, plain, small, stored, tp};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use thalweg_core::batch::ProducerStamp;
use thalweg_core::compression::Compression;
use thalweg_core::{Moment, Offset, Timestamp};
use thalweg_log::storage::{SimStorage, Storage};
use thalweg_log::{Log, LogConfig, LogManager, ReadBound};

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
    assert_eq!(broker.left(later(6 * DAY)), 20);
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
