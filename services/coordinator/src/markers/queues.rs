//! Decides which markers go to which broker, and when. Pure: time, metadata and responses are arguments.

use crate::transactions::{Marked, MarkerOrder, to_message};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;
use thalweg_metadata::MetadataImage;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::v1;
use thalweg_transaction_rules::ProducerIdentity;
use thalweg_types::backoff::doubled;
use thalweg_types::transaction::TransactionalId;
use thalweg_types::{BrokerId, ErrorCode, LeaseEpoch, MetadataVersion, PartitionId, TopicPartition};

/// Maximum number of partitions in one request; a limit of the API.
pub const MAX_PARTITIONS: usize = 10_000;
/// Maximum number of pending requests to one broker, with markers that are sent for the first time.
const MAX_FIRST: usize = 16;
/// The same for markers that are repeated. They have their own requests: a partition that cannot take its
/// marker does not delay others.
const MAX_REPEATED: usize = 4;

/// The number of an order, and one of its partitions.
type Key = (u64, TopicPartition);

/// Pauses before a marker is repeated.
#[derive(Debug, Clone, Copy)]
pub struct Pauses {
    /// The first pause. It doubles with each further one.
    pub first: Duration,
    /// The longest pause.
    pub most: Duration,
}

/// The markers that partitions do not have yet.
#[derive(Debug)]
pub struct MarkerQueues {
    pauses: Pauses,
    orders: HashMap<u64, PendingOrder>,
    /// The number of each transactional id's newest order.
    newest: HashMap<TransactionalId, u64>,
    next_order: u64,
    markers: BTreeMap<Key, MarkerDelivery>,
    queues: BTreeMap<BrokerId, BrokerQueue>,
    paused: BTreeSet<(Duration, Key)>,
    requests: HashMap<u64, Sent>,
    next_request: u64,
    /// Whether a marker has begun to wait for newer metadata.
    needs_version: bool,
    /// The latest request for the controllers' version.
    last_check: VersionCheck,
}

/// A request for the version of the controllers' metadata. Its response applies to the orders below this number.
#[derive(Debug, Clone, Copy)]
pub struct VersionCheck(u64);

#[derive(Debug)]
struct PendingOrder {
    order: MarkerOrder,
    /// The number of partitions without their marker.
    left: usize,
}

/// Where a marker is.
#[derive(Debug)]
struct MarkerDelivery {
    /// The leader that it was meant for last.
    leader: Option<BrokerId>,
    stage: Stage,
    failures: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Ready,
    /// In this request.
    Sent(u64),
    /// Repeated at this time, or when the partition has another leader.
    Paused(Duration),
}

/// The markers for one broker.
#[derive(Debug, Default)]
struct BrokerQueue {
    first: ReadyMarkers,
    repeated: ReadyMarkers,
}

#[derive(Debug, Default)]
struct ReadyMarkers {
    ready: BTreeSet<Key>,
    requests: usize,
}

impl BrokerQueue {
    fn markers(&mut self, failures: u32) -> &mut ReadyMarkers {
        if failures == 0 { &mut self.first } else { &mut self.repeated }
    }
}

#[derive(Debug)]
struct Sent {
    leader: BrokerId,
    is_repeated: bool,
    keys: Vec<Key>,
}

/// A request to one broker.
#[derive(Debug, Clone, PartialEq)]
pub struct MarkerRequest {
    /// Its number. Pass it to [`MarkerQueues::handle_response`].
    pub number: u64,
    /// The broker.
    pub leader: BrokerId,
    /// The markers.
    pub markers: internal::WriteMarkersRequest,
}

/// What became of a marker, for the shard that ordered it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receipt {
    /// The shard.
    pub shard: PartitionId,
    /// The news.
    pub marked: Marked,
}

impl MarkerQueues {
    /// No marker is waiting.
    pub fn new(pauses: Pauses) -> MarkerQueues {
        MarkerQueues {
            pauses,
            orders: HashMap::new(),
            newest: HashMap::new(),
            next_order: 0,
            markers: BTreeMap::new(),
            queues: BTreeMap::new(),
            paused: BTreeSet::new(),
            requests: HashMap::new(),
            next_request: 0,
            needs_version: false,
            last_check: VersionCheck(0),
        }
    }

    /// Takes the markers of one transaction. Returns those that need not be sent, because their topics are
    /// deleted.
    pub fn add(&mut self, order: MarkerOrder, image: &MetadataImage, now: Duration) -> Vec<Receipt> {
        let number = self.next_order;
        self.next_order += 1;
        self.drop_earlier(&order);
        self.newest.insert(order.id.clone(), number);
        let partitions = order.partitions.clone();
        self.orders.insert(number, PendingOrder { left: partitions.len(), order });
        let mut receipts = Vec::new();
        for at in partitions {
            let key = (number, at);
            self.markers
                .insert(key.clone(), MarkerDelivery { leader: None, stage: Stage::Ready, failures: 0 });
            receipts.extend(self.place(&key, image, now));
        }
        receipts
    }

    /// Forgets the markers of the id's earlier transaction. The leaders have written them without a request,
    /// or the shard would not have decided another one.
    fn drop_earlier(&mut self, new: &MarkerOrder) {
        let Some(&number) = self.newest.get(&new.id) else { return };
        let Some(PendingOrder { order, .. }) = self.orders.get(&number) else { return };
        let is_same_owner = order.shard == new.shard && order.lease == new.lease;
        if is_same_owner && order.marker != new.marker {
            for at in order.partitions.clone() {
                self.settle(&(number, at), false);
            }
        }
    }

    /// Sends the markers of partitions with another leader to that one, at once.
    pub fn image_changed(&mut self, image: &MetadataImage, now: Duration) -> Vec<Receipt> {
        let leader_of = |at: &TopicPartition| image.partition(at).map(|partition| partition.leader);
        let moved = self
            .markers
            .iter()
            .filter(|(key, place)| place.leader.is_none() || leader_of(&key.1) != place.leader);
        let moved: Vec<Key> = moved.map(|(key, _)| key.clone()).collect();
        moved.iter().filter_map(|key| self.place(key, image, now)).collect()
    }

    /// Returns a check if a marker has begun to wait for newer metadata. Then ask the controllers for their version, and
    /// call [`finish_version_check`](Self::finish_version_check).
    pub fn take_version_check(&mut self) -> Option<VersionCheck> {
        std::mem::take(&mut self.needs_version).then(|| {
            self.last_check = VersionCheck(self.next_order);
            self.last_check
        })
    }

    /// Takes the controllers' version. If an order names a newer version, the controllers were restored since. That
    /// order then stops waiting.
    pub fn finish_version_check(
        &mut self,
        check: VersionCheck,
        current: MetadataVersion,
        image: &MetadataImage,
        now: Duration,
    ) -> Vec<Receipt> {
        for (_, PendingOrder { order, .. }) in self.orders.iter_mut().filter(|(number, _)| **number < check.0)
        {
            order.metadata_version = order.metadata_version.min(current);
        }
        self.image_changed(image, now)
    }

    /// Puts a marker into the queue of its partition's leader.
    fn place(&mut self, key: &Key, image: &MetadataImage, now: Duration) -> Option<Receipt> {
        let order = &self.orders.get(&key.0)?.order;
        let partition = image.partition(&key.1);
        if partition.is_none() && image.version() >= order.metadata_version {
            return self.settle(key, false);
        }
        self.needs_version |= partition.is_none() && key.0 >= self.last_check.0;
        let leader = partition.map(|partition| partition.leader).filter(|leader| *leader != BrokerId::NONE);
        self.unqueue(key);
        let place = self.markers.get_mut(key)?;
        place.leader = leader;
        match leader {
            Some(leader) => {
                place.stage = Stage::Ready;
                self.queues.entry(leader).or_default().markers(place.failures).ready.insert(key.clone());
            }
            None => self.pause(key, now),
        }
        None
    }

    /// Takes a marker out of its queue.
    fn unqueue(&mut self, key: &Key) {
        let Some(place) = self.markers.get(key) else { return };
        match place.stage {
            Stage::Ready => {
                let queue = place.leader.and_then(|leader| self.queues.get_mut(&leader));
                queue.into_iter().for_each(|queue| _ = queue.markers(place.failures).ready.remove(key));
            }
            Stage::Paused(until) => _ = self.paused.remove(&(until, key.clone())),
            Stage::Sent(_) => {}
        }
    }

    /// Repeats a marker after a pause.
    fn pause(&mut self, key: &Key, now: Duration) {
        let Some(place) = self.markers.get_mut(key) else { return };
        let until = now.saturating_add(doubled(self.pauses.first, self.pauses.most, place.failures));
        place.failures = place.failures.saturating_add(1);
        place.stage = Stage::Paused(until);
        self.paused.insert((until, key.clone()));
    }

    /// Removes a marker: its partition has it, or does not need it, or refuses it for good.
    fn settle(&mut self, key: &Key, is_refused: bool) -> Option<Receipt> {
        self.unqueue(key);
        self.markers.remove(key)?;
        let order = self.orders.get_mut(&key.0)?;
        order.left = order.left.saturating_sub(1);
        let MarkerOrder { shard, id, marker, .. } = &order.order;
        let producer = ProducerIdentity { id: marker.producer_id, epoch: marker.producer_epoch };
        let marked =
            Marked { id: id.clone(), producer, number: marker.number(), at: key.1.clone(), is_refused };
        let receipt = Receipt { shard: *shard, marked };
        if order.left == 0 {
            if self.newest.get(id) == Some(&key.0) {
                self.newest.remove(id);
            }
            self.orders.remove(&key.0);
        }
        Some(receipt)
    }

    /// When [`next_requests`](Self::next_requests) has markers to repeat.
    pub fn next_wake(&self) -> Option<Duration> {
        self.paused.first().map(|(until, _)| *until)
    }

    /// The requests to send now. Markers of shards whose lease is over are not repeated: the next owner sends
    /// them.
    pub fn next_requests(
        &mut self,
        now: Duration,
        is_owned: impl Fn(PartitionId, LeaseEpoch) -> bool,
    ) -> Vec<MarkerRequest> {
        while self.paused.first().is_some_and(|(until, _)| *until <= now) {
            let Some((_, key)) = self.paused.pop_first() else { break };
            let order = self.orders.get(&key.0).map(|order| &order.order);
            let is_owned = order.is_some_and(|order| is_owned(order.shard, order.lease));
            let Some(place) = self.markers.get_mut(&key).filter(|_| is_owned) else {
                self.settle(&key, false);
                continue;
            };
            match place.leader {
                Some(leader) => {
                    place.stage = Stage::Ready;
                    self.queues.entry(leader).or_default().markers(place.failures).ready.insert(key);
                }
                // The leader is still not known. The next metadata may name one.
                None => self.pause(&key, now),
            }
        }
        let mut requests = Vec::new();
        for (leader, queue) in &mut self.queues {
            let kinds = [(&mut queue.first, MAX_FIRST, false), (&mut queue.repeated, MAX_REPEATED, true)];
            for (markers, most, is_repeated) in kinds {
                while markers.requests < most && !markers.ready.is_empty() {
                    let number = self.next_request;
                    self.next_request += 1;
                    markers.requests += 1;
                    let rest = markers.ready.iter().nth(MAX_PARTITIONS).cloned();
                    let rest = rest.map(|first| markers.ready.split_off(&first)).unwrap_or_default();
                    let keys: Vec<Key> = std::mem::replace(&mut markers.ready, rest).into_iter().collect();
                    for key in &keys {
                        if let Some(place) = self.markers.get_mut(key) {
                            place.stage = Stage::Sent(number);
                        }
                    }
                    let markers = request(&keys, &self.orders);
                    self.requests.insert(number, Sent { leader: *leader, is_repeated, keys });
                    requests.push(MarkerRequest { number, leader: *leader, markers });
                }
            }
        }
        self.queues.retain(|_, queue| {
            [&queue.first, &queue.repeated]
                .iter()
                .any(|markers| markers.requests > 0 || !markers.ready.is_empty())
        });
        requests
    }

    /// Takes the response to a request: one result for each partition, in order. `Err`: the broker gave no
    /// response, so it may or may not have written the markers.
    pub fn handle_response(
        &mut self,
        number: u64,
        response: Result<Vec<Option<ErrorCode>>, ErrorCode>,
        now: Duration,
    ) -> Vec<Receipt> {
        let Some(Sent { leader, is_repeated, keys }) = self.requests.remove(&number) else {
            return Vec::new();
        };
        if let Some(queue) = self.queues.get_mut(&leader) {
            let markers = if is_repeated { &mut queue.repeated } else { &mut queue.first };
            markers.requests -= 1;
        }
        let results = match response {
            Ok(results) if results.len() == keys.len() => results,
            Ok(_) => vec![Some(ErrorCode::Internal); keys.len()],
            Err(code) => vec![Some(code); keys.len()],
        };
        let mut receipts = Vec::new();
        for (key, result) in keys.iter().zip(results) {
            match result {
                // `INVALID_PRODUCER_EPOCH`: the producer has begun another transaction in the partition, so
                // this one has ended there.
                None | Some(ErrorCode::InvalidProducerEpoch) => receipts.extend(self.settle(key, false)),
                Some(ErrorCode::StaleCoordinatorEpoch) => receipts.extend(self.settle(key, true)),
                Some(code) => {
                    // The marker may have gone to another leader meanwhile.
                    let is_current =
                        self.markers.get(key).is_some_and(|place| place.stage == Stage::Sent(number));
                    if is_current {
                        tracing::debug!(partition = %key.1, broker = %leader, code = code.as_str(), "no marker written; repeating it");
                        self.pause(key, now);
                    }
                }
            }
        }
        receipts
    }
}

/// The message with these markers, in the same order.
fn request(keys: &[Key], orders: &HashMap<u64, PendingOrder>) -> internal::WriteMarkersRequest {
    let mut markers: Vec<internal::TransactionMarker> = Vec::new();
    let mut last = None;
    for (number, at) in keys {
        let Some(order) = orders.get(number) else { continue };
        if last != Some(number) {
            markers.push(to_message(&order.order.marker));
            last = Some(number);
        }
        let Some(marker) = markers.last_mut() else { continue };
        match marker.topics.last_mut() {
            Some(topic) if topic.topic == at.topic.as_str() => topic.partitions.push(at.partition.get()),
            _ => marker.topics.push(v1::TopicPartitions {
                topic: at.topic.to_string(),
                partitions: vec![at.partition.get()],
                ..Default::default()
            }),
        }
    }
    internal::WriteMarkersRequest { markers }
}
