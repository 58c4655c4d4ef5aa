//! [`ScanTurns`]: holds back a queue's scans of uploaded records until workers need them.
//!
//! A record is read twice: to list it, and to deliver it. It is downloaded only once if the leader's cache
//! still has it at the delivery. So only a few partitions have a turn, and each lists further records only
//! when the previous ones are delivered. Fair queues and urgent topics cannot wait for that, and may download twice.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Bound;
use thalweg_metadata::MetadataImage;
use thalweg_queue_rules::{Order, Queue, ScanFrom, ScanOrder, ScanResult};
use thalweg_types::TopicIdPartition;

/// How many partitions of one queue have a turn at the same time.
const TURNS: usize = 4;
/// A turn ends after this many bytes. That is several chunks, because the rest of the last one may be evicted.
const TURN_BYTES: u64 = 32 << 20;

/// The scans of uploaded records of one queue.
#[derive(Debug, Default)]
pub(super) struct ScanTurns {
    /// The scans that the queue has ordered, and that are not sent yet.
    held: BTreeMap<TopicIdPartition, ScanOrder>,
    turns: BTreeMap<TopicIdPartition, Turn>,
    /// The partition that has got the latest turn.
    last_granted: Option<TopicIdPartition>,
}

#[derive(Debug, Default)]
struct Turn {
    is_scanning: bool,
    /// The size of the records that were listed in this turn.
    bytes: u64,
    /// The offset after these records.
    end: i64,
    /// About how many of them wait for a worker.
    undelivered: i64,
    /// The queue's deliveries since `undelivered` has changed.
    missed_deliveries: usize,
}

impl ScanTurns {
    /// Keeps an order that needs a turn. Otherwise returns the order to send now.
    pub(super) fn admit(&mut self, order: Order, queue: &Queue, image: &MetadataImage) -> Option<Order> {
        let Order::Scan(scan) = order else { return Some(order) };
        let needs_turn = lists_uploaded_records(&scan, image) && !queue.scans_early(scan.at);
        self.admit_scan(scan, needs_turn, queue)
    }

    fn admit_scan(&mut self, scan: ScanOrder, needs_turn: bool, queue: &Queue) -> Option<Order> {
        // An earlier scan is for an outdated version of the partition.
        self.held.remove(&scan.at);
        if !needs_turn {
            return Some(Order::Scan(scan));
        }
        match queue.summary(scan.at) {
            // Without a start position, the partition's backlog would be unknown until its turn.
            Some(summary) if summary.start.is_none() => Some(as_check(scan)),
            Some(summary) if summary.problem.is_none() => {
                self.held.insert(scan.at, scan);
                None
            }
            // A partition that keeps failing must not use up a turn.
            _ => Some(Order::Scan(scan)),
        }
    }

    /// Notes the end of a scan. It has no result if it has failed.
    pub(super) fn scanned(&mut self, at: TopicIdPartition, result: Option<&ScanResult>) {
        let Some(turn) = self.turns.get_mut(&at).filter(|turn| turn.is_scanning) else { return };
        turn.is_scanning = false;
        let Some(result) = result else { return };
        turn.end = result.next;
        for records in &result.records {
            let count = records.offsets.end.abs_diff(records.offsets.start);
            turn.bytes = turn.bytes.saturating_add(count.saturating_mul(records.record_bytes.into()));
        }
    }

    /// The scans that may be sent after a step with so many `deliveries`. `has_idle_worker` tells whether a
    /// call waits for records of a partition.
    pub(super) fn release(
        &mut self,
        queue: &Queue,
        deliveries: usize,
        has_idle_worker: impl Fn(TopicIdPartition) -> bool,
    ) -> Vec<Order> {
        let mut orders = self.continue_turns(queue, deliveries);
        while self.turns.values().filter(|turn| turn.is_scanning).count() < TURNS
            && let Some(at) = self.next_held(&has_idle_worker)
        {
            // The worker cannot get the records that are listed, so it must not wait for their delivery.
            self.turns.retain(|_, turn| turn.is_scanning);
            orders.extend(self.grant(at));
        }
        let has_no_records = |at| queue.summary(at).is_none_or(|summary| summary.counts.ready == 0);
        while self.turns.len() < TURNS
            && let Some(at) = self.next_held(has_no_records)
        {
            orders.extend(self.grant(at));
        }
        orders
    }

    /// Lets the held scans look only for deleted and lost records. The queue orders them again afterwards.
    pub(super) fn take_checks(&mut self) -> Vec<Order> {
        std::mem::take(&mut self.held).into_values().map(as_check).collect()
    }

    /// Ends the turns that are over, and returns the next scans of those whose records are delivered.
    fn continue_turns(&mut self, queue: &Queue, deliveries: usize) -> Vec<Order> {
        let mut orders = Vec::new();
        self.turns.retain(|at, turn| {
            let Some(summary) = queue.summary(*at) else { return false };
            let later_records = (summary.scanned - turn.end).max(0);
            turn.note_undelivered(summary.counts.ready - later_records, deliveries);
            if turn.is_scanning {
                return true;
            }
            if turn.undelivered > 0 {
                // Deliveries visit the partitions in order. No worker takes one that has missed a round.
                return turn.missed_deliveries <= queue.partition_count();
            }
            if turn.bytes < TURN_BYTES
                && let Some(scan) = self.held.remove(at)
            {
                orders.push(Order::Scan(scan));
                turn.is_scanning = true;
            }
            turn.is_scanning
        });
        orders
    }

    /// The first wanted partition with a held scan, in the order of their turns.
    fn next_held(&self, is_wanted: impl Fn(TopicIdPartition) -> bool) -> Option<TopicIdPartition> {
        let after = self.last_granted.map_or(Bound::Unbounded, Bound::Excluded);
        let later = self.held.range((after, Bound::Unbounded));
        later.chain(&self.held).map(|(at, _)| *at).find(|at| is_wanted(*at))
    }

    /// Begins the turn of a partition, and returns its held scan.
    fn grant(&mut self, at: TopicIdPartition) -> Option<Order> {
        self.last_granted = Some(at);
        self.turns.insert(at, Turn { is_scanning: true, ..Turn::default() });
        self.held.remove(&at).map(Order::Scan)
    }
}

impl Turn {
    fn note_undelivered(&mut self, undelivered: i64, deliveries: usize) {
        let is_unchanged = undelivered == self.undelivered;
        self.missed_deliveries = if is_unchanged { self.missed_deliveries + deliveries } else { 0 };
        self.undelivered = undelivered;
    }
}

/// Whether a scan may need the object store. Only the leader knows whether its disk has the records too.
fn lists_uploaded_records(scan: &ScanOrder, image: &MetadataImage) -> bool {
    let ScanFrom::Offset(from, _) = scan.from else { return false };
    let partition = image.topic_by_id(scan.at.topic).and_then(|topic| topic.partition(scan.at.partition));
    let tier = partition.and_then(|partition| partition.tier.as_deref());
    scan.max_records > 0 && tier.is_some_and(|tier| from < tier.end.get())
}

/// The same scan for no records, which downloads nothing.
fn as_check(scan: ScanOrder) -> Order {
    Order::Scan(ScanOrder { max_records: 0, waits: false, ..scan })
}
