//! Connections to brokers: one for each broker and purpose, so that a large produce request does not delay
//! control calls.

use super::reach::Reach;
use super::{Token, check_credentials_to};
use crate::{ClientConfig, ConfigError};
use futures_util::future::BoxFuture;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_proto::error::{
    CLUSTER_ID_HEADER, ITEM_ERRORS_HEADER, ITEM_ERRORS_IN_RESPONSE, OTHER_CLUSTER_TRAILER,
};
use thalweg_types::ErrorCode;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::body::Body;
use tonic::codegen::http::header::AUTHORIZATION;
use tonic::codegen::http::{HeaderValue, Request, Response};
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, ConnectError, Status};

/// HTTP/2 flow-control window of one stream, in bytes.
const STREAM_WINDOW: u32 = 8 << 20;
/// HTTP/2 flow-control window of one connection, in bytes.
const CONNECTION_WINDOW: u32 = 32 << 20;
/// The connection window for fetch streams: HTTP/2's largest (RFC 9113, 6.9.1). Each fetch stream has its own
/// credit, and a slow reader must not block the other streams of the connection.
const FETCH_CONNECTION_WINDOW: u32 = (1 << 31) - 1;
/// The largest accepted HTTP/2 frame, in bytes.
const MAX_FRAME: u32 = 1 << 20;
/// The idle time after which a connection is probed. Together with [`KEEP_ALIVE_TIMEOUT`] this is shorter
/// than a broker's session of 9 s: when the controllers move the partitions of an unreachable broker, its
/// clients have already closed their connections.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// A connection is closed if a probe is not answered within this time.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// The longest time to open a TCP connection, whatever the settings allow. It leaves time for one repeated
/// SYN. A longer wait makes no sense, because the partition may have another leader by then.
const MAX_DIAL: Duration = Duration::from_secs(3);

/// A byte stream to a broker. Implemented for every type with these traits.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin + 'static {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Io for T {}

/// A byte stream to a broker, as a [`Connector`] returns it.
pub struct BoxedIo(Box<dyn Io>);

/// Opens connections to brokers. Implement this trait to use another network than TCP, such as a simulation.
/// [`ClientConfig::tls`] encrypts the connections of any connector.
///
/// ```
/// use std::{future::Future, io, pin::Pin};
/// use thalweg_client::{BoxedIo, Connector};
///
/// /// Connects to Unix sockets in one folder.
/// struct UnixConnector;
///
/// impl Connector for UnixConnector {
///     fn connect(&self, endpoint: &str) -> Pin<Box<dyn Future<Output = io::Result<BoxedIo>> + Send>> {
///         let path = format!("/run/thalweg/{endpoint}");
///         Box::pin(async move { Ok(BoxedIo::new(tokio::net::UnixStream::connect(path).await?)) })
///     }
/// }
/// ```
pub trait Connector: Send + Sync + 'static {
    /// Opens a byte stream to `endpoint` (`host:port`).
    fn connect(&self, endpoint: &str) -> Pin<Box<dyn Future<Output = io::Result<BoxedIo>> + Send>>;
}

/// Opens plain TCP connections, with `TCP_NODELAY`.
#[derive(Debug, Clone, Copy, Default)]
pub struct TcpConnector;

/// What a connection is used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Purpose {
    Control,
    Produce,
    Fetch,
}

/// A connection to a broker. Its calls carry the client's token, if there is one. They ask for the errors of
/// single items in the response, so callers must check every item.
#[derive(Debug, Clone)]
pub(crate) struct BrokerChannel {
    channel: Channel,
    endpoint: Arc<str>,
    /// At a broker of another cluster, a call fails as if the address were closed.
    cluster_id: Option<HeaderValue>,
    token: Option<Token>,
    reach: Arc<Reach>,
}

/// The connections of one client. A connection opens at its first use, and opens again after a failure.
pub(crate) struct Channels {
    config: ClientConfig,
    connector: Arc<dyn Connector>,
    /// At most three connections for each broker of the cluster.
    open: Mutex<HashMap<(Purpose, Arc<str>), Channel>>,
    reach: Mutex<HashMap<Arc<str>, Arc<Reach>>>,
    /// The id of the client's cluster. `None` until a broker has answered.
    cluster_id: Mutex<Option<HeaderValue>>,
}

impl Channels {
    pub(crate) fn new(config: ClientConfig, connector: Arc<dyn Connector>) -> Channels {
        Channels {
            config,
            connector,
            open: Mutex::default(),
            reach: Mutex::default(),
            cluster_id: Mutex::default(),
        }
    }

    /// The same settings and the same cluster, without any open connection.
    pub(crate) fn fresh(&self) -> Channels {
        let cluster_id = Mutex::new(self.cluster_id.lock().clone());
        Channels { cluster_id, ..Channels::new(self.config.clone(), Arc::clone(&self.connector)) }
    }

    /// Lets only the brokers of this cluster serve the connections that [`get`](Self::get) returns.
    pub(crate) fn set_cluster(&self, id: &str) {
        *self.cluster_id.lock() = HeaderValue::from_str(id).ok().filter(|id| !id.is_empty());
    }

    /// Whether this is the id of the client's cluster.
    pub(crate) fn is_own_cluster(&self, id: &str) -> bool {
        self.cluster_id.lock().as_ref().is_none_or(|own| own.as_bytes() == id.as_bytes())
    }

    /// The connection to `endpoint` for `purpose`.
    pub(crate) fn get(&self, purpose: Purpose, endpoint: &Arc<str>) -> Result<BrokerChannel, ConfigError> {
        let channel = self.get_for_any_cluster(purpose, endpoint)?;
        let cluster_id = self.cluster_id.lock().clone();
        Ok(BrokerChannel { cluster_id, reach: self.reach(endpoint), ..channel })
    }

    /// Like [`get`](Self::get), but a broker of any cluster may answer. So its calls do not count for [`Reach`].
    pub(crate) fn get_for_any_cluster(
        &self,
        purpose: Purpose,
        endpoint: &Arc<str>,
    ) -> Result<BrokerChannel, ConfigError> {
        if !self.config.may_connect_to(endpoint) {
            return Err(ConfigError::new("bootstrap_only", format!("{endpoint} is not a bootstrap address")));
        }
        self.check_token_to(endpoint)?;
        Ok(BrokerChannel {
            channel: self.channel(purpose, endpoint)?,
            endpoint: Arc::clone(endpoint),
            cluster_id: None,
            token: self.config.token.clone(),
            reach: Arc::default(),
        })
    }

    /// Fails if the client has a token that must not be sent to `endpoint`.
    pub(crate) fn check_token_to(&self, endpoint: &str) -> Result<(), ConfigError> {
        match self.config.token {
            Some(_) => check_credentials_to(&self.config, endpoint),
            None => Ok(()),
        }
    }

    /// What the calls to `endpoint` have shown, for all purposes.
    pub(crate) fn reach(&self, endpoint: &Arc<str>) -> Arc<Reach> {
        let mut all = self.reach.lock();
        Arc::clone(all.entry(Arc::clone(endpoint)).or_default())
    }

    fn channel(&self, purpose: Purpose, endpoint: &Arc<str>) -> Result<Channel, ConfigError> {
        let mut open = self.open.lock();
        if let Some(channel) = open.get(&(purpose, Arc::clone(endpoint))) {
            return Ok(channel.clone());
        }
        let channel = self.connect_lazy(&self.endpoint(purpose, endpoint)?, endpoint);
        open.insert((purpose, Arc::clone(endpoint)), channel.clone());
        Ok(channel)
    }

    /// A channel with these settings that opens its connections with the client's connector.
    fn connect_lazy(&self, settings: &Endpoint, endpoint: &Arc<str>) -> Channel {
        let (connector, tls, endpoint) =
            (Arc::clone(&self.connector), self.config.tls.clone(), Arc::clone(endpoint));
        let timeout = self.config.connect_timeout.min(MAX_DIAL);
        // Uses the endpoint as text, because a URI may change its spelling.
        settings.connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
            let (connector, tls, endpoint) = (Arc::clone(&connector), tls.clone(), Arc::clone(&endpoint));
            async move {
                let connect = || connector.connect(&endpoint);
                let connecting = async {
                    match tls {
                        Some(tls) => tls.connect(&endpoint, connect).await.map(BoxedIo::new),
                        None => connect().await,
                    }
                };
                match tokio::time::timeout(timeout, connecting).await {
                    Ok(io) => io.map(TokioIo::new),
                    Err(_) => {
                        Err(io::Error::new(io::ErrorKind::TimedOut, format!("{endpoint} did not answer")))
                    }
                }
            }
        }))
    }

    fn endpoint(&self, purpose: Purpose, endpoint: &str) -> Result<Endpoint, ConfigError> {
        let invalid =
            || ConfigError::new("bootstrap", format!("{endpoint:?} is not an endpoint; write host:port"));
        let uri: Uri = format!("http://{endpoint}").parse().map_err(|_| invalid())?;
        if uri.port().is_none() || uri.host().is_none_or(str::is_empty) || uri.path() != "/" {
            return Err(invalid());
        }
        let agent = self.config.client_id.clone();
        let window = if purpose == Purpose::Fetch { FETCH_CONNECTION_WINDOW } else { CONNECTION_WINDOW };
        let endpoint = match &self.config.tls {
            // tonic refuses a URI with https, because it does not know our TLS. The requests still name the
            // scheme.
            Some(_) => {
                Endpoint::from(uri).origin(format!("https://{endpoint}").parse().map_err(|_| invalid())?)
            }
            None => Endpoint::from(uri),
        };
        Ok(endpoint
            .user_agent(agent)
            .map_err(|_| ConfigError::new("client_id", "only visible ASCII characters can be sent"))?
            .connect_timeout(self.config.connect_timeout)
            .tcp_nodelay(true)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(window)
            .max_frame_size(MAX_FRAME)
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .keep_alive_while_idle(true))
    }
}

// === impl BrokerChannel ===

impl tower::Service<Request<Body>> for BrokerChannel {
    type Response = Response<Body>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<Response<Body>, Status>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        tower::Service::<Request<Body>>::poll_ready(&mut self.channel, context).map_err(transport_status)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        // The channel that is ready goes with the call.
        let next = self.clone();
        let mut ready = std::mem::replace(self, next);
        Box::pin(async move {
            let answer = ready.call_in_cluster(request).await;
            // A broker's HTTP status is always 200. A proxy without a broker behind it sends another one.
            ready.reach.note(answer.as_ref().is_ok_and(|answer| answer.status().is_success()));
            answer
        })
    }
}

impl BrokerChannel {
    async fn call_in_cluster(&mut self, mut request: Request<Body>) -> Result<Response<Body>, Status> {
        request.headers_mut().insert(ITEM_ERRORS_HEADER, HeaderValue::from_static(ITEM_ERRORS_IN_RESPONSE));
        if let Some(id) = &self.cluster_id {
            request.headers_mut().insert(CLUSTER_ID_HEADER, id.clone());
        }
        let answer = self.call_with_token(request).await?;
        if answer.headers().contains_key(OTHER_CLUSTER_TRAILER) {
            // The call had no effect, and another address may serve it.
            let cause = format!(
                "{} belongs to another cluster; if yours was replaced, restart the client",
                self.endpoint
            );
            return Err(Status::from_error(Box::new(ConnectError(cause.into()))));
        }
        Ok(answer)
    }

    async fn call_with_token(&mut self, mut request: Request<Body>) -> Result<Response<Body>, Status> {
        let Some(token) = self.token.clone() else { return self.send(request).await };
        if token.has_file() && token.is_check_due() {
            token.renew().await;
        }
        let sent = token.header();
        request.headers_mut().insert(AUTHORIZATION, sent.clone());
        let answer = self.send(request).await?;
        let code = answer.headers().get("grpc-status").map(|code| Code::from_bytes(code.as_bytes()));
        if token.has_file() && code == Some(Code::Unauthenticated) {
            token.renew().await;
            if token.header() != sent {
                let message = "the old token was refused, and its file has a new one; call again";
                return Ok(ApiError::new(ErrorCode::AccessChanged, message).to_status().into_http());
            }
        }
        Ok(answer)
    }

    async fn send(&mut self, request: Request<Body>) -> Result<Response<Body>, Status> {
        tower::Service::<Request<Body>>::call(&mut self.channel, request).await.map_err(transport_status)
    }
}

fn transport_status(error: tonic::transport::Error) -> Status {
    Status::from_error(Box::new(error))
}

// === impl BoxedIo ===

impl BoxedIo {
    /// Wraps any byte stream.
    pub fn new(io: impl Io) -> BoxedIo {
        BoxedIo(Box::new(io))
    }
}

impl AsyncRead for BoxedIo {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for BoxedIo {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }
}

// === impl TcpConnector ===

impl Connector for TcpConnector {
    fn connect(&self, endpoint: &str) -> Pin<Box<dyn Future<Output = io::Result<BoxedIo>> + Send>> {
        let endpoint = endpoint.to_owned();
        Box::pin(async move {
            let stream = tokio::net::TcpStream::connect(endpoint).await?;
            stream.set_nodelay(true)?;
            Ok(BoxedIo::new(stream))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_host_and_port() {
        let channels = Channels::new(ClientConfig::new(["a:1"]), Arc::new(TcpConnector));
        for good in ["localhost:9292", "10.0.0.1:1", "[::1]:9292", "broker-0.broker:9292"] {
            assert!(channels.endpoint(Purpose::Control, good).is_ok(), "{good}");
        }
        for bad in ["", "localhost", ":9292", "a b:1", "host:1/path", "http://host:1"] {
            assert!(channels.endpoint(Purpose::Control, bad).is_err(), "{bad}");
        }
    }
}
