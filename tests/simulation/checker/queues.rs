//! Checks the deliveries of queues.
//!
//! - Each record that exists at the end was accepted, or is in the dead-letter topic, unless the filter skips it.
//! - No record that the filter skips is delivered.
//! - No record is delivered after its acceptance was answered, or twice with the same count without a snooze.
//! - No record is locked for two workers at a time.
//! - With order by key, the same holds for the records of a key, and none comes after a later one.
//! - A paused queue delivers nothing.
//! - The totals count each record as accepted, dead or skipped, and none as accepted twice.

use super::anomaly::{Anomaly, Kind};
use super::history::{At, Partition, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use thalweg_client::proto::QueuePartition;

/// The anomalies name their partition in the text.
const NO_PARTITION: Partition = Partition(u32::MAX);

/// A record in a queue.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Queued {
    /// The queue's id.
    pub queue: &'static str,
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
    /// The value.
    pub value: Value,
}

/// One delivery of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delivered {
    /// The record.
    pub record: Queued,
    /// Its key, if the queue keeps the order of keys.
    pub key: Option<Vec<u8>>,
    /// The number of the delivery.
    pub count: u32,
    /// The lock was made after this time.
    pub asked: At,
    /// When the record arrived.
    pub at: At,
    /// The worker has had the lock at least until then.
    pub held_until: At,
    /// Whether the worker may have accepted the record.
    pub is_accepted: bool,
    /// Whether the worker may have snoozed the record.
    pub is_snoozed: bool,
    /// When the acceptance was answered.
    pub acknowledged: Option<At>,
}

/// The recorded events of all queues.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Queues {
    /// The deliveries, in the order of their arrival.
    pub deliveries: Vec<Delivered>,
    /// The committed records of the queues' topics, after the queues have caught up.
    pub remaining: BTreeSet<Queued>,
    /// The records of which the dead-letter topic has a copy.
    pub dead_letters: BTreeSet<Queued>,
    /// The values of the records that fail their queue's filter.
    pub skipped_values: BTreeSet<Value>,
    /// The topics of which `remaining` has all records that were ever committed.
    pub complete_topics: BTreeSet<String>,
    /// The topics that may lose records and get them back, so that a record can begin again.
    pub lossy_topics: BTreeSet<String>,
    /// For each queue, a time in which it was certainly paused.
    pub pauses: BTreeMap<&'static str, Range<At>>,
    /// The description of each queue, after it has caught up.
    pub descriptions: BTreeMap<&'static str, Vec<QueuePartition>>,
}

impl Queues {
    /// Returns all anomalies.
    pub fn check(&self) -> Vec<Anomaly> {
        let mut found = self.check_totals();
        let mut report = |kind, record: &Queued, what: String| {
            let Queued { queue, topic, partition, offset, .. } = record;
            found.push(Anomaly {
                kind,
                partition: NO_PARTITION,
                detail: format!("{queue}: {topic}-{partition} at {offset}: {what}"),
            });
        };
        let (mut by_record, mut by_key) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::<_, Vec<_>>::new());
        for one in &self.deliveries {
            let pause = self.pauses.get(one.record.queue);
            if pause.is_some_and(|pause| pause.start < one.asked && one.at < pause.end) {
                report(Kind::DeliveredWhilePaused, &one.record, format!("it arrived at {:?}", one.at));
            }
            if self.is_skipped(&one.record) {
                report(Kind::DeliveredDespiteFilter, &one.record, format!("it arrived at {:?}", one.at));
            }
            by_record.entry(&one.record).or_default().push(one);
            let Queued { queue, topic, partition, .. } = &one.record;
            one.key
                .iter()
                .for_each(|key| by_key.entry((queue, topic, partition, key)).or_default().push(one));
        }
        for record in self.remaining.difference(&self.dead_letters).filter(|record| !self.is_skipped(record))
        {
            let deliveries = by_record.get(record).map_or(&[][..], Vec::as_slice);
            if !deliveries.iter().any(|one| one.is_accepted) {
                report(
                    Kind::Undelivered,
                    record,
                    format!("it is neither accepted nor dead after {} deliveries", deliveries.len()),
                );
            }
        }
        for (record, deliveries) in
            by_record.iter().filter(|(record, _)| !self.lossy_topics.contains(&record.topic))
        {
            if self.complete_topics.contains(&record.topic) && !self.remaining.contains(record) {
                report(Kind::AbortedRead, record, "it was delivered, and is not committed".to_owned());
            }
            for (first, second) in pairs(deliveries) {
                let times = format!(
                    "deliveries {} and {} at {:?} and {:?}",
                    first.count, second.count, first.at, second.at
                );
                if first.acknowledged.is_some_and(|answered| answered < second.asked) {
                    report(Kind::DeliveredAfterAcceptance, record, times);
                } else if overlap(first, second) {
                    report(Kind::LockedTwice, record, times);
                } else if (first.count == second.count && !first.is_snoozed && !second.is_snoozed)
                    || (first.at < second.asked && first.count > second.count)
                {
                    report(Kind::LostCount, record, times);
                }
            }
        }
        for (first, second) in by_key
            .values()
            .flat_map(|deliveries| pairs(deliveries))
            .filter(|(one, other)| one.record != other.record)
        {
            if overlap(first, second)
                || (first.at < second.asked && first.record.offset > second.record.offset)
            {
                let what = format!(
                    "it arrived at {:?}, and offset {} with its key at {:?}",
                    second.at, first.record.offset, first.at
                );
                report(Kind::OutOfKeyOrder, &second.record, what);
            }
        }
        found
    }

    fn is_skipped(&self, record: &Queued) -> bool {
        self.skipped_values.contains(&record.value)
    }

    fn check_totals(&self) -> Vec<Anomaly> {
        let mut found = Vec::new();
        for (queue, partitions) in &self.descriptions {
            for one in partitions.iter().filter(|one| self.complete_topics.contains(&one.topic)) {
                let is_here = |record: &&Queued| {
                    record.queue == *queue && record.topic == one.topic && record.partition == one.partition
                };
                let all = Vec::from_iter(self.remaining.iter().filter(is_here));
                let skipped = all.iter().filter(|record| self.is_skipped(record)).count() as i64;
                let records = all.len() as i64 - skipped;
                // A dead record can still be accepted.
                let possible = records - one.dead_total..=records - one.dead;
                if !possible.contains(&one.accepted_total())
                    || one.expired_total() != 0
                    || one.skipped_total() != skipped
                {
                    let detail =
                        format!("{queue}: {records} jobs and {skipped} skipped records, but {one:?}");
                    found.push(Anomaly { kind: Kind::WrongTotal, partition: NO_PARTITION, detail });
                }
            }
        }
        found
    }
}

/// Each delivery with each later one.
fn pairs<'a>(all: &'a [&'a Delivered]) -> impl Iterator<Item = (&'a Delivered, &'a Delivered)> {
    all.iter().enumerate().flat_map(|(index, first)| all[index + 1..].iter().map(|second| (*first, *second)))
}

/// Whether both locks were certainly held at one moment.
fn overlap(first: &Delivered, second: &Delivered) -> bool {
    second.at < first.held_until && (second.at < second.held_until || first.at < second.asked)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// A delivery that was asked for at this second, arrived half a second later, and was held for two seconds.
    fn delivery(offset: i64, count: u32, second: u64) -> Delivered {
        let (asked, record) = (
            Duration::from_secs(second),
            Queued { queue: "q", topic: "t".to_owned(), partition: 0, offset, value: Value(1) },
        );
        let (at, held_until) = (asked + Duration::from_millis(500), asked + Duration::from_secs(2));
        Delivered {
            record,
            key: Some(vec![1]),
            count,
            asked,
            at,
            held_until,
            is_accepted: false,
            is_snoozed: false,
            acknowledged: None,
        }
    }

    fn accepted(one: Delivered) -> Delivered {
        Delivered { is_accepted: true, acknowledged: Some(one.held_until), ..one }
    }

    fn kinds(deliveries: Vec<Delivered>, remaining: &[i64]) -> Vec<Kind> {
        let remaining = remaining.iter().map(|offset| delivery(*offset, 1, 0).record).collect();
        let queues =
            Queues { deliveries, remaining, complete_topics: ["t".to_owned()].into(), ..Queues::default() };
        queues.check().into_iter().map(|anomaly| anomaly.kind).collect()
    }

    #[test]
    fn a_delivery_within_a_pause_is_found() {
        let pauses = [("q", Duration::from_secs(1)..Duration::from_secs(5))].into();
        let deliveries = vec![Delivered { is_snoozed: true, ..delivery(0, 1, 0) }, delivery(0, 1, 3)];
        let found = Queues { deliveries, pauses, ..Queues::default() }.check();
        assert_eq!(Vec::from_iter(found.into_iter().map(|one| one.kind)), [Kind::DeliveredWhilePaused]);
    }

    #[test]
    fn the_delivery_of_a_skipped_record_is_found() {
        let skipped_values = [Value(1)].into();
        let found =
            Queues { deliveries: vec![delivery(0, 1, 0)], skipped_values, ..Queues::default() }.check();
        assert_eq!(Vec::from_iter(found.into_iter().map(|one| one.kind)), [Kind::DeliveredDespiteFilter]);
    }

    #[test]
    fn each_rule_is_checked() {
        assert_eq!(
            kinds(vec![delivery(0, 1, 0), accepted(delivery(0, 2, 3)), accepted(delivery(1, 1, 6))], &[0, 1]),
            []
        );
        assert_eq!(kinds(vec![delivery(0, 1, 0)], &[0, 1]), [Kind::Undelivered; 2]);
        assert_eq!(kinds(vec![accepted(delivery(0, 1, 0))], &[]), [Kind::AbortedRead]);
        assert_eq!(
            kinds(vec![accepted(delivery(0, 1, 0)), delivery(0, 2, 3)], &[0]),
            [Kind::DeliveredAfterAcceptance]
        );
        assert_eq!(kinds(vec![delivery(0, 1, 0), accepted(delivery(0, 2, 1))], &[0]), [Kind::LockedTwice]);
        assert_eq!(kinds(vec![delivery(0, 1, 0), accepted(delivery(0, 1, 3))], &[0]), [Kind::LostCount]);
        assert_eq!(
            kinds(vec![accepted(delivery(1, 1, 0)), accepted(delivery(0, 1, 3))], &[0, 1]),
            [Kind::OutOfKeyOrder]
        );
        assert_eq!(
            kinds(vec![accepted(delivery(0, 1, 0)), accepted(delivery(1, 1, 1))], &[0, 1]),
            [Kind::OutOfKeyOrder]
        );
    }
}
