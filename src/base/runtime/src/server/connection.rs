//! Serves one connection from start to end.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt, TryFutureExt};
use http::{Request, Response, Version};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tonic::body::Body;
use tonic::transport::server::TcpConnectInfo;
use tower::limit::ConcurrencyLimitLayer;
use tower::util::{BoxCloneService, Either, option_layer};
use tower::{BoxError, Layer, Service};

use super::addresses::{Addresses, Admitted};
use super::preface::read_preface;
use super::unsent::{CountedBody, ResponseLimit, Unsent};
use super::windows::{Granted, Windows};
use super::{Routes, ServerConfig, WebFront, linger, web};
use crate::Shutdown;
use crate::coalesce_writes::WriteCoalescer;
use crate::layers::deadline::DeadlineLayer;
use crate::layers::headers::{HTTP2_FACTOR, HeaderLimitLayer};
use crate::layers::panic::CatchPanicLayer;
use crate::layers::stall::StallGuard;
use crate::layers::trace::TraceLayer;
use crate::net::Connection;
use crate::tls::{Opened, PeerName, PortTls, RefusedCertificate};

/// What all connections of a server share.
pub(super) struct Shared {
    pub(super) config: ServerConfig,
    pub(super) routes: Routes,
    /// Gets all requests in place of the routes.
    pub(super) web: Option<Arc<dyn WebFront>>,
    pub(super) response_limit: Option<Arc<ResponseLimit>>,
    pub(super) trace: TraceLayer,
    pub(super) deadline: DeadlineLayer,
    pub(super) stall: StallGuard,
    pub(super) windows: Arc<Windows>,
    pub(super) addresses: Arc<Addresses>,
    /// Asks connections to end after their calls.
    pub(super) drain: Shutdown,
    /// Closes connections at once, even with running calls.
    pub(super) cut: Shutdown,
}

/// The connection of a request, which has it as an extension. Requests of one connection share the value, and
/// it is dropped soon after the connection has ended.
#[derive(Clone, Debug, Default)]
pub struct RequestConnection(pub Arc<()>);

/// How long a connection stays open whose client did not show the right certificate. It only gets an error.
const REFUSED_AGE: Duration = Duration::from_secs(1);

/// An event that ends a connection.
enum Event {
    Drain,
    Aged,
    Cut(&'static str),
}

/// Serves `connection` until one side ends it. `admitted` counts it for its address. `number` distinguishes
/// the connections of a server.
pub(super) async fn serve(
    shared: Arc<Shared>,
    tls: Option<Arc<PortTls>>,
    connection: Connection,
    admitted: Admitted,
    number: u64,
) {
    let Connection { io, local, remote } = connection;
    let _open = shared.trace.metrics().connection();
    // `FuturesUnordered` polls a future only after its own wake-up. So a busy connection does not poll these
    // futures each time.
    let events = FuturesUnordered::<BoxFuture<'_, Event>>::new();
    events.push(Box::pin(async {
        shared.cut.triggered().await;
        Event::Cut("the drain deadline has passed")
    }));

    let open = async {
        let Opened { io, refusal, is_no_server, peer } = match &tls {
            Some(tls) => tls.accept(io).await?,
            None => Opened::new(io),
        };
        if let Some(why) = refusal.as_ref().filter(|_| is_no_server) {
            shared.trace.metrics().refusals().no_server(remote.map(|remote| remote.ip()), why);
        }
        Ok::<_, io::Error>(
            read_preface(io, remote, shared.web.is_some()).await?.map(|io| (io, refusal, peer)),
        )
    };
    let opened = tokio::select! {
        opened = timeout(shared.config.handshake_timeout, open) => opened,
        // A connection without a preface has no calls to drain.
        () = shared.drain.triggered() => return,
    };
    let ((io, version), refusal, peer) = match opened {
        Ok(Ok(Some(opened))) => opened,
        Ok(Ok(None)) => return,
        Ok(Err(error)) => return tracing::debug!(?remote, %error, "connection refused"),
        Err(_) => return tracing::debug!(?remote, "connection refused: no HTTP/2 preface in time"),
    };

    let admitted = Arc::new(admitted);
    if !shared.config.handshake_needs_credential {
        admitted.end_handshake();
    }

    events.push(Box::pin(async {
        shared.drain.triggered().await;
        Event::Drain
    }));
    if admitted.open_handshake().is_some() {
        // Idle connections must not use up the handshakes of their address.
        let (admitted, timeout) = (Arc::clone(&admitted), shared.config.handshake_timeout);
        events.push(Box::pin(async move {
            sleep(timeout).await;
            match admitted.open_handshake() {
                Some(_) => Event::Drain,
                None => std::future::pending().await,
            }
        }));
    }
    if refusal.is_some() {
        // The client must connect again to use a better certificate.
        events.push(Box::pin(async {
            sleep(REFUSED_AGE).await;
            Event::Aged
        }));
    }
    if let Some(not_after) = peer.as_ref().and_then(|peer| peer.as_ref().ok()?.not_after) {
        // The client must connect again to show its next certificate.
        events.push(Box::pin(async move {
            wall_clock_reaches(not_after).await;
            Event::Aged
        }));
    }
    if let Some(age) = shared.config.max_connection_age {
        events.push(Box::pin(async move {
            sleep(spread(age, number)).await;
            Event::Aged
        }));
    }

    let unsent = shared.response_limit.clone().map(Unsent::new);
    if let Some(unsent) = unsent.clone() {
        events.push(Box::pin(async move {
            unsent.reclaim(remote).await;
            Event::Cut("it does not read its responses")
        }));
    }

    let routes = refusal.clone().map_or_else(|| shared.routes.clone(), Routes::refusing);
    let stack = call_stack(&shared, remote, routes);
    let calls = TowerToHyperService::new(ConnectionService {
        inner: match &shared.web {
            None => Either::Left(stack),
            Some(front) => {
                Either::Right(web::service(Arc::clone(front), BoxCloneService::new(stack), refusal))
            }
        },
        info: TcpConnectInfo { local_addr: local, remote_addr: remote },
        peer,
        admitted: Arc::clone(&admitted),
        connection: RequestConnection::default(),
        stall: shared.stall.clone(),
    });
    let calls = hyper::service::service_fn(move |request: Request<Incoming>| {
        let id = unsent.as_ref().and_then(|unsent| unsent.begin(request.uri().path()));
        let responding = hyper::service::Service::call(&calls, request);
        responding.map_ok(move |response: Response<Body>| response.map(|body| CountedBody::new(body, id)))
    });
    // The granted windows are held until the connection, with its buffers, is dropped.
    let windows = shared.windows.grant(&shared.config);
    let (io, returned) = linger::lend(io);
    let io = TokioIo::new(WriteCoalescer::new(io));
    let ended = if version == Version::HTTP_2 {
        let connection = http2(&shared.config, &windows).serve_connection(io, calls);
        drive(connection, http2::Connection::graceful_shutdown, events, &shared.config).await
    } else {
        let connection = http1(&shared.config).serve_connection(io, calls);
        Box::pin(drive(connection, http1::Connection::graceful_shutdown, events, &shared.config)).await
    };
    match ended {
        // The connection is dropped here, so its IO has been returned.
        Ok(Ok(())) => {
            if let Ok(io) = returned.await {
                tokio::select! {
                    () = linger::close(io) => {}
                    () = shared.cut.triggered() => {}
                }
            }
        }
        // Clients may disconnect in many ways, and none of them is an error of this server.
        Ok(Err(error)) => tracing::debug!(?remote, %error, "connection failed"),
        Err(reason) => tracing::debug!(?remote, reason, "connection cut"),
    }
}

/// Runs a connection until it ends, or until an event cuts it for the returned reason. `drain` lets it end after its
/// calls.
async fn drive<C: Future>(
    connection: C,
    drain: fn(Pin<&mut C>),
    mut events: FuturesUnordered<BoxFuture<'_, Event>>,
    config: &ServerConfig,
) -> Result<C::Output, &'static str> {
    let mut connection = std::pin::pin!(connection);
    loop {
        let event = tokio::select! {
            biased;
            ended = connection.as_mut() => return Ok(ended),
            Some(event) = events.next() => event,
        };
        match event {
            Event::Drain => drain(connection.as_mut()),
            Event::Aged => {
                drain(connection.as_mut());
                let grace = config.max_connection_age_grace;
                events.push(Box::pin(async move {
                    sleep(grace).await;
                    Event::Cut("it is past its age")
                }));
            }
            Event::Cut(reason) => return Err(reason),
        }
    }
}

/// Waits until this time since 1970. It looks at the clock again after each minute, because the clock can
/// jump.
async fn wall_clock_reaches(time: Duration) {
    loop {
        let now = Duration::from_millis(crate::SystemClock.now_millis().max(0).cast_unsigned());
        if now >= time {
            return;
        }
        sleep(time.saturating_sub(now).min(Duration::from_secs(60))).await;
    }
}

fn http1(config: &ServerConfig) -> http1::Builder {
    /// hyper accepts no smaller buffer.
    const MIN_BUFFER: usize = 8 << 10;
    let mut builder = http1::Builder::new();
    // The time limit also ends an idle connection.
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(config.handshake_timeout)
        .max_buf_size(MIN_BUFFER.max(config.max_header_list_size.saturating_mul(HTTP2_FACTOR) as usize));
    builder
}

fn http2(config: &ServerConfig, windows: &Granted) -> http2::Builder<TokioExecutor> {
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        .initial_stream_window_size(windows.stream)
        .initial_connection_window_size(windows.connection)
        .max_frame_size(config.max_frame_size)
        .max_concurrent_streams(config.max_concurrent_streams)
        .max_header_list_size(config.max_header_list_size.saturating_mul(HTTP2_FACTOR))
        .max_pending_accept_reset_streams(config.max_pending_accept_reset_streams)
        .max_local_error_reset_streams(config.max_local_error_reset_streams)
        .keep_alive_interval(config.keepalive_interval)
        .keep_alive_timeout(config.keepalive_timeout);
    builder
}

/// The layers around the routes. Each connection has its own, because each has its own limit of calls.
fn call_stack(
    shared: &Shared,
    remote: Option<SocketAddr>,
    routes: Routes,
) -> impl Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>
+ Clone
+ Send
+ 'static {
    let guarded = CatchPanicLayer.layer(routes);
    let limit = shared.config.concurrency_limit_per_connection.map(ConcurrencyLimitLayer::new);
    let limited = option_layer(limit).layer(guarded);
    let headers = HeaderLimitLayer {
        max: shared.config.max_header_list_size,
        metrics: shared.trace.metrics().clone(),
        address: remote.map(|remote| remote.ip()),
    };
    shared.trace.layer(headers.layer(shared.deadline.layer(limited)))
}

/// Varies `age` by up to 10 %, so that connections that opened together do not close together. The result
/// depends on the connection's number instead of a random value, so that simulations are reproducible.
fn spread(age: Duration, number: u64) -> Duration {
    // Fibonacci hashing gives consecutive numbers very different values.
    let hash = number.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32;
    let permille = 900 + u32::try_from(hash % 201).expect("201 is small");
    age / 1_000 * permille
}

/// Adapts HTTP requests to gRPC: adds the connection's addresses and the client's name, and converts the body
/// type.
#[derive(Clone)]
struct ConnectionService<S> {
    inner: S,
    info: TcpConnectInfo,
    peer: Option<Result<PeerName, RefusedCertificate>>,
    admitted: Arc<Admitted>,
    connection: RequestConnection,
    stall: StallGuard,
}

// === impl ConnectionService ===

impl<S, B> Service<Request<B>> for ConnectionService<S>
where
    S: Service<Request<Body>>,
    B: http_body::Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<BoxError>,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<B>) -> S::Future {
        let (head, body) = request.into_parts();
        // tonic takes CANCELLED for a normal end. A handler would then act on a half-close that the client has
        // never sent, or on a part of a body.
        let body =
            body.map_err(|error| Status::aborted(format!("the request was cut off: {}", error.into())));
        let body = Body::new(self.stall.guard(head.uri.path(), body));
        let mut request = Request::from_parts(head, body);
        request.extensions_mut().insert(self.info.clone());
        request.extensions_mut().insert(self.connection.clone());
        match self.peer.clone() {
            Some(Ok(name)) => drop(request.extensions_mut().insert(name)),
            Some(Err(refused)) => drop(request.extensions_mut().insert(refused)),
            None => {}
        }
        if let Some(handshake) = self.admitted.open_handshake() {
            request.extensions_mut().insert(handshake);
        }
        self.inner.call(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_ages_vary_around_the_setting() {
        let age = Duration::from_secs(1_000);
        let ages: Vec<_> = (0..1_000).map(|number| spread(age, number).as_secs()).collect();
        assert!(ages.iter().all(|age| (900..=1_100).contains(age)));
        assert!(ages.iter().any(|age| *age < 950) && ages.iter().any(|age| *age > 1_050));
        assert_eq!(spread(age, 7), spread(age, 7));
    }
}
