//! A fetch stream to one leader. The reader polls it directly, without a task or queue in between.

use super::ReaderConfig;
use super::assignments::{Key, data_len};
use crate::client::Client;
use crate::error::{ClientError, describe};
use crate::net::Purpose;
use crate::proto::consumer_service_client::ConsumerServiceClient;
use crate::proto::fetch_stream_request::Command;
use crate::proto::{self, FetchStreamRequest, FetchStreamResponse, PartitionData};
use futures_util::Stream;
use futures_util::future::BoxFuture;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::PollSender;
use tonic::{Status, Streaming};

/// The largest number of commands that wait to be encoded.
const COMMAND_QUEUE: usize = 64;
/// The largest message, in bytes. A batch always arrives whole, whatever its size.
const MAX_DATA_MESSAGE: usize = 256 << 20;
/// Credit is returned to the broker in portions of `1 / CREDIT_SHARE` of the whole.
const CREDIT_SHARE: u64 = 4;

/// A message, or the reason why the stream has ended.
pub(super) type Event = Result<PartitionData, String>;

/// A fetch stream. It accepts commands before it is open.
pub(super) struct Link {
    commands: PollSender<FetchStreamRequest>,
    /// Commands that wait for the next poll or for room in the queue. At most a few for each partition.
    outbox: VecDeque<FetchStreamRequest>,
    state: State,
    credit: u64,
    /// Received bytes whose credit has not been returned yet.
    spent: u64,
    /// Whether another broker than the leader serves the stream.
    pub(super) is_forwarded: bool,
}

enum State {
    Opening(BoxFuture<'static, Result<Streaming<FetchStreamResponse>, ClientError>>),
    Open(Box<Streaming<FetchStreamResponse>>),
}

impl Link {
    pub(super) fn open(client: &Client, leader: &Arc<str>, config: &ReaderConfig) -> Link {
        let (endpoint, routing) = client.route(leader);
        let is_forwarded = routing == proto::Routing::AnyBroker;
        let (commands, queue) = mpsc::channel(COMMAND_QUEUE);
        let channel = client.channels().get(Purpose::Fetch, &endpoint);
        let limit = client.config().request_timeout;
        let opening = async move {
            let mut service =
                ConsumerServiceClient::new(channel?).max_decoding_message_size(MAX_DATA_MESSAGE);
            let open = service.fetch_stream(ReceiverStream::new(queue));
            match tokio::time::timeout(limit, open).await {
                Ok(stream) => Ok(stream?.into_inner()),
                Err(_) => Err(Status::deadline_exceeded("the fetch stream did not open").into()),
            }
        };
        let start = proto::FetchStreamStart {
            format: proto::RecordFormat::Batches.into(),
            isolation_level: proto::IsolationLevel::from(config.isolation).into(),
            max_chunk_bytes: Some(config.max_chunk_bytes),
            routing: routing.into(),
            report_failures: is_forwarded,
            offsets_only: false,
        };
        let credit = config.credit_bytes;
        let mut link = Link {
            commands: PollSender::new(commands),
            outbox: VecDeque::new(),
            state: State::Opening(Box::pin(opening)),
            credit,
            spent: 0,
            is_forwarded,
        };
        link.command(Command::Start(start));
        link.command(Command::Credit(proto::FetchStreamCredit { bytes: credit, records: None }));
        link
    }

    /// Whether the broker has opened the stream.
    pub(super) fn is_open(&self) -> bool {
        matches!(self.state, State::Open(_))
    }

    /// Starts to read a partition. `rack` is that of the reader, and may be empty.
    pub(super) fn assign(&mut self, partition: proto::FetchStreamPartition, rack: &str) {
        self.command(Command::Assign(proto::FetchStreamAssign {
            partitions: vec![partition],
            rack: rack.to_owned(),
        }));
    }

    pub(super) fn unassign(&mut self, key: &Key) {
        let partition =
            proto::UnassignedPartition { topic: key.0.as_str().to_owned(), partition: key.1.get() };
        self.command(Command::Unassign(proto::FetchStreamUnassign { partitions: vec![partition] }));
    }

    fn command(&mut self, command: Command) {
        self.outbox.push_back(FetchStreamRequest { command: Some(command) });
    }

    /// Sends as many commands as the queue has room for.
    fn flush(&mut self, cx: &mut Context<'_>) {
        while !self.outbox.is_empty() {
            match self.commands.poll_reserve(cx) {
                Poll::Pending => return,
                Poll::Ready(Ok(())) => {
                    if let Some(command) = self.outbox.pop_front() {
                        // The queue has reserved room. If the stream has ended meanwhile, the answer stream
                        // reports that.
                        drop(self.commands.send_item(command));
                    }
                }
                Poll::Ready(Err(_)) => self.outbox.clear(),
            }
        }
    }

    /// The next event. After an error, drop the link.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Event> {
        self.flush(cx);
        loop {
            match &mut self.state {
                State::Opening(opening) => match opening.as_mut().poll(cx) {
                    Poll::Pending => return Poll::Pending,
                    Poll::Ready(Ok(stream)) => self.state = State::Open(Box::new(stream)),
                    Poll::Ready(Err(error)) => return Poll::Ready(Err(text(&error))),
                },
                State::Open(stream) => {
                    let message = match Pin::new(&mut **stream).poll_next(cx) {
                        Poll::Pending => return Poll::Pending,
                        Poll::Ready(message) => message,
                    };
                    return Poll::Ready(match message {
                        None => Err("the broker ended the stream".to_owned()),
                        Some(Err(status)) => Err(text(&status.into())),
                        Some(Ok(FetchStreamResponse { data: None })) => continue,
                        Some(Ok(FetchStreamResponse { data: Some(data) })) => {
                            self.return_credit(data_len(&data));
                            self.flush(cx);
                            Ok(data)
                        }
                    });
                }
            }
        }
    }

    /// Returns credit to the broker, because the caller takes this message.
    fn return_credit(&mut self, bytes: u64) {
        self.spent += bytes;
        if self.spent >= (self.credit / CREDIT_SHARE).max(1) {
            let bytes = std::mem::take(&mut self.spent);
            self.command(Command::Credit(proto::FetchStreamCredit { bytes, records: None }));
        }
    }
}

fn text(error: &ClientError) -> String {
    match error {
        ClientError::Transport(status) => describe(status),
        other => other.to_string(),
    }
}
