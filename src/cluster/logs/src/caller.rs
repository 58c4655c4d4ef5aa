//! [`Caller`]: on whose behalf an operation runs, whatever protocol it uses.

pub use crate::access::{Access, Permissions};

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::LeaseEpoch;
use thalweg_types::group::ids::{MAX_ID_LEN, MAX_KAFKA_ID_LEN};
use tokio::time::Instant;

/// How long to look for a coordinator, unless the call's deadline comes first.
pub const COORDINATOR_WAIT: Duration = Duration::from_secs(5);

/// Where a call comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallOrigin {
    /// From a client. The call is forwarded to the partitions' leaders if the client allows it.
    Client,
    /// From another server. The call is served here or refused, and never forwarded again. So no call can
    /// travel in circles.
    Server {
        /// The epoch of a coordinator's lease on the partition that it writes to.
        lease: Option<LeaseEpoch>,
    },
}

/// The protocol in which a call has come. Each has its own rules for ids and for the offsets of groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// gRPC.
    Grpc,
    /// The HTTP port, which has the rules of gRPC.
    Http,
    /// Kafka's protocol.
    Kafka,
}

/// The caller of an operation.
#[derive(Debug, Clone)]
pub struct Caller {
    /// The address from which it calls, if that is known.
    pub address: Option<IpAddr>,
    /// Whether it is a client or another server.
    pub source: CallOrigin,
    /// Its protocol.
    pub protocol: Protocol,
    /// What the client may do.
    pub access: Access,
    /// The time by which the answer must leave, if the call has a deadline.
    pub deadline: Option<Instant>,
    /// How long a call may take if its deadline is not earlier. Does not include the time for which a
    /// heartbeat is held.
    pub timeout: Duration,
    /// Whether the client has declared that it checks the outcome of each item and of each write itself.
    pub checks_items: bool,
    /// Whether the client gets an error instead of a response with failed items.
    pub fails_on_any_error: bool,
}

impl Caller {
    /// A client with the rights that its credential gives it.
    pub fn client(access: Access, address: Option<IpAddr>, deadline: Option<Instant>) -> Caller {
        Caller {
            address,
            source: CallOrigin::Client,
            protocol: Protocol::Grpc,
            access,
            deadline,
            timeout: COORDINATOR_WAIT,
            checks_items: false,
            fails_on_any_error: false,
        }
    }

    /// Another server. It has checked its client itself.
    pub fn server(lease: Option<LeaseEpoch>, address: Option<IpAddr>, deadline: Option<Instant>) -> Caller {
        Caller {
            source: CallOrigin::Server { lease },
            ..Caller::client(Access::Unlimited, address, deadline)
        }
    }

    /// The most bytes of an id that a call of this caller may store.
    pub fn max_id_len(&self) -> usize {
        if self.protocol == Protocol::Kafka { MAX_KAFKA_ID_LEN } else { MAX_ID_LEN }
    }

    /// The address as text, for display only. Empty if it is not known.
    pub fn host(&self) -> Arc<str> {
        self.address.map(|address| address.to_string()).unwrap_or_default().into()
    }

    /// The same caller with these rights.
    pub fn with_access(self, access: &Access) -> Caller {
        Caller { access: access.clone(), ..self }
    }

    /// This broker itself. The call may take until then.
    pub fn of_broker(until: Instant) -> Caller {
        let timeout = until.saturating_duration_since(Instant::now());
        Caller::server(None, None, Some(until)).with_timeout(timeout)
    }

    /// The same caller with another timeout.
    pub fn with_timeout(self, timeout: Duration) -> Caller {
        Caller { timeout, ..self }
    }

    /// `until`, or the deadline if that is earlier.
    pub fn cap(&self, until: Instant) -> Instant {
        self.deadline.map_or(until, |deadline| until.min(deadline))
    }

    /// The same caller with a deadline of at most `time` from now. A call that is still waiting at that time
    /// is not executed.
    pub fn within(&self, time: Duration) -> Caller {
        Caller { deadline: Some(self.cap(Instant::now() + time)), ..self.clone() }
    }

    /// When a call that is not held gives up.
    pub fn until(&self) -> Instant {
        self.cap(Instant::now() + self.timeout)
    }
}
