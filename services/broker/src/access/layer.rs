//! [`Authenticated`]: authenticates a call before its body is read, applies the caller's quota, and ends
//! streams whose caller has lost its rights.

use super::authenticate::AccessControl;
use super::methods::Method;
use super::paced_body::PacedBody;
use super::quota::{Throttle, Use};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Either};
use http::header::AUTHORIZATION;
use http::{HeaderMap, Request, Response};
use http_body::{Body as HttpBody, Frame, SizeHint};
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use thalweg_proto::ApiError;
use thalweg_runtime::server::OpenHandshake;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::server::NamedService;

/// Adds an [`Access`] to each request, if access is checked.
#[derive(Debug, Clone)]
pub struct Authenticated<S> {
    inner: S,
    control: Option<Arc<AccessControl>>,
}

impl<S> Authenticated<S> {
    /// Checks the callers of `inner` if `control` is set and turned on.
    pub fn new(inner: S, control: Option<&Arc<AccessControl>>) -> Authenticated<S> {
        Authenticated { inner, control: control.filter(|control| control.is_on()).map(Arc::clone) }
    }
}

impl<S: NamedService> NamedService for Authenticated<S> {
    const NAME: &'static str = S::NAME;
}

type Answer = Result<Response<Body>, Infallible>;

impl<S> Service<Request<Body>> for Authenticated<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<S::Future, BoxFuture<'static, Answer>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let Some(control) = &self.control else {
            return Either::Left(self.inner.call(request));
        };
        let (control, mut inner) = (Arc::clone(control), self.inner.clone());
        Either::Right(Box::pin(async move {
            let access =
                match control.authenticate(request.uri(), request.headers(), request.extensions()).await {
                    Ok(access) => access,
                    Err(error) => return Ok(error.to_status().into_http()),
                };
            if let Some(handshake) = request.extensions().get::<OpenHandshake>() {
                handshake.end();
            }
            let throttle = access.principal().map(|principal| Throttle::new(&control, principal));
            let method = Method::of(request.uri().path());
            if let Some(throttle) = &throttle
                && let Err(error) = throttle.begin_call(method, request.extensions().get()).await
            {
                return Ok(error.to_status().into_http());
            }
            if method.is_stream() {
                access.note_stream();
            }
            // Nothing behind this point can log or forward the credential.
            request.headers_mut().remove(AUTHORIZATION);
            request.extensions_mut().insert(access.clone());
            let request = request.map(|body| {
                let body = PacedBody::new(body, throttle.clone(), Use::BytesIn);
                Body::new(body.waiting(method == Method::Upload))
            });
            let answer = inner.call(request).await?;
            Ok(answer.map(|body| {
                let body = PacedBody::new(body, throttle, Use::BytesOut).waiting(method == Method::Download);
                if !method.is_stream() {
                    return Body::new(body);
                }
                Body::new(RevocableBody { body: Some(body), lost: access.lost().boxed() })
            }))
        }))
    }
}

/// The body of an answer. It ends with an error when the caller loses its rights.
struct RevocableBody {
    /// `None` after the end.
    body: Option<PacedBody>,
    lost: BoxFuture<'static, ApiError>,
}

impl HttpBody for RevocableBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        let Some(body) = &mut this.body else { return Poll::Ready(None) };
        if let Poll::Ready(error) = this.lost.poll_unpin(context) {
            // Dropping the body ends the handler.
            this.body = None;
            let mut trailers = HeaderMap::new();
            error.to_status().add_header(&mut trailers)?;
            return Poll::Ready(Some(Ok(Frame::trailers(trailers))));
        }
        Pin::new(body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(HttpBody::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or(SizeHint::with_exact(0), HttpBody::size_hint)
    }
}
