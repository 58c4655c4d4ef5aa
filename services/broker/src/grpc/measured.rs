//! Measures the requests of the ports for gRPC and HTTP, from outside of all their limits.
//!
//! A request has its [`Measurement`] as an extension. A response whose status does not tell its error has that
//! [`ApiError`] as an extension.

use super::address;
use crate::access::Protocol;
use crate::operations::Operations;
use crate::operations::measure::{Measurement, Requests, worst_item};
use futures_util::future::BoxFuture;
use http::{Method, Request, Response};
use std::any::Any;
use std::fmt;
use std::sync::Arc;
use thalweg_http::{Admission, Front, SentRecords};
use thalweg_proto::item_errors::{self, Item};
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::layers::panic::PANIC_MESSAGE;
use thalweg_runtime::layers::stall::STALL_MESSAGE;
use thalweg_runtime::server::{CallObserver, Calls, ObservedCall, WebFront};
use thalweg_types::{ErrorCode, TopicName};
use tonic::body::Body;
use tonic::{Code, Status};

impl CallObserver for Requests {
    fn begin(&self, request: &mut Request<Body>) -> Option<Arc<dyn ObservedCall>> {
        let extensions = request.extensions();
        // A request to the HTTP API counts once, and not with each of its calls.
        if extensions.get::<Admission>().is_some() {
            return None;
        }
        if let Some(of_grpc_web) = extensions.get::<Arc<Measurement>>() {
            return Some(of_grpc_web.clone());
        }
        let path = request.uri().path();
        // Health checks and reflection.
        if path.starts_with("/grpc.") {
            return None;
        }
        let measurement =
            Arc::new(Requests::begin(self, Protocol::Grpc, method_name(path), address(extensions)));
        request.extensions_mut().insert(Arc::clone(&measurement));
        Some(measurement)
    }
}

/// The method in the path of a call to the public API.
fn method_name(path: &str) -> Option<&str> {
    Some(path.strip_prefix("/thalweg.v1.")?.split_once('/')?.1)
}

impl ObservedCall for Measurement {
    fn answered(&self, response: &Response<Body>) {
        let Some(status) = Status::from_header_map(response.headers()) else {
            return self.end(response.extensions().get());
        };
        if let Some(error) = error_of(&status) {
            self.end(Some(&error));
        }
    }

    fn stream_failed(&self, status: &Status) {
        // A deadline is a usual way for a client to end a stream.
        let is_deadline =
            status.code() == Code::DeadlineExceeded && status.details().is_empty() && !is_stalled(status);
        if !is_deadline && let Some(error) = error_of(status) {
            self.end_stream(&error);
        }
    }
}

/// The error of a handler, or the one that stands for a status of the transport. `None` if the client has gone.
fn error_of(status: &Status) -> Option<ApiError> {
    if let Some(error) = ApiError::from_status(status) {
        return Some(error);
    }
    let code = match status.code() {
        Code::Ok | Code::Cancelled | Code::Aborted | Code::Unavailable | Code::Unknown => return None,
        Code::Internal if status.message().starts_with("h2 protocol error") => return None,
        Code::Internal if status.message() == PANIC_MESSAGE => ErrorCode::Internal,
        // A client that stops sending is no failure of the cluster.
        Code::DeadlineExceeded if is_stalled(status) => ErrorCode::InvalidRequest,
        Code::DeadlineExceeded => ErrorCode::RequestTimedOut,
        Code::OutOfRange | Code::ResourceExhausted => ErrorCode::MessageTooLarge,
        Code::Unimplemented => ErrorCode::Unsupported,
        // gRPC also answers with INTERNAL if it cannot decode a request.
        _ => ErrorCode::InvalidRequest,
    };
    Some(ApiError::new(code, status.message()))
}

fn is_stalled(status: &Status) -> bool {
    status.message().starts_with(STALL_MESSAGE)
}

/// Adds the error by which a response with failed items counts.
pub(super) fn note_item_errors<T: Any>(response: &mut tonic::Response<T>) {
    let message: &dyn Any = response.get_ref();
    let mut failed = item_errors::of(message);
    if message.is::<v1::MetadataResponse>() {
        // Clients name an impossible topic to ask for the brokers alone.
        failed.retain(|one| !matches!(one.item, Item::Named(_, name) if TopicName::new(name).is_err()));
    }
    if let Some(error) = worst_item(failed.iter().map(|item| item.error)) {
        response.extensions_mut().insert(error);
    }
}

/// The front end of the HTTP port, with a measurement around each request.
pub(super) struct MeasuredFront {
    pub(super) front: Arc<Front>,
    pub(super) operations: Arc<Operations>,
}

impl fmt::Debug for MeasuredFront {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.front.fmt(f)
    }
}

impl SentRecords for MeasuredFront {
    fn count(&self, topic: &str, records: &mut dyn Iterator<Item = &v1::Record>) {
        self.operations.count_sent(topic, records);
    }
}

impl WebFront for MeasuredFront {
    fn answer(
        self: Arc<Self>,
        mut request: Request<Body>,
        calls: Calls,
    ) -> BoxFuture<'static, Response<Body>> {
        let operation = self.front.operation(&request);
        let measurement = Arc::new(self.operations.requests().begin(
            Protocol::Http,
            operation,
            address(request.extensions()),
        ));
        request.extensions_mut().insert(Arc::clone(&measurement));
        request.extensions_mut().insert::<Arc<dyn ObservedCall>>(measurement.clone());
        if request.method() != Method::HEAD {
            request.extensions_mut().insert::<Arc<dyn SentRecords>>(self.clone());
        }
        let answering = Arc::clone(&self.front).answer(request, calls);
        Box::pin(async move {
            let response = answering.await;
            measurement.answered(&response);
            response
        })
    }
}
