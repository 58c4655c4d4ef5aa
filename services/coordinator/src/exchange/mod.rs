//! `CoordinatorService`: calls from brokers. Each broker sends many calls on one stream, and each call goes
//! to the shard of its group or transactional id.

mod list;
mod route;
mod stream;

use crate::node::Node;
use futures_util::Stream;
use std::pin::Pin;
use std::sync::Arc;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::coordinator_service_server::{CoordinatorService, CoordinatorServiceServer};
use thalweg_runtime::GrpcServer;
use thalweg_runtime::server::BuildError;
use tonic::{Request, Response, Status, Streaming};

/// The gRPC server of the coordinator's port, with health and reflection.
pub fn server(node: &Arc<Node>) -> Result<GrpcServer, BuildError> {
    let service = CoordinatorServiceServer::new(ExchangeService { node: Arc::clone(node) })
        .max_decoding_message_size(node.config.limits.max_request_bytes);
    GrpcServer::builder("coordinator")
        .config(node.config.server.clone())
        .descriptors(thalweg_proto::FILE_DESCRIPTOR_SET)
        .service(service)
        .build()
}

struct ExchangeService {
    node: Arc<Node>,
}

#[tonic::async_trait]
impl CoordinatorService for ExchangeService {
    type ExchangeStream = Pin<Box<dyn Stream<Item = Result<internal::ExchangeResponse, Status>> + Send>>;

    async fn exchange(
        &self,
        request: Request<Streaming<internal::ExchangeRequest>>,
    ) -> Result<Response<Self::ExchangeStream>, Status> {
        Ok(Response::new(Box::pin(stream::serve(Arc::clone(&self.node), request.into_inner()))))
    }
}
