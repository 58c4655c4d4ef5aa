//! The values of the settings that validate records against schemas.

/// `key.schema.validation` or `value.schema.validation`: what a key or a value must be, unless it is null.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum SchemaValidation {
    /// Any bytes.
    #[default]
    Off,
    /// It names a schema of the topic's subject.
    Id,
    /// It also fits that schema.
    Full,
}

impl SchemaValidation {
    /// Raises the level to that of a setting. So the strictest of a setting's names counts.
    pub(super) fn raise(&mut self, word: &str) {
        *self = (*self).max(match word {
            "full" => SchemaValidation::Full,
            "id" | "true" => SchemaValidation::Id,
            _ => SchemaValidation::Off,
        });
    }
}

/// `key.subject.name.strategy` or `value.subject.name.strategy`: which subject must have the schema of a key or a
/// value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum SubjectStrategy {
    /// `TOPIC-key` or `TOPIC-value`.
    #[default]
    Topic,
    /// The full name of the data's type.
    Record,
    /// The topic, a hyphen, and the full name of the data's type.
    TopicRecord,
}

impl SubjectStrategy {
    /// Applies one of a setting's names. If they differ, the later variant counts, so a default overrides nothing.
    pub(super) fn raise(&mut self, word: &str) {
        *self = (*self).max(match word.rsplit('.').next() {
            Some("topic-record" | "TopicRecordNameStrategy") => SubjectStrategy::TopicRecord,
            Some("record" | "RecordNameStrategy") => SubjectStrategy::Record,
            _ => SubjectStrategy::Topic,
        });
    }
}
