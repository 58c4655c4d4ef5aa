//! [`HeaderLimit`]: refuses calls whose headers are too large.
//!
//! HTTP/2 has such a limit too, but answers with an HTTP code that gRPC clients do not know. So HTTP/2 allows
//! [twice the size](HTTP2_FACTOR), and up to there the client learns what is wrong.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::net::IpAddr;
use std::task::{Context, Poll};

use futures_util::future::Either;
use http::{Request, Response};
use tonic::Status;
use tonic::body::Body;
use tower::{Layer, Service};

use super::status_response;
use crate::metrics::CallMetrics;
use crate::server::refusals::Limit;

/// How much larger than this limit the limit of HTTP/2 is.
pub(crate) const HTTP2_FACTOR: u32 = 2;
/// What HTTP/2 counts for each field besides its name and value (RFC 9113, 10.5.1).
const FIELD_OVERHEAD: usize = 32;

/// Adds [`HeaderLimit`] to a service. Each connection has its own layer, because the log names its address.
#[derive(Clone, Debug)]
pub(crate) struct HeaderLimitLayer {
    /// The most bytes.
    pub(crate) max: u32,
    /// Counts the refused calls.
    pub(crate) metrics: CallMetrics,
    /// The remote address of the connection.
    pub(crate) address: Option<IpAddr>,
}

impl<S> Layer<S> for HeaderLimitLayer {
    type Service = HeaderLimit<S>;

    fn layer(&self, inner: S) -> HeaderLimit<S> {
        HeaderLimit { inner, limit: self.clone() }
    }
}

/// Answers a call with RESOURCE_EXHAUSTED if its headers are too large. Its body is not read.
#[derive(Clone, Debug)]
pub(crate) struct HeaderLimit<S> {
    inner: S,
    limit: HeaderLimitLayer,
}

// === impl HeaderLimit ===

impl<S> Service<Request<Body>> for HeaderLimit<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<Ready<Result<Response<Body>, Infallible>>, S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let (size, max) = (size(&request), self.limit.max);
        if size <= max as usize {
            return Either::Right(self.inner.call(request));
        }
        self.limit.metrics.refusals().refused(Limit::Headers, self.limit.address);
        let message =
            format!("the headers have {size} bytes, and this server accepts {max} (--max-header-size)");
        Either::Left(ready(Ok(status_response(Status::resource_exhausted(message)))))
    }
}

/// The size of a request's headers as HTTP/2 counts it: the names and values of all fields, and 32 bytes for
/// each.
fn size<B>(request: &Request<B>) -> usize {
    let uri = request.uri();
    let pseudo = [
        (":method", Some(request.method().as_str())),
        (":scheme", uri.scheme_str()),
        (":authority", uri.authority().map(http::uri::Authority::as_str)),
        (":path", uri.path_and_query().map(http::uri::PathAndQuery::as_str)),
    ];
    let pseudo = pseudo.into_iter().filter_map(|(name, value)| Some((name.len(), value?.len())));
    let fields = request.headers().iter().map(|(name, value)| (name.as_str().len(), value.len()));
    pseudo.chain(fields).map(|(name, value)| name + value + FIELD_OVERHEAD).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_is_that_of_http2() {
        let request = Request::post("http://h:1/a.B/C").header("x", "12345").body(()).unwrap();
        let lengths = [":methodPOST", ":schemehttp", ":authorityh:1", ":path/a.B/C", "x12345"].map(str::len);
        assert_eq!(size(&request), lengths.iter().sum::<usize>() + 5 * 32);
    }
}
