//! Serves Work. A stream that the client cancels must not count as half-closed, so its requests are read here.

use super::Handler;
use super::messages::Messages;
use super::method_override::MethodOverride;
use super::zero_copy_body::{self, Batches, ZeroCopyMessage};
use std::sync::Arc;
use thalweg_proto::v1;
use thalweg_runtime::byte_budget::ByteBudget;

/// The gRPC method that this module serves.
const PATH: &str = "/thalweg.v1.QueueService/Work";

/// Serves Work. `max_message_bytes` limits the requests. Incomplete requests count against `budget`.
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
        let inbound =
            Box::pin(Messages::new(request.into_body(), &budget, max_message_bytes).reporting_cancel());
        zero_copy_body::respond(handler.operations.work(caller, inbound))
    })
}

/// It has no batches.
impl ZeroCopyMessage for v1::WorkResponse {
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
