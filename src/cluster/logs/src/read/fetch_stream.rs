//! FetchStream: one state machine that the response stream polls. It reads while there are credits and data.
//! Otherwise it sleeps until a notification, a command or the shutdown.
//!
//! This stream reads only replicas on this broker. If the leader of a partition changes, the stream
//! sends an error for that partition and stops reading it. `forward/relay.rs` follows the new leader.

use super::chunks::{Assigned, Chunks};
use super::credit::Credit;
use super::reader::Wanted;
use super::{Format, ReadOptions, check_routing, partition_error, read_bound};
use crate::local::LocalBroker;
use crate::logs::MAX_PARTITIONS;
use crate::stream::{MessageStream, Stopping};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt, stream};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use thalweg_partition::errors;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::ByteBudget;
use thalweg_types::Offset;
use tokio::time::sleep;
use tonic::Status;

/// The size of a message if the client does not set a limit, in bytes.
pub(crate) const DEFAULT_CHUNK_BYTES: usize = 1024 * 1024;

/// Serves one stream that reads at most `max_partitions` partitions. It reads records only while `budget` has spare
/// room. The caller must count the messages against it.
pub fn serve(
    local: Arc<LocalBroker>,
    budget: Arc<ByteBudget>,
    inbound: MessageStream<v1::FetchStreamRequest>,
    max_partitions: usize,
) -> MessageStream<v1::FetchStreamResponse> {
    stream::unfold(FetchStream::new(local, budget, inbound, max_partitions), |mut stream| async move {
        let message = stream.next().await?;
        Some((message.map(|data| v1::FetchStreamResponse { data: Some(data) }), stream))
    })
    .boxed()
}

struct FetchStream {
    local: Arc<LocalBroker>,
    budget: Arc<ByteBudget>,
    /// Whether the last read was put off because of `budget`.
    waits_for_memory: bool,
    inbound: MessageStream<v1::FetchStreamRequest>,
    max_partitions: usize,
    stage: Stage,
    credit: Credit,
    refused: VecDeque<v1::PartitionData>,
    // Errors that need a confirmed leadership first. The other partitions do not wait for them.
    unconfirmed: FuturesUnordered<BoxFuture<'static, v1::PartitionData>>,
    /// How long to wait before more old data is read.
    pause: Duration,
    stopping: Stopping,
}

enum Stage {
    /// The client has not sent `start` yet.
    New,
    Open {
        // Boxed because the stages differ much in size, and the stream is moved at each step.
        reader: Box<Chunks>,
        chunk_bytes: usize,
        offsets_only: bool,
    },
    Done,
}

impl FetchStream {
    fn new(
        local: Arc<LocalBroker>,
        budget: Arc<ByteBudget>,
        inbound: MessageStream<v1::FetchStreamRequest>,
        max_partitions: usize,
    ) -> Self {
        let stopping = Stopping::of(&local.engine);
        FetchStream {
            local,
            budget,
            waits_for_memory: false,
            inbound,
            max_partitions,
            stage: Stage::New,
            credit: Credit::default(),
            refused: VecDeque::new(),
            unconfirmed: FuturesUnordered::new(),
            pause: Duration::ZERO,
            stopping,
        }
    }

    async fn next(&mut self) -> Option<Result<v1::PartitionData, Status>> {
        loop {
            if matches!(self.stage, Stage::Done) {
                return None;
            }
            // Check this each time: a reader with much data to read may never have to wait.
            if self.stopping.is_triggered() {
                self.stage = Stage::Done;
                return Some(Err(errors::shutting_down().to_status()));
            }
            if let Some(refused) = self.refused.pop_front() {
                return Some(Ok(refused));
            }
            // Check this each time too: another partition can have endless data, and the stream may not read
            // commands at the moment.
            if let Some(Some(refused)) = self.unconfirmed.next().now_or_never() {
                return Some(Ok(refused));
            }
            // Handle commands first. A seek must not wait behind data that it makes useless.
            if self.unconfirmed.len() < MAX_PARTITIONS
                && let Some(message) = self.inbound.next().now_or_never()
            {
                if let Err(status) = self.command(message) {
                    return Some(Err(status));
                }
                continue;
            }
            if !self.pause.is_zero() {
                sleep(std::mem::take(&mut self.pause)).await;
                continue;
            }
            if let Some(data) = self.read() {
                return Some(Ok(data));
            }
            if let Err(status) = self.sleep().await {
                return Some(Err(status));
            }
        }
    }

    fn read(&mut self) -> Option<v1::PartitionData> {
        let Stage::Open { reader, chunk_bytes, offsets_only } = &mut self.stage else { return None };
        self.waits_for_memory = !*offsets_only && !self.budget.has_spare_room();
        if !self.credit.is_left() || self.waits_for_memory {
            return None;
        }
        let max_bytes = self.local.engine.bulk_reads.read_size(*chunk_bytes);
        let max_records = self.credit.records().map_or(u64::MAX, i64::unsigned_abs);
        loop {
            let (Assigned { topic, index, tag, .. }, outcome) = reader.next(max_bytes, max_records)?;
            let refusal = match outcome {
                Ok(chunk) => {
                    self.credit.spend(if chunk.data.is_some() { chunk.bytes } else { 1 }, || chunk.records);
                    if chunk.has_more {
                        self.pause = self.local.engine.bulk_reads.reserve(chunk.bytes);
                    }
                    return Some(chunk.into_proto(&topic, index, tag));
                }
                Err(refusal) => refusal.confirmed(Arc::clone(&self.local), None),
            };
            self.unconfirmed
                .push(Box::pin(refusal.map(move |error| partition_error(topic, index, tag, &error))));
            if let Some(refused) = self.unconfirmed.next().now_or_never() {
                return refused;
            }
        }
    }

    async fn sleep(&mut self) -> Result<(), Status> {
        let credit = self.credit.is_left();
        let reader = match &mut self.stage {
            Stage::Open { reader, .. } if credit => Some(reader),
            _ => None,
        };
        let marked = async {
            match reader {
                Some(_) if self.waits_for_memory => self.budget.spare_room().await,
                Some(reader) => reader.changed().await,
                None => std::future::pending().await,
            }
        };
        // This limits the pending checks to the number of partitions, even if a client assigns the same
        // partitions again and again.
        let has_room = self.unconfirmed.len() < MAX_PARTITIONS;
        let message = tokio::select! {
            biased;
            // Comes first, so that neither a client that keeps sending nor new data can prevent it.
            () = self.stopping.wait() => {
                self.stage = Stage::Done;
                return Err(errors::shutting_down().to_status());
            }
            message = self.inbound.next(), if has_room => message,
            Some(refused) = self.unconfirmed.next() => {
                self.refused.push_back(refused);
                return Ok(());
            }
            () = marked => return Ok(()),
        };
        self.command(message)
    }

    /// Runs a command of the client. An error ends the stream.
    fn command(&mut self, message: Option<Result<v1::FetchStreamRequest, Status>>) -> Result<(), Status> {
        use v1::fetch_stream_request::Command;
        let done = match message {
            None => {
                self.stage = Stage::Done;
                return Ok(());
            }
            Some(Err(status)) => Err(status),
            Some(Ok(request)) => match (request.command, &mut self.stage) {
                (Some(Command::Start(start)), Stage::New) => self.start(start).map_err(Status::from),
                (Some(Command::Start(_)), _) => {
                    Err(ApiError::invalid("start", "start is the first message, once").to_status())
                }
                (_, Stage::New) => {
                    Err(ApiError::invalid("start", "the first message must be start").to_status())
                }
                (Some(Command::Assign(assign)), _) => self.assign(assign).map_err(Status::from),
                (Some(Command::Unassign(unassign)), Stage::Open { reader, .. }) => {
                    for partition in unassign.partitions {
                        reader.unassign(&partition.topic, partition.partition);
                    }
                    Ok(())
                }
                (Some(Command::Credit(more)), _) => {
                    self.credit.add(more);
                    Ok(())
                }
                (None, _) => {
                    Err(ApiError::invalid("command", "say start, assign, unassign or credit").to_status())
                }
                (_, Stage::Done) => Ok(()),
            },
        };
        if done.is_err() {
            self.stage = Stage::Done;
        }
        done
    }

    fn start(&mut self, start: v1::FetchStreamStart) -> Result<(), ApiError> {
        let limits = &self.local.config.limits;
        let chunk_bytes = start.max_chunk_bytes.map_or(DEFAULT_CHUNK_BYTES, |bytes| bytes as usize);
        if chunk_bytes == 0 || chunk_bytes > limits.max_chunk_bytes {
            return Err(ApiError::invalid(
                "start.max_chunk_bytes",
                format!("1 to {} bytes", limits.max_chunk_bytes),
            ));
        }
        check_routing(start.routing)?;
        let format = Format::of(start.format)?;
        let options = ReadOptions {
            format: if start.offsets_only { Format::Offsets } else { format },
            bound: read_bound(start.isolation_level)?,
            max_inflated_bytes: limits.max_inflated_bytes,
        };
        let reader = Box::new(Chunks::new(Arc::clone(&self.local), options));
        self.stage = Stage::Open { reader, chunk_bytes, offsets_only: start.offsets_only };
        Ok(())
    }

    fn assign(&mut self, assign: v1::FetchStreamAssign) -> Result<(), ApiError> {
        let Stage::Open { reader, .. } = &mut self.stage else { return Ok(()) };
        let max_partitions = self.max_partitions;
        let too_many = || {
            ApiError::invalid(
                "assign.partitions",
                format!("at most {max_partitions} partitions on one stream"),
            )
        };
        if assign.partitions.len() > max_partitions {
            return Err(too_many());
        }
        reader.set_rack(&assign.rack);
        for wanted in assign.partitions {
            if reader.len() >= max_partitions && !reader.has(&wanted.topic, wanted.partition) {
                return Err(too_many());
            }
            let place = Wanted {
                topic: &wanted.topic,
                topic_id: &wanted.topic_id,
                partition: wanted.partition,
                offset: Offset(wanted.offset),
                leader_epoch: None,
                last_epoch: wanted.last_leader_epoch,
                accepts_follower: wanted.accepts_follower,
            };
            if let Err(error) = reader.assign(place, wanted.tag) {
                self.refused.push_back(partition_error(wanted.topic, wanted.partition, wanted.tag, &error));
            }
        }
        Ok(())
    }
}
