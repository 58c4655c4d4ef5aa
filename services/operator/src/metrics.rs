//! The operator's metrics.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use thalweg_runtime::observe::{Family, Histogram, MetricSource, Samples};

/// The kinds of resources.
const KINDS: [&str; 3] = ["Cluster", "Topic", "User"];

static RECONCILES: Family = Family::counter(
    "thalweg_operator_reconciles_total",
    "Reconciliations, by kind of resource and by result: ready, waiting (for brokers that come or go), refused, or failed (tried again).",
    &["kind", "result"],
);
static DURATION: Family = Family::histogram(
    "thalweg_operator_reconcile_duration_seconds",
    "How long a reconciliation took, by kind of resource.",
    &["kind"],
);
static RESOURCES: Family = Family::gauge(
    "thalweg_operator_resources",
    "Resources by kind and by the result of their last reconciliation.",
    &["kind", "result"],
);
static LEADS: Family =
    Family::gauge("thalweg_operator_leader", "1 while this operator holds the lease and acts, else 0.", &[]);

/// The metrics of an operator.
pub static FAMILIES: [&Family; 4] = [&RECONCILES, &DURATION, &RESOURCES, &LEADS];

/// The result of a reconciliation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outcome {
    /// The resource has the requested state.
    Ready,
    /// A change is in progress.
    Waiting,
    /// The request is not possible.
    Refused,
    /// Kubernetes or the cluster did not answer. The reconciliation is tried again.
    Failed,
}

impl Outcome {
    const ALL: [Outcome; 4] = [Outcome::Ready, Outcome::Waiting, Outcome::Refused, Outcome::Failed];

    fn name(self) -> &'static str {
        match self {
            Outcome::Ready => "ready",
            Outcome::Waiting => "waiting",
            Outcome::Refused => "refused",
            Outcome::Failed => "failed",
        }
    }
}

/// Counters for one kind of resource.
#[derive(Default)]
struct KindCounters {
    reconciles: [AtomicU64; Outcome::ALL.len()],
    duration: Histogram,
    /// The last outcome of each resource, by its UID.
    last: Mutex<BTreeMap<String, Outcome>>,
}

/// The operator's counters.
#[derive(Default)]
pub struct Metrics {
    kinds: [KindCounters; KINDS.len()],
    leads: AtomicBool,
}

impl Metrics {
    pub(crate) fn leads(&self, leads: bool) {
        self.leads.store(leads, Ordering::Relaxed);
    }

    pub(crate) fn reconciled(&self, kind: &str, resource: &str, outcome: Outcome, took: Duration) {
        let Some(of) = self.of(kind) else { return };
        of.reconciles[outcome as usize].fetch_add(1, Ordering::Relaxed);
        of.duration.record(took);
        of.last.lock().insert(resource.to_owned(), outcome);
    }

    /// Removes a deleted resource.
    pub(crate) fn forget(&self, kind: &str, resource: &str) {
        if let Some(of) = self.of(kind) {
            of.last.lock().remove(resource);
        }
    }

    fn of(&self, kind: &str) -> Option<&KindCounters> {
        KINDS.iter().position(|known| *known == kind).map(|at| &self.kinds[at])
    }
}

impl MetricSource for Metrics {
    fn collect(&self, samples: &mut Samples<'_>) {
        samples.count(&LEADS, &[], self.leads.load(Ordering::Relaxed).into());
        for (kind, of) in KINDS.iter().zip(&self.kinds) {
            let mut now = [0; Outcome::ALL.len()];
            for outcome in of.last.lock().values() {
                now[*outcome as usize] += 1;
            }
            for outcome in Outcome::ALL {
                let reconciles = of.reconciles[outcome as usize].load(Ordering::Relaxed);
                samples.count(&RECONCILES, &[kind, outcome.name()], reconciles);
                samples.count(&RESOURCES, &[kind, outcome.name()], now[outcome as usize]);
            }
            samples.histogram(&DURATION, &[kind], of.duration.snapshot());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use thalweg_runtime::observe::{Registry, Value};

    #[test]
    fn a_resource_counts_once_with_its_last_outcome() {
        let metrics = Arc::new(Metrics::default());
        let took = Duration::from_millis(5);
        metrics.reconciled("Topic", "a", Outcome::Failed, took);
        metrics.reconciled("Topic", "a", Outcome::Ready, took);
        metrics.reconciled("Topic", "b", Outcome::Ready, took);
        metrics.forget("Topic", "b");
        let registry = Registry::new();
        registry.add("operator", "o-1", Arc::clone(&metrics) as Arc<dyn MetricSource>);
        let gathered = registry.gather();
        let sum = |family: &Family, result: &str| -> f64 {
            let points = gathered[family.name].1.iter();
            let of = |labels: &[(&str, String)]| {
                labels.contains(&("kind", "Topic".to_owned()))
                    && labels.contains(&("result", result.to_owned()))
            };
            let numbers = points.filter(|point| of(&point.labels)).map(|point| match point.value {
                Value::Number(number) => number,
                Value::Histogram(_) => 0.0,
            });
            numbers.sum()
        };
        assert_eq!((sum(&RECONCILES, "failed"), sum(&RECONCILES, "ready")), (1.0, 2.0));
        assert_eq!((sum(&RESOURCES, "failed"), sum(&RESOURCES, "ready")), (0.0, 1.0));
    }
}
