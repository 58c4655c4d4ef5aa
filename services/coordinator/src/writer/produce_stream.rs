//! A `ProduceStream` for a single shard. Used after a message on the shared [append stream](super::append_stream) was
//! too large, so that only its own shard fails.

use super::acks::{AppendAck, MAX_IN_FLIGHT, StreamError};
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::v1::produce_stream_ack::Outcome;
use thalweg_proto::v1::produce_stream_response::Event;
use thalweg_proto::v1::producer_service_client::ProducerServiceClient;
use thalweg_proto::{ApiError, LEASE_EPOCH_HEADER, v1};
use thalweg_types::{ErrorCode, LeaseEpoch, Offset, TopicPartition};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

/// The stream of one shard.
pub struct ProduceStream {
    topic: String,
    requests: mpsc::Sender<v1::ProduceStreamRequest>,
    responses: BoxStream<'static, Result<v1::ProduceStreamResponse, Status>>,
}

impl ProduceStream {
    /// The stream opens when it is first polled.
    pub fn open(channel: Channel, at: &TopicPartition, epoch: LeaseEpoch) -> ProduceStream {
        let (requests, queued) = mpsc::channel(MAX_IN_FLIGHT);
        let mut request = Request::new(ReceiverStream::new(queued));
        request.metadata_mut().insert(LEASE_EPOCH_HEADER, epoch.get().into());
        let mut client = ProducerServiceClient::new(channel);
        let opening = async move { client.produce_stream(request).await.map(Response::into_inner) };
        let responses = opening.into_stream().try_flatten().boxed();
        ProduceStream { topic: at.topic.to_string(), requests, responses }
    }

    /// Sends a batch. If the stream has ended, [`next_ack`](ProduceStream::next_ack) returns the error.
    pub fn send(&self, request: internal::AppendRequest) {
        let produce = v1::ProduceRequest {
            topic: self.topic.clone(),
            partition: Some(request.partition),
            payload: Some(v1::produce_request::Payload::RecordBatch(request.record_batch)),
            acks: v1::Acks::All as i32,
            timeout_ms: request.timeout_ms,
            routing: v1::Routing::LeaderOnly as i32,
            ..Default::default()
        };
        let request = v1::ProduceStreamRequest {
            correlation_id: request.id,
            produce: Some(produce),
            ..Default::default()
        };
        // The channel holds all batches in flight, so it is full only if the stream has ended.
        let _ = self.requests.try_send(request);
    }

    /// The next ack, in the order of the sent batches. Cancel-safe.
    pub async fn next_ack(&mut self) -> Result<AppendAck, StreamError> {
        loop {
            let message = match self.responses.next().await {
                Some(Ok(message)) => message,
                Some(Err(status)) => {
                    let error = ApiError::from_status(&status);
                    return Err(
                        error.map_or_else(|| StreamError::retriable(status.message()), StreamError::Failed)
                    );
                }
                None => return Err(StreamError::retriable("the leader ended the stream")),
            };
            let Some(Event::Ack(ack)) = message.event else { continue };
            let outcome = match ack.outcome {
                Some(Outcome::Response(response)) => {
                    let result = response.results.first().filter(|result| result.error.is_none());
                    result.map(|result| Offset(result.base_offset))
                }
                Some(Outcome::Error(error)) => {
                    return Ok(AppendAck {
                        id: ack.correlation_id,
                        outcome: Err(ApiError::from_proto(&error)),
                    });
                }
                None => None,
            };
            let empty = || ApiError::new(ErrorCode::LeaderNotAvailable, "the leader's answer is empty");
            return Ok(AppendAck { id: ack.correlation_id, outcome: outcome.ok_or_else(empty) });
        }
    }
}
