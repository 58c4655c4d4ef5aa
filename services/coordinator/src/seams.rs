//! The clock and network of a coordinator. A simulation replaces them.

use crate::config::CoordinatorConfig;
use crate::error::StartError;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use thalweg_runtime::{Dialer, Incoming, ServerTls, SystemClock, bind};
use thalweg_types::{Clock, Timestamp};

/// The clock and network of one coordinator. [`Coordinator::start`](crate::Coordinator::start) uses the
/// machine's real ones.
pub struct CoordinatorSeams {
    /// The wall clock.
    pub clock: Arc<dyn Clock>,
    /// Opens connections to controllers and brokers.
    pub dialer: Dialer,
    /// Accepts connections from brokers. [`CoordinatorConfig::listen`] is ignored.
    pub incoming: Incoming,
    /// The address that it listens on. Brokers are told this address unless the settings name another one.
    pub address: SocketAddr,
}

impl CoordinatorSeams {
    /// The machine's real clock and network, listening on the configured address. Must be called inside a
    /// tokio runtime.
    pub fn machine(config: &CoordinatorConfig) -> Result<CoordinatorSeams, StartError> {
        let listener = bind(config.listen)?;
        let address = listener.local_addr().map_err(StartError::Address)?;
        let tls = config.tls.as_ref();
        Ok(CoordinatorSeams {
            clock: Arc::new(WallClock),
            dialer: Dialer::tcp().with_tls(tls.map(ServerTls::client)),
            incoming: Incoming::from_listener(listener, config.server.tcp_nodelay)
                .with_tls(tls.map(ServerTls::internal_port)),
            address,
        })
    }
}

impl fmt::Debug for CoordinatorSeams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CoordinatorSeams").field("address", &self.address).finish_non_exhaustive()
    }
}

/// The machine's clock.
#[derive(Debug, Clone, Copy, Default)]
struct WallClock;

impl Clock for WallClock {
    fn now(&self) -> Timestamp {
        Timestamp(SystemClock.now_millis())
    }
}
