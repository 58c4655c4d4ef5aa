//! The client's cache of cluster metadata: broker addresses, topics and partition leaders.

use crate::proto;
use parking_lot::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::follower_reads::follower_in_rack;
use thalweg_types::topic_changes::KnownTopic;
use thalweg_types::{BrokerId, LeaderEpoch, PartitionId, TopicId, TopicName};
use tokio::sync::watch;
use tokio::time::Instant;

/// The longest time that one broker's metadata lags behind another's, while both reach the controllers.
pub(crate) const MAX_METADATA_LAG: Duration = Duration::from_secs(30);

/// The version of the metadata in a broker's answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AnswerVersion {
    pub(crate) version: u64,
    /// Whether the broker has lost its connection to the controllers.
    pub(crate) maybe_outdated: bool,
}

impl From<&proto::MetadataResponse> for AnswerVersion {
    fn from(answer: &proto::MetadataResponse) -> AnswerVersion {
        AnswerVersion { version: answer.version, maybe_outdated: answer.maybe_outdated }
    }
}

/// A topic's metadata, as a broker last described it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicMetadata {
    /// The topic's name.
    pub name: TopicName,
    /// The topic's id. A topic that is deleted and created again has a new id.
    pub id: TopicId,
    /// Whether this is an internal topic of Thalweg.
    pub internal: bool,
    /// The partitions, sorted by index.
    pub partitions: Vec<PartitionMetadata>,
}

/// A partition's metadata, as a broker last described it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionMetadata {
    /// The partition's index in the topic.
    pub partition: PartitionId,
    /// The leader. [`BrokerId::NONE`] if the partition has no leader.
    pub leader_id: BrokerId,
    /// The leader epoch. It grows with each new leader.
    pub leader_epoch: LeaderEpoch,
    /// The brokers that hold a replica. The first is the preferred leader.
    pub replicas: Vec<BrokerId>,
    /// The brokers whose replicas are in sync.
    pub isr: Vec<BrokerId>,
}

/// A partition's leader and its endpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Leader {
    pub(crate) id: BrokerId,
    pub(crate) endpoint: Arc<str>,
}

/// The cached metadata. Its size is bounded by the topics that the program uses.
#[derive(Default)]
pub(crate) struct MetadataCache {
    state: Mutex<CacheState>,
    lost_brokers: watch::Sender<()>,
}

#[derive(Default)]
struct CacheState {
    brokers: HashMap<BrokerId, Arc<str>>,
    /// The racks of the brokers that have one.
    racks: HashMap<BrokerId, String>,
    /// The newest metadata version, which `brokers` comes from, and when it last arrived.
    newest: Option<(u64, Instant)>,
    topics: HashMap<TopicName, Entry>,
    /// Topics that were deleted, with the metadata version that did not have them, for [`MAX_METADATA_LAG`].
    deleted: HashMap<TopicName, (u64, Instant)>,
}

struct Entry {
    topic: Arc<TopicMetadata>,
    /// The metadata version that the topic comes from.
    version: u64,
    fetched: Instant,
}

/// What is known about a topic after an answer.
pub(crate) struct LearnedTopic {
    /// The topic; `None` if it does not exist.
    pub(crate) topic: Option<Arc<TopicMetadata>>,
    /// Whether the answer was ignored, because its broker lags behind.
    pub(crate) is_ignored: bool,
}

impl TopicMetadata {
    /// Converts the protobuf message.
    pub(crate) fn from_proto(topic: &proto::Topic) -> Result<TopicMetadata, &'static str> {
        let brokers = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
        let partitions: Vec<PartitionMetadata> = topic
            .partitions
            .iter()
            .map(|partition| PartitionMetadata {
                partition: PartitionId(partition.partition),
                leader_id: BrokerId(partition.leader_id),
                leader_epoch: LeaderEpoch(partition.leader_epoch),
                replicas: brokers(&partition.replicas),
                isr: brokers(&partition.isr),
            })
            .collect();
        let in_order =
            partitions.iter().zip(0..).all(|(partition, index)| partition.partition.get() == index);
        if partitions.is_empty() || !in_order {
            return Err("a topic's partitions are not numbered from 0");
        }
        Ok(TopicMetadata {
            name: TopicName::new(&topic.name).map_err(|_| "a topic's name is not allowed")?,
            id: topic.topic_id.parse().unwrap_or_default(),
            internal: topic.internal,
            partitions,
        })
    }

    /// The topic's id; `None` if the broker has not sent it.
    pub(crate) fn known_id(&self) -> Option<TopicId> {
        Some(self.id).filter(|id| *id != TopicId::default())
    }

    /// The topic's id and number of partitions, to detect a recreated or grown topic.
    pub(crate) fn known(&self) -> KnownTopic {
        KnownTopic { id: self.id, partitions: i32::try_from(self.partitions.len()).unwrap_or(i32::MAX) }
    }

    /// The partition with this index, if it exists.
    pub fn partition(&self, partition: PartitionId) -> Option<&PartitionMetadata> {
        self.partitions.get(usize::try_from(partition.get()).ok()?)
    }
}

impl MetadataCache {
    /// The topic, if its entry is not older than `max_age`.
    pub(crate) fn topic(&self, name: &str, max_age: Duration) -> Option<Arc<TopicMetadata>> {
        let known = self.lock();
        let entry = known.topics.get(name)?;
        (entry.fetched.elapsed() <= max_age).then(|| Arc::clone(&entry.topic))
    }

    /// The partition's leader, if the cache knows the leader and its endpoint.
    pub(crate) fn leader(&self, topic: &str, partition: PartitionId) -> Option<Leader> {
        let known = self.lock();
        let id = known.topics.get(topic)?.topic.partition(partition)?.leader_id;
        known.brokers.get(&id).map(|endpoint| Leader { id, endpoint: Arc::clone(endpoint) })
    }

    /// The endpoint of the in-sync follower in a rack. `None` if there is none, or the leader is in that rack.
    pub(crate) fn follower_in(&self, rack: &str, topic: &str, partition: PartitionId) -> Option<Arc<str>> {
        let known = self.lock();
        let state = known.topics.get(topic)?.topic.partition(partition)?;
        let is_near = |id| known.racks.get(&id).is_some_and(|other| other == rack);
        known.brokers.get(&follower_in_rack(partition, state.leader_id, &state.isr, is_near)?).cloned()
    }

    /// Whether the cache knows the topic and the topic has no such partition.
    pub(crate) fn lacks_partition(&self, topic: &str, partition: PartitionId) -> bool {
        self.lock().topics.get(topic).is_some_and(|entry| entry.topic.partition(partition).is_none())
    }

    /// The endpoints of all known brokers, sorted by broker id.
    pub(crate) fn endpoints(&self) -> Vec<Arc<str>> {
        let mut brokers: Vec<_> = self.lock().brokers.iter().map(|(id, at)| (*id, Arc::clone(at))).collect();
        brokers.sort_unstable();
        brokers.into_iter().map(|(_, endpoint)| endpoint).collect()
    }

    /// Replaces the brokers with those of an answer, unless its broker [lags behind](CacheState::is_behind).
    pub(crate) fn set_brokers(&self, brokers: &[proto::Broker], answer: AnswerVersion) {
        let mut known = self.lock();
        if known.is_behind(answer) {
            return;
        }
        // An outdated answer does not confirm that its version is still the newest.
        let confirmed = known.newest.filter(|(newest, _)| answer.maybe_outdated && *newest == answer.version);
        known.newest = confirmed.or_else(|| Some((answer.version, Instant::now())));
        let brokers = brokers.iter().filter(|broker| !broker.fenced && !broker.endpoint.is_empty());
        let in_racks = brokers.clone().filter(|broker| !broker.rack.is_empty());
        known.racks = in_racks.map(|broker| (BrokerId(broker.id), broker.rack.clone())).collect();
        let brokers =
            brokers.map(|broker| (BrokerId(broker.id), Arc::from(broker.endpoint.as_str()))).collect();
        let before = std::mem::replace(&mut known.brokers, brokers);
        if before.keys().any(|id| !known.brokers.contains_key(id)) {
            self.lost_brokers.send_replace(());
        }
    }

    /// Changes whenever a broker is fenced or removed. Its partitions then have other leaders.
    pub(crate) fn watch_lost_brokers(&self) -> watch::Receiver<()> {
        self.lost_brokers.subscribe()
    }

    /// Takes those brokers of another cache whose endpoints are wanted.
    pub(crate) fn copy_brokers(&self, other: &MetadataCache, is_wanted: impl Fn(&Arc<str>) -> bool) {
        let mut brokers = other.lock().brokers.clone();
        brokers.retain(|_, endpoint| is_wanted(endpoint));
        self.lock().brokers = brokers;
    }

    /// Forgets everything, because the client continues in another cluster.
    pub(crate) fn clear(&self) {
        *self.lock() = CacheState::default();
    }

    /// Stores what an answer says about a topic; `None` if the topic does not exist. If the broker
    /// [lags behind](CacheState::is_behind), newer knowledge stays. Otherwise the client would return to a
    /// topic that was deleted and created again.
    pub(crate) fn learn_topic(
        &self,
        name: &str,
        found: Option<TopicMetadata>,
        answer: AnswerVersion,
    ) -> LearnedTopic {
        let mut known = self.lock();
        if known.is_behind(answer) {
            let entry = known.topics.get(name).filter(|entry| answer.version < entry.version);
            if let Some(entry) = entry {
                return LearnedTopic { topic: Some(Arc::clone(&entry.topic)), is_ignored: true };
            }
            if known.deleted.get(name).is_some_and(|(version, _)| answer.version < *version) {
                return LearnedTopic { topic: None, is_ignored: true };
            }
        }
        let topic = match found {
            Some(found) => Some(known.set_topic(found, answer.version)),
            None => {
                if let Some((name, _)) = known.topics.remove_entry(name) {
                    known.deleted.retain(|_, (_, at)| at.elapsed() < MAX_METADATA_LAG);
                    known.deleted.insert(name, (answer.version, Instant::now()));
                }
                None
            }
        };
        LearnedTopic { topic, is_ignored: false }
    }

    /// The id of a topic, if it is known.
    pub(crate) fn topic_id(&self, name: &TopicName) -> Option<TopicId> {
        self.lock().topics.get(name)?.topic.known_id()
    }

    pub(crate) fn forget_topic(&self, name: &str) {
        self.lock().topics.remove(name);
    }

    /// Applies a broker's hint about a partition's leader, unless the cached leader epoch is newer. Returns
    /// whether the hint was applied.
    pub(crate) fn apply_leader_hint(
        &self,
        topic: &str,
        partition: PartitionId,
        leader: BrokerId,
        endpoint: &str,
        epoch: LeaderEpoch,
    ) -> bool {
        let mut known = self.lock();
        let Some(entry) = known.topics.get_mut(topic) else { return false };
        let index = usize::try_from(partition.get()).unwrap_or(usize::MAX);
        let topic = Arc::make_mut(&mut entry.topic);
        let Some(partition) = topic.partitions.get_mut(index) else { return false };
        if leader == BrokerId::NONE || endpoint.is_empty() || epoch < partition.leader_epoch {
            return false;
        }
        partition.leader_id = leader;
        partition.leader_epoch = epoch;
        known.brokers.insert(leader, Arc::from(endpoint));
        true
    }

    /// The newest known leader epoch of a partition.
    pub(crate) fn leader_epoch(&self, topic: &str, partition: PartitionId) -> Option<LeaderEpoch> {
        self.lock().topics.get(topic)?.topic.partition(partition).map(|known| known.leader_epoch)
    }

    /// Records the leader epoch of an answer. If it is newer than the cached epoch, the cached leader is out
    /// of date and removed.
    pub(crate) fn observe_epoch(&self, topic: &str, partition: PartitionId, epoch: LeaderEpoch) {
        let mut known = self.lock();
        let Some(entry) = known.topics.get_mut(topic) else { return };
        let newer = entry.topic.partition(partition).is_some_and(|known| known.leader_epoch < epoch);
        let index = usize::try_from(partition.get()).unwrap_or(usize::MAX);
        if newer && let Some(partition) = Arc::make_mut(&mut entry.topic).partitions.get_mut(index) {
            partition.leader_epoch = epoch;
            partition.leader_id = BrokerId::NONE;
        }
    }

    fn lock(&self) -> MutexGuard<'_, CacheState> {
        self.state.lock()
    }
}

impl CacheState {
    /// Whether an answer comes from a broker that lags behind, because another broker has sent a newer
    /// version. If all brokers send older versions for [`MAX_METADATA_LAG`], they are accepted: then the
    /// controllers were restored from a backup. A broker without connection to the controllers proves
    /// nothing of this kind.
    fn is_behind(&self, answer: AnswerVersion) -> bool {
        self.newest.is_some_and(|(newest, at)| {
            answer.version < newest && (answer.maybe_outdated || at.elapsed() < MAX_METADATA_LAG)
        })
    }

    /// Stores a topic. A partition keeps its cached leader if the cached leader epoch is newer: a leader may
    /// have told the client so before.
    fn set_topic(&mut self, mut topic: TopicMetadata, version: u64) -> Arc<TopicMetadata> {
        if let Some(old) = self.topics.get(topic.name.as_str()).filter(|old| old.topic.id == topic.id) {
            for (new, old) in topic.partitions.iter_mut().zip(&old.topic.partitions) {
                if old.leader_epoch > new.leader_epoch {
                    new.leader_id = old.leader_id;
                    new.leader_epoch = old.leader_epoch;
                }
            }
        }
        let (name, topic) = (topic.name.clone(), Arc::new(topic));
        self.topics.insert(name, Entry { topic: Arc::clone(&topic), version, fetched: Instant::now() });
        topic
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(epoch: i32, leader: i32) -> TopicMetadata {
        let partition =
            proto::Partition { partition: 0, leader_id: leader, leader_epoch: epoch, ..Default::default() };
        let topic = proto::Topic { name: "t".into(), partitions: vec![partition], ..Default::default() };
        TopicMetadata::from_proto(&topic).unwrap()
    }

    fn version(version: u64) -> AnswerVersion {
        AnswerVersion { version, maybe_outdated: false }
    }

    fn learn(cache: &MetadataCache, topic: TopicMetadata) {
        assert!(!cache.learn_topic("t", Some(topic), version(1)).is_ignored);
    }

    fn leader(cache: &MetadataCache) -> Option<i32> {
        cache.leader("t", PartitionId(0)).map(|leader| leader.id.get())
    }

    #[test]
    fn a_leader_hint_with_a_newer_epoch_wins_over_older_metadata() {
        let cache = MetadataCache::default();
        let brokers =
            [1, 2].map(|id| proto::Broker { id, endpoint: format!("b{id}:1"), ..Default::default() });
        cache.set_brokers(&brokers, version(1));
        learn(&cache, topic(5, 1));
        assert_eq!(leader(&cache), Some(1));
        let follow = |id, at, epoch| {
            cache.apply_leader_hint("t", PartitionId(0), BrokerId(id), at, LeaderEpoch(epoch))
        };
        assert!(!follow(2, "b2:1", 4));
        assert!(!follow(-1, "", 9));
        assert!(follow(3, "b3:1", 6));
        assert_eq!(leader(&cache), Some(3));
        learn(&cache, topic(5, 1));
        assert_eq!(leader(&cache), Some(3));
        learn(&cache, topic(7, 2));
        assert_eq!(leader(&cache), Some(2));
    }

    #[tokio::test(start_paused = true)]
    async fn older_broker_lists_are_ignored_for_a_while() {
        let cache = MetadataCache::default();
        let at = |endpoint: &str| [proto::Broker { id: 1, endpoint: endpoint.into(), ..Default::default() }];
        cache.set_brokers(&at("new:1"), version(7));
        cache.set_brokers(&at("old:1"), version(6));
        assert_eq!(cache.endpoints(), [Arc::from("new:1")]);
        tokio::time::advance(MAX_METADATA_LAG).await;
        cache.set_brokers(&at("restored:1"), version(2));
        assert_eq!(cache.endpoints(), [Arc::from("restored:1")]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_broker_that_lags_behind_does_not_bring_a_deleted_topic_back() {
        let cache = MetadataCache::default();
        let answer = |id: u8, told: AnswerVersion| {
            cache.set_brokers(&[], told);
            let found = (id > 0).then(|| TopicMetadata { id: TopicId([id; 16]), ..topic(0, 1) });
            let learned = cache.learn_topic("t", found, told);
            (learned.topic.map_or(0, |topic| topic.id.0[0]), learned.is_ignored)
        };
        let cut_off = |version| AnswerVersion { version, maybe_outdated: true };
        assert_eq!(answer(1, version(3)), (1, false));
        assert_eq!(answer(2, version(8)), (2, false), "deleted and created again");
        assert_eq!(answer(1, version(5)), (2, true));
        assert_eq!(answer(0, version(6)), (2, true), "between the deletion and the creation");
        assert_eq!(cache.topic_id(&TopicName::new("t").unwrap()), Some(TopicId([2; 16])));
        assert_eq!(answer(0, version(9)), (0, false), "deleted again");
        assert_eq!(answer(1, version(5)), (0, true));
        assert_eq!(answer(3, version(10)), (3, false));
        // A broker that is cut off for long does not count.
        tokio::time::advance(2 * MAX_METADATA_LAG).await;
        assert_eq!(answer(1, cut_off(5)), (3, true));
        // The controllers were restored from an old copy.
        assert_eq!(answer(1, version(4)), (1, false));
        assert_eq!(answer(1, version(5)), (1, false));
    }

    #[tokio::test(start_paused = true)]
    async fn a_cut_off_broker_does_not_confirm_its_version() {
        let cache = MetadataCache::default();
        let at = |endpoint: &str| [proto::Broker { id: 1, endpoint: endpoint.into(), ..Default::default() }];
        cache.set_brokers(&at("new:1"), version(7));
        tokio::time::advance(MAX_METADATA_LAG).await;
        cache.set_brokers(&at("cut-off:1"), AnswerVersion { version: 7, maybe_outdated: true });
        cache.set_brokers(&at("restored:1"), version(2));
        assert_eq!(cache.endpoints(), [Arc::from("restored:1")]);
    }

    #[test]
    fn partitions_must_be_numbered_from_zero() {
        let partition = proto::Partition { partition: 1, ..Default::default() };
        let odd = proto::Topic { name: "t".into(), partitions: vec![partition], ..Default::default() };
        assert!(TopicMetadata::from_proto(&odd).is_err());
        assert!(TopicMetadata::from_proto(&proto::Topic { name: "t".into(), ..Default::default() }).is_err());
    }

    #[test]
    fn a_newer_epoch_in_an_answer_removes_the_cached_leader() {
        let cache = MetadataCache::default();
        cache.set_brokers(
            &[proto::Broker { id: 1, endpoint: "b1:1".into(), ..Default::default() }],
            version(1),
        );
        learn(&cache, topic(5, 1));
        let epoch = || cache.leader_epoch("t", PartitionId(0)).unwrap().get();
        cache.observe_epoch("t", PartitionId(0), LeaderEpoch(4));
        assert_eq!((leader(&cache), epoch()), (Some(1), 5));
        cache.observe_epoch("t", PartitionId(0), LeaderEpoch(6));
        assert_eq!((leader(&cache), epoch()), (None, 6));
        learn(&cache, topic(5, 1));
        assert_eq!((leader(&cache), epoch()), (None, 6));
        learn(&cache, topic(6, 1));
        assert_eq!((leader(&cache), epoch()), (Some(1), 6));
    }
}
