//! The topics and partitions that a producer uses.

use super::error::DeliveryError;
use super::lease::Lease;
use super::queue::{PartitionQueue, QueueState};
use crate::TopicMetadata;
use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;
use rand::RngExt;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use thalweg_types::{PartitionId, TopicId, TopicName};

/// The queues of one topic.
#[derive(Debug)]
pub(crate) struct TopicQueues {
    pub(crate) name: TopicName,
    id: TopicId,
    /// The queues by partition. Never empty.
    pub(crate) queues: Vec<Arc<PartitionQueue>>,
    /// The partition that currently gets the records without a key.
    sticky: AtomicU32,
    round_robin: AtomicU32,
    /// The lease on the number of `queues`.
    pub(super) lease: Lease,
}

/// All topics of the producer. Read for every record, and written when a topic is new or gets more
/// partitions.
#[derive(Debug, Default)]
pub(crate) struct Topics {
    all: ArcSwap<HashMap<TopicName, Arc<TopicQueues>>>,
    /// The last used topic. Most programs send to the same topic many times.
    last: ArcSwapOption<TopicQueues>,
    writing: Mutex<()>,
    /// The number of queues with [`QueueState::is_addressed`].
    addressed_queues: AtomicUsize,
}

impl Topics {
    /// Calls `with` with the topic's queues, or with `None` if the topic is unknown.
    #[inline]
    pub(crate) fn with<R>(&self, name: &str, with: impl FnOnce(Option<&TopicQueues>) -> R) -> R {
        let last = self.last.load();
        if let Some(topic) = &*last
            && topic.name.as_str() == name
        {
            return with(Some(topic));
        }
        drop(last);
        let all = self.all.load();
        let found = all.get(name);
        if let Some(found) = found {
            self.last.store(Some(Arc::clone(found)));
        }
        with(found.map(|found| &**found))
    }

    /// Adds a new topic, or new partitions of a known topic. Partitions are removed only if the topic's id
    /// has changed, which means that the topic was created again. Fewer partitions with the same id come from
    /// a broker that lags behind. Returns the topic as it is now.
    pub(crate) fn update(&self, metadata: &TopicMetadata) -> Arc<TopicQueues> {
        let _writing = self.writing.lock();
        let all = self.all.load_full();
        let known = all.get(&metadata.name);
        for (queue, partition) in
            known.iter().flat_map(|known| known.queues.iter().zip(&*metadata.partitions))
        {
            queue.set_leaderless(partition.leader_id.get() < 0);
        }
        if let Some(known) = known
            && known.queues.len() >= metadata.partitions.len()
            && known.id == metadata.id
        {
            // A caller of `with` may have stored a replaced version of the topic, whose lease is never extended.
            self.last.store(None);
            return Arc::clone(known);
        }
        let mut queues = known.map_or_else(Vec::new, |known| known.queues.clone());
        let recreated = known.is_some_and(|known| known.id != metadata.id);
        let gone = if recreated && queues.len() > metadata.partitions.len() {
            queues.split_off(metadata.partitions.len())
        } else {
            Vec::new()
        };
        for partition in metadata.partitions.iter().skip(queues.len()) {
            let queue = PartitionQueue::new(metadata.name.clone(), partition.partition);
            queue.set_leaderless(partition.leader_id.get() < 0);
            queues.push(queue);
        }
        let first = rand::rng().random_range(0..queues.len().max(1));
        let topic = Arc::new(TopicQueues {
            name: metadata.name.clone(),
            id: metadata.id,
            queues,
            sticky: AtomicU32::new(u32::try_from(first).unwrap_or(0)),
            round_robin: AtomicU32::new(0),
            lease: Lease::new(),
        });
        let mut grown = HashMap::clone(&all);
        grown.insert(topic.name.clone(), Arc::clone(&topic));
        self.all.store(Arc::new(grown));
        self.last.store(None);
        for queue in gone.iter().flat_map(|queue| [queue, queue.delayed()]) {
            queue.close(&DeliveryError::TopicRecreated {
                topic: queue.topic.clone(),
                partition: queue.partition,
                partitions: metadata.partitions.len(),
            });
        }
        topic
    }

    /// Called once for each queue that gets [`QueueState::is_addressed`].
    pub(crate) fn count_addressed_queue(&self) {
        self.addressed_queues.fetch_add(1, Ordering::Relaxed);
    }

    /// About how many queues collect records at the same time. Records without a key need one for each topic. The
    /// number never falls.
    pub(crate) fn concurrent_queues(&self) -> usize {
        self.addressed_queues.load(Ordering::Relaxed).max(self.all.load().len())
    }

    pub(crate) fn names(&self) -> Vec<TopicName> {
        self.all.load().keys().cloned().collect()
    }

    /// Lets all open batches be sent at once.
    pub(crate) fn flush_all(&self) {
        self.signal_waiting(QueueState::request_flush);
    }

    /// Calls `change` for each queue that has records, and tells the queue's task.
    pub(crate) fn signal_waiting(&self, change: fn(&mut QueueState)) {
        for topic in self.all.load().values() {
            for queue in topic.queues.iter().flat_map(PartitionQueue::both) {
                let mut state = queue.lock();
                if !state.is_empty() {
                    change(&mut state);
                    state.owner.signal();
                }
            }
        }
    }

    /// Tells the task of each partition to check it.
    pub(crate) fn signal_all(&self) {
        for topic in self.all.load().values() {
            topic.queues.iter().flat_map(PartitionQueue::both).for_each(|queue| queue.lock().owner.signal());
        }
    }

    /// Wakes the task of each partition.
    pub(crate) fn wake_all(&self) {
        for topic in self.all.load().values() {
            topic.queues.iter().flat_map(PartitionQueue::both).for_each(|queue| queue.lock().owner.wake());
        }
    }
}

impl TopicQueues {
    /// The topic's number of partitions.
    pub(crate) fn count(&self) -> u32 {
        u32::try_from(self.queues.len()).unwrap_or(u32::MAX)
    }

    /// The partition that currently gets the records without a key.
    #[inline]
    pub(crate) fn sticky(&self) -> PartitionId {
        let partition = self.sticky.load(Ordering::Relaxed);
        if self.queues.get(partition as usize).is_some_and(|queue| queue.is_leaderless())
            && self.queues.len() > 1
        {
            return self.move_sticky(partition);
        }
        PartitionId(partition.cast_signed())
    }

    /// Chooses another random partition for records without a key.
    pub(crate) fn move_sticky(&self, from: u32) -> PartitionId {
        let step = if self.count() > 1 { rand::rng().random_range(1..self.count()) } else { 0 };
        let next = self.next_with_leader(from + step);
        self.sticky.store(next, Ordering::Relaxed);
        PartitionId(next.cast_signed())
    }

    /// The next partition in round-robin order.
    pub(crate) fn next_round_robin(&self) -> PartitionId {
        let turn = self.round_robin.fetch_add(1, Ordering::Relaxed) % self.count().max(1);
        let next = self.next_with_leader(turn);
        if next != turn {
            self.round_robin.store(next + 1, Ordering::Relaxed);
        }
        PartitionId(next.cast_signed())
    }

    /// The first partition from this one on that has a leader, or this one if none has.
    fn next_with_leader(&self, from: u32) -> u32 {
        let mut in_turn = (from..from + self.count()).map(|index| index % self.count());
        let found = in_turn.find(|index| !self.queues[*index as usize].is_leaderless());
        found.unwrap_or(from % self.count().max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PartitionMetadata;
    use thalweg_types::{BrokerId, LeaderEpoch};

    fn metadata(count: i32) -> TopicMetadata {
        let partition = |partition| PartitionMetadata {
            partition: PartitionId(partition),
            leader_id: BrokerId(1),
            leader_epoch: LeaderEpoch(0),
            replicas: Vec::new(),
            isr: Vec::new(),
        };
        TopicMetadata {
            name: TopicName::new("t").unwrap(),
            id: TopicId::default(),
            internal: false,
            partitions: (0..count).map(partition).collect(),
        }
    }

    #[test]
    fn a_topic_grows_and_keeps_its_queues() {
        let topics = Topics::default();
        assert!(topics.with("t", |topic| topic.is_none()));
        topics.update(&metadata(2));
        let first = topics.with("t", |topic| Arc::clone(&topic.unwrap().queues[1]));
        topics.update(&metadata(5));
        topics.with("t", |topic| {
            let topic = topic.unwrap();
            assert_eq!(topic.queues.len(), 5);
            assert!(Arc::ptr_eq(&first, &topic.queues[1]));
        });
        topics.update(&metadata(3));
        assert_eq!(topics.with("t", |topic| topic.unwrap().queues.len()), 5);
    }

    #[test]
    fn a_recreated_topic_has_only_the_new_partitions() {
        let topics = Topics::default();
        topics.update(&metadata(5));
        let queues = topics.with("t", |topic| topic.unwrap().queues.clone());
        topics.update(&TopicMetadata { id: TopicId([2; 16]), ..metadata(3) });
        assert_eq!(topics.with("t", |topic| topic.unwrap().queues.len()), 3);
        let closed: Vec<bool> = queues.iter().map(|queue| queue.lock().closed().is_some()).collect();
        assert_eq!(closed, [false, false, false, true, true]);
    }

    #[test]
    fn the_sticky_partition_moves_and_avoids_those_without_leader() {
        let topics = Topics::default();
        topics.update(&metadata(2));
        topics.with("t", |topic| {
            let topic = topic.unwrap();
            let first = topic.sticky();
            assert_eq!(topic.sticky(), first);
            topic.queues[first.get() as usize].set_leaderless(true);
            let second = topic.sticky();
            assert_ne!(second, first);
            assert_eq!(topic.sticky(), second);
        });
    }

    #[test]
    fn round_robin_uses_each_partition_in_turn() {
        let topics = Topics::default();
        topics.update(&metadata(3));
        let turns = topics.with("t", |topic| [(); 4].map(|()| topic.unwrap().next_round_robin().get()));
        assert_eq!(turns, [0, 1, 2, 0]);
    }

    #[test]
    fn the_only_partition_with_a_leader_gets_all_records_without_a_key() {
        let topics = Topics::default();
        topics.update(&metadata(50));
        topics.with("t", |topic| {
            let topic = topic.unwrap();
            topic.queues.iter().for_each(|queue| queue.set_leaderless(queue.partition.get() != 7));
            for from in 0..50 {
                assert_eq!([topic.move_sticky(from), topic.next_round_robin()], [PartitionId(7); 2]);
            }
        });
        topics.update(&metadata(50));
        assert_eq!(topics.with("t", |topic| topic.unwrap().next_round_robin()), PartitionId(8));
    }
}
