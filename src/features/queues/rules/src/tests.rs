//! Tests of the rules of queues. The numbers are those of Kafka's bugs that the tests rule out.

mod batches;
mod copies;
mod dead_letters;
mod held_retention;
mod mirrored;
mod model;
mod outcomes;
mod random;
mod retries;
mod selection;
mod totals;
mod transfer;

use super::*;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use thalweg_group_rules::TopicLookup;
use thalweg_types::group::GroupId;
use thalweg_types::queue::settings::*;
use thalweg_types::queue::*;
use thalweg_types::{ErrorCode, PartitionId, Timestamp, TopicId, TopicIdPartition, TopicName};

const AT: TopicIdPartition = TopicIdPartition { topic: TopicId([1; 16]), partition: PartitionId(0) };

fn name(text: &str) -> TopicName {
    TopicName::new(text).unwrap()
}

/// A cluster whose topic `jobs` has this id and number of partitions, if it exists.
struct Topics(Option<(TopicId, i32)>);

impl TopicLookup for Topics {
    fn topic(&self, wanted: &TopicName) -> Option<(TopicId, i32)> {
        self.0.filter(|_| wanted.as_str() == "jobs")
    }

    fn matching(&self, _: &str) -> Arc<BTreeSet<TopicName>> {
        Arc::default()
    }

    fn may_read(&self, _: &thalweg_types::access::Reader, _: &TopicName) -> bool {
        true
    }
}

/// A queue, the partition that it reads, and the log of its state.
struct World {
    queue: Queue,
    now: Time,
    /// The key of each record of the partition.
    records: BTreeMap<i64, Option<u32>>,
    log: Range<i64>,
    /// The offsets of its batches that have several records.
    batches: Vec<Range<i64>>,
    /// Its records that redrives have written.
    job_copies: Vec<JobCopy>,
    /// Whether workers ask for whole batches.
    whole_batches: bool,
    stored: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    waiting_scan: Option<ScanOrder>,
    copies: Vec<CopyOrder>,
    last_lock: u64,
    is_budget_full: bool,
}

impl World {
    fn new(settings: &[(&str, &str)]) -> World {
        World::with(Queue::new(false), settings)
    }

    /// With a queue that one of Kafka's clients has created.
    fn of_share_group(settings: &[(&str, &str)]) -> World {
        World::with(Queue::new(true), settings)
    }

    fn with(mut queue: Queue, settings: &[(&str, &str)]) -> World {
        let now = Time { steady: Duration::ZERO, wall: Timestamp(1_000_000) };
        queue.start(0, now);
        let (records, stored, copies) = Default::default();
        let mut world = World {
            queue,
            now,
            records,
            log: 0..0,
            batches: Vec::new(),
            job_copies: Vec::new(),
            whole_batches: false,
            stored,
            waiting_scan: None,
            copies,
            last_lock: 0,
            is_budget_full: false,
        };
        world.configure(settings).unwrap();
        world.queue.subscribe([name("jobs")].iter(), &Topics(Some((AT.topic, 1))), 10, now).unwrap();
        world.run();
        world
    }

    fn configure(&mut self, settings: &[(&str, &str)]) -> Result<(), ErrorCode> {
        let set = settings.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
        let value = self.queue.configured(&set, &[], None).map_err(|refusal| refusal.code)?;
        self.queue.configure(value, self.now);
        Ok(())
    }

    fn append(&mut self, keys: impl IntoIterator<Item = Option<u32>>) {
        for key in keys {
            self.records.insert(self.log.end, key);
            self.log.end += 1;
        }
        self.run();
    }

    fn scan(&self, order: &ScanOrder) -> ScanResult {
        let (log_start, end) = (self.log.start, self.log.end);
        let ScanFrom::Offset(from, _) = order.from else {
            return ScanResult { next: end, ..ScanResult::default() };
        };
        let next = (from.max(log_start) + i64::from(order.max_records)).min(end);
        let found = self.records.range(from.max(log_start).min(next)..next);
        let scanned = |(offset, key): (&i64, &Option<u32>)| Scanned {
            offsets: *offset..offset + 1,
            key: key.filter(|_| order.with_keys),
            tenant: NO_TENANT,
            timestamp: Timestamp(*offset),
            record_bytes: 100,
        };
        ScanResult {
            records: found.map(scanned).collect(),
            next,
            epoch: None,
            log_start,
            is_at_end: next == end,
            copies: self
                .job_copies
                .iter()
                .filter(|copy| (from..next).contains(&copy.offset))
                .copied()
                .collect(),
            batches: self
                .batches
                .iter()
                .filter(|batch| from < batch.end && batch.start < next)
                .cloned()
                .collect(),
            ..ScanResult::default()
        }
    }

    /// Responds to the scans, and writes the queue's changes.
    fn run(&mut self) {
        let mut orders = Vec::from_iter(self.waiting_scan.take().map(Order::Scan));
        loop {
            orders.extend(self.queue.take_orders(
                Planning {
                    has_idle_worker: true,
                    is_budget_full: self.is_budget_full,
                    ..Planning::default()
                },
                self.now,
            ));
            match orders.pop() {
                None => break,
                Some(Order::Copy(order)) => self.copies.push(order),
                Some(Order::Scan(order))
                    if order.waits && order.from == ScanFrom::Offset(self.log.end, None) =>
                {
                    self.waiting_scan = self
                        .waiting_scan
                        .take()
                        .filter(|other| other.version > order.version)
                        .or(Some(order));
                }
                Some(Order::Scan(order)) => drop(self.queue.scanned(&order, Ok(self.scan(&order)), self.now)),
            }
        }
        let changes = self.queue.take_changes(self.now);
        self.store(changes);
    }

    fn store(&mut self, changes: Vec<QueueChange>) {
        let record = |change| QueueRecord { group: GroupId::new("q").unwrap(), change }.encode();
        self.stored.extend(changes.into_iter().map(record));
    }

    /// The newest record of each key, without deleted keys.
    fn compacted(&self) -> BTreeMap<&[u8], &[u8]> {
        let newest = BTreeMap::from_iter(self.stored.iter().map(|(key, value)| (&key[..], value.as_deref())));
        newest.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
    }

    /// Lets another coordinator load the queue.
    fn fail_over(&mut self) {
        (self.queue, self.waiting_scan, self.copies) = Default::default();
        for (key, value) in &self.stored {
            self.queue.replay(QueueRecord::decode(key, value.as_deref()).unwrap().change);
        }
        self.queue.start(self.stored.len() as u64 * 1_000, self.now);
        self.queue.follow_topics(&Topics(Some((AT.topic, 1))), 10, self.now);
        self.run();
    }

    /// Locks records for a worker. Returns the lock's id, and the offset and count of each record.
    fn lock(&mut self, worker: u64, max_records: i64) -> (u64, Vec<(i64, u16)>) {
        self.last_lock += 1;
        let holder = Holder { worker, session: 0 };
        let request = LockRequest {
            holder,
            lock_id: self.last_lock,
            max_records,
            max_bytes: i64::MAX / 2,
            duration: None,
            whole_batches: self.whole_batches,
        };
        let ranges = self.queue.lock(request, |_| true, self.now).into_iter().flat_map(|grant| grant.ranges);
        let records =
            ranges.flat_map(|range| range.offsets.map(move |offset| (offset, range.deliveries))).collect();
        self.run();
        (self.last_lock, records)
    }

    fn offsets(&mut self, worker: u64, max_records: i64) -> (u64, Vec<i64>) {
        let (lock, records) = self.lock(worker, max_records);
        (lock, records.into_iter().map(|(offset, _)| offset).collect())
    }

    /// Returns whether the settlement applied to the whole range.
    fn settle(&mut self, offsets: Range<i64>, lock: u64, outcome: Outcome<'_>) -> bool {
        let settled = self.queue.settle(AT, offsets, Owner::Lock(lock), outcome, self.now);
        self.run();
        settled.matched > 0 && settled.dead + settled.other == 0
    }

    fn wait(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now = Time {
                steady: self.now.steady + Duration::from_secs(1),
                wall: self.now.wall.saturating_add_millis(1_000),
            };
            self.queue.tick(self.now);
        }
        self.run();
    }

    fn summary(&self) -> PartitionSummary {
        self.queue.summary(AT).unwrap()
    }

    fn dead(&self) -> Vec<i64> {
        self.queue.dead(AT, 0).flat_map(|range| range.offsets).collect()
    }
}

#[test]
fn a_released_record_comes_again_after_growing_pauses_and_then_dies() {
    let mut world = World::new(&[(MAX_DELIVERIES, "3"), (FIRST_PAUSE, "2s")]);
    world.append([None]);
    for (count, pause) in [(1, 2), (2, 4), (3, 600)] {
        let (lock, records) = world.lock(1, 10);
        assert_eq!(records, [(0, count)]);
        assert!(world.settle(0..1, lock, Outcome::Release(None, "no database")));
        world.wait(pause - 1);
        world.fail_over();
        assert_eq!(world.lock(1, 10).1, []);
        world.wait(1);
    }
    let dead = Vec::from_iter(world.queue.dead(AT, 0));
    assert_eq!((&*dead[0].reason, dead[0].deliveries), ("the last delivery has failed: no database", 3));
    assert_eq!((world.summary().dead_total, world.summary().start), (1, Some(1)));
    assert_eq!(world.queue.retry_dead(AT, 0..i64::MAX, world.now), 1);
    assert_eq!(world.lock(1, 10).1, [(0, 1)]);
}

#[test]
fn a_stuck_record_holds_up_nothing_and_the_stored_state_stays_small() {
    let mut world = World::new(&[]);
    world.append(vec![None; 100_000]);
    let (stuck, _) = world.lock(1, 1);
    for first in (1..100_000).step_by(1_000) {
        let (lock, offsets) = world.offsets(2, 1_000);
        assert!(world.settle(first..first + offsets.len() as i64, lock, Outcome::Accept));
    }
    assert_eq!(
        (world.summary().start, world.summary().scanned, world.queue.range_count()),
        (Some(0), 100_000, 1)
    );
    assert_eq!(world.compacted().len(), 3, "the queue, the cursor and one page");
    assert!(BTreeSet::from_iter(world.stored.iter().map(|(key, _)| key)).len() < 100, "slots are used again");
    world.fail_over();
    assert!(world.settle(0..1, stuck, Outcome::Accept));
}

#[test]
fn locks_survive_a_failover_and_can_be_renewed() {
    let mut world = World::new(&[]);
    world.append([None, None]);
    let (lock, _) = world.lock(1, 2);
    world.wait(29);
    world.fail_over();
    world.wait(29);
    assert!(world.settle(0..1, lock, Outcome::Renew(None)));
    world.wait(29);
    assert_eq!(world.lock(2, 2).1, [(1, 2)]);
}

#[test]
fn kafka_19476_an_acceptance_at_the_end_of_its_lock_settles_once() {
    let mut world = World::new(&[]);
    world.append([None, None]);
    let (lock, _) = world.lock(1, 2);
    world.wait(31);
    assert!(world.settle(1..2, lock, Outcome::Accept), "nobody else has got it");
    let (next, records) = world.lock(2, 2);
    assert_eq!(records, [(0, 2)]);
    assert!(!world.settle(0..1, lock, Outcome::Renew(None)));
    assert!(!world.settle(0..1, lock, Outcome::Accept));
    assert!(world.settle(0..1, next, Outcome::Accept) && !world.settle(0..1, next, Outcome::Accept));
    assert_eq!((world.summary().counts, world.queue.next_wake()), (RecordCounts::default(), None));
}

#[test]
fn kafka_19859_a_late_acceptance_below_the_log_start_leaves_the_right_start() {
    let mut world = World::new(&[]);
    world.append(vec![None; 10]);
    let (lock, _) = world.lock(1, 2);
    world.log.start = 6;
    world.append([None]);
    assert_eq!(world.queue.take_events(), [(AT, Event::Deleted(0..6))]);
    assert!(world.settle(0..2, lock, Outcome::Accept));
    world.fail_over();
    assert_eq!((world.summary().start, world.offsets(1, 10).1), (Some(6), vec![6, 7, 8, 9, 10]));
}

#[test]
fn kafka_17351_gaps_are_not_delivered_and_block_nothing() {
    let mut world = World::new(&[]);
    world.records.extend([(1, None), (5, None)]);
    world.log.end = 9;
    world.run();
    let (lock, offsets) = world.offsets(1, 10);
    assert_eq!(offsets, [1, 5]);
    assert!(world.settle(1..6, lock, Outcome::Accept));
    assert_eq!(world.summary().start, Some(9));
}

#[test]
fn kafka_19695_a_deleted_queue_leaves_nothing_in_the_log() {
    let mut world = World::new(&[]);
    world.append(vec![None; 1_000]);
    world.lock(1, 500);
    world.fail_over();
    let deletion = std::mem::take(&mut world.queue).into_deletion();
    world.store(deletion);
    assert_eq!(world.compacted(), BTreeMap::new());
}

#[test]
fn records_of_one_key_go_one_after_the_other_while_other_keys_go_on() {
    let mut world = World::new(&[(ORDER_BY_KEY, "true")]);
    world.append(std::iter::repeat_n(Some(7), 30_000).chain([Some(8), None, None]));
    let (lock, offsets) = world.offsets(1, 10);
    assert_eq!(offsets, [0]);
    assert_eq!(
        world.offsets(2, 10).1,
        [30_000, 30_001, 30_002],
        "the queue looks beyond the key that is held"
    );
    assert!(world.settle(0..1, lock, Outcome::Release(None, "")));
    world.fail_over();
    assert_eq!(world.offsets(2, 10).1, []);
    world.wait(1);
    let (lock, records) = world.lock(2, 10);
    assert_eq!(records, [(0, 2)]);
    assert!(world.settle(0..1, lock, Outcome::Reject("wrong")));
    let (lock, offsets) = world.offsets(2, 10);
    assert_eq!(offsets, [1]);
    world.queue.retry_dead(AT, 0..1, world.now);
    assert_eq!(world.offsets(3, 10).1, [], "another record of the key is locked");
    assert!(world.settle(1..2, lock, Outcome::Accept));
    assert_eq!(world.offsets(3, 10).1, [0]);
}

#[test]
fn the_order_by_key_can_be_turned_on_when_nothing_is_unsettled() {
    let mut world = World::new(&[]);
    world.append(vec![Some(1); 5]);
    let (lock, _) = world.lock(1, 2);
    assert_eq!(world.configure(&[(ORDER_BY_KEY, "true")]), Err(ErrorCode::GroupNotEmpty));
    assert!(world.settle(0..2, lock, Outcome::Accept));
    world.configure(&[(ORDER_BY_KEY, "true")]).unwrap();
    world.run();
    assert_eq!(world.offsets(1, 10).1, [2]);
    world.configure(&[(ORDER_BY_KEY, "false")]).unwrap();
    world.run();
    assert_eq!(world.offsets(1, 10).1, [3, 4]);
}

#[test]
fn records_that_kill_their_workers_die_and_their_neighbours_do_not() {
    for (deliveries, every) in [("2", 50), ("5", 50), ("5", 3)] {
        let mut world = World::new(&[(MAX_DELIVERIES, deliveries), (LOCK_DURATION, "2s")]);
        world.append(vec![None; 300]);
        let is_poison = |offset: &i64| offset % every == 1;
        for worker in 0..5_000 {
            // The worker asks twice before it starts, as a stream does.
            let taken = [world.offsets(worker, 10), world.offsets(worker, 10)];
            if !taken.iter().flat_map(|(_, offsets)| offsets).any(is_poison) {
                for (lock, offsets) in taken {
                    offsets
                        .into_iter()
                        .for_each(|offset| assert!(world.settle(offset..offset + 1, lock, Outcome::Accept)));
                }
            }
            world.wait(1);
        }
        assert_eq!((world.dead(), world.summary().start), ((0..300).filter(is_poison).collect(), Some(300)));
    }
}

#[test]
fn a_busy_worker_waits_for_at_most_one_lock_before_it_gets_a_last_delivery() {
    let mut world = World::new(&[(MAX_DELIVERIES, "2"), (LOCK_DURATION, "5s")]);
    world.append([None, None]);
    world.lock(1, 1);
    let (long_job, _) = world.lock(2, 1);
    assert!(world.settle(1..2, long_job, Outcome::Renew(Some(Duration::from_secs(3_600)))));
    world.wait(6);
    world.append([None, None]);
    assert_eq!(world.offsets(2, 10).1, []);
    world.wait(5);
    assert_eq!((world.offsets(2, 10).1, world.offsets(2, 10).1), (vec![0], vec![]));
    assert_eq!(world.offsets(3, 10).1, [2, 3]);
}

#[test]
fn a_dead_record_waits_until_its_copy_works() {
    let mut world = World::new(&[(DEAD_LETTER_TOPIC, "dead")]);
    world.append(vec![None; 3]);
    let (lock, _) = world.lock(1, 3);
    assert!(world.settle(0..3, lock, Outcome::Reject("wrong")));
    world.log.start = 3;
    world.fail_over();
    for result in [Err("no leader".to_owned()), Ok(1), Ok(3)] {
        assert!(world.summary().counts.uncopied > 0);
        let order = world.copies.pop().unwrap();
        world.queue.copied(&order, result.clone(), world.now);
        world.run();
        assert_eq!(world.summary().problem.is_some(), result.is_err());
    }
    assert_eq!((world.summary().counts.uncopied, world.copies.len()), (0, 0));
    assert_eq!(world.configure(&[(DEAD_LETTER_TOPIC, "jobs")]), Err(ErrorCode::InvalidConfig));
}

#[test]
fn at_a_limit_the_queue_names_it_and_loses_nothing() {
    let mut world = World::new(&[(MAX_LOCKS, "10000"), (FIRST_PAUSE, "1h")]);
    world.append(vec![None; MAX_RANGES + 5]);
    let (mut lock, mut offsets) = world.offsets(1, 5_000);
    world.lock(2, 10_000);
    assert!(world.queue.limit(|_| true).unwrap().contains("10000 locked records"));
    while let (Some(first), Some(last)) = (offsets.first(), offsets.last()) {
        assert!(world.settle(*first..last + 1, lock, Outcome::Release(None, "")));
        (lock, offsets) = world.offsets(1, 5_000);
    }
    assert!(world.queue.limit(|_| true).unwrap().contains("too many ranges"));
    assert!(world.settle(5_000..10_000, 2, Outcome::Accept));
    assert_eq!(world.offsets(1, 10).1, Vec::from_iter(250_000..250_005));
}

#[test]
fn a_full_budget_takes_no_dead_record_from_a_small_share_group_and_does_not_stop_it() {
    let mut world = World::of_share_group(&[(FIRST_PAUSE, "1h")]);
    world.append(vec![None; 150]);
    let (lock, _) = world.lock(1, 150);
    assert!(world.settle(0..150, lock, Outcome::Reject("")));
    world.is_budget_full = true;
    world.append([None]);
    world.append(vec![None; 200]);
    let (lock, offsets) = world.offsets(1, 1_000);
    assert_eq!((world.dead().len(), offsets.len()), (150, 100));
    assert!(world.settle(150..250, lock, Outcome::Release(None, "")));
    assert!(world.summary().problem.unwrap().contains("the other queues of its coordinator"));
    assert!(world.queue.limit(|_| true).is_some());
    world.is_budget_full = false;
    world.queue.check_logs();
    world.run();
    assert_eq!((world.summary().problem, world.offsets(1, 1_000).1.len()), (None, 101));
}

#[test]
fn the_search_for_other_keys_has_a_limit() {
    let mut world = World::new(&[(ORDER_BY_KEY, "true")]);
    world.append(vec![Some(1); 90_000].into_iter().chain([Some(2)]).chain(vec![Some(1); 50_000]));
    assert_eq!((world.offsets(1, 1).1, world.offsets(1, 1).1), (vec![0], vec![90_000]));
    assert_eq!(world.summary().scanned, 100_000);
}

#[test]
fn a_renewal_does_not_give_a_suspect_record_neighbours() {
    let mut world = World::new(&[(MAX_DELIVERIES, "2"), (LOCK_DURATION, "5s")]);
    world.append([None, None]);
    world.lock(1, 2);
    world.wait(7);
    let (lock, offsets) = world.offsets(1, 2);
    assert!(offsets == [0] && world.settle(0..1, lock, Outcome::Renew(None)));
    world.wait(4);
    assert!(world.settle(0..1, lock, Outcome::Renew(None)));
    world.wait(4);
    assert_eq!(world.offsets(1, 2).1, []);
}

#[test]
fn the_queue_reads_what_has_replaced_lost_records() {
    let mut world = World::new(&[]);
    world.append(vec![None; 5]);
    let (lock, _) = world.lock(1, 5);
    assert!(world.settle(0..4, lock, Outcome::Accept));
    world.log.end = 2;
    world.run();
    world.append(vec![None; 4]);
    assert!(!world.settle(4..5, lock, Outcome::Accept));
    assert_eq!(world.lock(1, 10).1, [(2, 1), (3, 1), (4, 1), (5, 1)]);
}

#[test]
fn the_start_position_applies_only_to_partitions_that_existed() {
    let mut world = World::new(&[(START, "latest")]);
    let starts = |world: &mut World, topic: Option<(TopicId, i32)>| {
        world.queue.follow_topics(&Topics(topic), 10, world.now);
        let orders = world.queue.take_orders(Planning::default(), world.now).into_iter();
        Vec::from_iter(
            orders.filter_map(|order| if let Order::Scan(scan) = order { Some(scan.from) } else { None }),
        )
    };
    assert_eq!(starts(&mut world, Some((AT.topic, 2))), [ScanFrom::Offset(0, None)]);
    assert_eq!((starts(&mut world, None), world.queue.absent_topics()), (vec![], BTreeSet::from([AT.topic])));
    assert_eq!(starts(&mut world, Some((TopicId([2; 16]), 1))), [ScanFrom::Offset(0, None)]);
    world.queue.forget_topic(Some(AT.topic), None, world.now);
    world.run();
    assert_eq!((world.queue.partition_count(), world.compacted().len()), (1, 1));
}
