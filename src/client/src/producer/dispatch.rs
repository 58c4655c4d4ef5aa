//! The dispatcher task. It holds the partitions that cannot be sent at the moment. It finds their leaders,
//! gets new producer epochs, and passes each partition to the sender of its leader.

use super::delivery::Written;
use super::inbox::{Inbox, LaneOwner};
use super::lane::Lane;
use super::sender::Sender;
use super::shared::Shared;
use super::window::Identity;
use crate::ClientError;
use crate::proto::InitProducerRequest;
use crate::proto::producer_service_client::ProducerServiceClient;
use futures_util::future::{BoxFuture, OptionFuture};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use thalweg_types::backoff::Backoff;
use thalweg_types::{ErrorCode, ProducerEpoch, ProducerId, TopicName};
use tokio::time::Instant;

type Refreshed = Vec<(TopicName, Result<(), ClientError>)>;

/// The dispatcher of one producer.
pub(crate) struct Dispatcher {
    shared: Arc<Shared>,
    /// The partitions that no sender has.
    held: Vec<HeldLane>,
    /// One inbox for each broker that has been a leader.
    senders: HashMap<Arc<str>, Arc<Inbox>>,
    refresh: Option<BoxFuture<'static, Refreshed>>,
    epoch: Option<BoxFuture<'static, Result<Identity, ClientError>>>,
    epoch_backoff: Backoff,
    epoch_not_before: Instant,
    next_expiry: Instant,
    next_metadata: Instant,
}

struct HeldLane {
    lane: Lane,
    not_before: Instant,
    refresh: bool,
}

impl Shared {
    /// Returns a lane to the dispatcher. If the dispatcher has ended, the lane's records fail.
    pub(crate) fn return_to_dispatcher(&self, lane: Lane) {
        lane.set_owner(LaneOwner::Dispatcher(Arc::clone(&self.dispatch)));
        drop(self.dispatch.push(lane));
    }
}

impl Dispatcher {
    pub(crate) fn new(shared: Arc<Shared>) -> Dispatcher {
        let now = Instant::now();
        let backoff = Backoff::new(shared.config.retry_backoff, shared.config.retry_backoff_max);
        Dispatcher {
            held: Vec::new(),
            senders: HashMap::new(),
            refresh: None,
            epoch: None,
            epoch_backoff: backoff,
            epoch_not_before: now,
            next_expiry: now,
            next_metadata: now + shared.client.config().metadata_max_age,
            shared,
        }
    }

    pub(crate) async fn run(mut self) {
        let shared = Arc::clone(&self.shared);
        let _end = EndOnDrop(Arc::clone(&shared));
        let mut lost_brokers = shared.client.cache().watch_lost_brokers();
        loop {
            let now = Instant::now();
            self.take_lanes(now);
            shared.abandon_if_no_transaction(self.held.iter_mut().map(|held| &mut held.lane));
            if shared.take_memory_pressure() {
                shared.topics.flush_all();
            }
            self.expire(now);
            self.begin_refresh(now);
            self.begin_epoch(now);
            self.route(now);
            let closing = shared.closing.is_cancelled();
            if closing && shared.tracker.is_empty() {
                return;
            }
            let wake = self.wake();
            tokio::select! {
                Some(refreshed) = OptionFuture::from(self.refresh.as_mut()) => {
                    self.refresh = None;
                    self.refreshed(refreshed);
                }
                Some(identity) = OptionFuture::from(self.epoch.as_mut()) => {
                    self.epoch = None;
                    self.epoch_bumped(identity);
                }
                Ok(()) = lost_brokers.changed() => self.end_pauses_of_lost_leaders(),
                () = shared.dispatch.changed() => {}
                () = shared.tracker.emptied.notified(), if closing => {}
                () = shared.closing.cancelled(), if !closing => {}
                () = tokio::time::sleep_until(wake) => {}
            }
        }
    }

    /// Takes new and returned lanes from the inbox.
    fn take_lanes(&mut self, now: Instant) {
        let mut lanes = Vec::new();
        self.shared.dispatch.take(&mut lanes, &mut Vec::new());
        for mut lane in lanes {
            let (pause, refresh) = lane.plan_reroute();
            self.held.push(HeldLane { lane, not_before: now + pause, refresh });
        }
    }

    /// Looks for new leaders at once. The pauses have grown while the controllers waited for the old leader, and would
    /// double the time of a failover.
    fn end_pauses_of_lost_leaders(&mut self) {
        let now = Instant::now();
        let cache = self.shared.client.cache();
        for held in &mut self.held {
            let queue = &held.lane.queue;
            if cache.leader(queue.topic.as_str(), queue.partition).is_none() {
                held.lane.backoff.reset();
                held.not_before = now;
                held.refresh = true;
            }
        }
    }

    fn expire(&mut self, now: Instant) {
        if self.next_expiry > now {
            return;
        }
        self.next_expiry = now + self.shared.config.expiry_interval();
        for held in &mut self.held {
            if held.lane.expire(now, self.shared.config.delivery_timeout) {
                held.lane.window.requeue_failed();
            }
        }
    }

    /// Fetches metadata for lanes that need their leader, and for all topics when the metadata is too old.
    fn begin_refresh(&mut self, now: Instant) {
        if self.refresh.is_some() {
            return;
        }
        let waiting =
            self.held.iter().filter(|held| held.refresh && held.not_before <= now && held.has_records());
        let mut topics: BTreeSet<TopicName> = waiting.map(|held| held.lane.queue.topic.clone()).collect();
        if self.next_metadata <= now {
            self.next_metadata = now + self.shared.client.config().metadata_max_age;
            topics.extend(self.shared.topics.names());
        }
        if topics.is_empty() {
            return;
        }
        let shared = Arc::clone(&self.shared);
        self.refresh = Some(Box::pin(async move {
            let mut outcomes = Vec::with_capacity(topics.len());
            for topic in topics {
                let outcome = shared.refresh(topic.as_str()).await;
                outcomes.push((topic, outcome));
            }
            outcomes
        }));
    }

    fn refreshed(&mut self, outcomes: Refreshed) {
        let now = Instant::now();
        for (topic, outcome) in outcomes {
            for held in self.held.iter_mut().filter(|r| r.refresh && r.lane.queue.topic == topic) {
                match &outcome {
                    Ok(()) => held.refresh = false,
                    Err(error) => {
                        held.lane.failed(format!("the last failure: {error}"), error.code());
                        held.not_before = now + held.lane.backoff.next_pause(rand::random());
                    }
                }
            }
        }
    }

    /// Moves lanes to a newer producer epoch. Requests one from the cluster if the lanes already use the
    /// current epoch.
    fn begin_epoch(&mut self, now: Instant) {
        let Some(current) = self.shared.identity() else { return };
        let mut wanted = false;
        for held in self.held.iter_mut().filter(|held| held.lane.window.needs_epoch()) {
            if held.lane.window.identity() == Some(current) {
                wanted = true;
            } else {
                for mut batch in held.lane.window.adopt(current) {
                    batch.delivered(Written::UNKNOWN);
                }
            }
        }
        if wanted && self.epoch.is_none() && self.epoch_not_before <= now {
            let client = self.shared.client.clone();
            self.epoch = Some(Box::pin(async move { init_producer(&client, Some(current)).await }));
        }
    }

    fn epoch_bumped(&mut self, outcome: Result<Identity, ClientError>) {
        match outcome {
            Ok(identity) => {
                tracing::debug!(producer = %identity.id, epoch = %identity.epoch, "producer epoch bumped");
                self.epoch_backoff.reset();
                self.shared.set_identity(Some(identity));
            }
            Err(error) => {
                tracing::warn!(%error, "the producer's epoch could not be bumped");
                self.epoch_not_before = Instant::now() + self.epoch_backoff.next_pause(rand::random());
                for held in self.held.iter_mut().filter(|held| held.lane.window.needs_epoch()) {
                    held.lane.failed(format!("a new producer epoch is needed: {error}"), error.code());
                }
            }
        }
    }

    /// Passes each lane whose leader is known to the leader's sender.
    fn route(&mut self, now: Instant) {
        let mut index = 0;
        while let Some(held) = self.held.get_mut(index) {
            let closed = held.lane.queue.lock().closed().cloned();
            if let Some(why) = closed {
                held.lane.window.batches_mut().for_each(|batch| batch.fail(why.clone()));
                self.held.swap_remove(index);
                continue;
            }
            let may_go = !held.refresh && held.not_before <= now && !held.lane.window.needs_epoch();
            if !may_go || !held.has_records() {
                index += 1;
                continue;
            }
            let queue = &held.lane.queue;
            let leader = self.shared.client.cache().leader(queue.topic.as_str(), queue.partition);
            queue.set_leaderless(leader.is_none());
            let Some(leader) = leader else {
                held.refresh = true;
                held.not_before = now + held.lane.backoff.next_pause(rand::random());
                let cache = self.shared.client.cache();
                if cache.lacks_partition(queue.topic.as_str(), queue.partition) {
                    held.lane.failed("the topic has no such partition", Some(ErrorCode::UnknownPartition));
                } else {
                    held.lane.failed("the partition has no leader", Some(ErrorCode::LeaderNotAvailable));
                }
                index += 1;
                continue;
            };
            let held = self.held.swap_remove(index);
            let mut lane = held.lane;
            if let Some(inbox) = self.senders.get(&leader.endpoint) {
                match inbox.push(lane) {
                    Ok(()) => continue,
                    Err(back) => lane = *back,
                }
            }
            let inbox = Arc::<Inbox>::default();
            if inbox.push(lane).is_ok() {
                self.senders.insert(Arc::clone(&leader.endpoint), Arc::clone(&inbox));
                let sender = Sender::new(Arc::clone(&self.shared), leader, inbox);
                self.shared.tasks.spawn(sender.run());
            }
        }
    }

    /// The time of the next check if nothing else happens.
    fn wake(&self) -> Instant {
        let pauses = self.held.iter().filter(|held| held.has_records()).map(|held| held.not_before);
        let now = Instant::now();
        // Lanes that wait for metadata or an epoch are handled when those arrive.
        let pauses = pauses.filter(|at| *at > now);
        let epoch = self.held.iter().any(|held| held.lane.window.needs_epoch());
        let epoch = epoch.then_some(self.epoch_not_before).filter(|at| *at > now);
        let metadata = self.refresh.is_none().then_some(self.next_metadata);
        pauses.chain(epoch).chain(metadata).fold(self.next_expiry, Instant::min)
    }
}

impl HeldLane {
    /// Whether the lane has records to send. An idle partition needs no sender.
    fn has_records(&self) -> bool {
        !self.lane.window.is_empty() || !self.lane.queue.lock().is_empty()
    }
}

/// Fetches a new producer id, or the next epoch of an existing id.
pub(crate) async fn init_producer(
    client: &crate::Client,
    current: Option<Identity>,
) -> Result<Identity, ClientError> {
    let ask = |current: Option<Identity>| {
        client.call(move |channel| async move {
            let request = InitProducerRequest {
                producer_id: current.map(|identity| identity.id.get()),
                producer_epoch: current.map(|identity| identity.epoch.get().into()),
                ..Default::default()
            };
            ProducerServiceClient::new(channel).init_producer(request).await
        })
    };
    let answer = match ask(current).await {
        // The cluster has forgotten this id, or another producer has taken over its epoch. A new id serves as
        // well.
        Err(error)
            if current.is_some()
                && matches!(
                    error.code(),
                    Some(ErrorCode::InvalidProducerEpoch | ErrorCode::UnknownProducerId)
                ) =>
        {
            ask(None).await?
        }
        other => other?,
    };
    to_identity(answer.producer_id, answer.producer_epoch, false)
}

/// Checks a producer id and epoch of an answer.
pub(crate) fn to_identity(id: i64, epoch: i32, transactional: bool) -> Result<Identity, ClientError> {
    match i16::try_from(epoch) {
        Ok(epoch) if epoch >= 0 && id >= 0 => {
            Ok(Identity { id: ProducerId(id), epoch: ProducerEpoch(epoch), transactional })
        }
        _ => Err(ClientError::Protocol("a producer id or epoch is out of range")),
    }
}

/// When the dispatcher ends for any reason, the senders stop and their remaining records fail. So no caller
/// waits for ever.
struct EndOnDrop(Arc<Shared>);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.closing.cancel();
        drop(self.0.dispatch.close());
        self.0.stop.cancel();
    }
}
