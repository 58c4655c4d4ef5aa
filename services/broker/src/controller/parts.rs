//! [`Reports`]: the parts that the reports to the controllers need.

use super::ControllerLink;
use crate::config::BrokerConfig;
use std::sync::Arc;
use thalweg_partition::Engine;

/// The parts that ISR changes, hand-overs and reports of stored data need.
pub struct Reports {
    /// The broker's configuration.
    pub config: Arc<BrokerConfig>,
    /// The partition engine.
    pub engine: Arc<Engine>,
    /// The link to the controllers.
    pub controller: Arc<ControllerLink>,
}
