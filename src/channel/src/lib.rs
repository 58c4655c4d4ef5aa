//! Opens gRPC channels over any byte stream: TCP, TLS or a simulated network.
//!
//! tonic's HTTP/2 client is generic over its connector. The services and the SDK share the one here, so that
//! the client is compiled once (ADR 24).
#![forbid(unsafe_code)]

use hyper_util::rt::TokioIo;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::codegen::{BoxFuture, Service};
use tonic::transport::{Channel, Endpoint, Error, Uri};

/// A byte stream in both directions.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for T {}

/// A byte stream that is being opened.
pub type Opening = BoxFuture<Box<dyn ByteStream>, io::Error>;

/// Opens the connections of one channel.
pub struct ChannelConnector {
    /// The server, as `host:port`. It is text, because a URI may change the spelling.
    pub address: Arc<str>,
    /// The time limit for opening a connection.
    pub timeout: Duration,
    /// Opens a byte stream to an address.
    pub open: Box<dyn Fn(Arc<str>) -> Opening + Send + Sync>,
}

impl ChannelConnector {
    /// A channel with these settings. It connects at its first use, and again after a failure.
    pub fn connect_lazy(self, settings: &Endpoint) -> Channel {
        settings.connect_with_connector_lazy(self)
    }

    /// Like [`connect_lazy`](Self::connect_lazy), but connects at once.
    pub fn connect(self, settings: Endpoint) -> BoxFuture<Channel, Error> {
        Box::pin(async move { settings.connect_with_connector(self).await })
    }
}

impl Service<Uri> for ChannelConnector {
    type Response = TokioIo<Box<dyn ByteStream>>;
    type Error = io::Error;
    type Future = BoxFuture<Self::Response, io::Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let (address, timeout) = (Arc::clone(&self.address), self.timeout);
        let opening = (self.open)(Arc::clone(&address));
        Box::pin(async move {
            match tokio::time::timeout(timeout, opening).await {
                Ok(stream) => stream.map(TokioIo::new),
                Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, format!("{address} did not answer"))),
            }
        })
    }
}
