//! [`Deliveries`]: counts the records that a broker has sent to its clients.
//!
//! The reads of replicas cannot tell that: queues scan records before they deliver them, and many reads return
//! more than their caller passes on.

use crate::read::decode::weight;
use arc_swap::ArcSwap;
use imbl::OrdMap;
use std::iter::Sum;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use thalweg_metadata::MetadataImage;
use thalweg_proto::v1;
use thalweg_types::TopicId;
use thalweg_types::batch::BatchIter;

/// Deleted topics are forgotten whenever the number of topics reaches a multiple of this.
const PRUNE_EVERY: usize = 256;

/// A number of records, and their size.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Volume {
    /// The number of records.
    pub records: u64,
    /// Their size as sent: that of their batches, or that of the decoded records.
    pub bytes: u64,
}

impl Volume {
    /// The volume of whole batches, by their headers. The markers of transactions are not records.
    pub fn of_batches(batches: &[u8]) -> Volume {
        let with_records =
            BatchIter::new(batches).flatten().filter(|batch| !batch.header.attributes.is_control());
        let records = with_records.map(|batch| u64::from(batch.header.record_count.unsigned_abs())).sum();
        Volume { records, bytes: batches.len() as u64 }
    }

    /// The volume of decoded records.
    pub fn of_records(records: &[v1::Record]) -> Volume {
        Volume { records: records.len() as u64, bytes: records.iter().map(weight).sum::<usize>() as u64 }
    }
}

impl Sum for Volume {
    fn sum<I: Iterator<Item = Volume>>(volumes: I) -> Volume {
        volumes.fold(Volume::default(), |sum, one| Volume {
            records: sum.records + one.records,
            bytes: sum.bytes + one.bytes,
        })
    }
}

#[derive(Debug, Default)]
struct Counters {
    records: AtomicU64,
    bytes: AtomicU64,
}

/// What clients have got of each topic, from any replica. It needs no locks.
#[derive(Debug, Default)]
pub struct Deliveries {
    topics: ArcSwap<OrdMap<TopicId, Arc<Counters>>>,
}

impl Deliveries {
    /// Counts records of a topic. `image` tells which other topics still exist.
    pub fn add(&self, image: &MetadataImage, topic: TopicId, volume: Volume) {
        if !self.topics.load().contains_key(&topic) {
            self.insert(image, topic);
        }
        if let Some(counters) = self.topics.load().get(&topic) {
            counters.records.fetch_add(volume.records, Ordering::Relaxed);
            counters.bytes.fetch_add(volume.bytes, Ordering::Relaxed);
        }
    }

    fn insert(&self, image: &MetadataImage, topic: TopicId) {
        self.topics.rcu(|before| {
            let mut topics = (**before).clone();
            if before.len().is_multiple_of(PRUNE_EVERY) {
                for deleted in before.keys().filter(|id| image.topic_by_id(**id).is_none()) {
                    topics.remove(deleted);
                }
            }
            topics.entry(topic).or_default();
            topics
        });
    }

    /// The sums since the broker's start. Some of the topics may be deleted.
    pub fn by_topic(&self) -> Vec<(TopicId, Volume)> {
        let read = |counters: &Counters| Volume {
            records: counters.records.load(Ordering::Relaxed),
            bytes: counters.bytes.load(Ordering::Relaxed),
        };
        self.topics.load().iter().map(|(id, counters)| (*id, read(counters))).collect()
    }
}
