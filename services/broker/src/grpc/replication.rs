//! `ReplicationService`: the calls that followers and other brokers make to this broker.

use super::zero_copy_body::{self, Batches, ZeroCopyMessage};
use crate::health::problems;
use crate::health::warnings::SecurityWarnings;
use futures_util::future::{Either, Ready, ready};
use futures_util::{Stream, StreamExt};
use http::{Request, Response};
use std::convert::Infallible;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use thalweg_cluster_logs::local::LocalBroker;
use thalweg_partition::repair;
use thalweg_partition::replication::leader::{self, AbortOnDrop, FollowerMessage, FollowerStream};
use thalweg_proto::codec::Codec as ProtoCodec;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::replication_service_server::{ReplicationService, ReplicationServiceServer};
use tonic::body::Body;
use tonic::codec::Codec;
use tonic::codegen::Service;
use tonic::server::NamedService;
use tonic::{Status, Streaming};

/// The gRPC method that is served here, without copying batches.
const PATH: &str = "/thalweg.internal.v1.ReplicationService/Replicate";
/// The largest message from a follower, in bytes. A follower names all of its partitions in one message.
const MAX_REQUEST_BYTES: usize = 16 * 1024 * 1024;

type Messages = Pin<Box<dyn Stream<Item = Result<internal::ReplicateResponse, Status>> + Send>>;
type Generated = ReplicationServiceServer<ReplicationHandler>;

/// The service for the internal port.
pub fn service(local: &Arc<LocalBroker>, warnings: &Arc<SecurityWarnings>) -> Replication {
    let handler = Arc::new(ReplicationHandler { local: Arc::clone(local), warnings: Arc::clone(warnings) });
    let inner = Generated::from_arc(Arc::clone(&handler)).max_decoding_message_size(MAX_REQUEST_BYTES);
    Replication { inner, handler }
}

/// Serves Replicate itself and passes all other calls to the generated server.
#[derive(Clone)]
pub struct Replication {
    inner: Generated,
    handler: Arc<ReplicationHandler>,
}

/// The handler of the generated server.
pub struct ReplicationHandler {
    local: Arc<LocalBroker>,
    warnings: Arc<SecurityWarnings>,
}

impl ReplicationHandler {
    fn serve(
        &self,
        inbound: Streaming<internal::ReplicateRequest>,
    ) -> impl Stream<Item = Result<FollowerMessage, Status>> + Send + use<> {
        let engine = &self.local.engine;
        let stream = FollowerStream::new();
        let listening = leader::listen(Arc::clone(engine), Arc::clone(&stream), inbound);
        leader::serve(Arc::clone(engine), stream, AbortOnDrop(tokio::spawn(listening)))
    }
}

#[tonic::async_trait]
impl ReplicationService for ReplicationHandler {
    type ReplicateStream = Messages;

    async fn replicate(
        &self,
        request: tonic::Request<Streaming<internal::ReplicateRequest>>,
    ) -> Result<tonic::Response<Messages>, Status> {
        let messages = self.serve(request.into_inner()).map(|news| news.map(into_message));
        Ok(tonic::Response::new(Box::pin(messages)))
    }

    async fn describe_problems(
        &self,
        _: tonic::Request<internal::DescribeProblemsRequest>,
    ) -> Result<tonic::Response<internal::DescribeProblemsResponse>, Status> {
        let problems = problems::to_proto(&self.local.engine.problems, self.local.config.node_id);
        let security_warnings = self.warnings.of_broker();
        Ok(tonic::Response::new(internal::DescribeProblemsResponse { problems, security_warnings }))
    }

    async fn describe_own_usage(
        &self,
        request: tonic::Request<internal::DescribeOwnUsageRequest>,
    ) -> Result<tonic::Response<internal::DescribeOwnUsageResponse>, Status> {
        let request = request.into_inner().request.unwrap_or_default();
        let usage = crate::operations::usage::of_broker(Arc::clone(&self.local), request).await?;
        Ok(tonic::Response::new(internal::DescribeOwnUsageResponse { usage: Some(usage) }))
    }

    async fn read_replica(
        &self,
        request: tonic::Request<internal::ReadReplicaRequest>,
    ) -> Result<tonic::Response<internal::ReadReplicaResponse>, Status> {
        let answer = repair::serve::read_replica(&self.local.engine, request.into_inner()).await?;
        Ok(tonic::Response::new(answer))
    }
}

impl fmt::Debug for Replication {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replication").finish_non_exhaustive()
    }
}

impl NamedService for Replication {
    const NAME: &'static str = <Generated as NamedService>::NAME;
}

type Answer = Result<Response<Body>, Infallible>;

impl Service<Request<Body>> for Replication {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<Ready<Answer>, <Generated as Service<Request<Body>>>::Future>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Service::<Request<Body>>::poll_ready(&mut self.inner, context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        if request.uri().path() != PATH || !zero_copy_body::is_plain(&request) {
            return Either::Right(self.inner.call(request));
        }
        let decoder =
            ProtoCodec::<internal::ReplicateResponse, internal::ReplicateRequest>::default().decoder();
        let inbound = Streaming::new_request(decoder, request.into_body(), None, Some(MAX_REQUEST_BYTES));
        Either::Left(ready(Ok(zero_copy_body::respond(self.handler.serve(inbound)))))
    }
}

/// Converts a message to the type that the generated server encodes.
fn into_message(news: FollowerMessage) -> internal::ReplicateResponse {
    let FollowerMessage { mut around, batches } = news;
    if let [partition] = &mut around.partitions[..] {
        partition.record_batches = batches.concat().into();
    }
    around
}

impl ZeroCopyMessage for FollowerMessage {
    type Message = internal::ReplicateResponse;
    type Inner = internal::PartitionNews;
    // `partitions`: field 1, length-delimited.
    const TAG_INNER: u8 = (1 << 3) | 2;
    // `record_batches`: field 5, length-delimited.
    const TAG_BATCHES: u8 = (5 << 3) | 2;

    fn take_batches(&mut self) -> Option<(Batches, &internal::PartitionNews)> {
        match &self.around.partitions[..] {
            // The generated encoder leaves out an empty field, so this one must too.
            [news] if self.batches.iter().any(|piece| !piece.is_empty()) => {
                Some((Batches::Pieces(std::mem::take(&mut self.batches)), news))
            }
            _ => None,
        }
    }

    fn message(&self) -> &internal::ReplicateResponse {
        &self.around
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use thalweg_proto::v1;

    #[test]
    fn encoding_matches_the_generated_encoder() {
        let news = internal::PartitionNews { slot: 7, high_watermark: 1 << 40, ..Default::default() };
        let reason =
            internal::partition_end::Reason::Error(v1::Error { code: 15, ..Default::default() }.into());
        let end = Some(internal::PartitionEnd { reason: Some(reason), ..Default::default() });
        let ended = internal::PartitionNews { end, ..news.clone() };
        let check = |news: &internal::PartitionNews, batches: Vec<Bytes>| {
            let message = || FollowerMessage {
                around: internal::ReplicateResponse { partitions: vec![news.clone()], ping: 0 },
                batches: batches.clone(),
            };
            zero_copy_body::assert_wire(message(), &into_message(message()));
        };
        let piece = |size: usize| Bytes::from(vec![9; size]);
        let large = zero_copy_body::COPY_BELOW;
        for size in [0, 1, 127, 128, large - 1, large, 1 << 20] {
            check(&news, vec![piece(size)]);
            check(&news, vec![piece(61), piece(size)]);
            check(&news, vec![piece(61), piece(size), piece(61), piece(large), piece(1)]);
        }
        check(&news, vec![]);
        check(&ended, vec![]);
        check(&ended, vec![piece(61), piece(large)]);
    }
}
