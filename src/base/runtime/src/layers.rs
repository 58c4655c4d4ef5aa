//! The middleware of all gRPC servers. [`GrpcServer`](crate::GrpcServer) applies it in this order, outermost
//! first: reset and stalled uploads, trace (metrics and spans), the size of headers, deadline, the limit of calls for
//! each connection, panic, routes.
//!
//! Each layer has a cost for each call. Only the first also has a cost for each message of a stream: it reads
//! the message's length. Response streams pass through unchanged, unless the client has set a deadline.

pub mod deadline;
pub(crate) mod headers;
pub mod panic;
pub(crate) mod span;
pub mod stall;
pub mod trace;

use http::Response;
use tonic::Status;
use tonic::body::Body;

/// A response with only a status.
pub(crate) fn status_response(status: Status) -> Response<Body> {
    let (parts, ()) = status.into_http::<()>().into_parts();
    Response::from_parts(parts, Body::empty())
}
