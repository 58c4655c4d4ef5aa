//! [`Authenticated`]: authenticates a call before its body is read, applies the caller's quota, and ends
//! streams whose caller has lost its rights. It first refuses a call that is meant for another cluster.

use super::methods::method_of;
use super::paced_body::PacedBody;
use crate::access::{Access, AccessControl, ClientAccess, Method, Shown, Use};
use crate::operations::measure::Measurement;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Either};
use http::header::AUTHORIZATION;
use http::{Extensions, HeaderMap, Request, Response};
use http_body::{Body as HttpBody, Frame, SizeHint};
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use thalweg_http::Admission;
use thalweg_proto::ApiError;
use thalweg_proto::error::{CLUSTER_ID_HEADER, OTHER_CLUSTER_TRAILER};
use thalweg_runtime::server::OpenHandshake;
use thalweg_runtime::tls::{PeerName, RefusedCertificate};
use thalweg_types::access::bearer_token;
use thalweg_types::{ClusterId, ErrorCode};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::metadata::MetadataValue;
use tonic::server::NamedService;

/// Adds an [`Access`] to each request, if access is checked.
#[derive(Debug, Clone)]
pub struct Authenticated<S> {
    inner: S,
    control: Option<Arc<AccessControl>>,
    cluster: Option<ClusterId>,
}

impl<S> Authenticated<S> {
    /// Checks the callers of `inner` if `control` is set and turned on. With `cluster`, refuses calls that name
    /// another cluster.
    pub fn new(
        inner: S,
        control: Option<&Arc<AccessControl>>,
        cluster: Option<&ClusterId>,
    ) -> Authenticated<S> {
        let control = control.filter(|control| control.is_on()).map(Arc::clone);
        Authenticated { inner, control, cluster: cluster.cloned() }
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
        if let (Some(own), Some(named)) = (&self.cluster, request.headers().get(CLUSTER_ID_HEADER))
            && named.as_bytes() != own.0.as_bytes()
        {
            let refusal: Answer = Ok(other_cluster().into_http());
            return Either::Right(Box::pin(std::future::ready(refusal)));
        }
        let Some(control) = &self.control else {
            return Either::Left(self.inner.call(request));
        };
        let (control, mut inner) = (Arc::clone(control), self.inner.clone());
        Either::Right(Box::pin(async move {
            let (shown, address) =
                (shown(request.headers(), request.extensions()), super::address(request.extensions()));
            let access = match control.authenticate(shown, address, request.uri().path()).await {
                Ok(access) => access,
                Err(error) => return Ok(error.to_status().into_http()),
            };
            if let Some(measurement) = request.extensions().get::<Arc<Measurement>>() {
                measurement.identify(&access);
            }
            if let Some(handshake) = request.extensions().get::<OpenHandshake>() {
                handshake.end();
            }
            let (method, throttle) = (method_of(request.uri().path()), access.throttle());
            if let Err(error) = admit(&access, method, request.extensions()).await {
                return Ok(error.to_status().into_http());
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

/// The refusal of a call that names another cluster.
fn other_cluster() -> Status {
    let message = format!("this broker belongs to another cluster than the header {CLUSTER_ID_HEADER} names");
    let mut status = ApiError::new(ErrorCode::InconsistentClusterId, message).to_status();
    status.metadata_mut().insert(OTHER_CLUSTER_TRAILER, MetadataValue::from_static("true"));
    status
}

/// Waits until the caller's quota lets a call begin. Of the calls of one HTTP request, only the first one with
/// data waits for the quotas of bytes. The bytes of all of them count.
async fn admit(access: &Access, method: Method, extensions: &Extensions) -> Result<(), ApiError> {
    let admission = extensions.get::<Admission>();
    let waits_for_bytes = !method.byte_quotas().is_empty();
    if waits_for_bytes && admission.is_some_and(Admission::is_granted) {
        return access.begin_call(Method::Small, extensions.get()).await;
    }
    access.begin_call(method, extensions.get()).await?;
    // A download pauses for the bytes of the calls that decode its records, too.
    if let Some(admission) = admission
        && (waits_for_bytes || method == Method::Download)
    {
        admission.grant();
    }
    Ok(())
}

/// What a request shows as its credential. A certificate counts only without a token.
fn shown<'a>(headers: &'a HeaderMap, extensions: &'a Extensions) -> Shown<'a> {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    match (values.next(), values.next()) {
        (Some(_), Some(_)) => Shown::Nothing("the call has more than one authorization header"),
        (Some(value), None) => bearer_token(value.as_bytes())
            .map_or(Shown::Nothing("the authorization header is not \"Bearer TOKEN\""), Shown::Token),
        (None, _) => match (extensions.get::<RefusedCertificate>(), extensions.get::<PeerName>()) {
            (Some(RefusedCertificate(why)), _) => Shown::Nothing(why),
            (None, Some(peer)) => Shown::Certificate(peer),
            (None, None) => Shown::Nothing(
                "this cluster needs a credential: send the header \"authorization: Bearer TOKEN\"",
            ),
        },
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
