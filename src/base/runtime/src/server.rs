//! The gRPC server of all services.
//!
//! It has its own accept loop over hyper instead of tonic's transport, because tonic's transport cannot:
//!
//! - end connections that stay open after the drain,
//! - limit the number of connections, also for each address,
//! - close connections on which no HTTP/2 arrives,
//! - leave timeouts to the [deadline layer](crate::layers::deadline).

mod accept;
mod addresses;
mod authority;
pub(crate) mod config;
mod connection;
mod grpc;
mod health;
pub(crate) mod linger;
mod log_limit;
mod observer;
mod plain;
mod preface;
mod reflection;
pub(crate) mod refusals;
mod routes;
pub(crate) mod unread;
mod unsent;
mod web;
mod windows;

pub use addresses::OpenHandshake;
pub use config::{
    DEFAULT_CONNECTION_AGE_GRACE, DEFAULT_CONNECTION_WINDOW, DEFAULT_DRAIN_DEADLINE,
    DEFAULT_HANDSHAKE_TIMEOUT, DEFAULT_KEEPALIVE_INTERVAL, DEFAULT_KEEPALIVE_TIMEOUT,
    DEFAULT_MAX_CONCURRENT_STREAMS, DEFAULT_MAX_CONNECTIONS, DEFAULT_MAX_CONNECTIONS_PER_ADDRESS,
    DEFAULT_MAX_FRAME_SIZE, DEFAULT_MAX_HANDSHAKES_PER_ADDRESS, DEFAULT_MAX_HEADER_LIST_SIZE,
    DEFAULT_MAX_LOCAL_ERROR_RESET_STREAMS, DEFAULT_MAX_PENDING_ACCEPT_RESET_STREAMS,
    DEFAULT_RECEIVE_WINDOW_BUDGET, DEFAULT_STALL_TIMEOUT, DEFAULT_STREAM_WINDOW, DEFAULT_UNARY_TIMEOUT,
    ServerConfig, ServerConfigError,
};
pub use connection::RequestConnection;
pub use grpc::{BuildError, Drained, GrpcServer, GrpcServerBuilder};
pub use health::HealthHandle;
pub use log_limit::LogLimit;
pub use observer::{CallObserver, ObservedCall};
pub use plain::{Accepted, continue_with_grpc, serve_connections};
pub use refusals::Refusals;
pub use routes::Routes;
pub use web::{Calls, WebFront};
pub use windows::MIN_CONNECTION_WINDOW;
