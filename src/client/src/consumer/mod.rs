//! The consumer. It reads directly from the partitions' leaders.
//!
//! ```text
//!                      heartbeats ◄──── Heartbeats (a task: core's Membership)
//!                                            │ notices          ▲ commands
//!   the application ── poll, next ──► Consumer ── PartitionReader ──► leaders
//!                                            │ jobs
//!                      commits ◄──────── Committer (a task: one after the other)
//! ```
//!
//! The heartbeat task keeps the session alive while the application is busy. Everything that the application
//! can notice happens inside its own calls. A consumer whose partitions the application assigns has no
//! heartbeat task.

mod commits;
mod config;
mod error;
mod fill;
mod heartbeats;
mod hooks;
mod manual_assignment;
mod missing_topics;
mod offset_committer;
mod processor;
mod rebalance;
mod received;
mod records;
mod start_offsets;
mod static_members;
mod transaction;
mod typed;
mod wire;

pub(crate) use commits::{ToCommit, to_proto};
pub use config::ConsumerConfig;
pub use error::{CommitError, ConsumerError};
pub use hooks::{ConsumerInterceptor, OffsetAndMetadata, Rebalance, RebalanceListener};
pub use offset_committer::OffsetCommitter;
pub use processor::{
    Batching, HandlerError, Health, PartitionChange, Processor, ProcessorConfig, ProcessorError,
    ProcessorSession, Ticket, Work,
};
pub(crate) use records::Decoding;
pub use records::{ConsumerRecord, RecordHeader};
pub(crate) use start_offsets::{by_topic, fetch_committed};
pub(crate) use static_members::StaticMembers;
use transaction::Remembered;
pub(crate) use transaction::{OffsetsToSend, SentOffsets};
pub use typed::{DeserializeError, Deserializer, TypedConsumer, TypedRecord};

use crate::admin::resolve;
use crate::client::Client;
use crate::reader::{PartitionReader, TopicChange};
use crate::trace::{Receiver, Receiving, process};
use crate::{Chunk, ClientError, ConfigError, Start, proto};
use commits::{CommitLane, Durable, Job, Offsets};
use futures_util::stream::{Stream, unfold};
use heartbeats::{Command, Heartbeats, Notice, Shared};
use offset_committer::Assignment;
use rebalance::Revocation;
use received::Received;
use start_offsets::StartOffsets;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::group::member::Timeouts;
use thalweg_types::group::{MemberEpoch, Membership, Position, Positions, Subscription};
use thalweg_types::{Offset, Refusal, TopicId, TopicName, TopicPartition};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use wire::Identity;

/// Reads topics as a member of a consumer group.
///
/// The group divides the partitions among its members. The consumer reads its partitions from their leaders
/// and commits its offsets to the group. Each record reaches some member at least once, and in order within
/// its partition. For a handler with concurrency, retries and dead letters, use a [`Processor`].
///
/// - [`subscribe`](Self::subscribe) joins the group. With [`assign`](Self::assign), the application chooses
///   the partitions itself, and the consumer is not a member.
/// - Calls that wait for records ([`next`](Self::next), [`poll`](Self::poll),
///   [`next_chunk`](Self::next_chunk)) are cancel safe. They can be used in `select!` and with timeouts.
/// - Between two of these calls the application has [`max_poll_interval`](ConsumerConfig::max_poll_interval)
///   to process records. Heartbeats continue meanwhile.
/// - Call [`close`](Self::close) at the end. A consumer that is dropped leaves its group without a last
///   commit.
///
/// ```no_run
/// # async fn example(client: thalweg_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// use thalweg_client::ConsumerConfig;
///
/// let mut consumer = client.consumer(ConsumerConfig::new("billing"))?;
/// consumer.subscribe(["orders"])?;
/// for _ in 0..100 {
///     let record = consumer.next().await?;
///     println!("{:?}", record.value);
/// }
/// consumer.close().await?;
/// # Ok(())
/// # }
/// ```
pub struct Consumer {
    client: Client,
    config: ConsumerConfig,
    identity: Arc<Identity>,
    shared: Arc<Shared>,
    reader: PartitionReader,
    subscription: Option<Subscription>,
    mode: Mode,
    /// The partitions that the consumer has.
    owned: BTreeMap<TopicPartition, Owned>,
    /// The same partitions, for committers.
    assignment: Assignment,
    /// In a cell, because a transaction only reads from the consumer.
    remembered: RefCell<Remembered>,
    /// The positions in these partitions. A partition is missing until its start offset is known.
    positions: Positions<TopicPartition>,
    paused: BTreeSet<TopicPartition>,
    received: Received,
    /// Partitions whose records the application is processing.
    processing: Vec<TopicPartition>,
    start_offsets: StartOffsets,
    revoking: VecDeque<Revocation>,
    commits: CommitLane,
    durable: mpsc::UnboundedReceiver<Durable>,
    auto_commit: Option<oneshot::Receiver<Result<(), CommitError>>>,
    next_auto_commit: Instant,
    /// Errors to return from the next calls. At most a few for each partition.
    errors: VecDeque<ConsumerError>,
    rejected: Option<Refusal>,
}

/// How the consumer gets its partitions.
#[derive(Default)]
enum Mode {
    /// It has none.
    #[default]
    Idle,
    /// The consumer group assigns them.
    Subscribed(Member),
    /// The application assigns them.
    Assigned,
}

/// Channels to the heartbeat task.
struct Member {
    commands: mpsc::UnboundedSender<Command>,
    notices: mpsc::UnboundedReceiver<Notice>,
}

/// A partition that the consumer has.
#[derive(Debug)]
struct Owned {
    topic_id: TopicId,
    /// The member epoch in which the partition was assigned. `None` if the application assigned it.
    since: Option<MemberEpoch>,
    high_watermark: Option<Offset>,
    /// Where the application began to read, once this is known. Moves over offsets without records, as long
    /// as no returned record is uncommitted.
    begin: Option<Offset>,
}

impl Member {
    /// Starts the heartbeat task.
    fn join(
        client: &Client,
        identity: &Arc<Identity>,
        shared: &Arc<Shared>,
        subscription: Subscription,
        timeouts: Timeouts,
    ) -> Member {
        let (commands, queue) = mpsc::unbounded_channel();
        let (notified, notices) = mpsc::unbounded_channel();
        shared.application_works();
        let membership = Membership::new(
            identity.member.clone(),
            identity.instance.clone(),
            subscription,
            timeouts,
            shared.now(),
        );
        let task = Heartbeats::new(
            client.clone(),
            Arc::clone(identity),
            membership,
            Arc::clone(shared),
            queue,
            notified,
        );
        tokio::spawn(task.run());
        Member { commands, notices }
    }
}

/// Checks the names of the topics to subscribe to.
fn topic_names(
    topics: impl IntoIterator<Item = impl AsRef<str>>,
) -> Result<BTreeSet<TopicName>, ConfigError> {
    let name = |topic: &str| {
        TopicName::new(topic).map_err(|error| ConfigError::new("topics", format!("{topic:?}: {error}")))
    };
    topics.into_iter().map(|topic| name(topic.as_ref())).collect()
}

impl Mode {
    /// The next event of the heartbeat task, if one is waiting.
    fn try_notice(&mut self) -> Option<Notice> {
        let Mode::Subscribed(member) = self else { return None };
        member.notices.try_recv().ok()
    }

    /// Waits for the next event of the heartbeat task. `None` if the task has ended. Cancel safe.
    async fn next_notice(&mut self) -> Option<Notice> {
        match self {
            Mode::Subscribed(member) => member.notices.recv().await,
            Mode::Idle | Mode::Assigned => std::future::pending().await,
        }
    }
}

/// Marks the application as busy when dropped.
struct BusyGuard(Arc<Shared>);

impl Drop for BusyGuard {
    fn drop(&mut self) {
        self.0.application_works();
    }
}

impl Consumer {
    pub(crate) fn new(client: Client, mut config: ConsumerConfig) -> Result<Consumer, ClientError> {
        let identity = Identity::new(&client, &config)?;
        // Without a group there is nothing to commit to.
        config.enable_auto_commit &= identity.group.is_some();
        let shared = Arc::new(Shared::new());
        if identity.instance.is_some() {
            client.static_members().add(&shared);
        }
        let rack = config.rack.as_ref().or(client.config().rack.as_ref()).map(|rack| Arc::from(&**rack));
        let reader = PartitionReader::new(client.clone(), config.reader(), rack)?;
        let (commits, durable) = CommitLane::open(
            client.clone(),
            Arc::clone(&identity),
            config.api_timeout,
            config.interceptors.clone(),
        );
        let start_offsets = StartOffsets::new(
            client.clone(),
            Arc::clone(&identity),
            Arc::clone(&shared),
            config.offset_reset,
            config.isolation,
        );
        let next_auto_commit = Instant::now() + config.auto_commit_interval;
        Ok(Consumer {
            client,
            config,
            identity,
            shared,
            reader,
            subscription: None,
            mode: Mode::Idle,
            owned: BTreeMap::new(),
            assignment: Assignment::default(),
            remembered: RefCell::default(),
            positions: Positions::default(),
            paused: BTreeSet::new(),
            received: Received::default(),
            processing: Vec::new(),
            start_offsets,
            revoking: VecDeque::new(),
            commits,
            durable,
            auto_commit: None,
            next_auto_commit,
            errors: VecDeque::new(),
            rejected: None,
        })
    }

    /// Subscribes to these topics, and replaces an earlier subscription. The topics need not exist yet. The
    /// consumer joins its group in the background; calls for records wait for that. Fails while partitions
    /// are [assigned](Self::assign).
    ///
    /// ```no_run
    /// # async fn example(client: thalweg_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// # use thalweg_client::ConsumerConfig;
    /// let mut consumer = client.consumer(ConsumerConfig::new("billing"))?;
    /// consumer.subscribe(["orders", "refunds"])?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn subscribe(
        &mut self,
        topics: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<(), ConsumerError> {
        self.set_subscription(topic_names(topics)?, None)
    }

    /// Subscribes to all topics whose whole name matches a regular expression (RE2 syntax), and replaces an
    /// earlier subscription. Topics that are created later are included. Internal topics never match.
    pub fn subscribe_pattern(&mut self, pattern: &str) -> Result<(), ConsumerError> {
        self.set_subscription(BTreeSet::new(), Some(pattern.to_owned()).filter(|pattern| !pattern.is_empty()))
    }

    fn set_subscription(
        &mut self,
        topics: BTreeSet<TopicName>,
        pattern: Option<String>,
    ) -> Result<(), ConsumerError> {
        let subscription = self.config.subscription(&self.client, topics, pattern)?;
        match &self.mode {
            Mode::Assigned => return Err(ConsumerError::AlreadyAssigned),
            // If the task has ended, its last notice holds the reason.
            Mode::Subscribed(member) => drop(member.commands.send(Command::Subscribe(subscription.clone()))),
            Mode::Idle => {
                // Drops the partitions of a former membership whose end nobody waited for.
                self.forget_all();
                self.reader.set_group_managed(true);
                let timeouts = self.config.timeouts();
                let member =
                    Member::join(&self.client, &self.identity, &self.shared, subscription.clone(), timeouts);
                self.mode = Mode::Subscribed(member);
            }
        }
        if let Mode::Subscribed(member) = &self.mode {
            missing_topics::warn_later(
                self.client.clone(),
                subscription.topics.clone(),
                member.commands.downgrade(),
            );
        }
        self.subscription = Some(subscription);
        Ok(())
    }

    /// Leaves the group and gives back all partitions, after a last automatic commit. The consumer can then
    /// subscribe again, or get partitions with [`assign`](Self::assign).
    pub async fn unsubscribe(&mut self) -> Result<(), ConsumerError> {
        self.subscription = None;
        self.leave(false).await
    }

    /// Closes the consumer: makes a last automatic commit, gives back all partitions and leaves the group. A
    /// static member keeps its partitions until its session expires. If the last commit fails, this call
    /// returns the error, but the consumer has left the group.
    pub async fn close(mut self) -> Result<(), ConsumerError> {
        self.leave(true).await
    }

    /// Waits for the next record. Marks all records returned so far as processed.
    pub async fn next(&mut self) -> Result<ConsumerRecord, ConsumerError> {
        let _busy = self.begin_poll();
        let receiving = Receiving::begin(self.client.tracing());
        loop {
            self.fill().await?;
            let Some(record) = self.take_record() else { continue };
            let records = vec![record?];
            receiving.records(self.receiver(), &records);
            let intercepted = self.intercept(records);
            if let Some(record) = intercepted.into_iter().next() {
                return Ok(record);
            }
        }
    }

    /// Returns up to [`max_poll_records`](ConsumerConfig::max_poll_records) records of one partition as soon
    /// as there are any. Returns no records after `timeout`. Marks all records returned so far as processed.
    pub async fn poll(&mut self, timeout: Duration) -> Result<Vec<ConsumerRecord>, ConsumerError> {
        let _busy = self.begin_poll();
        let receiving = Receiving::begin(self.client.tracing());
        let deadline = Instant::now() + timeout;
        loop {
            match tokio::time::timeout_at(deadline, self.fill()).await {
                Err(_) => return Ok(Vec::new()),
                Ok(filled) => filled?,
            }
            self.take_arrived();
            let mut records: Vec<ConsumerRecord> = Vec::new();
            while records.len() < self.config.max_poll_records {
                match self.take_record() {
                    // Continue with the partition's next chunk.
                    None if self
                        .received
                        .first()
                        .is_some_and(|next| records.first().is_none_or(|first| first.at() == *next.at())) => {
                    }
                    None => break,
                    Some(Ok(record)) => records.push(record),
                    Some(Err(error)) if records.is_empty() => return Err(error),
                    Some(Err(error)) => {
                        self.errors.push_front(error);
                        break;
                    }
                }
            }
            receiving.records(self.receiver(), &records);
            let records = self.intercept(records);
            if !records.is_empty() {
                return Ok(records);
            }
        }
    }

    /// Waits for the next chunk: whole batches of one partition, as they are stored. This is the fastest way
    /// to read. Marks all records returned so far as processed.
    pub async fn next_chunk(&mut self) -> Result<Chunk, ConsumerError> {
        let _busy = self.begin_poll();
        let receiving = Receiving::begin(self.client.tracing());
        loop {
            self.fill().await?;
            let Some(decoding) = self.received.take_first() else { continue };
            let (at, (end, epoch)) = (decoding.at().clone(), decoding.end());
            self.give(at, Position::new(end, epoch));
            let chunk = decoding.into_rest();
            receiving.chunk(self.receiver(), &chunk);
            return Ok(chunk);
        }
    }

    /// Takes back the rest of the last chunk, from `first_wanted` on, and returns it again later. Use this
    /// when processing a chunk takes long, so that the consumer can handle rebalances in between. Does
    /// nothing if the partition was revoked or its position changed meanwhile.
    pub fn put_back(&mut self, rest: Chunk) {
        let at = TopicPartition::new(rest.topic.0.clone(), rest.partition);
        if self.position(&at) != Some(rest.next_offset) || rest.first_wanted >= rest.next_offset {
            return;
        }
        if self.paused.contains(&at) {
            self.continue_at(&at, rest.first_wanted);
        } else {
            self.positions.seek(&at, rest.first_wanted);
            self.received.push_first(Decoding::new(rest));
        }
    }

    /// Starts a span `process TOPIC` for the processing of a record, linked to the span of the producer.
    /// Attach the returned context, or run a future in it. The span ends with `context.span().end()` or when
    /// the context is dropped. Without a tracer this returns the current context. See
    /// [`trace`](crate::trace).
    pub fn process_span(&self, record: &ConsumerRecord) -> opentelemetry::Context {
        process(self.receiver(), record)
    }

    fn receiver(&self) -> Receiver<'_> {
        Receiver {
            tracing: self.client.tracing(),
            client_id: &self.identity.client_id,
            group: self.config.group.as_deref(),
        }
    }

    /// Returns the records as a stream. The stream ends after a [fatal](ConsumerError::is_fatal) error.
    pub fn records(&mut self) -> impl Stream<Item = Result<ConsumerRecord, ConsumerError>> + '_ {
        unfold(Some(self), |consumer| async {
            let consumer = consumer?;
            let next = consumer.next().await;
            let ended = next.as_ref().is_err_and(ConsumerError::is_fatal);
            Some((next, (!ended).then_some(consumer)))
        })
    }

    /// Returns the chunks as a stream. The stream ends after a [fatal](ConsumerError::is_fatal) error.
    pub fn chunks(&mut self) -> impl Stream<Item = Result<Chunk, ConsumerError>> + '_ {
        unfold(Some(self), |consumer| async {
            let consumer = consumer?;
            let next = consumer.next_chunk().await;
            let ended = next.as_ref().is_err_and(ConsumerError::is_fatal);
            Some((next, (!ended).then_some(consumer)))
        })
    }

    /// Returns a handle that commits offsets while a stream of records is open.
    pub fn committer(&self) -> OffsetCommitter {
        let (commits, identity) = (self.commits.clone(), Arc::clone(&self.identity));
        OffsetCommitter::new(commits, identity, Arc::clone(&self.shared), self.assignment.clone())
    }

    /// Commits the offsets of all returned records, and waits until the group has stored them (`commitSync`).
    /// Commits are carried out in the order of the calls.
    ///
    /// After [`assign`](Self::assign), the group accepts commits only while it has no members. Otherwise it
    /// refuses them with `GROUP_NOT_EMPTY`.
    pub async fn commit(&mut self) -> Result<(), CommitError> {
        let offsets = self.given_offsets();
        self.commit_all(offsets).await
    }

    /// Commits these offsets and waits until the group has stored them. Each offset is that of the next
    /// record to read.
    pub async fn commit_offsets(
        &mut self,
        offsets: impl IntoIterator<Item = (TopicPartition, OffsetAndMetadata)>,
    ) -> Result<(), CommitError> {
        let offsets = self.named_offsets(offsets);
        self.commit_all(offsets).await
    }

    async fn commit_all(&mut self, offsets: Offsets) -> Result<(), CommitError> {
        if offsets.is_empty() {
            return Ok(());
        }
        let answer = self.submit_with_answer(offsets).await.unwrap_or(Err(CommitError::NotMember));
        self.apply_waiting_durable();
        answer
    }

    /// Commits the offsets of all returned records without waiting, and calls `done` with the result
    /// (`commitAsync`). A later commit is never overwritten by an earlier one. Commits that wait are merged,
    /// and the newest offset of each partition counts.
    pub fn commit_async(&mut self, done: impl FnOnce(Result<(), CommitError>) + Send + 'static) {
        let offsets = self.given_offsets();
        self.submit(offsets, Box::new(done));
    }

    /// Commits these offsets without waiting, and calls `done` with the result.
    pub fn commit_offsets_async(
        &mut self,
        offsets: impl IntoIterator<Item = (TopicPartition, OffsetAndMetadata)>,
        done: impl FnOnce(Result<(), CommitError>) + Send + 'static,
    ) {
        let offsets = self.named_offsets(offsets);
        self.submit(offsets, Box::new(done));
    }

    fn submit(&self, offsets: Offsets, done: commits::Callback) {
        match self.fencing_epoch(&offsets) {
            Ok(epoch) => self.commits.submit(Job { epoch, offsets, done }),
            Err(error) => done(Err(error)),
        }
    }

    /// Fetches the group's committed offsets of these partitions. Partitions without a committed offset are
    /// left out.
    pub fn committed(
        &self,
        partitions: &[TopicPartition],
    ) -> impl Future<Output = Result<BTreeMap<TopicPartition, OffsetAndMetadata>, ClientError>> + Send + use<>
    {
        let request = proto::FetchOffsetsRequest {
            group_id: self.identity.group_text().to_owned(),
            topics: by_topic(partitions.iter().map(|at| (at, self.topic_id(at)))),
            ..Default::default()
        };
        let client = self.client.clone();
        async move {
            // An empty list would select all partitions. Without a group there are no committed offsets.
            if request.topics.is_empty() || request.group_id.is_empty() {
                Ok(BTreeMap::new())
            } else {
                fetch_committed(&client, request).await
            }
        }
    }

    /// Continues to read one of the consumer's partitions at another position. An offset beyond the partition's
    /// end fails with `OFFSET_OUT_OF_RANGE`.
    pub async fn seek(&mut self, at: &TopicPartition, to: Start) -> Result<(), ConsumerError> {
        if !self.owned.contains_key(at) {
            return Err(ConsumerError::NotAssigned { at: at.clone() });
        }
        let topic = at.topic.as_str();
        if let Start::Offset(offset) = to
            && offset > self.position(at).unwrap_or(Offset::ZERO)
        {
            self.client.admin().check_not_beyond_end(topic, at.partition, offset).await?;
        }
        let offset = resolve(&self.client, topic, None, at.partition, to, self.config.isolation).await?;
        self.continue_at(at, offset);
        Ok(())
    }

    /// Stops returning records of these partitions until [`resume`](Self::resume). The consumer keeps the
    /// partitions. Partitions that it does not have are ignored.
    pub fn pause(&mut self, partitions: &[TopicPartition]) {
        for at in partitions {
            if self.owned.contains_key(at) && self.paused.insert(at.clone()) {
                self.stop_reading(at);
            }
        }
    }

    /// Continues to return records of paused partitions.
    pub fn resume(&mut self, partitions: &[TopicPartition]) {
        for at in partitions {
            if self.paused.remove(at) {
                self.read(at);
            }
        }
    }

    /// The partitions that the consumer has, sorted.
    pub fn assignment(&self) -> Vec<TopicPartition> {
        self.owned.keys().cloned().collect()
    }

    /// The paused partitions, sorted.
    pub fn paused(&self) -> Vec<TopicPartition> {
        self.paused.iter().cloned().collect()
    }

    /// The current subscription.
    pub fn subscription(&self) -> Option<&Subscription> {
        self.subscription.as_ref()
    }

    /// The offset of the next record that the application gets. `None` until the partition's start offset is
    /// known.
    pub fn position(&self, at: &TopicPartition) -> Option<Offset> {
        let position = self.positions.get(at)?.given.offset;
        (position >= Offset::ZERO).then_some(position)
    }

    /// The same position in the form that a commit needs, with the leader epoch of the last record.
    pub fn given(&self, at: &TopicPartition) -> Option<OffsetAndMetadata> {
        let given = self.positions.get(at)?.given;
        (given.offset >= Offset::ZERO).then(|| given.into())
    }

    /// The number of records between the consumer's position and the partition's high watermark. `None` until
    /// the leader has sent a chunk.
    pub fn lag(&self, at: &TopicPartition) -> Option<i64> {
        let end = self.owned.get(at)?.high_watermark?;
        Some((end.get() - self.position(at)?.get()).max(0))
    }

    /// Returns the changes in the consumer's topics since the last call, in order: records that were deleted
    /// before the consumer read them and, after [`assign`](Self::assign), topics that were deleted and
    /// created again.
    ///
    /// All returned changes happened before the records of the last call for records. If the application does
    /// not ask, the oldest changes are dropped.
    pub fn take_changes(&mut self) -> Vec<TopicChange> {
        self.reader.take_changes()
    }

    /// The member's id: [`ConsumerConfig::member_id`], or a random id.
    pub fn member_id(&self) -> &str {
        self.identity.member.as_str()
    }

    /// The member epoch, which fences the consumer's commits. `None` while the consumer is not in the group.
    pub fn member_epoch(&self) -> Option<MemberEpoch> {
        self.shared.epoch()
    }

    /// The consumer's settings.
    pub fn config(&self) -> &ConsumerConfig {
        &self.config
    }

    /// Explains why some or all records do not arrive at the moment: the consumer cannot join the group yet,
    /// the start offset of a partition is unknown, or a partition cannot be read
    /// ([`PartitionReader::last_failure`]). The consumer retries until it succeeds.
    pub fn last_failure(&self) -> Option<String> {
        if let Some(why) = self.shared.failure().filter(|_| matches!(self.mode, Mode::Subscribed(_))) {
            return Some(format!("the group cannot be joined yet: {why}"));
        }
        let begins = |(at, why)| format!("it is not known yet where {at} begins: {why}");
        self.start_offsets.failure().map(begins).or_else(|| self.reader.last_failure())
    }
}
