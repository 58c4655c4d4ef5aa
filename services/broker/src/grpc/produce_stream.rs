//! Serves ProduceStream. It reads the requests with [`Messages`] instead of tonic's own reader.

use super::Handler;
use super::messages::Messages;
use super::method_override::{self, MethodOverride};
use crate::byte_budget::ByteBudget;
use std::sync::Arc;

/// The gRPC method that this module serves.
pub const PATH: &str = "/thalweg.v1.ProducerService/ProduceStream";

/// Serves ProduceStream. Incomplete requests count against `budget`.
pub(super) fn wrap<S>(
    inner: S,
    handler: Handler,
    budget: Arc<ByteBudget>,
    max_message_bytes: usize,
) -> MethodOverride<S> {
    MethodOverride::new(inner, PATH, move |request| {
        let caller = match handler.caller(request.headers(), request.extensions()) {
            Ok(caller) => caller,
            Err(error) => return error.to_status().into_http(),
        };
        let inbound = Box::pin(Messages::new(request.into_body(), &budget, max_message_bytes));
        method_override::respond(handler.operations.produce_stream(caller, inbound))
    })
}
