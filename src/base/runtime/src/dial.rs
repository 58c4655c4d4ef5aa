//! [`Dialer`]: how services connect to each other, with the same keepalive, timeouts and windows everywhere.
//! A simulation can replace the network here.

use crate::coalesce_writes::WriteCoalescer;
use crate::net::{BoxedIo, Io};
use crate::server::config::MAX_WINDOW;
use hyper_util::rt::TokioIo;
use std::fmt;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use thalweg_tls::Tls;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::util::BoxService;

/// The idle time after which a connection is probed.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// A connection is closed if a probe is not answered within this time.
pub const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// Time limit for opening a connection.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// HTTP/2 flow-control window of one stream, in bytes.
const STREAM_WINDOW: u32 = 8 << 20;
/// HTTP/2 flow-control window of one connection, in bytes.
const CONNECTION_WINDOW: u32 = 32 << 20;
/// The largest accepted HTTP/2 frame, in bytes.
const MAX_FRAME: u32 = 1 << 20;

type Connecting = Pin<Box<dyn Future<Output = io::Result<BoxedIo>> + Send>>;
type Connect = dyn Fn(String) -> Connecting + Send + Sync;

/// Opens connections to other services.
#[derive(Clone)]
pub struct Dialer {
    connect: Arc<Connect>,
    /// Like `connect`, without TLS.
    plain: Arc<Connect>,
    is_encrypted: bool,
}

/// The text is not a `host:port`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not an address; write host:port")]
pub struct DialError(String);

impl Dialer {
    /// Opens TCP connections with `TCP_NODELAY`.
    pub fn tcp() -> Dialer {
        Dialer::from_fn(|address| async move {
            let socket = tokio::net::TcpStream::connect(address).await?;
            socket.set_nodelay(true)?;
            Ok(socket)
        })
    }

    /// Opens connections with `connect`, which gets the address as `host:port`.
    pub fn from_fn<F, T>(connect: impl Fn(String) -> F + Send + Sync + 'static) -> Dialer
    where
        F: Future<Output = io::Result<T>> + Send + 'static,
        T: Io + 'static,
    {
        let connect = move |address: String| -> Connecting {
            let connecting = connect(address);
            Box::pin(async move { Ok(Box::new(connecting.await?) as BoxedIo) })
        };
        let connect: Arc<Connect> = Arc::new(connect);
        Dialer { plain: Arc::clone(&connect), connect, is_encrypted: false }
    }

    /// Encrypts the connections. With `None`, returns the dialer unchanged.
    #[must_use]
    pub fn with_tls(self, tls: Option<Tls>) -> Dialer {
        let Some(tls) = tls else { return self };
        let connect = self.connect;
        let encrypted = Dialer::from_fn(move |address: String| {
            let (tls, connect) = (tls.clone(), Arc::clone(&connect));
            async move { tls.connect(&address, || connect(address.clone())).await }
        });
        Dialer { connect: encrypted.connect, plain: self.plain, is_encrypted: true }
    }

    /// Opens a byte stream to a server outside the cluster. It has no TLS, so this process shows no certificate.
    pub async fn connect_plain(&self, address: &str) -> io::Result<BoxedIo> {
        (self.plain)(address.to_owned()).await
    }

    /// A connection to `address` (`host:port`). It opens at its first use, and opens again after a failure.
    /// Each channel is one HTTP/2 connection: use a separate channel for calls that must not wait behind
    /// large messages.
    pub fn channel(&self, address: &str) -> Result<Channel, DialError> {
        self.open(address, CONNECTION_WINDOW)
    }

    /// Connects to `address` at once, with the settings of `endpoint`.
    pub async fn connect(
        &self,
        endpoint: Endpoint,
        address: &str,
    ) -> Result<Channel, tonic::transport::Error> {
        endpoint.connect_with_connector(self.connector_to(address, CONNECT_TIMEOUT)).await
    }

    /// A connection to `address` with the settings of `endpoint`. It opens at its first use, within
    /// `timeout`, and opens again after a failure.
    pub fn connect_lazy(&self, endpoint: Endpoint, address: &str, timeout: Duration) -> Channel {
        endpoint.connect_with_connector_lazy(self.connector_to(address, timeout))
    }

    /// The connector that tonic needs. It uses the address as text, because a URI may change its spelling.
    fn connector_to(
        &self,
        address: &str,
        timeout: Duration,
    ) -> BoxService<Uri, TokioIo<WriteCoalescer<BoxedIo>>, io::Error> {
        let (connect, address) = (Arc::clone(&self.connect), address.to_owned());
        BoxService::new(tower::service_fn(move |_: Uri| {
            let (connecting, address) = (connect(address.clone()), address.clone());
            async move {
                // tonic's own timeout applies only to its own TCP connector.
                match tokio::time::timeout(timeout, connecting).await {
                    Ok(io) => io.map(|io| TokioIo::new(WriteCoalescer::new(io))),
                    Err(_) => {
                        Err(io::Error::new(io::ErrorKind::TimedOut, format!("{address} did not answer")))
                    }
                }
            }
        }))
    }

    /// Like [`Dialer::channel`], for streams that limit their data with their own credits. The connection has
    /// the largest possible window, so streams without a reader do not block the others.
    pub fn streaming_channel(&self, address: &str) -> Result<Channel, DialError> {
        self.open(address, MAX_WINDOW)
    }

    fn open(&self, address: &str, connection_window: u32) -> Result<Channel, DialError> {
        let wrong = || DialError(address.to_owned());
        let uri: Uri = format!("http://{address}").parse().map_err(|_| wrong())?;
        if uri.port().is_none() || uri.host().is_none_or(str::is_empty) || uri.path() != "/" {
            return Err(wrong());
        }
        let mut endpoint = Endpoint::from(uri)
            .connect_timeout(CONNECT_TIMEOUT)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(connection_window)
            .max_frame_size(MAX_FRAME)
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .keep_alive_while_idle(true);
        if self.is_encrypted {
            // tonic refuses a URI with https, because it does not know our TLS. The requests still name the
            // scheme.
            endpoint = endpoint.origin(format!("https://{address}").parse().map_err(|_| wrong())?);
        }
        Ok(self.connect_lazy(endpoint, address, CONNECT_TIMEOUT))
    }
}

impl Default for Dialer {
    fn default() -> Dialer {
        Dialer::tcp()
    }
}

impl fmt::Debug for Dialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dialer").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tower::Service;

    #[tokio::test]
    async fn addresses_are_host_and_port() {
        for good in ["localhost:9292", "10.0.0.1:1", "[::1]:9292", "controller-0.controller:9292"] {
            assert!(Dialer::tcp().channel(good).is_ok(), "{good}");
        }
        for bad in ["", "localhost", ":9292", "a b:1", "host:1/path", "http://host:1"] {
            assert!(Dialer::tcp().channel(bad).is_err(), "{bad}");
        }
    }

    #[tokio::test]
    async fn a_simulated_network_gets_the_unchanged_address() {
        let (asked, mut heard) = tokio::sync::mpsc::unbounded_channel();
        let dialer = Dialer::from_fn(move |address| {
            asked.send(address).unwrap();
            async { Err::<tokio::net::TcpStream, _>(io::ErrorKind::ConnectionRefused.into()) }
        });
        let mut channel = dialer.channel("broker-1:9").unwrap();
        let request = http::Request::get("http://broker-1:9/").body(tonic::body::Body::empty()).unwrap();
        let ready = std::future::poll_fn(|cx| channel.poll_ready(cx)).await;
        let _refused = match ready {
            Ok(()) => channel.call(request).await.is_err(),
            Err(_) => true,
        };
        assert_eq!(heard.recv().await.unwrap(), "broker-1:9");
    }
}
