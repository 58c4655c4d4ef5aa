//! Connections to the internal ports of other brokers, opened at the first use and shared from then on.

use crate::errors::leader_unreachable;
use parking_lot::Mutex;
use std::collections::HashMap;
use thalweg_controller_client::MetadataStore;
use thalweg_proto::ApiError;
use thalweg_runtime::{DialError, Dialer};
use thalweg_types::BrokerId;
use tonic::transport::Channel;

/// Connections to other brokers.
#[derive(Debug)]
pub struct Connections {
    dialer: Dialer,
    brokers: Mutex<HashMap<BrokerId, Broker>>,
}

#[derive(Debug)]
struct Broker {
    endpoint: String,
    // Large messages on one connection must not delay the other one.
    calls: Channel,
    streams: Channel,
}

/// What a connection is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Unary calls.
    Calls,
    /// Long-lived streams.
    Streams,
}

impl Connections {
    /// No connections yet.
    pub fn new(dialer: Dialer) -> Connections {
        Connections { dialer, brokers: Mutex::default() }
    }

    /// Opens connections that are not shared.
    pub fn dialer(&self) -> &Dialer {
        &self.dialer
    }

    /// The shared connection to a broker.
    ///
    /// Errors: `LEADER_NOT_AVAILABLE` if the broker is not registered or its address cannot be used.
    pub fn channel(
        &self,
        metadata: &MetadataStore,
        id: BrokerId,
        purpose: Purpose,
    ) -> Result<Channel, ApiError> {
        let image = metadata.image();
        let Some(registered) = image.broker(id) else {
            return Err(leader_unreachable(id, "it is not registered"));
        };
        let endpoint = registered.internal_endpoint.to_string();
        let mut brokers = self.brokers.lock();
        if let Some(broker) = brokers.get(&id)
            && broker.endpoint == endpoint
        {
            return Ok(broker.channel(purpose));
        }
        let failed = |error: DialError| leader_unreachable(id, &error.to_string());
        let calls = self.dialer.channel(&endpoint).map_err(failed)?;
        let streams = self.dialer.streaming_channel(&endpoint).map_err(failed)?;
        let broker = Broker { endpoint, calls, streams };
        let channel = broker.channel(purpose);
        // Forget brokers that left the cluster.
        brokers.retain(|id, _| image.broker(*id).is_some());
        brokers.insert(id, broker);
        Ok(channel)
    }
}

impl Broker {
    fn channel(&self, purpose: Purpose) -> Channel {
        match purpose {
            Purpose::Calls => self.calls.clone(),
            Purpose::Streams => self.streams.clone(),
        }
    }
}
