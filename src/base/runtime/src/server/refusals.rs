//! [`Refusals`]: counts what the limits for unknown callers refuse, and logs a part of it.

use crate::metrics::REFUSED;
use crate::observe::Samples;
use parking_lot::Mutex;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// The shortest time between two log lines about the same limit, so that a caller cannot fill the log.
const MIN_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// A limit that applies before the caller is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limit {
    /// The open connections of one address.
    Connections,
    /// The connections of one address whose handshake is not complete.
    Handshakes,
    /// The size of a call's headers.
    Headers,
    /// Only servers may use the port.
    Servers,
}

/// All limits, with their names in metrics.
const LIMITS: [(Limit, &str); 4] = [
    (Limit::Connections, "connections"),
    (Limit::Handshakes, "handshakes"),
    (Limit::Headers, "headers"),
    (Limit::Servers, "servers"),
];

/// The refusals of one server.
#[derive(Debug, Default)]
pub struct Refusals {
    counts: [AtomicU64; LIMITS.len()],
    /// The time of the last log line about each limit.
    logged: Mutex<[Option<Instant>; LIMITS.len()]>,
}

impl Refusals {
    /// Counts a refused connection or call. Logs it with its address unless another one was logged a moment
    /// ago.
    pub(crate) fn refused(&self, limit: Limit, address: Option<IpAddr>) {
        self.note(limit, address, "");
    }

    /// Like [`refused`](Self::refused), for a peer without the certificate of a server.
    pub(crate) fn no_server(&self, address: Option<IpAddr>, why: &str) {
        self.note(Limit::Servers, address, why);
    }

    fn note(&self, limit: Limit, address: Option<IpAddr>, why: &str) {
        let total = self.counts[limit as usize].fetch_add(1, Ordering::Relaxed) + 1;
        if !self.is_log_due(limit, Instant::now()) {
            return;
        }
        let address = address.map(|address| tracing::field::display(address.to_canonical()));
        match limit {
            Limit::Connections => {
                tracing::warn!(
                    address,
                    total,
                    "connection refused: its address has too many open connections"
                );
            }
            Limit::Handshakes => {
                tracing::warn!(
                    address,
                    total,
                    "connection refused: its address has too many unfinished handshakes, or connections without a credential"
                );
            }
            Limit::Headers => {
                tracing::warn!(address, total, "call refused: its headers are too large");
            }
            Limit::Servers => tracing::warn!(target: "thalweg_audit", address, total, why, "server refused"),
        }
    }

    /// The number of refusals by the limit's name.
    pub(crate) fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        LIMITS.iter().map(|(limit, name)| (*name, self.counts[*limit as usize].load(Ordering::Relaxed)))
    }

    /// Reports the counts. `port` distinguishes the servers of one service.
    pub fn report(&self, port: &str, samples: &mut Samples<'_>) {
        for (limit, refused) in self.counts() {
            samples.count(&REFUSED, &[port, limit], refused);
        }
    }

    /// Whether to log a refusal at `now`. If so, the next one is due only after [`MIN_LOG_INTERVAL`].
    fn is_log_due(&self, limit: Limit, now: Instant) -> bool {
        let last = &mut self.logged.lock()[limit as usize];
        let is_due = last.is_none_or(|last| now.saturating_duration_since(last) >= MIN_LOG_INTERVAL);
        if is_due {
            *last = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_refusals_are_few_log_lines() {
        let refusals = Refusals::default();
        let start = Instant::now();
        let lines = (0..60_000)
            .filter(|millis| refusals.is_log_due(Limit::Connections, start + Duration::from_millis(*millis)))
            .count();
        assert_eq!(lines, 6);
        assert!(refusals.is_log_due(Limit::Headers, start), "each limit has its own interval");
    }

    #[test]
    fn refusals_are_counted_by_limit() {
        let refusals = Refusals::default();
        refusals.refused(Limit::Handshakes, None);
        refusals.refused(Limit::Handshakes, Some([10, 0, 0, 1].into()));
        refusals.refused(Limit::Headers, None);
        let counts: Vec<_> = refusals.counts().collect();
        assert_eq!(counts, [("connections", 0), ("handshakes", 2), ("headers", 1), ("servers", 0)]);
    }
}
