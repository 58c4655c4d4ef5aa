//! The FetchStream from a relay to one leader. The leader is this broker or another one, which is called on
//! its internal port.

use crate::ClusterLogs;
use crate::read;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use std::sync::Arc;
use thalweg_core::BrokerId;
use thalweg_core::metadata::limits::MAX_PARTITIONS;
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
use thalweg_proto::v1::fetch_stream_request::Command;
use thalweg_proto::{ApiError, v1};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Commands that may wait until the leader takes them.
const QUEUE: usize = 64;
/// Free places in the queue that are reserved for the relay's own commands. If no more are free, the relay
/// takes no commands from its client.
pub const RESERVED: usize = 16;

/// An event of a stream: the stream's number, and a message or the end of the stream.
pub type Event = (u64, Result<v1::PartitionData, Option<Status>>);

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
    commands: mpsc::Sender<v1::FetchStreamRequest>,
}

impl LeaderStream {
    /// Opens a stream to the broker `to`, which may be this one. The caller must poll the returned events.
    pub fn open(
        logs: &Arc<ClusterLogs>,
        to: BrokerId,
        number: u64,
        start: &v1::FetchStreamStart,
    ) -> Result<(LeaderStream, BoxStream<'static, Event>), ApiError> {
        let (commands, queued) = mpsc::channel(QUEUE);
        let requests = ReceiverStream::new(queued);
        let answers = if to == logs.local.config.node_id {
            read::fetch_stream::serve(Arc::clone(&logs.local), requests.map(Ok).boxed(), MAX_PARTITIONS)
        } else {
            let channel = logs.local.peers.stream(to)?;
            // The leader respects the requested chunk size, but a single batch may be larger.
            let most = logs.local.config.limits.max_inflated_bytes + logs.local.config.limits.max_chunk_bytes;
            let mut client = ConsumerServiceClient::new(channel).max_decoding_message_size(most);
            let opening = async move { client.fetch_stream(requests).await.map(tonic::Response::into_inner) };
            opening.into_stream().try_flatten().boxed()
        };
        let messages = answers.filter_map(|answer| async move {
            match answer {
                Ok(message) => message.data.map(Ok),
                Err(status) => Some(Err(Some(status))),
            }
        });
        // An error ends the stream, so it is the last event.
        let events = messages.chain(stream::once(async { Err(None) })).map(move |event| (number, event));
        let mut leader_stream = LeaderStream {
            number,
            has_credit: false,
            credit_needed: 1,
            records: None,
            is_broken: false,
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
