//! The statistics for the broker's metrics.

use crate::Schemas;
use thalweg_cluster_logs::hooks::RecordValidator;
use thalweg_proto::ApiError;
use thalweg_schema_rules::Totals;
use thalweg_types::ErrorCode;

/// The numbers of writes to one topic that validation has refused.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RefusedWrites {
    /// A record did not fit the topic's schemas.
    pub invalid: u64,
    /// The broker could not decide: the registry did not answer, or the write took too long.
    pub undecided: u64,
}

impl Schemas {
    /// The size of the registry when this broker last read it.
    pub fn totals(&self) -> Totals {
        self.replica.last_read().registry.totals()
    }

    /// The refused writes of each topic with validation.
    pub fn refused_writes(&self) -> Vec<(String, RefusedWrites)> {
        let image = self.context.metadata.snapshot();
        let counts = self.refused_writes.lock().clone();
        let validated = image.topics().map(|topic| topic.name.as_str()).filter(|name| self.is_required(name));
        validated.map(|name| (name.to_owned(), counts.get(name).copied().unwrap_or_default())).collect()
    }

    /// Counts the error of a validation, unless it has nothing to do with schemas.
    pub(crate) fn count_refusal(&self, topic: &str, error: &ApiError) {
        let mut counts = self.refused_writes.lock();
        if !counts.contains_key(topic) {
            // This forgets deleted topics.
            counts.retain(|topic, _| self.is_required(topic));
        }
        let count = counts.entry(topic.to_owned()).or_default();
        match error.code {
            ErrorCode::InvalidRecord => count.invalid += 1,
            ErrorCode::CoordinatorNotAvailable | ErrorCode::MessageTooLarge => count.undecided += 1,
            _ => {}
        }
    }
}
