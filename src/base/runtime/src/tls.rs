//! TLS for servers: [`ServerTls`] decides which accepted connections are encrypted and who may open them.
//! [`CertificateSource`] tells when the certificate expires.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
pub use thalweg_tls::Expiry;
use thalweg_tls::Tls;
use tokio::io::AsyncReadExt;

use crate::net::BoxedIo;
use crate::observe::{Family, MetricSource, Samples};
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
    "When the first of the certificates in use and their CAs expires, in seconds since 1970.",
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
    /// Browsers and other clients, over HTTP/1.1 or HTTP/2.
    Web,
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

/// Why the certificate that a client has shown proves nothing. Each request of its connection has it as an extension.
#[derive(Clone, Debug)]
pub struct RefusedCertificate(pub Arc<str>);

/// An accepted connection after the TLS handshake.
pub(crate) struct Opened {
    pub(crate) io: BoxedIo,
    /// Why the peer may not use this port. Its calls are answered with this text.
    pub(crate) refusal: Option<Arc<str>>,
    /// Whether the peer was refused on a port for servers.
    pub(crate) is_no_server: bool,
    /// Who the peer is, if its certificate tells.
    pub(crate) peer: Option<Result<PeerName, RefusedCertificate>>,
}

impl Opened {
    /// A connection that may be used, of an unknown peer.
    pub(crate) fn new(io: BoxedIo) -> Opened {
        Opened { io, refusal: None, is_no_server: false, peer: None }
    }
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

    /// The settings of a port for browsers. It asks nobody for a certificate.
    pub fn web_port(&self) -> PortTls {
        self.port(PortKind::Web)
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
    /// Whether clients may show a certificate to tell who they are.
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
            let refusal = self.server.is_required.then(|| NO_TLS.into());
            return Ok(Opened { refusal, ..Opened::new(Box::new(io)) });
        }
        let only_servers = self.kind == PortKind::Internal && self.server.is_required;
        let accepted = match self.kind {
            PortKind::Metrics => self.server.tls.accept_http(io).await,
            PortKind::Web => self.server.tls.accept_browser(io).await,
            PortKind::Public => self.server.tls.accept_client(io, self.asks_clients).await,
            PortKind::Internal => self.server.tls.accept(io, only_servers).await,
        };
        match accepted {
            Ok(accepted) if only_servers && !accepted.is_server => {
                let why = accepted.refusal.map(|why| format!(": {why}")).unwrap_or_default();
                let refusal = Some(format!("{NOT_A_SERVER}{why}").into());
                Ok(Opened { refusal, is_no_server: true, ..Opened::new(Box::new(accepted.stream)) })
            }
            Ok(accepted) => {
                // Connections between servers outlive their certificates, so that replication is not
                // interrupted.
                let not_after = accepted.not_after.filter(|_| self.kind == PortKind::Public);
                let known = accepted.principal.map(|name| Ok(PeerName { principal: name.into(), not_after }));
                let peer = known.or(accepted.refusal.map(|why| Err(RefusedCertificate(why.into()))));
                Ok(Opened { peer, ..Opened::new(Box::new(accepted.stream)) })
            }
            Err((error, io)) => {
                // If the connection closed at once, the peer could lose the alert that tells the reason.
                linger::close(io).await;
                Err(error)
            }
        }
    }
}

impl MetricSource for ServerTls {
    fn collect(&self, samples: &mut Samples<'_>) {
        samples.count(&PLAINTEXT, &[], self.plaintext.load(Ordering::Relaxed));
    }
}

impl MetricSource for CertificateSource {
    fn collect(&self, samples: &mut Samples<'_>) {
        // Also without new connections, the metrics describe the present files.
        self.0.check_files();
        let since_1970 = |time: SystemTime| time.duration_since(SystemTime::UNIX_EPOCH).ok();
        if let Some(not_after) = self.0.not_after().and_then(since_1970) {
            samples.count(&NOT_AFTER, &[], not_after.as_secs());
        }
    }
}

/// Logs a warning while a certificate ends within 14 days: at once, when that changes, and every hour. Never returns.
pub async fn warn_before_expiry(tls: Tls) {
    const CHECK_INTERVAL: Duration = Duration::from_secs(5);
    const REPEAT_INTERVAL: Duration = Duration::from_secs(3_600);
    let (mut told, mut told_at) = (Vec::new(), Instant::now());
    loop {
        let now = SystemTime::now();
        let ending: Vec<_> =
            tls.expiries().into_iter().filter_map(|one| Some((one.warning(now)?, one.at))).collect();
        let state: Vec<_> = ending.iter().map(|(_, at)| (*at, *at < now)).collect();
        if state != told || told_at.elapsed() >= REPEAT_INTERVAL {
            ending.iter().for_each(|(warning, _)| {
                tracing::warn!("{warning}; replace its files, which needs no restart")
            });
            (told, told_at) = (state, Instant::now());
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
        let files = tls.clone();
        // A panic in the check is printed, and the old certificates stay in use.
        let _ = tokio::task::spawn_blocking(move || files.check_files()).await;
    }
}
