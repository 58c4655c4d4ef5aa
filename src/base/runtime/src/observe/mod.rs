//! Metrics, and the operations port that shows them.
//!
//! ```text
//!   services: Source::collect ──► Registry::gather ─┬─► text (Prometheus)  on the operations port, GET /metrics
//!                                                   └─► OTLP, by the clock  in crate::telemetry
//! ```
//!
//! A static [`Family`] describes a metric. A [`MetricSource`] returns the values when the metrics are read. There
//! are no extra counters for metrics: sources read the counters and states that the service has anyway.

mod family;
mod histogram;
mod ops;
mod process;
mod registry;
mod text;

pub use family::{Family, Kind, reference};
pub use histogram::{Histogram, HistogramSnapshot, LATENCY_BUCKETS};
pub use ops::{LogFilterAccess, OpsError, OpsPort};
pub use process::{FAMILIES as PROCESS_FAMILIES, ProcessSource};
pub use registry::{Gathered, MAX_SERIES, MetricSource, Point, Registry, Samples, Value};
