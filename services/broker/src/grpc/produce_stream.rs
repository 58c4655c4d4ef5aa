//! Serves ProduceStream. It reads the requests with [`Messages`] instead of tonic's own reader.

use super::messages::Messages;
use super::method_override::{self, MethodOverride};
use super::producer::Producer;
use crate::byte_budget::ByteBudget;
use std::sync::Arc;

/// The gRPC method that this module serves.
pub const PATH: &str = "/thalweg.v1.ProducerService/ProduceStream";

/// Serves ProduceStream. Incomplete requests count against `budget`.
pub fn wrap<S>(inner: S, producer: Arc<Producer>, budget: Arc<ByteBudget>) -> MethodOverride<S> {
    MethodOverride::new(inner, PATH, move |request| {
        let max_message_bytes = producer.node.config.limits.max_request_bytes;
        let (head, body) = request.into_parts();
        let inbound = Box::pin(Messages::new(body, &budget, max_message_bytes));
        method_override::respond(producer.stream(inbound, &head.headers, &head.extensions))
    })
}
