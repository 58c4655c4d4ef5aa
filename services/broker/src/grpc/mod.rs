//! The gRPC front end: it decodes a request, calls an operation, and encodes the answer or the error. The
//! internal port also has the services for followers and coordinators.

mod authenticated;
mod backup_peer;
mod delay_shard;
mod failed_items;
mod fetch_stream;
mod group_log;
mod half_received;
mod ignored;
mod measured;
mod messages;
mod method_override;
mod methods;
mod mirror_peer;
mod paced_body;
mod ports;
mod produce;
mod produce_stream;
mod queue_log;
mod receive_budget;
mod replication;
mod requests;
mod services;
mod subscribe;
mod tail;
mod task_peer;
mod times;
mod too_large;
mod transaction_marker;
pub mod work;
mod zero_copy_body;

pub use ports::{internal, public, web};

use crate::access::{Access, Caller, Protocol};
use crate::operations::Operations;
use http::{Extensions, HeaderMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::error::{ITEM_ERRORS_HEADER, ITEM_ERRORS_IN_RESPONSE};
use thalweg_proto::{ApiError, LEASE_EPOCH_HEADER};
use thalweg_runtime::RequestDeadline;
use thalweg_types::{ErrorCode, LeaseEpoch};
use tokio::time::Instant;
use tonic::Request;
use tonic::transport::server::TcpConnectInfo;

/// The port that a call came in on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Listener {
    /// A port for clients.
    Public(Protocol),
    /// The port for other servers.
    Internal,
}

/// Serves the public API on one port.
#[derive(Clone)]
struct Handler {
    operations: Arc<Operations>,
    listener: Listener,
}

impl Handler {
    /// The caller of a request with these headers and extensions.
    fn caller(&self, headers: &HeaderMap, extensions: &Extensions) -> Result<Caller, ApiError> {
        let (address, deadline) = (address(extensions), deadline(extensions));
        let Listener::Public(protocol) = self.listener else {
            // A value that is not a number counts as no lease.
            let lease = headers.get(LEASE_EPOCH_HEADER).and_then(|value| value.to_str().ok()?.parse().ok());
            return Ok(Caller::server(lease.map(LeaseEpoch), address, deadline));
        };
        let access = match extensions.get::<Access>() {
            Some(access) => access.clone(),
            None if !self.operations.access_control().is_on() => Access::Unlimited,
            None => return Err(ApiError::new(ErrorCode::Internal, "the caller was not authenticated")),
        };
        let checks_items =
            headers.get(ITEM_ERRORS_HEADER).is_some_and(|value| value == ITEM_ERRORS_IN_RESPONSE);
        Ok(Caller { protocol, checks_items, ..Caller::client(access, address, deadline) })
    }

    fn caller_of<T>(&self, request: &Request<T>) -> Result<Caller, ApiError> {
        self.caller(request.metadata().as_ref(), request.extensions())
    }
}

/// The address from which a call comes.
fn address(extensions: &Extensions) -> Option<IpAddr> {
    extensions.get::<TcpConnectInfo>().and_then(TcpConnectInfo::remote_addr).map(|address| address.ip())
}

/// How long before the caller's deadline an answer is sent, so that it arrives in time.
const DEADLINE_MARGIN: Duration = Duration::from_millis(20);

/// The time by which the answer must be sent, if the call has a deadline.
fn deadline(extensions: &Extensions) -> Option<Instant> {
    let deadline = extensions.get::<RequestDeadline>()?.0;
    Some(deadline.checked_sub(DEADLINE_MARGIN).unwrap_or(deadline))
}
