//! [`Writes`]: what writes to this broker's partitions need.

use super::fence::SeenLeases;
use crate::access::AccessControl;
use crate::byte_budget::ByteBudget;
use crate::config::BrokerConfig;
use crate::delay::Delays;
use crate::schemas::Schemas;
use crate::transaction::Transactions;
use std::sync::Arc;
use thalweg_partition::Engine;

/// What writes to this broker's partitions need.
pub struct Writes {
    /// The broker's configuration.
    pub config: Arc<BrokerConfig>,
    /// The partition engine.
    pub engine: Arc<Engine>,
    /// Limits the bytes of produce requests that are appended and not yet acknowledged.
    pub in_flight: Arc<ByteBudget>,
    /// Who may do what.
    pub access: Arc<AccessControl>,
    /// The transactions.
    pub transactions: Arc<Transactions>,
    /// The schema registry.
    pub schemas: Arc<Schemas>,
    /// The delayed records.
    pub delays: Arc<Delays>,
    /// The newest lease epochs that coordinators have written with.
    pub leases: SeenLeases,
}
