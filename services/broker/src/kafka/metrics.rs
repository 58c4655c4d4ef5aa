//! The metrics of the ports for Kafka's protocol.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use thalweg_kafka::APIS;
use thalweg_runtime::observe::{Family, Histogram, MetricSource, Samples};
use thalweg_runtime::server::Refusals;

pub(crate) static CONNECTIONS: Family =
    Family::gauge("thalweg_kafka_connections", "Connections with Kafka's protocol that are open.", &[]);
pub(crate) static DURATION: Family = Family::histogram(
    "thalweg_kafka_request_duration_seconds",
    "How long requests with Kafka's protocol took, from their first bytes until the response was ready. Fetch includes its wait for records, and JoinGroup its wait for other members.",
    &["api"],
);

/// Counts the connections and requests of all of a broker's ports for Kafka's protocol, without locks.
pub(crate) struct KafkaMetrics {
    connections: AtomicU64,
    /// The connections that a limit has refused.
    pub(super) refusals: Refusals,
    /// By the name of the API.
    durations: BTreeMap<&'static str, Histogram>,
}

impl Default for KafkaMetrics {
    fn default() -> KafkaMetrics {
        let durations = APIS.iter().map(|api| (api.name(), Histogram::default())).collect();
        KafkaMetrics { connections: AtomicU64::new(0), refusals: Refusals::default(), durations }
    }
}

impl KafkaMetrics {
    /// Counts a connection as open until the returned value is dropped.
    pub(crate) fn connection(&self) -> OpenConnection<'_> {
        self.connections.fetch_add(1, Ordering::Relaxed);
        OpenConnection(self)
    }

    /// Counts an answered request. The bare tokens of old SASL clients belong to no API, and are not counted.
    pub(crate) fn answered(&self, api: &str, after: Duration) {
        if let Some(durations) = self.durations.get(api) {
            durations.record(after);
        }
    }
}

/// An open connection.
pub(crate) struct OpenConnection<'a>(&'a KafkaMetrics);

impl Drop for OpenConnection<'_> {
    fn drop(&mut self) {
        self.0.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

impl MetricSource for KafkaMetrics {
    fn collect(&self, samples: &mut Samples<'_>) {
        samples.count(&CONNECTIONS, &[], self.connections.load(Ordering::Relaxed));
        self.refusals.report("kafka", samples);
        for (api, durations) in &self.durations {
            let durations = durations.snapshot();
            if durations.count() > 0 {
                samples.histogram(&DURATION, &[api], durations);
            }
        }
    }
}
