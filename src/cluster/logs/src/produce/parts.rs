//! [`Writes`]: the state that all writes to this broker's partitions share.

use super::fence::SeenLeases;
use crate::hooks::WriteHooks;
use crate::local::LocalBroker;
use std::sync::Arc;

/// The state that all writes to this broker's partitions share.
pub struct Writes {
    /// This broker.
    pub local: Arc<LocalBroker>,
    /// The features that take part in writes.
    pub hooks: WriteHooks,
    /// The newest lease epochs that coordinators have written with.
    pub leases: SeenLeases,
}
