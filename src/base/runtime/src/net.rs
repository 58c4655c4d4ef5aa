//! [`Incoming`]: the accepted connections of a server, from real or simulated networks.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;

use crate::config::HostPort;
use crate::tls::PortTls;

/// The number of connections that the operating system keeps until they are accepted. When many clients
/// reconnect at once and this is full, clients get timeouts instead of a short wait.
pub const LISTEN_BACKLOG: i32 = 1_024;

/// A byte stream in both directions that can move between threads.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// The byte stream of any connection.
pub type BoxedIo = Box<dyn Io>;

/// One accepted connection.
pub struct Connection {
    /// The byte stream.
    pub io: BoxedIo,
    /// The local address, if there is one.
    pub local: Option<SocketAddr>,
    /// The remote address, if there is one. Handlers see it as the request's remote address.
    pub remote: Option<SocketAddr>,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection")
            .field("local", &self.local)
            .field("remote", &self.remote)
            .finish_non_exhaustive()
    }
}

/// The connections that a server accepts. An error is one failed accept; the stream continues. `None` is the
/// end.
pub struct Incoming {
    connections: BoxStream<'static, io::Result<Connection>>,
    pub(crate) tls: Option<PortTls>,
}

impl Incoming {
    /// The connections of a TCP listener. `nodelay` sets `TCP_NODELAY`.
    pub fn from_listener(listener: TcpListener, nodelay: bool) -> Self {
        Self::from_stream(stream::unfold(listener, move |listener| async move {
            let accepted = accept(&listener, nodelay).await;
            Some((accepted, listener))
        }))
    }

    /// Connections from any source, with addresses.
    pub fn from_stream(connections: impl Stream<Item = io::Result<Connection>> + Send + 'static) -> Self {
        Self { connections: connections.boxed(), tls: None }
    }

    /// Sets the TLS settings of the port. With `None`, connections are not encrypted.
    #[must_use]
    pub fn with_tls(self, tls: Option<PortTls>) -> Self {
        Self { tls, ..self }
    }

    /// Connections from any source, without addresses.
    pub fn from_io<T: Io + 'static>(ios: impl Stream<Item = io::Result<T>> + Send + 'static) -> Self {
        Self::from_stream(
            ios.map(|io| io.map(|io| Connection { io: Box::new(io), local: None, remote: None })),
        )
    }
}

impl Stream for Incoming {
    type Item = io::Result<Connection>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.connections.poll_next_unpin(cx)
    }
}

impl fmt::Debug for Incoming {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Incoming").finish_non_exhaustive()
    }
}

/// After this idle time, the kernel checks whether the peer still exists.
const KEEPALIVE_AFTER: std::time::Duration = std::time::Duration::from_secs(60);

async fn accept(listener: &TcpListener, nodelay: bool) -> io::Result<Connection> {
    let (socket, remote) = listener.accept().await?;
    socket.set_nodelay(nodelay)?;
    // Only HTTP/2 has pings. Without them, an idle connection would outlive a peer that has vanished.
    socket2::SockRef::from(&socket)
        .set_tcp_keepalive(&socket2::TcpKeepalive::new().with_time(KEEPALIVE_AFTER))?;
    let local = socket.local_addr().ok();
    Ok(Connection { io: Box::new(socket), local, remote: Some(remote) })
}

/// Why a server cannot listen on an address. A retry helps only after the cause is removed.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// Another process uses the address.
    #[error(
        "{address} is already in use: stop the process that listens there (`ss -ltnp` shows it) or choose another port"
    )]
    InUse {
        /// The address.
        address: SocketAddr,
    },
    /// The user may not listen on this address.
    #[error(
        "not allowed to listen on {address}: choose a port of 1024 or more, or give the process the right to it"
    )]
    Denied {
        /// The address.
        address: SocketAddr,
    },
    /// This machine does not have this address.
    #[error(
        "{address} is not an address of this machine: listen on one that is, or on 0.0.0.0 or [::] for all"
    )]
    NotLocal {
        /// The address.
        address: SocketAddr,
    },
    /// The host name cannot be resolved.
    #[error("cannot resolve {host}: {source}")]
    Resolve {
        /// The host name.
        host: HostPort,
        /// The resolver's error.
        source: io::Error,
    },
    /// Any other error.
    #[error("cannot listen on {address}: {source}")]
    Io {
        /// The address.
        address: SocketAddr,
        /// The operating system's error.
        source: io::Error,
    },
}

/// Listens on `address` with a backlog of [`LISTEN_BACKLOG`]. Port 0 selects a free port. `SO_REUSEADDR` is
/// set, so a restarted process need not wait for old connections. Call this inside a tokio runtime.
pub fn bind(address: SocketAddr) -> Result<TcpListener, BindError> {
    listen(address).map_err(|source| match source.kind() {
        io::ErrorKind::AddrInUse => BindError::InUse { address },
        io::ErrorKind::PermissionDenied => BindError::Denied { address },
        io::ErrorKind::AddrNotAvailable => BindError::NotLocal { address },
        _ => BindError::Io { address, source },
    })
}

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(LISTEN_BACKLOG)?;
    TcpListener::from_std(socket.into())
}

/// Like [`bind`], for a host name. Uses the first of its addresses that works.
pub async fn bind_host(host: &HostPort) -> Result<TcpListener, BindError> {
    let unresolved = |source| BindError::Resolve { host: host.clone(), source };
    let addresses = tokio::net::lookup_host((host.host.as_str(), host.port)).await.map_err(unresolved)?;
    let mut last = unresolved(io::Error::from(io::ErrorKind::NotFound));
    for address in addresses {
        match bind(address) {
            Ok(listener) => return Ok(listener),
            Err(error) => last = error,
        }
    }
    Err(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_error_for_a_used_address_says_what_to_do() {
        let first = bind_host(&"127.0.0.1:0".parse().unwrap()).await.unwrap();
        let address = first.local_addr().unwrap();
        let error = bind(address).unwrap_err();
        assert!(matches!(error, BindError::InUse { .. }));
        assert!(error.to_string().contains("another port"), "{error}");
        drop(first);
        bind(address).unwrap();
    }

    #[tokio::test]
    async fn an_address_of_another_machine_is_refused() {
        // This address is in TEST-NET-1, so no machine has it.
        let error = bind("192.0.2.1:0".parse().unwrap()).unwrap_err();
        assert!(matches!(error, BindError::NotLocal { .. }), "{error}");
    }

    #[tokio::test]
    async fn accepted_connections_carry_their_addresses() {
        let listener = bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = listener.local_addr().unwrap();
        let mut incoming = Incoming::from_listener(listener, true);
        let client = tokio::net::TcpStream::connect(address).await.unwrap();
        let accepted = incoming.next().await.unwrap().unwrap();
        assert_eq!(accepted.local, Some(address));
        assert_eq!(accepted.remote, Some(client.local_addr().unwrap()));
    }
}
