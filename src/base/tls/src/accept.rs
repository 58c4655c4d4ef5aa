//! Accepts encrypted connections, and tells servers from clients by their certificates.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::server::TlsStream;

use crate::load::{PortConfigs, Server};
use crate::name::{Names, is_for_host};
use crate::read_ahead::ReadAhead;
use crate::trust::{Refusal, Side};
use crate::{Tls, TlsError};

/// An accepted connection.
pub struct Accepted<T> {
    /// The encrypted byte stream.
    pub stream: TlsStream<ReadAhead<T>>,
    /// Whether the peer showed the certificate of a server on a port for servers.
    pub is_server: bool,
    /// The principal that the peer's certificate proves, such as `cert:billing`.
    pub principal: Option<String>,
    /// When the peer's certificate expires, since 1970.
    pub not_after: Option<std::time::Duration>,
    /// Why the certificate that the peer showed does not count on this port.
    pub refusal: Option<String>,
}

/// The kinds of ports. Those with `true` ask the peer for a certificate.
#[derive(Clone, Copy)]
enum Port {
    Internal(bool),
    Public(bool),
    Http,
    Web,
}

impl Tls {
    /// Does the handshake on a port for servers. With `ask`, the peer may show a certificate. The handshake also
    /// succeeds with a wrong one, so look at the result. An error returns the byte stream, so that it can be closed
    /// properly.
    pub async fn accept<T>(&self, io: T, ask: bool) -> Result<Accepted<T>, (io::Error, T)>
    where
        T: AsyncRead + AsyncWrite + Unpin,
    {
        self.handshake(io, Port::Internal(ask)).await
    }

    /// Like [`accept`](Self::accept), for the port for clients.
    pub async fn accept_client<T>(&self, io: T, ask: bool) -> Result<Accepted<T>, (io::Error, T)>
    where
        T: AsyncRead + AsyncWrite + Unpin,
    {
        self.handshake(io, Port::Public(ask)).await
    }

    /// Like [`accept`](Self::accept), for a port that serves HTTP/1.1 as well as HTTP/2. The peer is not
    /// asked for a certificate.
    pub async fn accept_http<T>(&self, io: T) -> Result<Accepted<T>, (io::Error, T)>
    where
        T: AsyncRead + AsyncWrite + Unpin,
    {
        self.handshake(io, Port::Http).await
    }

    /// Like [`accept_http`](Self::accept_http), with the certificates of the port for clients.
    pub async fn accept_browser<T>(&self, io: T) -> Result<Accepted<T>, (io::Error, T)>
    where
        T: AsyncRead + AsyncWrite + Unpin,
    {
        self.handshake(io, Port::Web).await
    }

    /// Checks that those who connect to this host name or IP address get a certificate for it.
    pub fn check_host(&self, host: &str, is_for_clients: bool) -> Result<(), TlsError> {
        let (loaded, host) = (self.loaded(), host.trim_matches(['[', ']']));
        let Some(server) = &loaded.server else { return Ok(()) };
        let is_address = host.parse::<IpAddr>().is_ok();
        let shown = if is_for_clients {
            server.for_clients.choose((!is_address).then_some(host))
        } else {
            &server.own
        };
        if is_for_host(&shown.cert[0], host) {
            return Ok(());
        }
        let names: Vec<_> = Names::of(&shown.cert[0]).hosts_and_addresses().cloned().collect();
        Err(TlsError(format!(
            "the server's certificate is for {}, but not for {host}: add {}:{host} to its subjectAltName",
            names.join(", "),
            if is_address { "IP" } else { "DNS" }
        )))
    }

    async fn handshake<T>(&self, io: T, port: Port) -> Result<Accepted<T>, (io::Error, T)>
    where
        T: AsyncRead + AsyncWrite + Unpin,
    {
        let loaded = self.current().await;
        let Some(server) = &loaded.server else {
            return Err((io::Error::other("the certificate is not for accepted connections"), io));
        };
        let choose =
            |configs: &PortConfigs, ask| Arc::clone(if ask { &configs.asking } else { &configs.silent });
        let config = match port {
            Port::Internal(ask) => choose(&server.internal, ask),
            Port::Public(ask) => choose(&server.public, ask),
            Port::Http => Arc::clone(&server.http),
            Port::Web => Arc::clone(&server.web),
        };
        let accepting = TlsAcceptor::from(config).accept(ReadAhead::new(io)).into_fallible();
        let mut stream = accepting.await.map_err(|(error, io)| (error, io.into_inner()))?;
        stream.get_mut().1.set_buffer_limit(Some(crate::WRITE_BYTES));
        // Sessions that are resumed are checked again, too.
        let checked = stream.get_ref().1.peer_certificates().map(|chain| check_peer(server, chain, port));
        let mut accepted =
            Accepted { stream, is_server: false, principal: None, not_after: None, refusal: None };
        match checked {
            Some(Ok((principal, not_after))) => {
                accepted.is_server = matches!(port, Port::Internal(_));
                (accepted.principal, accepted.not_after) = (principal, Some(not_after));
            }
            Some(Err(why)) => accepted.refusal = Some(format!("the certificate {}", why.text)),
            None => {}
        }
        Ok(accepted)
    }
}

/// Checks a peer's chain. Returns its principal and its end.
fn check_peer(
    server: &Server,
    chain: &[CertificateDer<'_>],
    port: Port,
) -> Result<(Option<String>, std::time::Duration), Refusal> {
    if let Port::Internal(_) = port {
        let not_after = server.check_server(chain)?[0].not_after;
        return Ok((Names::of(&chain[0]).principal(false).ok(), not_after));
    }
    let path = server.clients.verify(chain, Side::Client, UnixTime::now())?;
    let principal = Names::of(&chain[0]).principal(!path.iter().any(|one| one.has_name_constraints))?;
    Ok((Some(principal), path[0].not_after))
}
