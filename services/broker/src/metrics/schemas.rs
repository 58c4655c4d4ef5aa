//! The metrics of the schema registry and of validation.

use thalweg_runtime::observe::{Family, Samples};
use thalweg_schemas::Schemas;

pub(super) static SCHEMAS: Family = Family::gauge(
    "thalweg_schema_registry_schemas",
    "Schemas in the registry when this broker last read it. Take the maximum of all brokers.",
    &[],
);
pub(super) static VERSIONS: Family = Family::gauge(
    "thalweg_schema_registry_versions",
    "Versions of subjects in the registry, including the soft-deleted ones.",
    &[],
);
pub(super) static BYTES: Family = Family::gauge(
    "thalweg_schema_registry_bytes",
    "The size of the registry. thalweg schema usage shows the largest subjects.",
    &[],
);
pub(super) static LIMIT: Family = Family::gauge(
    "thalweg_schema_registry_limit_bytes",
    "The size at which the registry refuses new versions.",
    &[],
);
pub(super) static REFUSALS: Family = Family::counter(
    "thalweg_schema_validation_refusals_total",
    "Writes that validation has refused: invalid, or undecided because the registry did not answer or a limit was reached.",
    &["topic", "reason"],
);

/// Reports all of them.
pub(super) fn report(schemas: &Schemas, samples: &mut Samples<'_>) {
    let totals = schemas.totals();
    samples.count(&SCHEMAS, &[], totals.schemas as u64);
    samples.count(&VERSIONS, &[], totals.versions as u64);
    samples.count(&BYTES, &[], totals.bytes as u64);
    samples.count(&LIMIT, &[], totals.max_bytes as u64);
    for (topic, refused) in schemas.refused_writes() {
        samples.count(&REFUSALS, &[topic.as_str(), "invalid"], refused.invalid);
        samples.count(&REFUSALS, &[topic.as_str(), "undecided"], refused.undecided);
    }
}
