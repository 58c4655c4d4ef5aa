//! TLS for servers: [`ServerTls`] decides which accepted connections are encrypted and who may open them.
//! [`CertificateSource`] tells when the certificate expires.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use thalweg_tls::Tls;
use tokio::io::AsyncReadExt;

use crate::net::BoxedIo;
use crate::observe::{Family, Samples, Source};
use crate::server::linger;
use crate::server::unread::Unread;

/// The first byte of a TLS connection: a record with a handshake message (RFC 8446, 5.1). HTTP/2 begins with
/// the letter P.
const TLS_HANDSHAKE: u8 = 0x16;

const NO_TLS: &str = "this port requires TLS, and the client connected without it";
const NOT_A_SERVER: &str = "this port is for servers, and the client showed no certificate of a server";

static PLAINTEXT: Family = Family::counter(
    "thalweg_tls_plaintext_connections_total",
    "Connections without TLS that were accepted with --tls permissive, or refused with --tls required.",
    &[],
);
static NOT_AFTER: Family = Family::gauge(
    "thalweg_tls_certificate_expiry_timestamp_seconds",
    "When the certificate in use expires, in seconds since 1970.",
    &[],
);

/// The metrics of every server with TLS.
pub static FAMILIES: [&Family; 2] = [&PLAINTEXT, &NOT_AFTER];

/// The TLS settings of a process with servers. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ServerTls {
    tls: Tls,
    is_required: bool,
    plaintext: Arc<AtomicU64>,
}

/// The TLS settings of one port.
#[derive(Clone, Debug)]
pub struct PortTls {
    server: ServerTls,
    kind: PortKind,
    asks_clients: bool,
}

/// Who uses a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PortKind {
    /// Clients, over gRPC.
    Public,
    /// Other servers, over gRPC.
    Internal,
    /// Prometheus, health probes and operators, over HTTP/1.1 or HTTP/2.
    Metrics,
}

/// The metrics of the certificates that a process uses. Add one to the registry, however many ports use them.
#[derive(Debug)]
pub struct CertificateSource(pub Tls);

/// The principal that a client's certificate proves, such as `cert:billing`. Each request of its connection
/// has it as an extension.
#[derive(Clone, Debug)]
pub struct PeerName {
    /// The principal.
    pub principal: Arc<str>,
    /// When the certificate expires, since 1970. The server then ends the connection.
    pub not_after: Option<Duration>,
}

/// An accepted connection after the TLS handshake.
pub(crate) struct Opened {
    pub(crate) io: BoxedIo,
    /// Why the peer may not use this port. Its calls are answered with this text.
    pub(crate) refusal: Option<&'static str>,
    /// Who the peer is, if its certificate tells.
    pub(crate) peer: Option<PeerName>,
}

impl ServerTls {
    /// Accepts only TLS, and only servers with a certificate of the CA on internal ports. Uses TLS to connect
    /// to other servers.
    pub fn required(tls: Tls) -> ServerTls {
        ServerTls { tls, is_required: true, plaintext: Arc::default() }
    }

    /// Accepts connections with and without TLS, and asks nobody for a certificate. Connects to other servers
    /// with TLS if they support it.
    pub fn permissive(tls: Tls) -> ServerTls {
        ServerTls { tls: tls.or_plaintext(), is_required: false, plaintext: Arc::default() }
    }

    /// Whether connections without TLS are refused.
    pub fn is_required(&self) -> bool {
        self.is_required
    }

    /// The certificates for connections to other servers.
    pub fn client(&self) -> Tls {
        self.tls.clone()
    }

    /// The settings of a port for clients.
    pub fn public_port(&self) -> PortTls {
        self.port(PortKind::Public)
    }

    /// The settings of a port for other servers.
    pub fn internal_port(&self) -> PortTls {
        self.port(PortKind::Internal)
    }

    /// The settings of the port for metrics and health checks. It asks nobody for a certificate, and its
    /// connections without TLS are not counted.
    pub fn metrics_port(&self) -> PortTls {
        self.port(PortKind::Metrics)
    }

    fn port(&self, kind: PortKind) -> PortTls {
        PortTls { server: self.clone(), kind, asks_clients: false }
    }
}

impl PortTls {
    /// Whether clients may show a certificate to tell who they are. A certificate of an unknown CA then ends
    /// the connection.
    #[must_use]
    pub fn asking_clients(self, asks_clients: bool) -> PortTls {
        PortTls { asks_clients, ..self }
    }

    /// Does the TLS handshake if the peer begins one.
    pub(crate) async fn accept(&self, mut io: BoxedIo) -> io::Result<Opened> {
        let mut first = [0];
        let len = io.read(&mut first).await?;
        let io = Unread::new(Bytes::copy_from_slice(&first[..len]), io);
        if first[..len] != [TLS_HANDSHAKE] {
            // Health probes of Kubernetes cannot use TLS. They would hide a client that still has to change
            // to TLS.
            if len > 0 && self.kind != PortKind::Metrics {
                self.server.plaintext.fetch_add(1, Ordering::Relaxed);
            }
            let refusal = self.server.is_required.then_some(NO_TLS);
            return Ok(Opened { io: Box::new(io), refusal, peer: None });
        }
        let only_servers = self.kind == PortKind::Internal && self.server.is_required;
        let accepted = match self.kind {
            PortKind::Metrics => self.server.tls.accept_http(io).await,
            PortKind::Public | PortKind::Internal => {
                self.server.tls.accept(io, only_servers || self.asks_clients).await
            }
        };
        match accepted {
            Ok(accepted) => {
                let is_refused = only_servers && !accepted.is_server;
                // Connections between servers outlive their certificates, so that replication is not
                // interrupted.
                let not_after = accepted.not_after.filter(|_| self.kind == PortKind::Public);
                let peer = accepted.principal.map(|name| PeerName { principal: name.into(), not_after });
                let refusal = is_refused.then_some(NOT_A_SERVER);
                Ok(Opened { io: Box::new(accepted.stream), refusal, peer })
            }
            Err((error, io)) => {
                // If the connection closed at once, the peer could lose the alert that tells the reason.
                linger::close(io).await;
                Err(error)
            }
        }
    }
}

impl Source for ServerTls {
    fn collect(&self, samples: &mut Samples<'_>) {
        samples.count(&PLAINTEXT, &[], self.plaintext.load(Ordering::Relaxed));
    }
}

impl Source for CertificateSource {
    fn collect(&self, samples: &mut Samples<'_>) {
        // Also without new connections, the metrics describe the present files.
        self.0.check_files();
        let since_1970 = |time: SystemTime| time.duration_since(SystemTime::UNIX_EPOCH).ok();
        if let Some(not_after) = self.0.not_after().and_then(since_1970) {
            samples.count(&NOT_AFTER, &[], not_after.as_secs());
        }
    }
}
