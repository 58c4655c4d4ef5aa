//! Serves one method of a service here instead of in the generated server. This is for streams whose messages
//! must not be copied, or whose incomplete requests are counted.
//!
//! It also keeps the memory charge of a unary answer until the answer is sent.

use super::zero_copy_body;
use bytes::Bytes;
use futures_util::Stream;
use futures_util::future::{Either, FutureExt, Map, Ready, ready};
use http::{HeaderValue, Request, Response};
use std::convert::Infallible;
use std::future::Future;
use std::sync::Arc;
use std::task::{Context, Poll};
use thalweg_cluster_logs::peers::map_frames::map_frames;
use thalweg_proto::codec::Codec as ProtoCodec;
use thalweg_runtime::byte_budget::Charge;
use tonic::Status;
use tonic::body::Body;
use tonic::codec::{Codec, EncodeBody, SingleMessageCompressionOverride};
use tonic::codegen::Service;
use tonic::server::NamedService;
use tonic_prost::prost::Message;

/// The function that serves the method.
type Serve = Arc<dyn Fn(Request<Body>) -> Response<Body> + Send + Sync>;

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
    S::Future: Future<Output = Answer>,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<Ready<Answer>, Map<S::Future, fn(Answer) -> Answer>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        // The generated server refuses compressed requests, as for all other methods.
        if request.uri().path() != self.path || !zero_copy_body::is_plain(&request) {
            return Either::Right(self.inner.call(request).map(charged as fn(Answer) -> Answer));
        }
        Either::Left(ready(Ok((self.serve)(request))))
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

/// Keeps the charge of an answer until its bytes are sent.
fn charged(answer: Answer) -> Answer {
    answer.map(|mut answer| match answer.extensions_mut().remove::<Arc<Charge>>() {
        Some(charge) => answer.map(|body| {
            let held = move |bytes| Bytes::from_owner(ChargedBytes { bytes, _charge: Arc::clone(&charge) });
            map_frames(body, move |frame| Ok(frame.map_data(&held)))
        }),
        None => answer,
    })
}

/// One frame of a body, with the charge. The transport drops the body when it has read its end, while most of
/// the data can still wait for the peer's flow-control window. So the data itself must keep the charge.
struct ChargedBytes {
    bytes: Bytes,
    _charge: Arc<Charge>,
}

impl AsRef<[u8]> for ChargedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
