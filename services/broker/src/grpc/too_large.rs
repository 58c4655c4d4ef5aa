//! Replaces the error for a unary request that is too large. The transport refuses such a request before a
//! handler runs, and its error lacks the details that the API promises.

use futures_util::future::{FutureExt, Map};
use http::{Request, Response};
use std::convert::Infallible;
use std::future::Future;
use std::task::{Context, Poll};
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::server::NamedService;
use tonic::{Code, Status};

/// Replaces this error in the answers of a generated server.
#[derive(Debug, Clone)]
pub struct TooLarge<S> {
    inner: S,
    max_bytes: usize,
}

impl<S> TooLarge<S> {
    /// `max_bytes` is the message limit that the server has, in bytes.
    pub fn new(inner: S, max_bytes: usize) -> TooLarge<S> {
        TooLarge { inner, max_bytes }
    }
}

impl<S: NamedService> NamedService for TooLarge<S> {
    const NAME: &'static str = S::NAME;
}

type Answer = Result<Response<Body>, Infallible>;
type MapAnswer = Box<dyn FnOnce(Answer) -> Answer + Send>;

impl<S> Service<Request<Body>> for TooLarge<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S::Future: Future<Output = Answer> + Send,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Map<S::Future, MapAnswer>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let max_bytes = self.max_bytes;
        self.inner
            .call(request)
            .map(Box::new(move |answer: Answer| answer.map(|answer| replace_error(answer, max_bytes))))
    }
}

fn replace_error(answer: Response<Body>, max_bytes: usize) -> Response<Body> {
    // An answer that the transport refused has only a status. An error from a handler always has details as
    // well.
    let refused = answer.headers().get("grpc-status").is_some_and(|status| {
        status.as_bytes() == (Code::OutOfRange as i32).to_string().as_bytes()
            && !answer.headers().contains_key("grpc-status-details-bin")
    });
    if refused { too_large(max_bytes).into_http() } else { answer }
}

/// The error for a message of more than `max_bytes`.
pub fn too_large(max_bytes: usize) -> Status {
    ApiError::new(
        ErrorCode::MessageTooLarge,
        format!("a request has at most {max_bytes} bytes; send less at once"),
    )
    .to_status()
}
