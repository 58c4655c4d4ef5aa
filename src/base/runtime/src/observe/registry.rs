//! [`Registry`]: the metrics sources of a process.

use super::family::Family;
use super::histogram::HistogramSnapshot;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The largest number of series in one reading. Further series are left out, and counted in
/// `thalweg_metrics_dropped_series`.
pub const MAX_SERIES: usize = 100_000;

/// The number of series that were left out.
pub static DROPPED: Family = Family::gauge(
    "thalweg_metrics_dropped_series",
    "Series left out of this answer, because there are more than 100,000.",
    &[],
);

/// A source of metrics.
pub trait MetricSource: Send + Sync {
    /// Adds the current values to `samples`. Called for every scrape. It must be quick, and must not wait for
    /// locks that are held during work.
    fn collect(&self, samples: &mut Samples<'_>);
}

/// A value with its labels.
#[derive(Clone, Debug, PartialEq)]
pub struct Point {
    /// The names and values of the labels. Those of the registry come first.
    pub labels: Vec<(&'static str, String)>,
    /// The value.
    pub value: Value,
}

/// The value of a [`Point`].
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// The value of a counter or gauge.
    Number(f64),
    /// The values of a histogram with the buckets of [`LATENCY_BUCKETS`](super::LATENCY_BUCKETS).
    Histogram(HistogramSnapshot),
}

/// The metrics of one reading: families by name, with their points.
pub type Gathered = BTreeMap<&'static str, (&'static Family, Vec<Point>)>;

/// Collects the values of one source.
pub struct Samples<'a> {
    base: &'a [(&'static str, String)],
    gathered: &'a mut Gathered,
    left: &'a mut usize,
    dropped: &'a mut usize,
}

impl Samples<'_> {
    /// Adds the value of a counter or gauge. `labels` are the values of the family's labels, in their order.
    pub fn number(&mut self, family: &'static Family, labels: &[&str], value: f64) {
        self.point(family, labels, Value::Number(value));
    }

    /// Adds a whole number.
    pub fn count(&mut self, family: &'static Family, labels: &[&str], value: u64) {
        // The conversion is exact up to 2^53, which no counter here reaches.
        self.number(family, labels, value as f64);
    }

    /// Adds a histogram.
    pub fn histogram(&mut self, family: &'static Family, labels: &[&str], value: HistogramSnapshot) {
        self.point(family, labels, Value::Histogram(value));
    }

    fn point(&mut self, family: &'static Family, labels: &[&str], value: Value) {
        debug_assert_eq!(family.labels.len(), labels.len(), "{}", family.name);
        if *self.left == 0 {
            *self.dropped += 1;
            return;
        }
        *self.left -= 1;
        let own = family.labels.iter().zip(labels).map(|(name, value)| (*name, (*value).to_owned()));
        let labels = self.base.iter().cloned().chain(own).collect();
        let (_, points) = self.gathered.entry(family.name).or_insert_with(|| (family, Vec::new()));
        points.push(Point { labels, value });
    }
}

struct Registered {
    base: Vec<(&'static str, String)>,
    source: Arc<dyn MetricSource>,
}

/// The metrics sources of one process. Cheap to clone.
#[derive(Clone, Default)]
pub struct Registry {
    sources: Arc<Mutex<Vec<Registered>>>,
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Registry").finish_non_exhaustive()
    }
}

impl Registry {
    /// A registry without sources.
    pub fn new() -> Registry {
        Registry::default()
    }

    /// Adds a source. Its values get the labels `service` and `node`, which distinguish several services in
    /// one process.
    pub fn add(&self, service: &str, node: impl fmt::Display, source: Arc<dyn MetricSource>) {
        let base = vec![("service", service.to_owned()), ("node", node.to_string())];
        self.sources.lock().push(Registered { base, source });
    }

    /// Removes the sources of a service, before the service starts again in this process.
    pub fn remove(&self, service: &str, node: impl fmt::Display) {
        let node = node.to_string();
        let is_of = |registered: &Registered| {
            registered.base.iter().map(|(_, value)| value.as_str()).eq([service, node.as_str()])
        };
        self.sources.lock().retain(|registered| !is_of(registered));
    }

    /// Adds a source of the whole process. Its values do not get the labels `service` and `node`.
    pub fn add_process(&self, source: Arc<dyn MetricSource>) {
        self.sources.lock().push(Registered { base: Vec::new(), source });
    }

    /// Reads all sources.
    pub fn gather(&self) -> Gathered {
        let mut gathered = Gathered::new();
        let (mut left, mut dropped) = (MAX_SERIES, 0);
        for registered in self.sources.lock().iter() {
            registered.source.collect(&mut Samples {
                base: &registered.base,
                gathered: &mut gathered,
                left: &mut left,
                dropped: &mut dropped,
            });
        }
        if dropped > 0 {
            let point = Point { labels: Vec::new(), value: Value::Number(dropped as f64) };
            gathered.insert(DROPPED.name, (&DROPPED, vec![point]));
        }
        gathered
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    static THINGS: Family = Family::gauge("thalweg_things", "Things.", &["name"]);

    struct Many(usize);

    impl MetricSource for Many {
        fn collect(&self, samples: &mut Samples<'_>) {
            (0..self.0).for_each(|number| samples.number(&THINGS, &[&number.to_string()], 1.0));
        }
    }

    #[test]
    fn series_above_the_limit_are_counted() {
        let registry = Registry::new();
        registry.add("broker", 1, Arc::new(Many(MAX_SERIES - 1)));
        registry.add("broker", 2, Arc::new(Many(3)));
        let gathered = registry.gather();
        let (_, points) = &gathered[THINGS.name];
        assert_eq!(points.len(), MAX_SERIES);
        assert_eq!(
            points[MAX_SERIES - 1].labels,
            [("service", "broker"), ("node", "2"), ("name", "0")].map(|(a, b)| (a, b.to_owned()))
        );
        assert_eq!(gathered[DROPPED.name].1[0].value, Value::Number(2.0));
    }
}
