//! [`BrokerContext`]: the id, the metadata, the clock and the limits of a broker.

use crate::config::LogsConfig;
use crate::trace::Tracing;
use std::sync::Arc;
use thalweg_controller_client::{ClusterClock, MetadataStore};
use thalweg_partition::problems::Problems;
use thalweg_runtime::Shutdown;
use thalweg_runtime::byte_budget::ByteBudget;
use thalweg_types::BrokerId;
use thalweg_types::topic_changes::KnownTopic;
use tokio::time::Instant;

/// The values that every feature of a broker needs. It gives no access to logs or to other servers.
#[derive(Debug, Clone)]
pub struct BrokerContext {
    /// This broker's id.
    pub me: BrokerId,
    /// The broker's configuration.
    pub config: Arc<LogsConfig>,
    /// This broker's copy of the cluster's metadata.
    pub metadata: Arc<MetadataStore>,
    /// The cluster's time.
    pub clock: Arc<ClusterClock>,
    /// Limits the bytes of all responses in memory.
    pub answers: Arc<ByteBudget>,
    /// The problems that `thalweg cluster health` reports for this broker.
    pub problems: Arc<Problems>,
    /// Triggered when the broker stops.
    pub shutdown: Shutdown,
    /// The broker's tracer.
    pub tracing: Tracing,
}

impl BrokerContext {
    /// The id and the partition count of the topic with this name.
    pub fn known_topic(&self, name: &str) -> Option<KnownTopic> {
        let image = self.metadata.image();
        let topic = image.topic(name)?;
        Some(KnownTopic { id: topic.id, partitions: i32::try_from(topic.partitions.len()).ok()? })
    }

    /// When a call with this deadline stops waiting for metadata and leaders.
    pub fn until(&self, deadline: Option<Instant>) -> Instant {
        self.config.until(deadline)
    }
}
