//! A server for another protocol than gRPC. It has the same limits on connections, and the same TLS.

use super::accept::{Gate, accept};
use super::addresses::{Addresses, OpenHandshake};
use super::config::ServerConfig;
use super::log_limit::LogLimit;
use super::refusals::Refusals;
use crate::Shutdown;
use crate::net::{BoxedIo, Connection, Incoming};
use crate::tls::{Opened, PeerName, RefusedCertificate};
use http::{Request, Response};
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;
use tonic::body::Body;
use tower::Service;

/// A connection that the limits allow, after TLS has begun.
pub struct Accepted {
    /// The bytes in both directions.
    pub io: BoxedIo,
    /// The peer's address, if it is known.
    pub remote: Option<SocketAddr>,
    /// Who the peer is, if it has shown a certificate.
    pub peer: Option<Result<PeerName, RefusedCertificate>>,
    /// The connection counts as half open until this is ended.
    pub handshake: OpenHandshake,
}

impl std::fmt::Debug for Accepted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Accepted").field("remote", &self.remote).finish_non_exhaustive()
    }
}

/// Runs `serve` in a task for each connection until `shutdown`, and then waits for these tasks. They must end
/// soon after `shutdown`. `refusals` counts the connections that a limit refuses.
pub async fn serve_connections<F: Future<Output = ()> + Send>(
    incoming: Incoming,
    config: &ServerConfig,
    refusals: &Refusals,
    shutdown: &Shutdown,
    serve: impl Fn(Accepted) -> F + Clone + Send + 'static,
) {
    let addresses = Addresses::new(config);
    let connections = TaskTracker::new();
    let gate = Gate { max_connections: config.max_connections, addresses: &addresses, refusals };
    let (handshake_timeout, warnings) = (config.handshake_timeout, Arc::new(LogLimit::default()));
    accept(incoming, gate, &connections, shutdown, move |tls, Connection { io, remote, .. }, admitted, _| {
        let (serve, admitted, warnings) = (serve.clone(), Arc::new(admitted), Arc::clone(&warnings));
        async move {
            let opened = match tls {
                Some(tls) => {
                    timeout(handshake_timeout, tls.accept(io)).await.unwrap_or_else(|late| Err(late.into()))
                }
                None => Ok(Opened::new(io)),
            };
            match opened {
                Ok(Opened { io, refusal: None, peer, .. }) => {
                    let serving =
                        serve(Accepted { io, remote, peer, handshake: OpenHandshake::of(&admitted) });
                    serving.await;
                }
                // The protocol has no answer that could tell the client.
                Ok(Opened { refusal: Some(why), .. }) if warnings.is_due() => {
                    tracing::warn!(?remote, %why, "connection refused")
                }
                Ok(Opened { refusal: Some(why), .. }) => tracing::debug!(?remote, %why, "connection refused"),
                Err(error) => tracing::debug!(?remote, %error, "connection refused"),
            }
        }
    })
    .await;
    connections.close();
    connections.wait().await;
}

/// Serves one gRPC service on a connection that has begun with another protocol, until the peer closes it.
pub async fn continue_with_grpc<S>(io: BoxedIo, config: &ServerConfig, service: S)
where
    S: Service<Request<hyper::body::Incoming>, Response = Response<Body>, Error = Infallible> + Clone,
    S: Send + 'static,
    S::Future: Send,
{
    /// The most calls at a time.
    const MAX_CALLS: u32 = 8;
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        .max_concurrent_streams(MAX_CALLS)
        .max_header_list_size(config.max_header_list_size)
        .keep_alive_interval(config.keepalive_interval)
        .keep_alive_timeout(config.keepalive_timeout);
    if let Err(error) = builder.serve_connection(TokioIo::new(io), TowerToHyperService::new(service)).await {
        tracing::debug!(%error, "a connection ends");
    }
}
