//! [`Addresses`]: counts the connections of each remote IP address, so that one address cannot use up the
//! connections of a server.
//!
//! The table has an entry only for addresses with open connections, so it has at most
//! [`max_connections`](super::ServerConfig::max_connections) entries.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use super::ServerConfig;
use super::refusals::Limit;

/// The connections of all addresses, and the limits for one address.
#[derive(Debug)]
pub(super) struct Addresses {
    /// The most open connections. 0 means no limit.
    max_connections: usize,
    /// The most connections whose handshake is not complete. 0 means no limit.
    max_handshakes: usize,
    counts: Mutex<HashMap<IpAddr, Counts>>,
}

/// The connections of one address.
#[derive(Debug, Default)]
struct Counts {
    /// All open connections, also those in a handshake.
    connections: usize,
    handshakes: usize,
}

/// A connection that the limits allow. It counts until this value is dropped.
#[derive(Debug)]
pub(super) struct Admitted {
    /// `None` if nothing is counted.
    counted: Option<(Arc<Addresses>, IpAddr)>,
    in_handshake: AtomicBool,
}

/// The handshake of a connection whose caller has not shown a credential yet. Requests have it as an
/// extension if [`handshake_needs_credential`](ServerConfig::handshake_needs_credential) is set.
#[derive(Clone, Debug)]
pub struct OpenHandshake(Weak<Admitted>);

impl OpenHandshake {
    /// The handshake of a connection.
    pub(super) fn of(admitted: &Arc<Admitted>) -> OpenHandshake {
        OpenHandshake(Arc::downgrade(admitted))
    }

    /// Records that a call on the connection had a valid credential.
    pub fn end(&self) {
        if let Some(admitted) = self.0.upgrade() {
            admitted.end_handshake();
        }
    }
}

impl Addresses {
    pub(super) fn new(config: &ServerConfig) -> Arc<Self> {
        Arc::new(Self {
            max_connections: config.max_connections_per_address,
            max_handshakes: config.max_handshakes_per_address,
            counts: Mutex::default(),
        })
    }

    /// Admits a new connection, which begins with its handshake. The error is the limit that the address has
    /// reached. A connection without an address, as in simulations, is always admitted.
    pub(super) fn admit(self: &Arc<Self>, address: Option<IpAddr>) -> Result<Admitted, Limit> {
        let is_limited = self.max_connections > 0 || self.max_handshakes > 0;
        let Some(address) = address.filter(|_| is_limited) else {
            return Ok(Admitted { counted: None, in_handshake: AtomicBool::new(false) });
        };
        // A socket for IPv4 and IPv6 shows IPv4 addresses in another form.
        let address = address.to_canonical();
        let is_reached = |max: usize, count: usize| max > 0 && count >= max;
        let mut all = self.counts.lock();
        // Looks the address up first, because a refused connection must not add an entry.
        if let Some(counts) = all.get(&address) {
            if is_reached(self.max_connections, counts.connections) {
                return Err(Limit::Connections);
            }
            if is_reached(self.max_handshakes, counts.handshakes) {
                return Err(Limit::Handshakes);
            }
        }
        let counts = all.entry(address).or_default();
        counts.connections += 1;
        counts.handshakes += 1;
        Ok(Admitted { counted: Some((Arc::clone(self), address)), in_handshake: AtomicBool::new(true) })
    }
}

impl Admitted {
    /// The handshake, unless it is complete.
    pub(super) fn open_handshake(self: &Arc<Self>) -> Option<OpenHandshake> {
        self.in_handshake.load(Ordering::Relaxed).then(|| OpenHandshake(Arc::downgrade(self)))
    }

    /// Records that the handshake is complete.
    pub(super) fn end_handshake(&self) {
        if let Some((addresses, address)) = &self.counted
            && self.in_handshake.swap(false, Ordering::Relaxed)
            && let Some(counts) = addresses.counts.lock().get_mut(address)
        {
            counts.handshakes -= 1;
        }
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        self.end_handshake();
        let Some((addresses, address)) = &self.counted else { return };
        let mut all = addresses.counts.lock();
        if let Some(counts) = all.get_mut(address) {
            counts.connections -= 1;
            if counts.connections == 0 {
                all.remove(address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(connections: usize, handshakes: usize) -> Arc<Addresses> {
        Addresses::new(&ServerConfig {
            max_connections_per_address: connections,
            max_handshakes_per_address: handshakes,
            ..ServerConfig::default()
        })
    }

    fn ip(text: &str) -> Option<IpAddr> {
        Some(text.parse().unwrap())
    }

    #[test]
    fn each_address_has_its_own_limit_of_connections() {
        let addresses = addresses(2, 0);
        let first = addresses.admit(ip("10.0.0.1")).unwrap();
        let _second = addresses.admit(ip("::ffff:10.0.0.1")).unwrap();
        assert_eq!(addresses.admit(ip("10.0.0.1")).unwrap_err(), Limit::Connections);
        let _other = addresses.admit(ip("10.0.0.2")).unwrap();
        drop(first);
        let _third = addresses.admit(ip("10.0.0.1")).unwrap();
        assert_eq!(addresses.admit(ip("10.0.0.1")).unwrap_err(), Limit::Connections);
    }

    #[test]
    fn a_connection_counts_as_a_handshake_until_the_handshake_ends() {
        let addresses = addresses(0, 1);
        let first = addresses.admit(ip("10.0.0.1")).unwrap();
        assert_eq!(addresses.admit(ip("10.0.0.1")).unwrap_err(), Limit::Handshakes);
        first.end_handshake();
        // A second call changes nothing.
        first.end_handshake();
        let failed = addresses.admit(ip("10.0.0.1")).unwrap();
        assert_eq!(addresses.admit(ip("10.0.0.1")).unwrap_err(), Limit::Handshakes);
        drop(failed);
        let _third = addresses.admit(ip("10.0.0.1")).unwrap();
    }

    #[test]
    fn an_address_is_forgotten_with_its_last_connection() {
        let addresses = addresses(1, 1);
        let admitted = addresses.admit(ip("10.0.0.1")).unwrap();
        for _ in 0..3 {
            addresses.admit(ip("10.0.0.1")).unwrap_err();
        }
        admitted.end_handshake();
        assert_eq!(addresses.counts.lock().len(), 1);
        drop(admitted);
        assert!(addresses.counts.lock().is_empty());
    }

    #[test]
    fn nothing_is_counted_without_a_limit_or_an_address() {
        let unlimited = addresses(0, 0);
        let _open: Vec<_> = (0..100).map(|_| unlimited.admit(ip("10.0.0.1")).unwrap()).collect();
        assert!(unlimited.counts.lock().is_empty());
        let limited = addresses(1, 1);
        let _open: Vec<_> = (0..100).map(|_| limited.admit(None).unwrap()).collect();
        assert!(limited.counts.lock().is_empty());
    }
}
