//! Serves ProduceStream. It reads the requests with [`Messages`] instead of tonic's own reader.

use super::failed_items::OnFailedItem;
use super::messages::Messages;
use super::method_override::{self, MethodOverride};
use super::requests::prepared_writes;
use super::{Handler, ignored};
use crate::access::CallOrigin;
use futures_util::StreamExt;
use std::sync::Arc;
use thalweg_runtime::byte_budget::ByteBudget;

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
        let on_failed = match OnFailedItem::of(&caller, request.headers()) {
            Ok(on_failed) => on_failed,
            Err(error) => return error.to_status().into_http(),
        };
        let inbound = Messages::new(request.into_body(), &budget, max_message_bytes);
        let inbound = prepared_writes(inbound);
        let inbound = match caller.source {
            CallOrigin::Client => inbound.inspect(ignored::log_once()).boxed(),
            // The broker that forwards the stream has logged the warning.
            CallOrigin::Server { .. } => inbound.boxed(),
        };
        method_override::respond(on_failed.check_writes(handler.operations.produce_stream(caller, inbound)))
    })
}
