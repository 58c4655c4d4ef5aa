//! Copies of the registry, and their restore into another one.

use super::records::Key;
use super::register::is_same;
use super::{Registry, forbidden};
use thalweg_proto::internal::v1::{SchemaRecord, StoredSchemaVersion};
use thalweg_proto::{ApiError, v1};

impl Registry {
    /// The number of schemas.
    pub fn schema_count(&self) -> usize {
        self.schemas.len()
    }

    /// Records that give this state, without its modes.
    pub fn records(&self) -> Vec<SchemaRecord> {
        Registry::default().lacking_of(self)
    }

    /// The records that add all of a copy that this state lacks. What it has stays as it is.
    ///
    /// Errors: `POLICY_VIOLATION` if an id or a version means different schemas in the two, or the registry would be full.
    pub fn restore(&self, copy: &Registry) -> Result<Vec<SchemaRecord>, ApiError> {
        for (id, schema) in &copy.schemas {
            if self.schemas.get(id).is_some_and(|own| !is_same(own, schema)) {
                return Err(forbidden(format!("the id {id} belongs to another schema here")));
            }
        }
        for (key @ (subject, number), version) in &copy.versions {
            if self.versions.get(key).is_some_and(|own| own.id != version.id) {
                return Err(forbidden(format!(
                    "version {number} of subject {subject:?} has another schema here"
                )));
            }
        }
        let records = self.lacking_of(copy);
        self.check_room(&records).map(|()| records)
    }

    /// The highest id comes first, so that no new schema takes an id of the others while they are written.
    fn lacking_of(&self, other: &Registry) -> Vec<SchemaRecord> {
        let highest = StoredSchemaVersion { id: other.highest_id, is_deleted: false };
        let mut records =
            Vec::from_iter((other.highest_id > self.highest_id).then(|| Key::HighestId.set(&highest)));
        let schemas = other.schemas.iter().filter(|(id, _)| !self.schemas.contains_key(*id));
        records.extend(schemas.map(|(id, schema)| Key::Schema(*id).set(&**schema)));
        let versions = other.versions.iter().filter(|(key, _)| !self.versions.contains_key(*key));
        records.extend(versions.map(|(key, version)| Key::Version(key.clone()).set(version)));
        // The registry's own settings also apply to the subjects that it has.
        let lacks = |subject: &str| {
            !self.settings.contains_key(subject) && (!subject.is_empty() || self.schemas.is_empty())
        };
        for (subject, settings) in other.settings.iter().filter(|(subject, _)| lacks(subject)) {
            let without_mode = v1::SubjectSettings { mode: 0, ..*settings };
            records.extend(
                (without_mode != Default::default())
                    .then(|| Key::Settings(subject.clone()).set(&without_mode)),
            );
        }
        records
    }
}
