//! Accepts encrypted connections, and tells servers from clients by their certificates.

use std::io;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::server::TlsStream;

use crate::load::ServerConfigs;
use crate::read_ahead::ReadAhead;
use crate::{Tls, name};

/// An accepted connection.
pub struct Accepted<T> {
    /// The encrypted byte stream.
    pub stream: TlsStream<ReadAhead<T>>,
    /// Whether the peer showed the certificate of a server. False if it was not asked for one.
    pub is_server: bool,
    /// The principal that the peer's certificate proves, such as `cert:billing`.
    pub principal: Option<String>,
    /// When the peer's certificate expires, since 1970.
    pub not_after: Option<std::time::Duration>,
}

impl Tls {
    /// Does the handshake of an accepted connection. With `ask`, the peer may show a certificate, and a wrong
    /// one ends the handshake. An error returns the byte stream, so that it can be closed properly.
    pub async fn accept<T>(&self, io: T, ask: bool) -> Result<Accepted<T>, (io::Error, T)>
    where
        T: AsyncRead + AsyncWrite + Unpin,
    {
        self.handshake(io, |configs| if ask { &configs.asking } else { &configs.silent }).await
    }

    /// Like [`accept`](Self::accept), for a port that serves HTTP/1.1 as well as HTTP/2. The peer is not
    /// asked for a certificate.
    pub async fn accept_http<T>(&self, io: T) -> Result<Accepted<T>, (io::Error, T)>
    where
        T: AsyncRead + AsyncWrite + Unpin,
    {
        self.handshake(io, |configs| &configs.http).await
    }

    async fn handshake<T>(
        &self,
        io: T,
        choose: impl FnOnce(&ServerConfigs) -> &Arc<ServerConfig>,
    ) -> Result<Accepted<T>, (io::Error, T)>
    where
        T: AsyncRead + AsyncWrite + Unpin,
    {
        let loaded = self.current().await;
        let Some(server) = &loaded.server else {
            return Err((io::Error::other("the certificate is not for accepted connections"), io));
        };
        let accepting =
            TlsAcceptor::from(Arc::clone(choose(server))).accept(ReadAhead::new(io)).into_fallible();
        let mut stream = accepting.await.map_err(|(error, io)| (error, io.into_inner()))?;
        stream.get_mut().1.set_buffer_limit(Some(crate::WRITE_BYTES));
        // Sessions that are resumed are checked again, too.
        let shown = stream.get_ref().1.peer_certificates();
        let is_server = shown.is_some_and(|shown| loaded.is_server(shown));
        let principal = shown.and_then(|shown| name::principal(shown.first()?));
        let not_after = shown.and_then(|shown| name::not_after(shown.first()?));
        Ok(Accepted { stream, is_server, principal, not_after })
    }
}
