//! A port for browsers and other HTTP clients, in front of the services of a gRPC server.

use std::convert::Infallible;
use std::fmt::Debug;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::{Request, Response, StatusCode};
use tonic::body::Body;
use tower::service_fn;
use tower::util::BoxCloneService;

/// The gRPC services of one connection, with their limits, deadlines and metrics.
pub type Calls = BoxCloneService<Request<Body>, Response<Body>, Infallible>;

/// Answers the requests of a port that speaks HTTP/1.1 and HTTP/2.
pub trait WebFront: Debug + Send + Sync + 'static {
    /// Answers one request. A call that it makes needs the request's extensions, which describe the connection.
    fn answer(self: Arc<Self>, request: Request<Body>, calls: Calls) -> BoxFuture<'static, Response<Body>>;
}

/// The service of a connection to such a port. With a `refusal`, each request gets that text.
pub(super) fn service(front: Arc<dyn WebFront>, calls: Calls, refusal: Option<Arc<str>>) -> Calls {
    BoxCloneService::new(service_fn(move |request| {
        let answer = match &refusal {
            None => Arc::clone(&front).answer(request, calls.clone()),
            Some(reason) => {
                let mut response = Response::new(Body::new(format!("{reason}; use https\n")));
                *response.status_mut() = StatusCode::BAD_REQUEST;
                std::future::ready(response).boxed()
            }
        };
        answer.map(Ok)
    }))
}
