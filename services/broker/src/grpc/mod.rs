//! The gRPC handlers. They decode a request, call the module that does the work, and encode the answer or the
//! error.

mod access;
mod admin;
mod cluster;
mod consumer;
mod fetch_stream;
mod group;
mod group_log;
mod guarded;
mod half_received;
pub(crate) mod ignored;
mod login;
mod messages;
mod method_override;
mod ports;
mod produce_stream;
mod producer;
mod receive_budget;
mod replication;
mod subscribe;
mod too_large;
mod transaction;
mod transaction_marker;
pub mod zero_copy_body;

pub use ports::{internal, public};

use crate::access::Access;
use crate::byte_budget::Charge;
use crate::coordinator::Caller;
use std::sync::Arc;
use std::time::Duration;
use thalweg_runtime::RequestDeadline;
use tokio::time::Instant;
use tonic::{Request, Response};

/// The port that a call came in on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Listener {
    /// From a client. The call is forwarded to the partitions' leaders if the client allows it.
    Public,
    /// From another broker. The call is served here or refused, and never forwarded again. So no call can
    /// travel in circles.
    Internal,
}

/// The client that makes a call to a coordinator.
fn caller<T>(request: &Request<T>) -> Caller {
    let host = request.remote_addr().map(|address| address.ip().to_string()).unwrap_or_default();
    Caller::new(host.into(), deadline(request)).with_access(&Access::of(request.extensions()))
}

/// Adds the memory charge of an answer to the response. The server keeps it until the body is sent.
fn counted<T>((answer, charge): (T, Charge)) -> Response<T> {
    let mut response = Response::new(answer);
    response.extensions_mut().insert(Arc::new(charge));
    response
}

/// How long before the caller's deadline an answer is sent, so that it arrives in time.
const DEADLINE_MARGIN: Duration = Duration::from_millis(20);

/// The time by which the answer must be sent, if the call has a deadline.
fn deadline<T>(request: &Request<T>) -> Option<Instant> {
    let deadline = request.extensions().get::<RequestDeadline>()?.0;
    Some(deadline.checked_sub(DEADLINE_MARGIN).unwrap_or(deadline))
}
