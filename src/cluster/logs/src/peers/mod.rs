//! Calls to other brokers, with a limit on how many run at the same time.

pub mod failure;
pub mod map_frames;
mod metered;

pub use metered::MeteredChannel;

use failure::PeerError;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use thalweg_controller_client::MetadataStore;
use thalweg_partition::connections::{Connections, Purpose};
use thalweg_proto::ApiError;
use thalweg_runtime::byte_budget::ByteBudget;
use thalweg_types::{BrokerId, ErrorCode};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

/// Unary calls that run at the same time, without long polls. Further calls wait.
const MAX_CALLS: usize = 1024;
/// Long polls that run at the same time.
const MAX_LONG_POLLS: usize = 1024;
/// This broker waits this much longer than the time that the leader has for its answer. So the leader's own
/// timeout error can still arrive.
const ANSWER_MARGIN: Duration = Duration::from_millis(20);

/// The connections to the other brokers.
#[derive(Debug)]
pub struct Peers {
    connections: Arc<Connections>,
    metadata: Arc<MetadataStore>,
    calls: Semaphore,
    // Long polls have their own limit, so that waiting readers do not block writers.
    long_polls: Semaphore,
    /// The bytes of answers that have not arrived completely.
    answers: Arc<ByteBudget>,
}

impl Peers {
    /// `answers` limits the bytes of answers that have not arrived completely.
    pub fn new(
        connections: Arc<Connections>,
        metadata: Arc<MetadataStore>,
        answers: Arc<ByteBudget>,
    ) -> Peers {
        Peers {
            connections,
            metadata,
            calls: Semaphore::new(MAX_CALLS),
            long_polls: Semaphore::new(MAX_LONG_POLLS),
            answers,
        }
    }

    /// A connection to broker `id` for long-lived streams.
    pub fn stream(&self, id: BrokerId) -> Result<Channel, ApiError> {
        self.connections.channel(&self.metadata, id, Purpose::Streams)
    }

    /// Makes a unary call to the internal port of broker `id`, which must answer until `until`.
    pub async fn call<Q, A, F>(
        &self,
        id: BrokerId,
        until: Instant,
        request: Q,
        make: impl FnOnce(MeteredChannel, Request<Q>) -> F,
    ) -> Result<A, PeerError>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        self.call_within(&self.calls, id, until, request, make).await
    }

    /// Like [`call`](Peers::call), for calls in which the other broker waits for data.
    pub async fn long_poll<Q, A, F>(
        &self,
        id: BrokerId,
        until: Instant,
        request: Q,
        make: impl FnOnce(MeteredChannel, Request<Q>) -> F,
    ) -> Result<A, PeerError>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        self.call_within(&self.long_polls, id, until, request, make).await
    }

    async fn call_within<Q, A, F>(
        &self,
        limit: &Semaphore,
        id: BrokerId,
        until: Instant,
        request: Q,
        make: impl FnOnce(MeteredChannel, Request<Q>) -> F,
    ) -> Result<A, PeerError>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let Ok(Ok(_permit)) = tokio::time::timeout_at(until, limit.acquire()).await else {
            let message = "the limit of forwarded calls is reached; retry after a pause";
            return Err(PeerError::Rejected(ApiError::new(ErrorCode::Throttled, message)));
        };
        let channel =
            self.connections.channel(&self.metadata, id, Purpose::Calls).map_err(PeerError::NotDone)?;
        let mut request = Request::new(request);
        request.set_timeout(until.saturating_duration_since(Instant::now()));
        let calling = make(MeteredChannel::new(channel, Arc::clone(&self.answers)), request);
        match tokio::time::timeout_at(until + ANSWER_MARGIN, calling).await {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) => Err(PeerError::of(id, &status)),
            Err(_) => Err(PeerError::Unknown(ApiError::new(
                ErrorCode::RequestTimedOut,
                format!("broker {id}, the leader, did not answer in time"),
            ))),
        }
    }
}
