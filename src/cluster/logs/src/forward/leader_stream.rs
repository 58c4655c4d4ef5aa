//! The FetchStream from a relay to one leader. The leader is this broker or another one, which is called on
//! its internal port.

use super::arrivals::{Arrivals, Event};
use crate::read::fetch_stream::DEFAULT_CHUNK_BYTES;
use crate::{ClusterLogs, read};
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryFutureExt};
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::codec::{self, Codec};
use thalweg_proto::v1::fetch_stream_request::Command;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::ByteBudget;
use thalweg_runtime::stream_call;
use thalweg_types::BrokerId;
use thalweg_types::limits::MAX_PARTITIONS;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codec::Codec as _;

/// Commands that may wait until the leader takes them.
const QUEUE: usize = 64;
/// Free places in the queue that are reserved for the relay's own commands. If no more are free, the relay
/// takes no commands from its client.
pub const RESERVED: usize = 16;
/// How long memory is reserved for the message of a leader whose credit had to wait.
const RESERVATION_TIME: Duration = Duration::from_millis(50);
/// The gRPC method.
const PATH: &str = "/thalweg.v1.ConsumerService/FetchStream";

/// The sending half of the stream to one leader.
#[derive(Debug)]
pub struct LeaderStream {
    /// Distinguishes the events of this stream from those of an earlier stream to the same broker.
    pub number: u64,
    /// Whether the leader has credit for one message.
    pub has_credit: bool,
    /// The bytes of credit that the leader needs for its next message.
    pub credit_needed: usize,
    /// How many more records the leader may send. `None` means any number.
    pub records: Option<i64>,
    /// Whether a command was lost. The leader then no longer does what the relay asked for.
    pub is_broken: bool,
    /// The messages that the client has not taken yet.
    pub arrivals: Arc<Arrivals>,
    commands: mpsc::Sender<v1::FetchStreamRequest>,
}

impl LeaderStream {
    /// Opens a stream to the broker `to`, which may be this one. Each returned event has the stream's `number`.
    pub fn open(
        logs: &Arc<ClusterLogs>,
        to: BrokerId,
        number: u64,
        start: &v1::FetchStreamStart,
    ) -> Result<(LeaderStream, BoxStream<'static, (u64, Event)>), ApiError> {
        let (commands, queued) = mpsc::channel(QUEUE);
        let requests = ReceiverStream::new(queued);
        let budget = Arc::clone(&logs.local.answers);
        let messages = if to == logs.local.config.node_id {
            let local = Arc::clone(&logs.local);
            read::fetch_stream::serve(local, Arc::clone(&budget), requests.map(Ok).boxed(), MAX_PARTITIONS)
        } else {
            let channel = logs.local.peers.stream(to)?;
            // The leader respects the requested chunk size, but a single batch may be larger.
            let most = logs.local.config.limits.max_inflated_bytes + logs.local.config.limits.max_chunk_bytes;
            let requests = if start.offsets_only {
                requests.boxed()
            } else {
                let chunk_bytes = start.max_chunk_bytes.map_or(DEFAULT_CHUNK_BYTES, |bytes| bytes as usize);
                let budget = Arc::clone(&budget);
                requests
                    .then(move |request| hold_back_credit(request, Arc::clone(&budget), chunk_bytes))
                    .boxed()
            };
            let encoder = Codec::<v1::FetchStreamRequest, v1::FetchStreamResponse>::default().encoder();
            let encoded = stream_call::call(channel, PATH, encoder, requests, most).try_flatten_stream();
            encoded.map(|message| message.and_then(codec::decode)).boxed()
        };
        let (arrivals, events) = Arrivals::receive(messages, budget);
        let events = events.map(move |event| (number, event));
        let mut leader_stream = LeaderStream {
            number,
            has_credit: false,
            credit_needed: 1,
            records: None,
            is_broken: false,
            arrivals,
            commands,
        };
        leader_stream
            .send(Command::Start(v1::FetchStreamStart { routing: v1::Routing::LeaderOnly as i32, ..*start }));
        Ok((leader_stream, events.boxed()))
    }

    /// Sends a command. If the queue is full because the broker takes no commands, the stream counts as
    /// broken.
    pub fn send(&mut self, command: Command) {
        let request = v1::FetchStreamRequest { command: Some(command) };
        self.is_broken |= self.commands.try_send(request).is_err();
    }

    /// Whether there is room for a command of the client.
    pub fn has_room(&self) -> bool {
        self.is_broken || self.commands.capacity() > RESERVED
    }

    /// Allows the leader to send one more message. `records` is the number of records that the client still
    /// accepts, and `None` means any number.
    pub fn grant(&mut self, records: Option<i64>) {
        if self.has_credit {
            return;
        }
        let before = self.records.unwrap_or(0);
        let more = records.map(|left| left.saturating_sub(before).max(0));
        self.records = more.map(|more| before + more);
        let records = more.map(i64::unsigned_abs);
        self.send(Command::Credit(v1::FetchStreamCredit { bytes: self.credit_needed as u64, records }));
        self.has_credit = true;
        self.credit_needed = 0;
    }

    /// Counts a message that the leader sent.
    pub fn received(&mut self, bytes: usize, records: u64) {
        self.has_credit = false;
        self.credit_needed = bytes.max(1);
        if let Some(left) = &mut self.records {
            *left = left.saturating_sub(i64::try_from(records).unwrap_or(i64::MAX));
        }
    }
}

/// Lets a credit for another broker wait until this broker has spare room for the message.
async fn hold_back_credit(
    request: v1::FetchStreamRequest,
    budget: Arc<ByteBudget>,
    chunk_bytes: usize,
) -> v1::FetchStreamRequest {
    if matches!(request.command, Some(Command::Credit(_))) && !budget.has_spare_room() {
        budget.spare_room().await;
        // Otherwise all waiting credits would take the same room. The leader may have no records, so the
        // reservation cannot last until its message.
        let reserved = budget.charge(chunk_bytes);
        tokio::spawn(async move {
            tokio::time::sleep(RESERVATION_TIME).await;
            drop(reserved);
        });
    }
    request
}
