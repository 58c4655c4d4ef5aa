//! [`Connections`]: counts the open connections of one caller.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::{Arc, Weak};

/// Closed connections are removed when there are this many entries, and again when their number has doubled.
const FIRST_CLEANUP: usize = 64;

/// The connections on which a caller has made calls.
#[derive(Debug, Default)]
pub struct Connections(Mutex<OpenConnections>);

#[derive(Debug, Default)]
struct OpenConnections {
    /// By the address of the value that the requests of a connection share. The address is not used again as
    /// long as the entry exists.
    connections: HashMap<usize, Weak<()>>,
    /// The entries that were left by the last cleanup.
    open: usize,
}

impl OpenConnections {
    fn clean_up(&mut self) {
        self.connections.retain(|_, connection| connection.strong_count() > 0);
        self.open = self.connections.len();
    }
}

impl Connections {
    /// Counts a connection, unless `limit` others are open. Returns whether it counts now.
    pub fn admit(&self, connection: &Arc<()>, limit: u64) -> bool {
        let mut known = self.0.lock();
        let address = Arc::as_ptr(connection).addr();
        if known.connections.contains_key(&address) {
            return true;
        }
        let is_full = |known: &OpenConnections| known.connections.len() as u64 >= limit;
        if is_full(&known) || known.connections.len() >= FIRST_CLEANUP.max(2 * known.open) {
            known.clean_up();
        }
        if is_full(&known) {
            return false;
        }
        known.connections.insert(address, Arc::downgrade(connection));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_counts_until_it_ends() {
        let (connections, [a, b, c]) = (Connections::default(), [(); 3].map(Arc::new));
        assert!(connections.admit(&a, 2) && connections.admit(&b, 2));
        assert!(!connections.admit(&c, 2));
        assert!(connections.admit(&a, 2), "further calls on a counted connection");
        assert!(connections.admit(&a, 1), "a lower limit ends no connection");
        drop(a);
        assert!(connections.admit(&c, 2));
    }

    #[test]
    fn closed_connections_are_forgotten() {
        let connections = Connections::default();
        let open: Vec<_> = (0..100).map(|_| Arc::new(())).collect();
        assert!(open.iter().all(|connection| connections.admit(connection, u64::MAX)));
        for _ in 0..10_000 {
            assert!(connections.admit(&Arc::new(()), u64::MAX));
        }
        assert!(connections.0.lock().connections.len() <= 200);
    }
}
