//! [`OpsPort`], the operations port: `/metrics` for Prometheus, gRPC health for probes, and the log filter.
//! It is for people and probes inside the cluster. The port has no authentication, so do not expose it.

use super::registry::Registry;
use super::text;
use crate::layers::status_response;
use crate::net::Connection;
use crate::telemetry::LogHandle;
use crate::tls::{Opened, PortTls};
use crate::{Incoming, Shutdown};
use bytes::Bytes;
use futures_util::StreamExt;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;
use tonic_health::ServingStatus;
use tonic_health::pb::health_server::HealthServer;
use tonic_health::server::{HealthReporter, HealthService};
use tower::{ServiceExt, service_fn};

/// The largest number of connections. More connections wait.
const MAX_CONNECTIONS: usize = 64;
/// The longest life of a connection. Probes and scrapers reconnect by themselves.
const MAX_CONNECTION_AGE: Duration = Duration::from_secs(300);
/// Time limit for the TLS handshake, and for the headers of a request.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest log filter, in bytes.
const MAX_FILTER_BYTES: usize = 4096;
/// How the paths of health checks begin.
const HEALTH_PATH: &str = "/grpc.health.v1.Health/";
/// The pause after a failed accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(500);

/// Why the port cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpsError {
    /// The process cannot listen on the address.
    #[error(transparent)]
    Bind(#[from] crate::net::BindError),
}

/// The health service's name for liveness probes. It is SERVING from the opening of the port until the
/// process ends, even while the process waits for something.
pub const LIVE: &str = "thalweg.live";

/// The open operations port. Sets the health that the port reports. Cheap to clone.
#[derive(Clone, Debug)]
pub struct OpsPort {
    address: SocketAddr,
    health: HealthReporter,
}

/// Who may change the log filter. A filter such as `trace` fills the disk, and slows the process down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFilterAccess {
    /// Everyone who reaches the port.
    Everyone,
    /// Only programs on this machine.
    ThisMachine,
}

impl LogFilterAccess {
    fn allows(self, remote: Option<SocketAddr>) -> bool {
        self == LogFilterAccess::Everyone
            || remote.is_none_or(|remote| remote.ip().to_canonical().is_loopback())
    }
}

struct Ops {
    registry: Registry,
    log: LogHandle,
    filter_access: LogFilterAccess,
    health: HealthServer<HealthService>,
}

impl OpsPort {
    /// Listens on `address` and serves until the shutdown. Health is NOT_SERVING until
    /// [`set_ready`](OpsPort::set_ready). Without `tls`, connections are not encrypted.
    pub fn open(
        address: SocketAddr,
        tls: Option<PortTls>,
        registry: Registry,
        (log, filter_access): (LogHandle, LogFilterAccess),
        shutdown: Shutdown,
    ) -> Result<OpsPort, OpsError> {
        let listener = crate::bind(address)?;
        let address = listener.local_addr().unwrap_or(address);
        let health = HealthReporter::new();
        let service = HealthServer::new(HealthService::from_health_reporter(health.clone()));
        let ops = Arc::new(Ops { registry, log, filter_access, health: service });
        let reporter = health.clone();
        tokio::spawn(async move {
            reporter.set_service_status("", ServingStatus::NotServing).await;
            reporter.set_service_status(LIVE, ServingStatus::Serving).await;
            serve(ops, Incoming::from_listener(listener, true).with_tls(tls), shutdown).await;
        });
        tracing::info!(%address, "metrics and health");
        Ok(OpsPort { address, health })
    }

    /// The address on which the port listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sets whether the process is ready, for readiness probes. This applies to the name `""` and to each of
    /// `names`.
    pub async fn set_ready(&self, ready: bool, names: &[&str]) {
        for name in std::iter::once(&"").chain(names) {
            self.set_serving(ready, name).await;
        }
    }

    /// Sets what the health service reports for one name.
    pub async fn set_serving(&self, serves: bool, name: &str) {
        let status = if serves { ServingStatus::Serving } else { ServingStatus::NotServing };
        self.health.set_service_status(name, status).await;
    }
}

async fn serve(ops: Arc<Ops>, mut incoming: Incoming, shutdown: Shutdown) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let tls = incoming.tls.take().map(Arc::new);
    loop {
        let permit = Arc::clone(&permits).acquire_owned().await.expect("the semaphore is never closed");
        let accepted = tokio::select! {
            accepted = incoming.next() => accepted,
            () = shutdown.triggered() => return,
        };
        match accepted {
            None => return,
            Some(Ok(connection)) => {
                let (ops, tls, shutdown) = (Arc::clone(&ops), tls.clone(), shutdown.clone());
                tokio::spawn(async move {
                    let ended = timeout(MAX_CONNECTION_AGE, connection_of(ops, tls, connection));
                    tokio::select! {
                        _ = ended => {}
                        () = shutdown.triggered() => {}
                    }
                    drop(permit);
                });
            }
            Some(Err(error)) => {
                tracing::debug!(%error, "a connection to the operations port was not accepted");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn connection_of(ops: Arc<Ops>, tls: Option<Arc<PortTls>>, connection: Connection) {
    let opened = match &tls {
        Some(tls) => timeout(HEADER_TIMEOUT, tls.accept(connection.io)).await,
        None => Ok(Ok(Opened::new(connection.io))),
    };
    let (io, refusal) = match opened {
        Ok(Ok(Opened { io, refusal, .. })) => (io, refusal),
        Ok(Err(error)) => return tracing::debug!(%error, "a TLS handshake on the operations port failed"),
        Err(_) => return tracing::debug!("a TLS handshake on the operations port took too long"),
    };
    let remote = connection.remote;
    let answer = service_fn(move |request: Request<hyper::body::Incoming>| {
        let (ops, refusal) = (Arc::clone(&ops), refusal.clone());
        async move {
            Ok::<_, Infallible>(match refusal {
                Some(reason) => refuse(&request, &reason),
                None => ops.answer(request, remote).await,
            })
        }
    });
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
    builder.http2().timer(TokioTimer::new());
    let served = builder.serve_connection(TokioIo::new(io), TowerToHyperService::new(answer));
    if let Err(error) = served.await {
        tracing::debug!(%error, "a connection to the operations port broke");
    }
}

impl Ops {
    async fn answer(
        &self,
        request: Request<hyper::body::Incoming>,
        remote: Option<SocketAddr>,
    ) -> Response<Body> {
        let path = request.uri().path();
        if path.starts_with(HEALTH_PATH) {
            let answered = self.health.clone().oneshot(request.map(Body::new)).await;
            return answered.unwrap_or_else(|never| match never {});
        }
        match (request.method(), path) {
            (&Method::GET | &Method::HEAD, "/metrics") => {
                response(StatusCode::OK, text::CONTENT_TYPE, text::render(&self.registry.gather()))
            }
            (&Method::GET, "/log-filter") => text_response(StatusCode::OK, self.log.filter()),
            (&Method::PUT, "/log-filter") if !self.filter_access.allows(remote) => text_response(
                StatusCode::FORBIDDEN,
                "this server is secured: only programs on its machine may change the log filter".to_owned(),
            ),
            (&Method::PUT, "/log-filter") => self.set_filter(request.into_body()).await,
            _ => text_response(
                StatusCode::NOT_FOUND,
                "here are /metrics, /log-filter and grpc.health.v1.Health".to_owned(),
            ),
        }
    }

    async fn set_filter(&self, body: hyper::body::Incoming) -> Response<Body> {
        let body =
            Limited::new(body, MAX_FILTER_BYTES).collect().await.map(http_body_util::Collected::to_bytes);
        let filter = body.ok().and_then(|bytes| String::from_utf8(bytes.to_vec()).ok());
        let Some(filter) = filter else {
            let message = format!("a log filter is text of at most {MAX_FILTER_BYTES} bytes");
            return text_response(StatusCode::BAD_REQUEST, message);
        };
        match self.log.set_filter(filter.trim()) {
            Ok(()) => text_response(StatusCode::OK, self.log.filter()),
            Err(error) => text_response(StatusCode::BAD_REQUEST, error.to_string()),
        }
    }
}

/// Answers a request of a client that may not use the port, in the protocol of the request.
fn refuse(request: &Request<hyper::body::Incoming>, reason: &str) -> Response<Body> {
    if request.uri().path().starts_with(HEALTH_PATH) {
        return status_response(Status::failed_precondition(reason));
    }
    text_response(StatusCode::BAD_REQUEST, reason.to_owned())
}

fn text_response(code: StatusCode, text: String) -> Response<Body> {
    response(code, "text/plain; charset=utf-8", text + "\n")
}

fn response(code: StatusCode, kind: &'static str, text: String) -> Response<Body> {
    let body = Full::new(Bytes::from(text)).map_err(|never: Infallible| match never {});
    let mut response = Response::new(Body::new(body));
    *response.status_mut() = code;
    response.headers_mut().insert(header::CONTENT_TYPE, header::HeaderValue::from_static(kind));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Bug s03: anyone who reached the port could set the log level.
    #[test]
    fn s03_only_this_machine_changes_the_log_filter() {
        let remote = |address: &str| Some(address.parse().unwrap());
        for here in ["127.0.0.1:1", "[::1]:1", "[::ffff:127.0.0.1]:1"] {
            assert!(LogFilterAccess::ThisMachine.allows(remote(here)), "{here}");
        }
        assert!(!LogFilterAccess::ThisMachine.allows(remote("10.0.0.1:1")));
        assert!(LogFilterAccess::Everyone.allows(remote("10.0.0.1:1")));
    }
}
