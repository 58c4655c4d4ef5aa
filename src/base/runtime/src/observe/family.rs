//! [`Family`]: the description of a metric.

use std::fmt::Write;

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A value that only grows until the process ends. The metric's name ends in `_total`.
    Counter,
    /// A value that can rise and fall.
    Gauge,
    /// The distribution of values: counts by bucket, and the sum.
    Histogram,
}

impl Kind {
    /// The type's name in Prometheus' text format.
    pub const fn name(self) -> &'static str {
        match self {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        }
    }
}

/// A metric with all its series. As Prometheus recommends, the unit is the last part of the name (`_seconds`,
/// `_bytes`).
#[derive(Debug, PartialEq, Eq)]
pub struct Family {
    /// The full name, starting with `thalweg_`.
    pub name: &'static str,
    /// The metric's type.
    pub kind: Kind,
    /// A short description for people.
    pub help: &'static str,
    /// The names of the metric's own labels. The labels `service` and `node` are added to them.
    pub labels: &'static [&'static str],
}

impl Family {
    /// A counter.
    pub const fn counter(name: &'static str, help: &'static str, labels: &'static [&'static str]) -> Family {
        Family { name, kind: Kind::Counter, help, labels }
    }

    /// A gauge.
    pub const fn gauge(name: &'static str, help: &'static str, labels: &'static [&'static str]) -> Family {
        Family { name, kind: Kind::Gauge, help, labels }
    }

    /// A histogram.
    pub const fn histogram(
        name: &'static str,
        help: &'static str,
        labels: &'static [&'static str],
    ) -> Family {
        Family { name, kind: Kind::Histogram, help, labels }
    }
}

/// A Markdown table of metrics, in the given order.
pub fn reference<'a>(families: impl IntoIterator<Item = &'a Family>) -> String {
    let mut text = "| metric | kind | labels | what it tells |\n|---|---|---|---|\n".to_owned();
    for family in families {
        let labels = family.labels.iter().map(|label| format!("`{label}`")).collect::<Vec<_>>().join(", ");
        writeln!(text, "| `{}` | {} | {labels} | {} |", family.name, family.kind.name(), family.help)
            .expect("writing to a string cannot fail");
    }
    text
}
