//! [`ServerConfig`]: the limits of a gRPC server.

use std::time::Duration;

/// HTTP/2 flow-control window of a stream: 8 MiB. This was the best measured size for batches of 1 MiB.
pub const DEFAULT_STREAM_WINDOW: u32 = 8 << 20;
/// HTTP/2 flow-control window of a connection: 32 MiB.
pub const DEFAULT_CONNECTION_WINDOW: u32 = 32 << 20;
/// The total of all connections' windows of a server: 1 GiB.
pub const DEFAULT_RECEIVE_WINDOW_BUDGET: u64 = 1 << 30;
/// The largest accepted HTTP/2 frame: 260 KiB. A request with a full batch of the Rust SDK fits, and is then used without
/// a copy. With much larger frames, a batch can delay a heartbeat.
pub const DEFAULT_MAX_FRAME_SIZE: u32 = 260 << 10;
/// The idle time after which a connection is pinged. A machine that fails does not close its connections, and
/// its group members are kept until the ping detects the failure.
pub const DEFAULT_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Time limit for the answer to a ping.
pub const DEFAULT_KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// The most calls at once on one connection. The client delays further calls or opens another connection.
pub const DEFAULT_MAX_CONCURRENT_STREAMS: u32 = 256;
/// The largest size of a call's headers: 16 KiB.
pub const DEFAULT_MAX_HEADER_LIST_SIZE: u32 = 16 << 10;
/// The most open connections.
pub const DEFAULT_MAX_CONNECTIONS: usize = 10_000;
/// The most open connections of one IP address. It is as high as the limit for all addresses, because many
/// clients can share an address behind a proxy or a NAT.
pub const DEFAULT_MAX_CONNECTIONS_PER_ADDRESS: usize = DEFAULT_MAX_CONNECTIONS;
/// The most unfinished handshakes of one IP address. It leaves most connections to other addresses. It is not
/// lower, because after a restart all clients behind an address connect at once.
pub const DEFAULT_MAX_HANDSHAKES_PER_ADDRESS: usize = DEFAULT_MAX_CONNECTIONS / 4;
/// How long calls may continue after their connection has reached its maximum age.
pub const DEFAULT_CONNECTION_AGE_GRACE: Duration = Duration::from_secs(30);
/// The deadline of unary calls without their own: twice the usual timeout of clients.
pub const DEFAULT_UNARY_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest time without data while a request is incomplete.
pub const DEFAULT_STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The most streams that a peer may open and reset before they are served. This limits rapid-reset attacks.
pub const DEFAULT_MAX_PENDING_ACCEPT_RESET_STREAMS: usize = 20;
/// The most streams that may be reset because of the peer's protocol errors.
pub const DEFAULT_MAX_LOCAL_ERROR_RESET_STREAMS: usize = 1_024;
/// Time limit for the TLS handshake and HTTP/2's preface on a new connection.
pub const DEFAULT_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long calls may continue after the shutdown.
pub const DEFAULT_DRAIN_DEADLINE: Duration = Duration::from_secs(5);

/// HTTP/2's largest window (RFC 9113, 6.9.1).
pub(crate) const MAX_WINDOW: u32 = (1 << 31) - 1;
/// The range of HTTP/2's frame size limit (RFC 9113, 4.2).
const FRAME_SIZES: std::ops::RangeInclusive<u32> = (1 << 14)..=((1 << 24) - 1);

/// The limits of one server. `Default` uses the `DEFAULT_*` constants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerConfig {
    /// The receive window of a stream, in bytes.
    pub stream_window: u32,
    /// The receive window of a connection, in bytes. It must be larger than that of a stream. Otherwise one
    /// slow stream blocks all others.
    pub connection_window: u32,
    /// The total of all connections' receive windows, in bytes. The more connections are open, the smaller is
    /// the window of the next one. Each connection gets at least
    /// [`MIN_CONNECTION_WINDOW`](super::MIN_CONNECTION_WINDOW).
    pub receive_window_budget: u64,
    /// The largest accepted HTTP/2 frame, in bytes: 16 KiB to 16 MiB - 1.
    pub max_frame_size: u32,
    /// Whether to set `TCP_NODELAY`, which sends small writes at once. Default true.
    pub tcp_nodelay: bool,
    /// The idle time after which a connection is pinged.
    pub keepalive_interval: Duration,
    /// Time limit for the answer to a ping. After that the connection is closed.
    pub keepalive_timeout: Duration,
    /// The most calls at once on one connection. The client queues further calls.
    pub max_concurrent_streams: u32,
    /// The largest size of a call's headers, in bytes. Larger headers are answered with RESOURCE_EXHAUSTED,
    /// and those of more than twice this size with HTTP 431.
    pub max_header_list_size: u32,
    /// The most open connections. Further connections wait in the operating system's backlog.
    pub max_connections: usize,
    /// The most open connections of one IP address. Further ones are closed at once. 0 means no limit.
    pub max_connections_per_address: usize,
    /// The most connections of one IP address on which the TLS handshake or HTTP/2's preface is not complete.
    /// Further ones are closed at once. 0 means no limit.
    pub max_handshakes_per_address: usize,
    /// Whether a connection counts as an unfinished handshake until a service has seen a valid credential on
    /// it, and has called [`OpenHandshake::end`](super::OpenHandshake::end). If that takes longer than
    /// `handshake_timeout`, the client is asked to close the connection after its calls. Default false.
    pub handshake_needs_credential: bool,
    /// The most handlers that run at once for one connection, until their response headers. Further calls
    /// wait, and the wait counts towards their deadline. With `None`, the default, only
    /// `max_concurrent_streams` applies, and calls that wait for data do not delay others.
    pub concurrency_limit_per_connection: Option<usize>,
    /// The age at which a connection is asked to close, varied by up to 10 %. Clients then reconnect and
    /// spread over the servers behind a load balancer. Default `None`.
    pub max_connection_age: Option<Duration>,
    /// How long calls may continue after that.
    pub max_connection_age_grace: Duration,
    /// The deadline of unary calls without their own. `None` means no deadline. Streams have only their
    /// client's deadline.
    pub unary_timeout: Option<Duration>,
    /// The longest time without data while a request is incomplete: within a message of a stream, or before
    /// the end of a unary request. After that, the call ends with DEADLINE_EXCEEDED. Between two messages a
    /// stream may be silent for any time. `None` means no limit.
    pub stall_timeout: Option<Duration>,
    /// The most streams that a peer may open and reset before they are served. Beyond that, the connection is
    /// closed.
    pub max_pending_accept_reset_streams: usize,
    /// The most streams that may be reset because of the peer's protocol errors. Beyond that, the connection
    /// is closed.
    pub max_local_error_reset_streams: usize,
    /// Time limit for the TLS handshake and HTTP/2's preface on a new connection.
    pub handshake_timeout: Duration,
    /// How long calls may continue after the shutdown. After that, their connections are closed.
    pub drain_deadline: Duration,
}

impl Default for ServerConfig {
    fn default() -> Self {
        Self {
            stream_window: DEFAULT_STREAM_WINDOW,
            connection_window: DEFAULT_CONNECTION_WINDOW,
            receive_window_budget: DEFAULT_RECEIVE_WINDOW_BUDGET,
            max_frame_size: DEFAULT_MAX_FRAME_SIZE,
            tcp_nodelay: true,
            keepalive_interval: DEFAULT_KEEPALIVE_INTERVAL,
            keepalive_timeout: DEFAULT_KEEPALIVE_TIMEOUT,
            max_concurrent_streams: DEFAULT_MAX_CONCURRENT_STREAMS,
            max_header_list_size: DEFAULT_MAX_HEADER_LIST_SIZE,
            max_connections: DEFAULT_MAX_CONNECTIONS,
            max_connections_per_address: DEFAULT_MAX_CONNECTIONS_PER_ADDRESS,
            max_handshakes_per_address: DEFAULT_MAX_HANDSHAKES_PER_ADDRESS,
            handshake_needs_credential: false,
            concurrency_limit_per_connection: None,
            max_connection_age: None,
            max_connection_age_grace: DEFAULT_CONNECTION_AGE_GRACE,
            unary_timeout: Some(DEFAULT_UNARY_TIMEOUT),
            stall_timeout: Some(DEFAULT_STALL_TIMEOUT),
            max_pending_accept_reset_streams: DEFAULT_MAX_PENDING_ACCEPT_RESET_STREAMS,
            max_local_error_reset_streams: DEFAULT_MAX_LOCAL_ERROR_RESET_STREAMS,
            handshake_timeout: DEFAULT_HANDSHAKE_TIMEOUT,
            drain_deadline: DEFAULT_DRAIN_DEADLINE,
        }
    }
}

/// An invalid limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ServerConfigError {
    /// One stream could use the whole window of its connection.
    #[error("connection_window ({connection}) must be larger than stream_window ({stream})")]
    Windows {
        /// The stream's window.
        stream: u32,
        /// The connection's window.
        connection: u32,
    },
    /// HTTP/2 does not allow this window size.
    #[error("{name} must be 1 to {MAX_WINDOW} bytes")]
    WindowRange {
        /// The field.
        name: &'static str,
    },
    /// HTTP/2 does not allow this frame size.
    #[error("max_frame_size ({0}) must be 16384 to 16777215 bytes")]
    FrameSize(u32),
    /// With zero, no call could succeed.
    #[error("{0} must be more than zero")]
    Zero(&'static str),
}

impl ServerConfig {
    /// Checks each limit, and that the limits fit together.
    pub fn validate(&self) -> Result<(), ServerConfigError> {
        for (name, window) in
            [("stream_window", self.stream_window), ("connection_window", self.connection_window)]
        {
            if window == 0 || window > MAX_WINDOW {
                return Err(ServerConfigError::WindowRange { name });
            }
        }
        if self.connection_window <= self.stream_window {
            return Err(ServerConfigError::Windows {
                stream: self.stream_window,
                connection: self.connection_window,
            });
        }
        if !FRAME_SIZES.contains(&self.max_frame_size) {
            return Err(ServerConfigError::FrameSize(self.max_frame_size));
        }
        let zeroes = [
            ("keepalive_interval", self.keepalive_interval.is_zero()),
            ("keepalive_timeout", self.keepalive_timeout.is_zero()),
            ("max_concurrent_streams", self.max_concurrent_streams == 0),
            ("max_header_list_size", self.max_header_list_size == 0),
            ("max_connections", self.max_connections == 0),
            ("concurrency_limit_per_connection", self.concurrency_limit_per_connection == Some(0)),
            ("max_connection_age", self.max_connection_age.is_some_and(|age| age.is_zero())),
            ("unary_timeout", self.unary_timeout.is_some_and(|timeout| timeout.is_zero())),
            ("stall_timeout", self.stall_timeout.is_some_and(|timeout| timeout.is_zero())),
            ("handshake_timeout", self.handshake_timeout.is_zero()),
        ];
        match zeroes.into_iter().find(|(_, is_zero)| *is_zero) {
            Some((name, _)) => Err(ServerConfigError::Zero(name)),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_are_checked() {
        let good = ServerConfig::default();
        assert_eq!(good.validate(), Ok(()));
        let wrong = |change: fn(&mut ServerConfig)| {
            let mut config = ServerConfig::default();
            change(&mut config);
            config.validate().unwrap_err()
        };
        assert!(matches!(
            wrong(|c| c.connection_window = c.stream_window),
            ServerConfigError::Windows { .. }
        ));
        assert_eq!(
            wrong(|c| c.connection_window = 1 << 31),
            ServerConfigError::WindowRange { name: "connection_window" }
        );
        assert_eq!(wrong(|c| c.max_frame_size = 16_383), ServerConfigError::FrameSize(16_383));
        assert_eq!(wrong(|c| c.max_connections = 0), ServerConfigError::Zero("max_connections"));
        assert_eq!(
            wrong(|c| c.unary_timeout = Some(Duration::ZERO)),
            ServerConfigError::Zero("unary_timeout")
        );
    }
}
