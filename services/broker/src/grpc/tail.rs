//! Serves Tail. The generated server would keep the buffer of the largest message for as long as the stream waits.

use super::Handler;
use super::messages::Messages;
use super::method_override::MethodOverride;
use super::zero_copy_body::{self, Batches, ZeroCopyMessage};
use futures_util::{FutureExt, TryStreamExt};
use std::sync::Arc;
use thalweg_cluster_logs::stream::MessageStream;
use thalweg_proto::v1;
use thalweg_proto::v1::consumer_service_server::ConsumerService;
use thalweg_runtime::byte_budget::ByteBudget;
use tonic::Status;
use tonic::metadata::MetadataMap;

/// The gRPC method that this module serves.
const PATH: &str = "/thalweg.v1.ConsumerService/Tail";

/// Serves Tail. `max_message_bytes` limits the request. An incomplete request counts against `budget`.
pub(super) fn wrap<S>(
    inner: S,
    handler: Handler,
    budget: Arc<ByteBudget>,
    max_message_bytes: usize,
) -> MethodOverride<S> {
    MethodOverride::with_async(inner, PATH, move |request| {
        let (head, body) = request.into_parts();
        let inbound = Messages::new(body, &budget, max_message_bytes).reporting_cancel();
        let opening = open(handler.clone(), head, inbound);
        opening.map(|opened| opened.map_or_else(Status::into_http, zero_copy_body::respond)).boxed()
    })
}

async fn open(
    handler: Handler,
    head: http::request::Parts,
    mut inbound: Messages<v1::TailRequest>,
) -> Result<MessageStream<v1::TailResponse>, Status> {
    let message = inbound.try_next().await?.ok_or_else(|| Status::internal("Missing request message."))?;
    while inbound.try_next().await?.is_some() {}
    let request =
        tonic::Request::from_parts(MetadataMap::from_headers(head.headers), head.extensions, message);
    Ok(handler.tail(request).await?.into_inner())
}

/// It has no batches.
impl ZeroCopyMessage for v1::TailResponse {
    type Message = Self;
    type Inner = ();
    const TAG_INNER: u8 = 0;
    const TAG_BATCHES: u8 = 0;

    fn take_batches(&mut self) -> Option<(Batches, &())> {
        None
    }

    fn message(&self) -> &Self {
        self
    }
}
