//! [`Forwarder`]: what calls need that go to the leaders of their partitions.

use crate::byte_budget::ByteBudget;
use crate::config::BrokerConfig;
use crate::local::Local;
use crate::peers::Peers;
use crate::produce::Writes;
use crate::read::nearby::LeaderReads;
use std::sync::{Arc, Mutex};
use thalweg_partition::Engine;

/// What calls need that go to the leaders of their partitions.
pub struct Forwarder {
    /// The broker's configuration.
    pub config: Arc<BrokerConfig>,
    /// The partition engine.
    pub engine: Arc<Engine>,
    /// Limits the bytes of answers.
    pub answers: Arc<ByteBudget>,
    /// Limits the bytes of produce requests that are appended and not yet acknowledged.
    pub in_flight: Arc<ByteBudget>,
    /// The connections to the other brokers.
    pub peers: Arc<Peers>,
    /// This broker's partitions and metadata.
    pub local: Arc<Local>,
    /// The writes to partitions that this broker leads.
    pub writes: Arc<Writes>,
    /// The partitions whose nearest follower has refused a read a moment ago.
    pub leader_reads: Mutex<LeaderReads>,
}
