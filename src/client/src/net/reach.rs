//! Which addresses this client can reach. Behind a load balancer, a proxy or a forwarded port, those that the
//! brokers advertise are closed. Another broker then forwards the client's records.

use crate::client::Client;
use crate::proto::Routing;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// After this time, a new stream tries a closed address again.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// What the calls to one address have shown.
#[derive(Debug, Default)]
pub(crate) struct Reach {
    has_answered: AtomicBool,
    failed_at: Mutex<Option<Instant>>,
}

impl Reach {
    /// Whether a server has ever answered at this address.
    pub(crate) fn has_answered(&self) -> bool {
        self.has_answered.load(Ordering::Relaxed)
    }

    /// Notes whether a call got an answer.
    pub(crate) fn note(&self, is_answered: bool) {
        match is_answered {
            true => self.has_answered.store(true, Ordering::Relaxed),
            false => *self.failed_at.lock() = Some(Instant::now()),
        }
    }

    /// When the last call failed, if none has ever been answered.
    fn closed_at(&self) -> Option<Instant> {
        self.failed_at.lock().filter(|_| !self.has_answered())
    }
}

impl Client {
    /// Like [`Reach::closed_at`]. An address that the user has named is never taken for closed.
    pub(crate) fn closed_at(&self, endpoint: &Arc<str>) -> Option<Instant> {
        if self.config().is_bootstrap(endpoint) {
            return None;
        }
        self.channels().reach(endpoint).closed_at()
    }

    /// Where to open a stream for the partitions of the leader at this address, and with which routing.
    pub(crate) fn route(&self, leader: &Arc<str>) -> (Arc<str>, Routing) {
        if !self.config().may_connect_to(leader)
            && let Some(via) = self.endpoints().into_iter().next()
        {
            return (via, Routing::AnyBroker);
        }
        let is_closed = self.closed_at(leader).is_some_and(|at| at.elapsed() < RETRY_AFTER);
        let answers = |endpoint: &Arc<str>| self.channels().reach(endpoint).has_answered();
        match is_closed.then(|| self.endpoints().into_iter().find(answers)).flatten() {
            Some(via) => {
                self.note_forwarding(leader, &via);
                (via, Routing::AnyBroker)
            }
            None => (Arc::clone(leader), Routing::LeaderOnly),
        }
    }
}
