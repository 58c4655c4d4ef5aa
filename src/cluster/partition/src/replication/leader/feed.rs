//! Sends batches to one follower. The feed is a state machine that the gRPC response polls. It reads while
//! there are credit and data. Otherwise it sleeps until a partition is marked, a command comes or the broker
//! stops.
//!
//! ```text
//!   Partition.appended ──mark──► Waiter ──► Feed: read ──► PartitionNews (batches as they lie in the log)
//!                                              ▲
//!   inbound task: follow, unfollow, credit ────┘      positions go straight to the partitions
//! ```

use super::admission::{end_of, end_with, out_of_range};
use crate::engine::Engine;
use crate::errors;
use crate::replicas::{Partition, Registration, Waiter};
use bytes::Bytes;
use futures_util::{Stream, stream};
use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use thalweg_log::{ReadError, TailRead, TailReader};
use thalweg_metadata::command::BrokerRef;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionEpoch};
use tokio::time::{Instant, Sleep};
use tonic::Status;

/// The most bytes of batches in one message. A single batch may be larger.
const CHUNK_BYTES: usize = 1024 * 1024;
/// The least bytes to read, even if there is less credit. It is enough for a usual batch, which would
/// otherwise be read twice.
const MIN_CHUNK_BYTES: usize = 256 * 1024;
/// How long a new high watermark may wait, so that it can be sent with batches, unless the follower has readers.
const HIGH_WATERMARK_LINGER: Duration = Duration::from_millis(20);
/// For this long after a ping, the follower counts as having readers. They ping every second.
const READERS_FOR: Duration = Duration::from_secs(3);

/// A command from the task that reads the follower's messages.
#[derive(Debug)]
pub enum FeedCommand {
    /// Start to send a partition.
    Follow {
        /// The partition's number on this stream.
        slot: u32,
        /// The follower.
        who: BrokerRef,
        /// The partition.
        partition: Arc<Partition>,
        /// The epoch in which this broker leads.
        leader_epoch: LeaderEpoch,
        /// The first offset to send.
        from: Offset,
    },
    /// Stop sending the partition of this slot.
    Unfollow(u32),
    /// Tell the follower why this slot has ended, or was refused.
    End(u32, internal::PartitionEnd),
    /// Send the high watermarks, and then answer the ping with this number.
    Ping(u64),
    /// The stream has ended.
    Over(Result<(), Status>),
}

/// What both directions of a stream share.
#[derive(Debug)]
pub struct FollowerStream {
    commands: Mutex<Vec<FeedCommand>>,
    credit: AtomicI64,
    waiter: Arc<Waiter>,
}

impl FollowerStream {
    /// A stream without credit.
    pub fn new() -> Arc<FollowerStream> {
        Arc::new(FollowerStream {
            commands: Mutex::default(),
            credit: AtomicI64::new(0),
            waiter: Waiter::new(),
        })
    }

    /// Sends a command to the feed.
    pub fn command(&self, command: FeedCommand) {
        self.commands.lock().push(command);
        self.waiter.wake();
    }

    /// Adds credit.
    pub fn grant(&self, bytes: u64) {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        let add = |credit: i64| Some(credit.saturating_add(bytes));
        let before = self.credit.try_update(Ordering::AcqRel, Ordering::Acquire, add);
        // The feed stops only when it has no credit left. Before that it needs no wake-up.
        if before.is_ok_and(|before| before <= 0) {
            self.waiter.wake();
        }
    }

    /// How many bytes of batches the next message may have. `None` without credit.
    fn chunk(&self) -> Option<usize> {
        let credit = self.credit.load(Ordering::Acquire);
        // A follower that gives its credit in small pieces gets small messages, so that its other partitions
        // are not delayed.
        let bytes = usize::try_from(credit).unwrap_or(0).clamp(MIN_CHUNK_BYTES, CHUNK_BYTES);
        (credit > 0).then_some(bytes)
    }

    fn spend(&self, bytes: usize) {
        self.credit.fetch_sub(i64::try_from(bytes).unwrap_or(i64::MAX), Ordering::AcqRel);
    }

    fn take_commands(&self) -> Vec<FeedCommand> {
        std::mem::take(&mut *self.commands.lock())
    }
}

/// One message to a follower: the state of a partition, and its batches.
#[derive(Debug)]
pub struct FollowerMessage {
    /// The message without the batches.
    pub around: internal::ReplicateResponse,
    /// Whole batches, in pieces. A piece can begin and end anywhere in a batch.
    pub batches: Vec<Bytes>,
}

impl FollowerMessage {
    fn new(news: internal::PartitionNews, batches: Vec<Bytes>) -> FollowerMessage {
        FollowerMessage { around: internal::ReplicateResponse { partitions: vec![news], ping: 0 }, batches }
    }

    /// Adds the trace contexts of the batches, and their age.
    fn with_traces(mut self, traces: Vec<internal::BatchTrace>, age_ms: i64) -> FollowerMessage {
        if let [news] = &mut self.around.partitions[..] {
            (news.traces, news.age_ms) = (traces, age_ms);
        }
        self
    }
}

/// Aborts a task when this is dropped.
#[derive(Debug)]
pub struct AbortOnDrop(pub tokio::task::JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The messages to one follower. Dropping them also aborts the task `inbound`.
pub fn serve(
    engine: Arc<Engine>,
    shared: Arc<FollowerStream>,
    inbound: AbortOnDrop,
) -> impl Stream<Item = Result<FollowerMessage, Status>> + Send {
    let answers_due = {
        let engine = Arc::clone(&engine);
        // Until then, appended writes may still be acknowledged.
        Box::pin(async move { engine.answers_due().await })
    };
    let feed = Feed {
        shared,
        engine,
        ping: None,
        readers_until: None,
        slots: HashMap::new(),
        ready: VecDeque::new(),
        ends: VecDeque::new(),
        pending_watermarks: Vec::new(),
        due_watermarks: VecDeque::new(),
        marked: Vec::new(),
        timer: Box::pin(tokio::time::sleep(Duration::ZERO)),
        is_timer_set: false,
        answers_due,
        done: false,
        _inbound: inbound,
    };
    stream::unfold(feed, |mut feed| async move {
        let message = feed.next().await?;
        Some((message, feed))
    })
}

struct Feed {
    shared: Arc<FollowerStream>,
    engine: Arc<Engine>,
    // The newest ping that is not answered.
    ping: Option<u64>,
    // Until when high watermarks are sent at once.
    readers_until: Option<Instant>,
    slots: HashMap<u32, Followed>,
    // Slots that may have batches, in the order of their turns. Each slot is here at most once.
    ready: VecDeque<u32>,
    ends: VecDeque<FollowerMessage>,
    // Slots whose follower does not have the latest high watermark. Each slot is here at most once.
    pending_watermarks: Vec<u32>,
    // Slots whose high watermark must be sent now, with or without batches.
    due_watermarks: VecDeque<u32>,
    marked: Vec<u32>,
    timer: Pin<Box<Sleep>>,
    is_timer_set: bool,
    answers_due: Pin<Box<dyn Future<Output = ()> + Send>>,
    done: bool,
    _inbound: AbortOnDrop,
}

#[derive(Debug)]
struct Followed {
    who: BrokerRef,
    is_in_other_rack: bool,
    leader_epoch: LeaderEpoch,
    // The partition epoch at the last check that the follower is a replica; `None` before the first check.
    partition_epoch: Option<PartitionEpoch>,
    next: Offset,
    // The values that were sent last.
    high_watermark: Offset,
    log_start: Offset,
    // The log end when `log_start` was first sent. It stays fixed, so that a follower reaches it under load.
    markers_end: Offset,
    // The last message had all records up to the log end. So the next batches were written after it.
    is_caught_up: bool,
    is_ready: bool,
    has_pending_watermark: bool,
    tail: TailReader,
    registration: Registration,
}

impl Feed {
    async fn next(&mut self) -> Option<Result<FollowerMessage, Status>> {
        loop {
            if self.done {
                return None;
            }
            if let Some(over) = self.take_commands_and_marks() {
                self.done = true;
                return over.err().map(Err);
            }
            if let Some(end) = self.ends.pop_front() {
                return Some(Ok(end));
            }
            if self.has_readers()
                && let Some(news) = self.next_due_watermark()
            {
                return Some(Ok(news));
            }
            if let Some(ping) = self.ping.take_if(|_| self.due_watermarks.is_empty()) {
                let around = internal::ReplicateResponse { partitions: Vec::new(), ping };
                return Some(Ok(FollowerMessage { around, batches: Vec::new() }));
            }
            if let Some(news) = self.batches().or_else(|| self.next_due_watermark()) {
                return Some(Ok(news));
            }
            tokio::select! {
                biased;
                () = self.shared.waiter.marked() => {}
                () = self.timer.as_mut(), if self.is_timer_set => self.linger_is_over(),
                () = self.answers_due.as_mut() => {
                    self.done = true;
                    return Some(Err(errors::shutting_down().to_status()));
                }
            }
        }
    }

    /// Takes the commands and the marks of partitions. `Some` if the stream has ended.
    fn take_commands_and_marks(&mut self) -> Option<Result<(), Status>> {
        let mut is_pinged = false;
        for command in self.shared.take_commands() {
            match command {
                FeedCommand::Follow { slot, who, partition, leader_epoch, from } => {
                    let registration = partition.register_follower(self.shared.waiter.slot(slot));
                    let followed = Followed {
                        who,
                        is_in_other_rack: self.engine.is_in_other_rack(who.id),
                        leader_epoch,
                        partition_epoch: None,
                        next: from,
                        high_watermark: Offset::NONE,
                        log_start: Offset::NONE,
                        markers_end: Offset::NONE,
                        is_caught_up: false,
                        // Records that are in the log already do not mark the slot.
                        is_ready: true,
                        has_pending_watermark: false,
                        tail: partition.log().tail_reader(from),
                        registration,
                    };
                    self.slots.insert(slot, followed);
                    self.ready.push_back(slot);
                }
                // The queues may still have the slot. They skip it later.
                FeedCommand::Unfollow(slot) => drop(self.slots.remove(&slot)),
                FeedCommand::End(slot, end) => self.ends.push_back(ended(slot, end)),
                FeedCommand::Ping(ping) => (self.ping, is_pinged) = (Some(ping), true),
                FeedCommand::Over(result) => return Some(result),
            }
        }
        self.shared.waiter.take_ready(&mut self.marked);
        for slot in self.marked.drain(..) {
            if let Some(followed) = self.slots.get_mut(&slot)
                && !followed.is_ready
            {
                followed.is_ready = true;
                self.ready.push_back(slot);
            }
        }
        if is_pinged {
            // The high watermarks of all other slots are sent.
            self.linger_is_over();
            self.due_watermarks.extend(&self.ready);
            // The first ping of a stream only shows that this broker answers.
            self.readers_until = (self.ping > Some(1)).then(|| Instant::now() + READERS_FOR);
        }
        None
    }

    fn has_readers(&self) -> bool {
        self.readers_until.is_some_and(|until| Instant::now() < until)
    }

    /// The next message with batches, or the end of a slot.
    fn batches(&mut self) -> Option<FollowerMessage> {
        while let Some(chunk) = self.shared.chunk()
            && let Some(slot) = self.ready.pop_front()
        {
            let Some(followed) = self.slots.get_mut(&slot) else { continue };
            followed.is_ready = false;
            followed.registration.acknowledge();
            let read = match followed.read(chunk) {
                Ok(read) => read,
                Err(end) => {
                    self.slots.remove(&slot);
                    return Some(ended(slot, end));
                }
            };
            let first = followed.high_watermark == Offset::NONE;
            if read.data.is_empty() && !first {
                let has_moved = read.high_watermark > followed.high_watermark
                    || read.log_start_offset > followed.log_start;
                // The mark has used up the request for the next move, which is still needed.
                if has_moved || read.high_watermark < followed.next {
                    self.send_watermark_soon(slot);
                }
                continue;
            }
            let bytes = read.bytes();
            followed.registration.partition().traffic().sent(bytes);
            if followed.is_in_other_rack {
                self.engine.cross_rack.replication.fetch_add(bytes as u64, Ordering::Relaxed);
            }
            let traces = followed.trace_contexts(read.next_offset);
            let partition = followed.registration.partition();
            // A mirror's newest records can be old.
            let age_ms = if bytes == 0 || (followed.is_caught_up && !partition.role().settings.is_mirror) {
                0
            } else {
                partition.log().age_at(followed.next, self.engine.clock.steady())
            };
            followed.is_caught_up = read.next_offset >= read.log_end_offset;
            followed.next = read.next_offset;
            // The other partitions come first.
            if read.next_offset < read.log_end_offset {
                followed.is_ready = true;
                self.ready.push_back(slot);
            }
            let news = followed.news(slot, read.high_watermark, read.log_start_offset, read.data);
            let news = news.with_traces(traces, age_ms);
            self.shared.spend(bytes);
            if read.high_watermark < read.next_offset {
                self.send_watermark_soon(slot);
            }
            return Some(news);
        }
        None
    }

    /// Makes sure that the follower gets the high watermark of this slot within the linger time.
    fn send_watermark_soon(&mut self, slot: u32) {
        let Some(followed) = self.slots.get_mut(&slot).filter(|followed| !followed.has_pending_watermark)
        else {
            return;
        };
        followed.has_pending_watermark = true;
        if self.has_readers() {
            return self.due_watermarks.push_back(slot);
        }
        self.pending_watermarks.push(slot);
        if !self.is_timer_set {
            self.timer.as_mut().reset(Instant::now() + HIGH_WATERMARK_LINGER);
            self.is_timer_set = true;
        }
    }

    fn linger_is_over(&mut self) {
        self.is_timer_set = false;
        self.due_watermarks.extend(self.pending_watermarks.drain(..));
    }

    fn next_due_watermark(&mut self) -> Option<FollowerMessage> {
        while let Some(slot) = self.due_watermarks.pop_front() {
            // The first message of a slot has its first batches.
            let has_begun = |followed: &&mut Followed| followed.high_watermark != Offset::NONE;
            let Some(followed) = self.slots.get_mut(&slot).filter(has_begun) else { continue };
            followed.has_pending_watermark = false;
            let partition = Arc::clone(followed.registration.partition());
            // If this broker does not lead any more, the next read ends the slot.
            if !leads(&partition, followed.leader_epoch) {
                continue;
            }
            let log = partition.log();
            if log.high_watermark() < followed.next {
                // No timer runs for a high watermark that does not move. Its next move marks the slot.
                followed.registration.want_high_watermark();
            }
            let (high_watermark, log_start) = (log.high_watermark(), partition.log_start());
            if high_watermark > followed.high_watermark || log_start > followed.log_start {
                return Some(followed.news(slot, high_watermark, log_start, Vec::new()));
            }
        }
        None
    }
}

fn leads(partition: &Partition, epoch: LeaderEpoch) -> bool {
    partition.leading().is_some_and(|role| role.leader_epoch == epoch)
}

impl Followed {
    /// The trace contexts of the batches up to `end`.
    fn trace_contexts(&self, end: Offset) -> Vec<internal::BatchTrace> {
        self.registration.partition().traces().trace_contexts(self.who.id, self.next..end)
    }

    /// Reads whole batches, from the end of the last ones.
    fn read(&mut self, chunk: usize) -> Result<TailRead, internal::PartitionEnd> {
        let partition = self.registration.partition();
        let read = self.tail.read(self.next, chunk);
        // Check the role after the read. A log is truncated only after another broker has become the leader.
        let role = partition.leading().filter(|role| role.leader_epoch == self.leader_epoch);
        let Some(epoch) = role.map(|role| role.partition_epoch) else { return Err(must_follow_again()) };
        if self.partition_epoch != Some(epoch) {
            // The follower may have been removed and added again without noticing.
            if !partition.is_followed_by(self.who, self.leader_epoch) {
                return Err(must_follow_again());
            }
            self.partition_epoch = Some(epoch);
        }
        // Each replica decides for itself what it keeps of the records in the object store.
        let read = read.map(|read| TailRead { log_start_offset: partition.log_start(), ..read });
        read.map_err(|error| match error {
            ReadError::OffsetOutOfRange { requested, .. } => {
                end_of(partition, out_of_range(partition, requested))
            }
            error => {
                let tp = partition.topic_partition();
                tracing::error!(partition = %tp, %error, "cannot read records for a follower");
                let high_watermark = partition.log().high_watermark();
                end_with(&errors::of_read(&error, high_watermark))
            }
        })
    }

    fn news(
        &mut self,
        slot: u32,
        high_watermark: Offset,
        log_start: Offset,
        batches: Vec<Bytes>,
    ) -> FollowerMessage {
        if log_start != self.log_start {
            self.markers_end = self.registration.partition().log().log_end_offset();
        }
        self.high_watermark = high_watermark;
        self.log_start = log_start;
        let news = internal::PartitionNews {
            slot,
            high_watermark: high_watermark.get(),
            log_start_offset: log_start.get(),
            is_high_watermark_unknown: high_watermark < self.registration.partition().epoch_start(),
            message_ids_end: self.registration.partition().log().message_ids_end().get(),
            markers_end: Some(self.markers_end.get()),
            written_bytes: self.registration.partition().traffic().written(),
            ..Default::default()
        };
        FollowerMessage::new(news, batches)
    }
}

/// Ends a slot whose follower must follow again, if it is still a replica.
pub fn must_follow_again() -> internal::PartitionEnd {
    let text =
        "this broker no longer leads the partition in that epoch, or the follower was removed as a replica";
    end_with(&ApiError::new(ErrorCode::NotLeader, text))
}

fn ended(slot: u32, end: internal::PartitionEnd) -> FollowerMessage {
    FollowerMessage::new(internal::PartitionNews { slot, end: Some(end), ..Default::default() }, Vec::new())
}
