//! The task of one replication stream: connects to the leader, sends the requests of [`StreamState`], and
//! appends the batches that come.

use super::apply;
use super::inbound::{self, Inbound, LeaderMessage};
use super::log_starts::StartFlusher;
use super::manager::FollowerContext;
use super::request::Followed;
use super::stream_state::{Class, End, Repair, ReplicaFailure, StreamState};
use super::throttle::Throttle;
use crate::mailbox::Mailbox;
use crate::repair::other_replicas::OtherReplica;
use crate::replicas::{LeaderContact, Partition, Registration, Waiter};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use thalweg_log::AppendError;
use thalweg_log::producer_state::DeletedDelivery;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::partition_end::Reason;
use thalweg_proto::internal::v1::{PartitionEnd, ReplicateHello, ReplicateRequest};
use thalweg_runtime::Shutdown;
use thalweg_types::backoff::doubled;
use thalweg_types::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, TopicPartition};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;

/// The first delay before the next connection attempt.
const RECONNECT_MIN: Duration = Duration::from_millis(20);
/// The longest delay.
const RECONNECT_MAX: Duration = Duration::from_secs(1);
/// How long a leader may take to accept a stream. This is longer than a leader waits for metadata that the
/// follower already has.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(8);
/// How many requests may wait for the connection. Later changes stay in [`StreamState`], which combines them
/// into one request.
const OUTBOUND: usize = 2;
/// How many messages are applied before their positions are reported, if they have arrived already.
const MESSAGES_AT_ONCE: usize = 8;
/// After this many bytes of batches, positions and credit are reported even if more messages have arrived. So
/// the leader can continue meanwhile.
const BYTES_AT_ONCE: usize = 512 << 10;
/// How many logs are repaired at the same time.
const REPAIRS_AT_ONCE: usize = 8;

/// What the task of a stream should do with a partition.
#[derive(Debug)]
pub(super) enum Command {
    Follow { partition: Arc<Partition>, epoch: LeaderEpoch },
    Forget,
}

/// A partition that has left a stream, because it belongs on the other stream to the same leader.
#[derive(Debug)]
pub(super) struct Move {
    pub epoch: LeaderEpoch,
    pub to: Class,
}

pub(super) type Commands = Mailbox<TopicPartition, Command>;
pub(super) type Moves = Mailbox<TopicPartition, Move>;

/// What the tasks of all streams share.
#[derive(Debug, Clone)]
pub(super) struct TaskContext {
    pub seams: FollowerContext,
    /// The epoch of this process's own registration, if the metadata has it as the latest registration of
    /// this broker. Otherwise `None`, and nothing may be followed.
    pub known_epoch: watch::Receiver<Option<BrokerEpoch>>,
    pub moves: Arc<Moves>,
    pub throttle: Throttle,
}

type Repaired = (u32, LeaderEpoch, Result<bool, ReplicaFailure>);
type Repairing = Pin<Box<dyn Future<Output = Repaired> + Send>>;

/// The task of one stream.
pub(super) struct StreamTask {
    leader: BrokerId,
    commands: Arc<Commands>,
    shared: TaskContext,
    stream: StreamState,
    // Each connection has its own.
    contact: Arc<LeaderContact>,
    keys: BTreeMap<TopicPartition, u32>,
    followed: HashMap<u32, FollowedPartition>,
    next_key: u32,
    // Marked when a log was flushed.
    flushes: Arc<Waiter>,
    marked: Vec<u32>,
    log_starts: StartFlusher,
    repairs: FuturesUnordered<Repairing>,
    // Repairs that need the object store. They must not hold up the others.
    starts: FuturesUnordered<Repairing>,
    to_repair: VecDeque<(u32, LeaderEpoch, Repair)>,
    /// The connection of the open stream, which repairs use too.
    connection: Option<OtherReplica>,
}

struct FollowedPartition {
    partition: Arc<Partition>,
    registration: Registration,
}

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
enum ConnectionEnd {
    #[error("the broker stops")]
    Stopped,
    #[error("nothing is left to follow")]
    Idle,
    #[error("the connection must be opened again")]
    Renew,
    #[error("the leader is not in the metadata")]
    Unknown,
    #[error("the metadata does not have this process's registration as this broker's latest")]
    Unregistered,
    #[error("the leader did not answer in time")]
    Silent,
    #[error("the leader ended the stream")]
    Over,
    #[error(transparent)]
    Address(#[from] thalweg_runtime::dial::DialError),
    #[error("{} ({:?})", .0.message(), .0.code())]
    Refused(#[from] Box<tonic::Status>),
}

impl ConnectionEnd {
    /// Whether the leader could not be reached. If the leader itself has refused the stream, it was reached.
    fn is_unreachable(&self) -> bool {
        match self {
            ConnectionEnd::Silent | ConnectionEnd::Address(_) => true,
            ConnectionEnd::Refused(status) => ApiError::from_status(status).is_none(),
            _ => false,
        }
    }
}

impl StreamTask {
    pub fn new(leader: BrokerId, class: Class, commands: Arc<Commands>, shared: TaskContext) -> StreamTask {
        let stream = StreamState::new(class, shared.seams.config.clone(), shared.throttle.clone());
        StreamTask {
            leader,
            commands,
            shared,
            stream,
            contact: LeaderContact::new(),
            keys: BTreeMap::new(),
            followed: HashMap::new(),
            next_key: 0,
            flushes: Waiter::new(),
            marked: Vec::new(),
            log_starts: StartFlusher::default(),
            repairs: FuturesUnordered::new(),
            starts: FuturesUnordered::new(),
            to_repair: VecDeque::new(),
            connection: None,
        }
    }

    /// Follows until the shutdown. Without partitions there is no connection. There is one exception: after a
    /// leader could not be reached, the task tries until it reaches it. Only this shows that the broker can
    /// lead again.
    pub async fn run(mut self, shutdown: Shutdown) {
        let mut failures = 0;
        loop {
            self.take_commands();
            if self.stream.is_empty() {
                let is_leader_lost = self.is_leader_lost();
                tokio::select! {
                    biased;
                    () = shutdown.triggered() => return,
                    () = self.commands.wait() => continue,
                    () = tokio::time::sleep(RECONNECT_MAX), if is_leader_lost => {}
                }
            }
            let mut heard = false;
            let ended = self.serve(&shutdown, &mut heard).await;
            self.stream.closed();
            self.connection = None;
            std::mem::replace(&mut self.contact, LeaderContact::new()).close();
            if heard {
                failures = 0;
            }
            if ended.is_unreachable() {
                self.shared.seams.replicas.unreachable().failed(self.leader, Instant::now());
            }
            match &ended {
                ConnectionEnd::Stopped => return,
                ConnectionEnd::Idle | ConnectionEnd::Renew => continue,
                // Log a warning only once for each outage.
                error if failures == 0 => {
                    tracing::warn!(leader = %self.leader, %error, "replication stream broken; trying again");
                }
                error => tracing::debug!(leader = %self.leader, %error, "replication stream not opened"),
            }
            let wait = doubled(RECONNECT_MIN, RECONNECT_MAX, failures);
            failures += 1;
            tokio::select! {
                biased;
                () = shutdown.triggered() => return,
                () = tokio::time::sleep(wait) => {}
                // There are new partitions, so the controllers count the leader as alive. Start again with
                // short delays.
                () = self.commands.wait(), if wait > RECONNECT_MIN => failures = 0,
                Ok(()) = self.shared.known_epoch.changed() => failures = 0,
            }
        }
    }

    /// Opens one connection and uses it until it ends.
    async fn serve(&mut self, shutdown: &Shutdown, heard: &mut bool) -> ConnectionEnd {
        let own_epoch = *self.shared.known_epoch.borrow_and_update();
        let (mut requests, opening) = match self.connect(own_epoch) {
            Ok(opening) => opening,
            Err(ended) => return ended,
        };
        let opened = tokio::select! {
            biased;
            () = shutdown.triggered() => return ConnectionEnd::Stopped,
            opened = tokio::time::timeout(ACCEPT_TIMEOUT, opening) => opened,
        };
        let mut inbound = match opened {
            Ok(Ok(inbound)) => inbound,
            Ok(Err(status)) => return ConnectionEnd::Refused(status),
            Err(_) => return ConnectionEnd::Silent,
        };
        tracing::debug!(leader = %self.leader, "replication stream open");
        self.shared.seams.replicas.unreachable().forget(self.leader);
        if self.stream.is_empty() {
            return ConnectionEnd::Idle;
        }
        loop {
            if let Some(ended) = self.next_event(shutdown, &mut requests, &mut inbound, heard).await {
                return ended;
            }
        }
    }

    /// Whether the leader cannot be reached, although the controllers count it as alive.
    fn is_leader_lost(&self) -> bool {
        let FollowerContext { metadata, replicas, .. } = &self.shared.seams;
        if !replicas.unreachable().contains(self.leader) {
            return false;
        }
        let is_alive = metadata.image().broker(self.leader).is_some_and(|broker| !broker.fenced);
        if !is_alive {
            replicas.unreachable().forget(self.leader);
        }
        is_alive
    }

    /// Opens the stream. Returns the channel for requests, which already has the first one, and the future
    /// that waits for the leader's answer.
    #[allow(clippy::type_complexity, reason = "the only other name would be the function's")]
    fn connect(
        &mut self,
        own_epoch: Option<BrokerEpoch>,
    ) -> Result<
        (mpsc::Sender<ReplicateRequest>, impl Future<Output = Result<Inbound, Box<tonic::Status>>> + use<>),
        ConnectionEnd,
    > {
        let FollowerContext { me, cluster_id, dialer, metadata, .. } = &self.shared.seams;
        let image = metadata.snapshot();
        let own_epoch = own_epoch.ok_or(ConnectionEnd::Unregistered)?;
        let leader = image.broker(self.leader).ok_or(ConnectionEnd::Unknown)?;
        let hello = ReplicateHello {
            cluster_id: cluster_id.0.to_string(),
            follower_id: me.get(),
            follower_epoch: own_epoch.get(),
            leader_id: self.leader.get(),
        };
        let channel = dialer.channel(&leader.internal_endpoint.to_string())?;
        let cluster_id = hello.cluster_id.clone();
        self.connection = Some(OtherReplica { broker: self.leader, cluster_id, channel: channel.clone() });
        let (requests, outbound) = mpsc::channel(OUTBOUND);
        self.stream.opened();
        let first = ReplicateRequest { hello: Some(hello), ..self.next_request(Instant::now()) };
        // The leader may wait for the hello before it answers. The channel is new, so it has space.
        let _ = requests.try_send(first);
        Ok((requests, inbound::open(channel, ReceiverStream::new(outbound).map(Ok))))
    }

    /// Waits for the next event and handles it. Returns the reason if the connection has ended.
    async fn next_event(
        &mut self,
        shutdown: &Shutdown,
        requests: &mut mpsc::Sender<ReplicateRequest>,
        inbound: &mut Inbound,
        heard: &mut bool,
    ) -> Option<ConnectionEnd> {
        let now = Instant::now();
        self.stream.tick(now);
        let wants_to_send = self.stream.wants_to_send(now) || self.contact.is_asked();
        let replicas = Arc::clone(&self.shared.seams.replicas);
        let has_room = replicas.write_pause().is_zero();
        let deadline = self.stream.deadline(now);
        tokio::select! {
            biased;
            () = shutdown.triggered() => return Some(ConnectionEnd::Stopped),
            _ = self.shared.known_epoch.changed() => return Some(ConnectionEnd::Renew),
            () = self.commands.wait() => {
                self.take_commands();
                if self.stream.is_empty() {
                    return Some(ConnectionEnd::Idle);
                }
            }
            permit = requests.reserve(), if wants_to_send => {
                let Ok(permit) = permit else { return Some(ConnectionEnd::Over) };
                let request = self.next_request(now);
                if !super::request::is_empty(&request) {
                    permit.send(request);
                }
                if self.stream.is_out_of_slots() {
                    return Some(ConnectionEnd::Renew);
                }
            }
            () = self.flushes.marked() => self.take_flushes(),
            keys = self.log_starts.flushed() => keys.into_iter().for_each(|key| self.stream.flushed(key)),
            Some((key, epoch, result)) = self.repairs.next() => self.repaired(key, epoch, result),
            Some((key, epoch, result)) = self.starts.next() => self.repaired(key, epoch, result),
            () = self.contact.asked() => {}
            () = replicas.room_on_disks(), if !has_room => {}
            message = inbound.next(), if has_room => {
                let (mut next, mut messages, mut bytes) = (Some(message), 0, 0);
                while let Some(message) = next.take() {
                    match message {
                        Some(Ok(message)) => bytes += self.apply_message(message),
                        Some(Err(status)) => return Some(ConnectionEnd::Refused(Box::new(status))),
                        None => return Some(ConnectionEnd::Over),
                    }
                    *heard = true;
                    messages += 1;
                    if messages < MESSAGES_AT_ONCE && bytes < BYTES_AT_ONCE {
                        // Apply the messages that have arrived already, so that one request reports them all.
                        next = inbound.next().now_or_never();
                    }
                }
            }
            () = tokio::time::sleep_until(deadline.unwrap_or(now)), if deadline.is_some() => {}
        }
        None
    }

    fn next_request(&mut self, now: Instant) -> ReplicateRequest {
        let followed = &self.followed;
        let request = self.stream.next_request(now, |key| {
            let partition = &followed[&key].partition;
            Followed {
                topic_id: partition.topic_id(),
                partition: partition.topic_partition().partition,
                at: partition.log().position(),
                high_watermark: partition.log().high_watermark(),
                paused: partition.paused(),
            }
        });
        for (key, epoch) in request.follow.iter().filter_map(|follow| self.stream.partition_of(follow.slot)) {
            followed[&key].partition.log().begin_copying(epoch, self.shared.seams.clock.steady());
        }
        ReplicateRequest { ping: self.contact.take_ping(), ..request }
    }

    fn take_commands(&mut self) {
        for (name, command) in self.commands.take() {
            match command {
                Command::Follow { partition, epoch } => self.follow(name, partition, epoch),
                Command::Forget => self.forget(&name),
            }
        }
    }

    fn follow(&mut self, name: TopicPartition, partition: Arc<Partition>, epoch: LeaderEpoch) {
        let is_paused = partition.paused().is_some();
        let known = self.keys.get(&name).copied();
        let same = known.filter(|key| Arc::ptr_eq(&self.followed[key].partition, &partition));
        if same.is_none() {
            self.forget(&name);
        }
        let key = same.unwrap_or_else(|| {
            let key = self.next_key;
            // Wraps after four billion partitions. The first ones are gone by then.
            self.next_key = self.next_key.wrapping_add(1);
            let registration = partition.register_follower(self.flushes.slot(key));
            self.followed.insert(key, FollowedPartition { partition, registration });
            self.keys.insert(name, key);
            key
        });
        if is_paused {
            self.followed[&key].partition.set_in_step(None);
            self.stream.pause(key, epoch);
        } else {
            self.stream.follow(key, epoch);
        }
    }

    fn forget(&mut self, name: &TopicPartition) {
        if let Some(key) = self.keys.remove(name) {
            self.stream.forget(key);
            self.log_starts.forget(key);
            self.followed.remove(&key).inspect(|followed| followed.partition.set_in_step(None));
        }
    }

    fn take_flushes(&mut self) {
        self.flushes.take_ready(&mut self.marked);
        for key in self.marked.drain(..) {
            if let Some(followed) = self.followed.get(&key) {
                followed.registration.acknowledge();
                self.stream.flushed(key);
            }
        }
    }

    /// Applies one message. Returns how many bytes of batches it had.
    fn apply_message(&mut self, message: LeaderMessage) -> usize {
        let mut total = 0;
        for received in message.partitions {
            let bytes = received.bytes();
            total += bytes;
            self.stream.received(bytes as u64);
            let Some((key, epoch)) = self.stream.partition_of(received.news.slot) else { continue };
            let now = Instant::now();
            let partition = &self.followed[&key].partition;
            self.stream.written(key, received.news.written_bytes);
            if bytes > 0 {
                if self.shared.seams.replicas.pause_if_move_fills_disk(partition, bytes as u64) {
                    partition.set_in_step(None);
                    self.stream.pause(key, epoch);
                    continue;
                }
                self.shared.seams.bulk_reads.wrote(partition.topic_partition().topic.as_str());
            }
            let applied =
                apply::apply(partition, epoch, &received, &self.contact, self.shared.seams.clock.latest());
            match applied.inspect_err(|_| partition.set_in_step(None)) {
                Ok(took) => {
                    let start = Offset(received.news.log_start_offset).min(partition.log().high_watermark());
                    if !self.stream.has_reported_start(key, start) {
                        self.log_starts.request(key, partition.log());
                    }
                    let moves = took.and_then(|took| self.stream.appended(key, took, now));
                    if let Some(to) = moves.filter(|_| received.news.end.is_none()) {
                        let name = partition.topic_partition().clone();
                        self.forget(&name);
                        self.shared.moves.put(name, Move { epoch, to });
                        continue;
                    }
                }
                Err(error @ AppendError::MissedDeletes) => {
                    tracing::warn!(partition = %partition.topic_partition(), %error, "copying the whole log again");
                    // If the leader's log starts later, its next answer has the offset and the deleted delivery.
                    let end = End::OutOfRange(Offset::ZERO, None);
                    self.end_slot(key, epoch, received.news.slot, end, now);
                    continue;
                }
                // The metadata has just begun another epoch or removed the replica, as at the end of each move. The
                // command for this stream is on its way.
                Err(error) if matches!(error, AppendError::Fenced(_)) || partition.is_retired() => {
                    tracing::debug!(partition = %partition.topic_partition(), %error, "a message came too late");
                    self.stream.failed(key, ReplicaFailure::Final, now);
                    continue;
                }
                Err(error) => {
                    let failure = apply::of_append(&error);
                    tracing::warn!(
                        partition = %partition.topic_partition(), leader = %self.leader, %error, ?failure,
                        "cannot append what the leader sent"
                    );
                    self.stream.failed(key, failure, now);
                    continue;
                }
            }
            if let Some(end) = &received.news.end {
                self.ended(key, epoch, received.news.slot, end, now);
            }
        }
        if message.ping > 0 {
            self.contact.answered(message.ping);
        }
        total
    }

    fn ended(&mut self, key: u32, epoch: LeaderEpoch, slot: u32, end: &PartitionEnd, now: Instant) {
        let partition = self.followed[&key].partition.topic_partition();
        let delivery = DeletedDelivery::decode(&end.deleted_delivery);
        let end = match &end.reason {
            Some(Reason::Diverging(at)) => {
                tracing::info!(
                    %partition, leader = %self.leader, epoch = at.epoch, end = at.end_offset,
                    "the log differs from the leader's and is truncated"
                );
                End::Diverging(LeaderEpoch(at.epoch), Offset(at.end_offset))
            }
            Some(Reason::OutOfRange(range)) => End::OutOfRange(Offset(range.log_start_offset), delivery),
            Some(Reason::UploadedEnd(end)) => End::Uploaded(Offset(*end), delivery),
            Some(Reason::Error(error)) => {
                let error = ApiError::from_proto(error);
                tracing::debug!(%partition, leader = %self.leader, %error, "the leader sends no more");
                End::Refused
            }
            None => End::Refused,
        };
        self.end_slot(key, epoch, slot, end, now);
    }

    /// Ends a slot, and begins the repair that this needs.
    fn end_slot(&mut self, key: u32, epoch: LeaderEpoch, slot: u32, end: End, now: Instant) {
        if let Some(repair) = self.stream.ended(slot, end, now) {
            self.to_repair.push_back((key, epoch, repair));
            self.begin_repairs();
        }
    }

    /// Repairs logs in the background. Each repair takes several syncs, and the other partitions must
    /// continue.
    fn begin_repairs(&mut self) {
        while self.repairs.len() < REPAIRS_AT_ONCE
            && let Some(leader) = &self.connection
            && let Some((key, epoch, repair)) = self.to_repair.pop_front()
        {
            let Some(followed) = self.followed.get(&key) else { continue };
            let (replicas, partition) =
                (Arc::clone(&self.shared.seams.replicas), Arc::clone(&followed.partition));
            let work = apply::repair(replicas, partition, epoch, repair, leader.clone())
                .map(move |result| (key, epoch, result));
            let running =
                if matches!(repair, Repair::StartAtTier(..)) { &self.starts } else { &self.repairs };
            running.push(Box::pin(work));
        }
    }

    fn repaired(&mut self, key: u32, epoch: LeaderEpoch, result: Result<bool, ReplicaFailure>) {
        self.stream.repaired(key, epoch, result, Instant::now());
        self.begin_repairs();
    }
}
