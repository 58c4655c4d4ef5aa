//! This broker's own ProduceStream, as used by the forwarding ProduceStream.

use crate::ClusterLogs;
use crate::caller::Access;
use crate::peers::failure::{field_without_routing, results_without_routing};
use crate::produce::fence::Writer;
use crate::produce::stream as own;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};
use std::sync::Arc;
use thalweg_proto::v1;
use thalweg_proto::v1::produce_stream_ack::Outcome;
use thalweg_proto::v1::produce_stream_response::Event;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Requests that may wait until this broker's own stream takes them.
const QUEUE: usize = 1;

/// What a client sends.
pub type Inbound = Result<v1::ProduceStreamRequest, Status>;
/// What a client receives.
pub type Outbound = Result<v1::ProduceStreamResponse, Status>;

/// This broker's own stream. It gets one request after the other.
pub struct LocalStream {
    /// `None` after the last request was sent.
    pub requests: Option<mpsc::Sender<Inbound>>,
    /// The answers, in the order of the requests.
    pub answers: BoxStream<'static, Outbound>,
}

impl LocalStream {
    /// Opens the stream for a client with these rights.
    pub fn open(logs: &Arc<ClusterLogs>, access: Access) -> LocalStream {
        let (requests, queued) = mpsc::channel(QUEUE);
        // Skip the first message of this stream: the client already has it.
        let answers =
            own::serve(Arc::clone(&logs.writes), ReceiverStream::new(queued).boxed(), Writer::Client(access))
                .skip(1)
                .map_ok(without_routing)
                .boxed();
        LocalStream { requests: Some(requests), answers }
    }

    /// Sends a request. The caller must check first that there is room.
    pub fn send(&self, request: v1::ProduceStreamRequest) {
        if let Some(requests) = &self.requests {
            let _ = requests.try_send(Ok(request));
        }
    }
}

/// Replaces NOT_LEADER in an answer, because the client leaves the routing to this broker.
fn without_routing(mut message: v1::ProduceStreamResponse) -> v1::ProduceStreamResponse {
    if let Some(Event::Ack(v1::ProduceStreamAck { outcome: Some(outcome), .. })) = &mut message.event {
        match outcome {
            Outcome::Error(error) => field_without_routing(error),
            Outcome::Response(answer) => results_without_routing(answer),
        }
    }
    message
}

/// Waits until the local stream can take another request.
pub async fn wait_for_room(requests: Option<mpsc::Sender<Inbound>>) {
    if let Some(requests) = requests {
        let _ = requests.reserve().await;
    }
}

/// The next answer of an open stream. Waits for ever if there is no stream.
pub async fn next_answer(answers: Option<&mut BoxStream<'static, Outbound>>) -> Option<Outbound> {
    match answers {
        Some(answers) => answers.next().await,
        None => std::future::pending().await,
    }
}
