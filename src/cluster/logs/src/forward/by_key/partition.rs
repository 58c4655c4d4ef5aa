//! [`SharedPartition`]: gives the records of one partition to the readers of their keys.

use super::mailbox::{Event, Mailbox};
use crate::forward::relay::Place;
use crate::read::decode::weight;
use bytes::Bytes;
use std::collections::BTreeMap;
use thalweg_filter::is_plain_key;
use thalweg_proto::v1;

/// How many offsets the read goes back for a new reader. The others wait meanwhile.
const MAX_STEP_BACK: i64 = 10_000;

/// The readers of one partition. The work for a record does not grow with the readers of other keys.
pub(super) struct SharedPartition {
    index: i32,
    /// Where the read continues. Each reader has got its records before this place.
    place: Place,
    high_watermark: i64,
    /// The bytes of all records so far.
    scanned_bytes: usize,
    /// While the read is before this offset, some readers are ahead of it.
    furthest: i64,
    readers: BTreeMap<Bytes, Vec<Reader>>,
}

struct Reader {
    mailbox: Mailbox,
    /// It has got its records before this place, which can be beyond that of the read.
    place: Place,
    /// The offset that it knows to have reached.
    told: i64,
    /// The part of `scanned_bytes` that its quota has counted, or need not count.
    counted_bytes: usize,
}

impl SharedPartition {
    /// A partition without readers, which is read from this place on.
    pub fn new(index: i32, place: Place) -> SharedPartition {
        let readers = BTreeMap::new();
        SharedPartition {
            index,
            place,
            high_watermark: place.next,
            scanned_bytes: 0,
            furthest: place.next,
            readers,
        }
    }

    /// Where the read continues.
    pub fn place(&self) -> Place {
        self.place
    }

    pub fn is_empty(&self) -> bool {
        self.readers.is_empty()
    }

    /// Adds a reader, or sends it away if it is far behind. This can move the read back.
    pub fn join(&mut self, key: Bytes, place: Place, mailbox: Mailbox) {
        if self.place.next - place.next > MAX_STEP_BACK {
            return mailbox.send(Event::Left { partition: self.index, place });
        }
        self.furthest = self.furthest.max(self.place.next).max(place.next);
        if place.next < self.place.next {
            for reader in self.readers.values_mut().flatten() {
                reader.advance(self.place);
            }
            self.place = place;
        }
        let reader = Reader { mailbox, place, told: place.next, counted_bytes: self.scanned_bytes };
        self.readers.entry(key).or_default().push(reader);
    }

    /// Hands out the records from the place of the read up to `end`.
    pub fn deliver(&mut self, records: &[v1::Record], end: Place, high_watermark: i64) {
        if self.place.next < self.furthest {
            self.exempt_readers_ahead(records);
        }
        let mut by_key: BTreeMap<Bytes, Vec<v1::Record>> = BTreeMap::new();
        for record in records {
            self.scanned_bytes += weight(record);
            let Some(key) = &record.key else { continue };
            if !is_plain_key(key, record.stored_headers()) {
                let copy = copy_of(record);
                self.readers.keys().for_each(|key| by_key.entry(key.clone()).or_default().push(copy.clone()));
            } else if self.readers.contains_key(key) {
                by_key.entry(key.clone()).or_default().push(copy_of(record));
            }
        }
        let partition = self.index;
        let start = self.place;
        let scanned_bytes = self.scanned_bytes;
        for (key, records) in by_key {
            let Some(readers) = self.readers.get_mut(&key) else { continue };
            readers.retain_mut(|reader| {
                reader.advance(start);
                if !reader.mailbox.has_room() {
                    reader.leave(partition, scanned_bytes);
                    return false;
                }
                let new = &records[records.partition_point(|record| record.offset < reader.place.next)..];
                if !new.is_empty() {
                    reader.advance(end);
                    reader.send(partition, new.to_vec(), high_watermark);
                }
                true
            });
        }
        (self.place, self.high_watermark) = (end, high_watermark);
    }

    /// Keeps the records that a reader has already passed from counting against its quota again.
    fn exempt_readers_ahead(&mut self, records: &[v1::Record]) {
        let mut bytes_before = vec![0_usize];
        for (index, record) in records.iter().enumerate() {
            bytes_before.push(bytes_before[index] + weight(record));
        }
        for reader in self.readers.values_mut().flatten() {
            let passed = records.partition_point(|record| record.offset < reader.place.next);
            reader.counted_bytes += bytes_before[passed];
        }
    }

    /// Tells the readers how far they have come, and counts the skipped records against their quotas. Removes those
    /// that have ended, or are over their quota.
    pub fn report(&mut self) {
        let SharedPartition { index, place, high_watermark, scanned_bytes, .. } = *self;
        self.readers.retain(|_, readers| {
            readers.retain_mut(|reader| {
                reader.advance(place);
                reader.count(scanned_bytes);
                if reader.mailbox.is_closed() || reader.mailbox.access.is_over_read_quota() {
                    reader.leave(index, scanned_bytes);
                    return false;
                }
                if reader.told < reader.place.next && reader.mailbox.has_room() {
                    reader.send(index, Vec::new(), high_watermark);
                }
                true
            });
            !readers.is_empty()
        });
    }

    /// Sends all readers away.
    pub fn close(self) {
        for mut reader in self.readers.into_values().flatten() {
            reader.advance(self.place);
            reader.leave(self.index, self.scanned_bytes);
        }
    }
}

impl Reader {
    fn advance(&mut self, to: Place) {
        if to.next > self.place.next {
            self.place = to;
        }
    }

    fn send(&mut self, partition: i32, records: Vec<v1::Record>, high_watermark: i64) {
        // These count when they are sent or skipped.
        self.counted_bytes += records.iter().map(weight).sum::<usize>();
        self.told = self.place.next;
        let high_watermark = high_watermark.max(self.told);
        self.mailbox.send(Event::Records { partition, records, next_offset: self.told, high_watermark });
    }

    fn count(&mut self, scanned_bytes: usize) {
        self.mailbox.access.charge_read_quota(scanned_bytes.saturating_sub(self.counted_bytes));
        self.counted_bytes = scanned_bytes;
    }

    fn leave(&mut self, partition: i32, scanned_bytes: usize) {
        self.count(scanned_bytes);
        self.mailbox.send(Event::Left { partition, place: self.place });
    }
}

/// Copies a record, so that it does not keep the whole message in memory while it waits for a reader.
fn copy_of(record: &v1::Record) -> v1::Record {
    let headers = record.stored_headers();
    v1::Record {
        key: record.key.as_deref().map(Bytes::copy_from_slice),
        value: record.value.as_deref().map(Bytes::copy_from_slice),
        headers: headers.map(|one| v1::Header::new(one.key, one.value.map(Bytes::copy_from_slice))).collect(),
        key_schema: None,
        value_schema: None,
        ..*record
    }
}

#[cfg(test)]
mod tests {
    use super::super::mailbox::{self, Inbox};
    use super::*;
    use crate::caller::Access;
    use futures_util::FutureExt;
    use thalweg_runtime::byte_budget::ByteBudget;
    use thalweg_types::TopicId;

    fn at(next: i64) -> Place {
        Place { topic: TopicId([1; 16]), next, epoch: None }
    }

    fn join(shared: &mut SharedPartition, key: &'static str, next: i64) -> Inbox {
        let (mailbox, inbox) = mailbox::new(Access::Unlimited, ByteBudget::new(1 << 30));
        shared.join(key.into(), at(next), mailbox);
        inbox
    }

    /// Delivers a record of 100 KiB for each key.
    fn deliver(shared: &mut SharedPartition, keys: &[&'static str]) {
        let record = |(key, offset): (&&'static str, i64)| v1::Record {
            key: Some((*key).into()),
            value: Some(vec![0_u8; 100 << 10].into()),
            offset,
            ..Default::default()
        };
        let records = Vec::from_iter(keys.iter().zip(shared.place().next..).map(record));
        let end = shared.place().next + keys.len() as i64;
        shared.deliver(&records, at(end), end);
    }

    /// The offsets in an inbox, and the offset at which its reader has left.
    fn received(inbox: &mut Inbox) -> (Vec<i64>, Option<i64>) {
        let mut offsets = Vec::new();
        while let Some(event) = inbox.next().now_or_never() {
            match event {
                Event::Records { records, .. } => offsets.extend(records.iter().map(|record| record.offset)),
                Event::Left { place, .. } => return (offsets, Some(place.next)),
            }
        }
        (offsets, None)
    }

    #[test]
    fn each_reader_gets_its_records_once_wherever_it_joins() {
        let mut shared = SharedPartition::new(0, at(0));
        let mut first = join(&mut shared, "a", 0);
        deliver(&mut shared, &["a", "b"]);
        let mut behind = join(&mut shared, "b", 0);
        let mut ahead = join(&mut shared, "a", 3);
        assert_eq!(shared.place(), at(0));
        deliver(&mut shared, &["a", "b", "a", "\0binary", "c"]);
        shared.close();
        assert_eq!(received(&mut first), (vec![0, 2, 3], Some(5)));
        assert_eq!(received(&mut behind), (vec![1, 3], Some(5)));
        assert_eq!(received(&mut ahead), (vec![3], Some(5)));
    }

    #[test]
    fn a_step_back_costs_only_the_new_reader() {
        let mut shared = SharedPartition::new(0, at(0));
        let _first = join(&mut shared, "a", 0);
        deliver(&mut shared, &["c", "c"]);
        let bytes_of_two = shared.scanned_bytes;
        shared.report();
        let _behind = join(&mut shared, "b", 0);
        deliver(&mut shared, &["c", "c", "c", "c"]);
        let readers = shared.readers.values().flatten();
        let owed = Vec::from_iter(readers.map(|reader| shared.scanned_bytes - reader.counted_bytes));
        assert_eq!(owed, [bytes_of_two, 2 * bytes_of_two]);
    }

    #[test]
    fn a_slow_reader_leaves_before_the_first_record_that_it_misses() {
        let mut shared = SharedPartition::new(0, at(MAX_STEP_BACK));
        let mut slow = join(&mut shared, "a", MAX_STEP_BACK);
        (0..5).for_each(|_| deliver(&mut shared, &["a"]));
        let (offsets, left_at) = received(&mut slow);
        assert_eq!((offsets.len(), left_at), (3, Some(MAX_STEP_BACK + 3)));
        assert_eq!(received(&mut join(&mut shared, "a", 0)), (vec![], Some(0)), "it is too far behind");
        shared.report();
        assert!(shared.is_empty());
    }
}
