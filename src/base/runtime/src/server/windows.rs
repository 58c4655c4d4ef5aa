//! [`Windows`]: divides a budget of receive windows among the connections of a server.
//!
//! In HTTP/2, a peer may send as many bytes as the window allows before a handler reads them, and the
//! transport buffers these bytes. One connection may have a large window, but the total over all connections
//! must be limited. So each new connection gets a share of the remaining budget. The first connections get
//! the configured size. Later ones get less, but at least a size that still works well in a local network.

use parking_lot::Mutex;
use std::sync::Arc;

use super::ServerConfig;

/// A connection gets at most this fraction (`1 / PARTS`) of the remaining budget.
const PARTS: u64 = 32;
/// The smallest window of a connection, in bytes: 128 KiB.
pub const MIN_CONNECTION_WINDOW: u32 = 128 << 10;
/// The smallest window of a stream, in bytes. It is HTTP/2's initial window.
const MIN_STREAM_WINDOW: u32 = (1 << 16) - 1;

/// The remaining budget of all connections' windows.
#[derive(Debug)]
pub(super) struct Windows {
    left: Mutex<u64>,
}

/// The windows of one connection. Dropping this value returns them to the budget.
#[derive(Debug)]
pub(super) struct Granted {
    pub(super) connection: u32,
    pub(super) stream: u32,
    taken: u64,
    from: Arc<Windows>,
}

impl Windows {
    pub(super) fn new(budget: u64) -> Arc<Self> {
        Arc::new(Self { left: Mutex::new(budget) })
    }

    /// Grants windows to a new connection.
    pub(super) fn grant(self: &Arc<Self>, config: &ServerConfig) -> Granted {
        let mut left = self.left.lock();
        let (least, most) = (MIN_CONNECTION_WINDOW.min(config.connection_window), config.connection_window);
        let share = u32::try_from(*left / PARTS).unwrap_or(u32::MAX);
        let connection = share.clamp(least, most);
        // The smallest window is granted even if the budget is used up.
        let taken = u64::from(connection).min(*left);
        *left -= taken;
        // The stream's window keeps its configured proportion to the connection's window, so that one slow
        // stream leaves room for others.
        let part = u64::from(config.stream_window) * u64::from(connection) / u64::from(most);
        let part = u32::try_from(part).expect("it is at most the connection's window");
        let stream = part.max(MIN_STREAM_WINDOW.min(config.stream_window));
        Granted { connection, stream, taken, from: Arc::clone(self) }
    }
}

impl Drop for Granted {
    fn drop(&mut self) {
        *self.from.left.lock() += self.taken;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_of_all_windows_is_limited_and_each_connection_gets_one() {
        let config = ServerConfig::default();
        let budget = config.receive_window_budget;
        let windows = Windows::new(budget);
        let first = windows.grant(&config);
        assert_eq!((first.connection, first.stream), (config.connection_window, config.stream_window));
        let granted: Vec<_> = (0..1_000).map(|_| windows.grant(&config)).collect();
        let sum: u64 = granted.iter().map(|granted| u64::from(granted.connection)).sum();
        assert!(sum <= budget + 1_000 * u64::from(MIN_CONNECTION_WINDOW), "{sum}");
        for granted in &granted {
            assert!(granted.connection >= MIN_CONNECTION_WINDOW);
            assert!(granted.stream < granted.connection && granted.stream >= MIN_STREAM_WINDOW);
        }
        drop((first, granted));
        assert_eq!(*windows.left.lock(), budget);
    }

    #[test]
    fn small_windows_are_not_changed() {
        let config = ServerConfig { connection_window: 70_000, stream_window: 1_000, ..Default::default() };
        let granted = Windows::new(0).grant(&config);
        assert_eq!((granted.connection, granted.stream), (70_000, 1_000));
    }
}
