//! Writes the records of one shard to its partition's leader: in order, exactly once, with several batches in
//! flight.
//!
//! ```text
//!   submit ─► pending (batches with their sequences) ─► the leader, at most 5 ─► acks, in order ─► next()
//!                 └──── after any failure: send everything pending again, in order, to the current leader
//! ```

mod acks;
mod append_stream;
mod produce_stream;

pub use append_stream::AppendStreams;

use self::acks::{AppendAck, MAX_IN_FLIGHT, StreamError};
use self::append_stream::AppendHandle;
use self::produce_stream::ProduceStream;
use crate::leaders::{ChannelUse, Leader};
use crate::machine::Encoded;
use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use thalweg_metadata::ShardLease;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_types::backoff::Backoff;
use thalweg_types::batch::{BatchBuilder, HEADER_LEN, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::{ErrorCode, Offset, Retriable, Sequence, Timestamp, TopicPartition};
use tokio::time::Instant;

/// Maximum uncompressed size of a batch with several records, so that fetches stay small. The topic may allow
/// less. A larger record gets its own batch. The shard creates no record that the topic does not accept.
const MAX_BATCH_BYTES: usize = 1 << 20;
/// Batches are compressed from this size on.
const COMPRESS_FROM: usize = 16 * 1024;
/// How much larger a batch may become if it does not compress.
const COMPRESSION_SLACK: usize = 1024;
/// Time for the response to arrive, in addition to the timeout for the acks.
const RESPONSE_MARGIN: Duration = Duration::from_secs(1);

/// Timeouts and pauses of a writer.
#[derive(Debug, Clone, Copy)]
pub struct WriteTimeouts {
    /// Timeout for the acks of one batch.
    pub acks: Duration,
    /// The pauses before retries.
    pub backoff: Backoff,
}

/// Why a writer cannot continue under this lease.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// Another process owns the shard.
    #[error("fenced: {0}")]
    Fenced(ApiError),
    /// The shard's memory may differ from its log.
    #[error("{0}")]
    Lost(ApiError),
}

#[derive(Debug)]
struct Pending {
    number: u64,
    batch: Bytes,
    sent: Option<Instant>,
    // Whether this is the last batch of a submission.
    is_last: bool,
}

enum Connection {
    Idle,
    Pausing(Instant),
    Open(Box<OpenStream>),
}

struct OpenStream {
    leader: Leader,
    path: AppendPath,
    // How many of the pending batches were sent on this stream.
    sent: usize,
}

enum AppendPath {
    Shared(AppendHandle),
    Own(ProduceStream),
}

/// Writes the records of one shard under one lease.
pub struct Writer {
    streams: Arc<AppendStreams>,
    at: TopicPartition,
    lease: ShardLease,
    timeouts: WriteTimeouts,
    pending: VecDeque<Pending>,
    number: u64,
    sequence: Sequence,
    connection: Connection,
    backoff: Backoff,
    compresses: bool,
}

impl Writer {
    /// Nothing is written yet. The first batch has sequence 0. `compresses`: whether large batches are
    /// compressed.
    pub fn new(
        streams: Arc<AppendStreams>,
        at: TopicPartition,
        lease: ShardLease,
        timeouts: WriteTimeouts,
        compresses: bool,
    ) -> Writer {
        Writer {
            streams,
            at,
            lease,
            pending: VecDeque::new(),
            number: 0,
            sequence: Sequence(0),
            connection: Connection::Idle,
            backoff: timeouts.backoff,
            timeouts,
            compresses,
        }
    }

    /// Whether another batch would be sent at once.
    pub fn has_room(&self) -> bool {
        self.pending.len() < MAX_IN_FLIGHT
    }

    /// Whether everything is acknowledged.
    pub fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    /// Writes records; at least one. `most` is the topic's maximum batch size. Records of one call are one
    /// batch, unless they do not fit.
    pub fn submit(&mut self, records: &[Encoded], most: usize, now: Timestamp) {
        let most = most.min(MAX_BATCH_BYTES);
        let size = |(key, value): &Encoded| key.len() + value.as_ref().map_or(0, Vec::len) + 32;
        let total = records.iter().map(size).sum::<usize>() + HEADER_LEN;
        let is_large = self.compresses && total >= COMPRESS_FROM;
        let compression = if is_large { Compression::Lz4 } else { Compression::None };
        let limit = if total < most { most } else { most.saturating_sub(COMPRESSION_SLACK) };
        let new = || BatchBuilder::with_buffer(compression, limit, Vec::with_capacity(total.min(limit)));
        let mut batch = new();
        for (key, value) in records {
            if !batch.has_room_for(Some(key), value.as_deref(), &[]) {
                self.push(std::mem::replace(&mut batch, new()), false);
            }
            batch.append(now, Some(key), value.as_deref(), &[]);
        }
        self.push(batch, true);
    }

    fn push(&mut self, batch: BatchBuilder, is_last: bool) {
        let count = batch.record_count();
        let stamp = if planted(Bug::UnfencedOwner) {
            ProducerStamp::NONE
        } else {
            ProducerStamp {
                producer_id: self.lease.producer_id,
                producer_epoch: self.lease.producer_epoch,
                base_sequence: self.sequence,
                transactional: false,
            }
        };
        self.sequence = self.sequence.advance(count);
        let number = self.number;
        self.number += 1;
        self.pending.push_back(Pending { number, batch: batch.finish(stamp), sent: None, is_last });
    }

    /// If the partition has another leader now, sends the pending batches there at once.
    pub fn metadata_changed(&mut self) {
        let leader = self.streams.leaders().leader_of(&self.at).ok();
        let stays = match &self.connection {
            Connection::Idle => true,
            Connection::Pausing(_) => leader.is_none(),
            // Without a known leader, keep the stream: the former leader may still respond.
            Connection::Open(open) => leader.is_none_or(|leader| leader == open.leader),
        };
        if !stays {
            self.connection = Connection::Idle;
        }
    }

    /// Waits until the next submission is durable and returns the base offset of its last batch. Waits
    /// forever while nothing is pending. Cancel-safe.
    pub async fn next(&mut self) -> Result<Offset, WriteError> {
        loop {
            match &mut self.connection {
                Connection::Idle if self.pending.is_empty() => std::future::pending().await,
                Connection::Idle => self.connect(),
                Connection::Pausing(until) => {
                    tokio::time::sleep_until(*until).await;
                    self.connection = Connection::Idle;
                }
                Connection::Open(open) => {
                    open.send(&mut self.pending, &self.at, &self.lease, self.timeouts.acks);
                    let oldest = self.pending.front().and_then(|pending| pending.sent);
                    let late = self.timeouts.acks + RESPONSE_MARGIN;
                    let ack = tokio::select! {
                        biased;
                        ack = open.path.next_ack() => ack,
                        () = sleep_until(oldest.map(|sent| sent + late)) => {
                            open.path.give_up();
                            self.retry_later(&"the leader did not answer in time");
                            continue;
                        }
                    };
                    let failure = match ack {
                        Ok(ack) => match self.acknowledged(ack) {
                            Ok(Some(offset)) => return Ok(offset),
                            Ok(None) => continue,
                            Err(error) => error,
                        },
                        Err(StreamError::UseOwnStream) => {
                            self.connect_alone();
                            continue;
                        }
                        Err(StreamError::Failed(error)) => error,
                    };
                    match fatal(&failure) {
                        Some(fatal) => return Err(fatal),
                        // Nothing is in flight, so reconnect only when it is needed.
                        None if self.pending.is_empty() => self.connection = Connection::Idle,
                        None => self.retry_later(&failure),
                    }
                }
            }
        }
    }

    /// Handles an ack. Returns an offset if a submission is durable.
    fn acknowledged(&mut self, ack: AppendAck) -> Result<Option<Offset>, ApiError> {
        let Connection::Open(open) = &mut self.connection else { return Ok(None) };
        if self.pending.front().is_none_or(|pending| pending.number != ack.id) || open.sent == 0 {
            let message = "the leader answered what was not asked";
            return Err(ApiError::new(ErrorCode::LeaderNotAvailable, message));
        }
        let base = ack.outcome?;
        self.backoff.reset();
        open.sent -= 1;
        let is_last = self.pending.pop_front().is_some_and(|pending| pending.is_last);
        Ok(is_last.then_some(base))
    }

    fn connect(&mut self) {
        let leader = self.streams.leaders().leader_of(&self.at);
        let open = leader.and_then(|leader| {
            let path = AppendPath::Shared(self.streams.handle(&leader)?);
            Ok(OpenStream { leader, path, sent: 0 })
        });
        self.opened(open);
    }

    /// Opens a stream for this writer only.
    fn connect_alone(&mut self) {
        let leaders = self.streams.leaders();
        let open = leaders.leader_of(&self.at).and_then(|leader| {
            let channel = leaders.channel(&leader, ChannelUse::writes_of(self.at.partition))?;
            let path = AppendPath::Own(ProduceStream::open(channel, &self.at, self.lease.epoch));
            Ok(OpenStream { leader, path, sent: 0 })
        });
        self.opened(open);
    }

    fn opened(&mut self, open: Result<OpenStream, ApiError>) {
        match open {
            Ok(open) => self.connection = Connection::Open(Box::new(open)),
            Err(error) => self.retry_later(&error),
        }
    }

    /// Sends all pending batches again after a pause.
    fn retry_later(&mut self, why: &dyn std::fmt::Display) {
        tracing::debug!(shard = %self.at, pending = self.pending.len(), %why, "a write was not acknowledged; retrying");
        for pending in &mut self.pending {
            pending.sent = None;
        }
        let pause = self.backoff.next_pause(rand::random());
        self.connection = Connection::Pausing(Instant::now() + pause);
    }
}

impl OpenStream {
    /// Sends pending batches, up to the maximum number in flight.
    fn send(
        &mut self,
        pending: &mut VecDeque<Pending>,
        at: &TopicPartition,
        lease: &ShardLease,
        acks: Duration,
    ) {
        let topic = at.topic.as_str();
        for pending in pending.iter_mut().take(MAX_IN_FLIGHT).skip(self.sent) {
            self.path.send(internal::AppendRequest {
                id: pending.number,
                partition: at.partition.get(),
                lease_epoch: lease.epoch.get(),
                record_batch: pending.batch.clone(),
                timeout_ms: u32::try_from(acks.as_millis()).unwrap_or(u32::MAX),
                topic: topic.to_owned(),
                ..Default::default()
            });
            pending.sent = Some(Instant::now());
            self.sent += 1;
        }
    }
}

impl AppendPath {
    fn send(&self, request: internal::AppendRequest) {
        match self {
            AppendPath::Shared(handle) => handle.send(request),
            AppendPath::Own(stream) => stream.send(request),
        }
    }

    async fn next_ack(&mut self) -> Result<AppendAck, StreamError> {
        match self {
            AppendPath::Shared(handle) => handle.next_ack().await,
            AppendPath::Own(stream) => stream.next_ack().await,
        }
    }

    /// Gives up the connection because the leader does not respond. A writer's own stream closes when it is
    /// dropped.
    fn give_up(&self) {
        if let AppendPath::Shared(handle) = self {
            handle.give_up();
        }
    }
}

/// Errors that no retry can fix.
fn fatal(error: &ApiError) -> Option<WriteError> {
    match error.code {
        ErrorCode::InvalidProducerEpoch | ErrorCode::StaleCoordinatorEpoch => {
            Some(WriteError::Fenced(error.clone()))
        }
        // The broker's metadata may be outdated. If the topic is really gone, the lease ends too.
        ErrorCode::UnknownTopic | ErrorCode::UnknownPartition => None,
        _ if error.retriable() != Retriable::No => None,
        _ => Some(WriteError::Lost(error.clone())),
    }
}

async fn sleep_until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

impl std::fmt::Debug for Writer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Writer")
            .field("at", &self.at)
            .field("pending", &self.pending.len())
            .finish_non_exhaustive()
    }
}
