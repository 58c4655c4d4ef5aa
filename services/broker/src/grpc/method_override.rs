//! Serves one method of a service here instead of in the generated server. This is for streams whose messages
//! must not be copied, or whose incomplete requests are counted.

use super::zero_copy_body;
use futures_util::Stream;
use futures_util::future::{BoxFuture, Either, FutureExt, ready};
use http::{HeaderValue, Request, Response};
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use thalweg_proto::codec::Codec as ProtoCodec;
use tonic::Status;
use tonic::body::Body;
use tonic::codec::{Codec, EncodeBody, SingleMessageCompressionOverride};
use tonic::codegen::Service;
use tonic::server::NamedService;
use tonic_prost::prost::Message;

/// The function that serves the method.
type Serve = Arc<dyn Fn(Request<Body>) -> BoxFuture<'static, Response<Body>> + Send + Sync>;

/// Serves one method itself and passes all other calls to the generated server.
#[derive(Clone)]
pub struct MethodOverride<S> {
    inner: S,
    path: &'static str,
    serve: Serve,
}

impl<S> MethodOverride<S> {
    /// Passes calls of `path` to `serve`, and all others to `inner`.
    pub fn new(
        inner: S,
        path: &'static str,
        serve: impl Fn(Request<Body>) -> Response<Body> + Send + Sync + 'static,
    ) -> MethodOverride<S> {
        MethodOverride::with_async(inner, path, move |request| ready(serve(request)).boxed())
    }

    /// Like [`new`](Self::new), for a method that must wait before it has the head of its response.
    pub fn with_async(
        inner: S,
        path: &'static str,
        serve: impl Fn(Request<Body>) -> BoxFuture<'static, Response<Body>> + Send + Sync + 'static,
    ) -> MethodOverride<S> {
        MethodOverride { inner, path, serve: Arc::new(serve) }
    }
}

impl<S: NamedService> NamedService for MethodOverride<S> {
    const NAME: &'static str = S::NAME;
}

type Answer = Result<Response<Body>, Infallible>;

impl<S> Service<Request<Body>> for MethodOverride<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<BoxFuture<'static, Answer>, S::Future>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        // The generated server refuses compressed requests, as for all other methods.
        if request.uri().path() != self.path || !zero_copy_body::is_plain(&request) {
            return Either::Right(self.inner.call(request));
        }
        Either::Left((self.serve)(request).map(Ok).boxed())
    }
}

/// Builds a response from these messages. They are encoded as the generated server would encode them.
pub fn respond<M>(answers: impl Stream<Item = Result<M, Status>> + Send + 'static) -> Response<Body>
where
    M: Message + Default + 'static,
{
    let encoder = ProtoCodec::<M, M>::default().encoder();
    let compression = SingleMessageCompressionOverride::default();
    let mut response =
        Response::new(Body::new(EncodeBody::new_server(encoder, answers, None, compression, None)));
    let grpc = HeaderValue::from_static("application/grpc");
    response.headers_mut().insert(http::header::CONTENT_TYPE, grpc);
    response
}
