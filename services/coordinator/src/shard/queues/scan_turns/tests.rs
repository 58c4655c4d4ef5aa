//! Tests of the order in which a queue scans its uploaded partitions.

use super::*;
use crate::shard::tests::Rig;
use thalweg_queue_rules::{LockRequest, Planning, Scanned, Time};
use thalweg_types::queue::Holder;
use thalweg_types::{Timestamp, TopicName};

const PARTITIONS: i32 = 6;

/// A queue whose partitions have only uploaded records.
struct Fixture {
    queue: Queue,
    turns: ScanTurns,
    /// The scans that were sent and have no result yet, by partition.
    sent: BTreeMap<i32, ScanOrder>,
}

impl Fixture {
    /// A queue that knows its start positions. Its first four partitions have a turn.
    fn new() -> Fixture {
        let mut queue = Queue::new(false);
        queue.start(0, Time::default());
        let names = [TopicName::new("t").unwrap()];
        queue.subscribe(names.iter(), &Rig::new(PARTITIONS).topics, 100, Time::default()).unwrap();
        let mut fixture = Fixture { queue, turns: ScanTurns::default(), sent: BTreeMap::new() };
        fixture.step(0, None);
        for partition in 0..PARTITIONS {
            assert_eq!(fixture.sent[&partition].max_records, 0, "the first scan downloads nothing");
            fixture.respond(partition, Ok(ScanResult::default()));
        }
        assert_eq!(fixture.scanning(), [0, 1, 2, 3]);
        fixture
    }

    /// Sends the orders after a step. `idle_at`: a worker waits for the records of this partition.
    fn step(&mut self, deliveries: usize, idle_at: Option<i32>) {
        let mut orders = Vec::new();
        for order in self.queue.take_orders(Planning::default(), Time::default()) {
            orders.extend(self.turns.admit_scan(scan_of(order), true, &self.queue));
        }
        orders.extend(self.turns.release(&self.queue, deliveries, |at| Some(at.partition.get()) == idle_at));
        self.sent.extend(orders.into_iter().map(scan_of).map(|scan| (scan.at.partition.get(), scan)));
    }

    fn scanning(&self) -> Vec<i32> {
        self.sent.keys().copied().collect()
    }

    fn respond(&mut self, partition: i32, result: Result<ScanResult, String>) {
        let scan = self.sent.remove(&partition).unwrap();
        self.turns.scanned(scan.at, result.as_ref().ok());
        self.queue.scanned(&scan, result, Time::default());
        self.step(0, None);
    }

    /// Responds to the scan of partition 0 with one record of this size.
    fn list_record(&mut self, record_bytes: u32) {
        let record = Scanned { offsets: 0..1, key: None, tenant: 0, timestamp: Timestamp(0), record_bytes };
        self.respond(0, Ok(ScanResult { records: vec![record], next: 1, ..ScanResult::default() }));
    }

    fn deliver(&mut self) {
        let request = LockRequest {
            holder: Holder::default(),
            lock_id: 1,
            max_records: 1,
            max_bytes: 1,
            duration: None,
            whole_batches: false,
        };
        assert_eq!(self.queue.lock(request, |_| true, Time::default()).len(), 1);
        self.step(1, None);
    }
}

fn scan_of(order: Order) -> ScanOrder {
    let Order::Scan(scan) = order else { panic!("unexpected {order:?}") };
    scan
}

#[test]
fn a_turn_continues_after_each_delivery_until_it_has_used_its_bytes() {
    for (record_bytes, expected) in [(100, [0, 1, 2, 3]), (TURN_BYTES as u32, [1, 2, 3, 4])] {
        let mut fixture = Fixture::new();
        fixture.list_record(record_bytes);
        assert_eq!(fixture.scanning(), [1, 2, 3]);
        fixture.deliver();
        assert_eq!(fixture.scanning(), expected);
    }
}

#[test]
fn an_idle_worker_waits_for_running_scans_but_not_for_deliveries() {
    let mut fixture = Fixture::new();
    fixture.step(0, Some(5));
    assert_eq!(fixture.scanning(), [0, 1, 2, 3]);
    fixture.list_record(100);
    fixture.step(0, Some(5));
    assert_eq!(fixture.scanning(), [1, 2, 3, 5]);
}

#[test]
fn a_partition_whose_records_no_worker_takes_loses_its_turn() {
    let mut fixture = Fixture::new();
    fixture.list_record(100);
    fixture.step(PARTITIONS as usize, None);
    assert_eq!(fixture.scanning(), [1, 2, 3]);
    fixture.step(1, None);
    assert_eq!(fixture.scanning(), [1, 2, 3, 4]);
}

#[test]
fn a_failing_partition_retries_without_a_turn() {
    let mut fixture = Fixture::new();
    fixture.respond(0, Err("no leader".to_owned()));
    assert_eq!(fixture.scanning(), [0, 1, 2, 3, 4]);
}

#[test]
fn held_scans_look_for_deleted_records_without_a_download() {
    let checks = Fixture::new().turns.take_checks().into_iter().map(scan_of);
    assert_eq!(
        Vec::from_iter(checks.map(|scan| (scan.at.partition.get(), scan.max_records))),
        [(4, 0), (5, 0)]
    );
}
