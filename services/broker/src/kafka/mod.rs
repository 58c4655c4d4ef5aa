//! The front end for Kafka's protocol. The crate `thalweg-kafka` decodes and encodes. This module has the
//! connections, and gives that crate the operations.

mod call;
mod connection;
mod frames;
mod login;
pub mod metrics;
mod mirror_source;
mod socket;

use crate::config::BrokerConfig;
use crate::kafka::metrics::KafkaMetrics;
use crate::operations::Operations;
use std::sync::Arc;
use thalweg_kafka::Settings;
use thalweg_runtime::byte_budget::ByteBudget;
use thalweg_runtime::server::{LogLimit, ServerConfig, serve_connections};
use thalweg_runtime::{Incoming, Shutdown};
use thalweg_types::ClusterId;

/// What all connections of the port share.
pub struct KafkaPort {
    operations: Arc<Operations>,
    settings: Arc<Settings>,
    server: ServerConfig,
    /// The most bytes of one connection's writes that wait for their acknowledgement.
    in_flight_bytes: usize,
    /// Limits the bytes of incomplete requests.
    half_received: Arc<ByteBudget>,
    metrics: Arc<KafkaMetrics>,
    shutdown: Shutdown,
    warnings: LogLimit,
}

impl KafkaPort {
    /// A port of a broker with this configuration. `port` counts its ports from 0. Incomplete requests count against `half_received`.
    pub fn new(
        operations: Arc<Operations>,
        config: &BrokerConfig,
        (cluster_id, port): (ClusterId, usize),
        half_received: Arc<ByteBudget>,
        metrics: Arc<KafkaMetrics>,
        shutdown: Shutdown,
    ) -> KafkaPort {
        let auto_create_topics = config.kafka.as_ref().is_some_and(|kafka| kafka.auto_create_topics);
        KafkaPort {
            operations,
            settings: Arc::new(Settings {
                me: config.node_id,
                cluster_id,
                port,
                auto_create_topics,
                share_sessions: Default::default(),
            }),
            server: config.server.clone(),
            in_flight_bytes: config.limits.stream_in_flight_bytes,
            half_received,
            metrics,
            shutdown,
            warnings: LogLimit::default(),
        }
    }

    /// Serves the connections until the broker stops.
    pub async fn serve(self, incoming: Incoming) {
        let port = Arc::new(self);
        let serve = {
            let port = Arc::clone(&port);
            move |accepted| connection::serve(Arc::clone(&port), accepted)
        };
        serve_connections(incoming, &port.server, &port.metrics.refusals, &port.shutdown, serve).await;
    }
}
