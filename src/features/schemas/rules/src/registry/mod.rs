//! [`Registry`]: all schemas, versions and settings.

mod backup;
mod candidate;
mod change_times;
mod check;
mod chosen_id;
mod delete;
mod ids;
mod import;
mod meaning;
mod merge;
mod mirror;
mod read;
mod records;
mod register;
mod removed;
mod rights;
mod rounding;
mod settings;
#[cfg(test)]
mod tests;
mod usage;
mod writers;

pub use backup::{Draft, RestoreWarnings};
pub use candidate::check_size;
pub use ids::{IdBlocks, NoIdBlocks};
pub use mirror::{MirrorDifferences, RegistryFormat, SourceRegistry, TopicOwners};
pub use records::takes_ids;
pub use register::MAX_VERSIONS;
pub use rights::{AllRights, Rights};
pub use usage::Totals;
pub(crate) use writers::{can_move_keys, has_keys};

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use std::sync::Arc;
use thalweg_proto::internal::v1::{SchemaRecord, StoredSchema, StoredSchemaVersion};
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use thalweg_types::access::MAX_SUBJECT_LEN;

/// The most bytes of all records.
const MAX_BYTES: usize = 256 << 20;
/// In a request: the latest version.
const LATEST: i32 = -1;

/// A subject, and the number of one of its versions.
type VersionKey = (Arc<str>, i32);

/// The result of a request that may change the registry.
#[derive(Debug)]
pub struct Change<T> {
    /// The records to write, if the registry has not changed meanwhile. Each prefix of them gives a valid state.
    pub records: Vec<SchemaRecord>,
    /// The answer, once they are durable.
    pub answer: T,
}

/// One state of the registry. A clone is cheap. Only [`apply`](Registry::apply) changes it.
#[derive(Debug, Clone, Default)]
pub struct Registry {
    schemas: OrdMap<i32, Arc<StoredSchema>>,
    versions: OrdMap<VersionKey, StoredSchemaVersion>,
    /// The empty name has the settings of the registry.
    settings: OrdMap<Arc<str>, v1::SubjectSettings>,
    /// It stays when its schema is deleted, so that no id is given twice.
    highest_id: i32,
    /// The first id that was skipped because another registry may have used it.
    first_skipped_id: Option<i32>,
    /// The permanently deleted versions, each with the fingerprint of its schema.
    removed: OrdMap<removed::RemovedKey, Bytes>,
    change_times: change_times::ChangeTimes,
    /// The metadata version of the last loss of records that was repaired, or 0.
    repaired_loss: u64,
    by_fingerprint: OrdSet<(Bytes, i32)>,
    by_guid: OrdSet<(String, i32)>,
    /// The versions of each id.
    by_id: OrdSet<(i32, VersionKey)>,
    /// For each version: the ids of the schemas with a reference to it.
    referrers: OrdSet<(VersionKey, i32)>,
    /// The approximate memory.
    bytes: usize,
}

/// Checks the name of a subject.
///
/// Errors: `INVALID_REQUEST`.
pub fn check_subject(subject: &str) -> Result<(), ApiError> {
    let why = if subject.is_empty() || subject.len() > MAX_SUBJECT_LEN || subject.contains(char::is_control) {
        format!("a subject has 1 to {MAX_SUBJECT_LEN} bytes, and no control characters")
    } else if subject.starts_with(":.") {
        "this registry has no contexts; use a subject that does not begin with :.".to_owned()
    } else if ["*", "__GLOBAL", "__EMPTY"].contains(&subject) {
        format!("the name {subject} is reserved")
    } else {
        return Ok(());
    };
    Err(ApiError::invalid("subject", why))
}

fn check_version(version: Option<i32>) -> Result<(), ApiError> {
    match version {
        None | Some(LATEST | 1..) => Ok(()),
        Some(_) => {
            Err(ApiError::invalid("version", "a version is a number from 1 on, or -1 for the latest one"))
        }
    }
}

fn unknown_subject(subject: &str) -> ApiError {
    ApiError::new(ErrorCode::UnknownSubject, format!("there is no subject {subject:?}")).with_field("subject")
}

fn unknown_version(subject: &str, version: i32) -> ApiError {
    ApiError::new(ErrorCode::UnknownSchema, format!("subject {subject:?} has no version {version}"))
        .with_field("version")
}

fn forbidden(why: String) -> ApiError {
    ApiError::new(ErrorCode::PolicyViolation, why)
}

impl Registry {
    /// The versions of a subject in order, with or without the soft-deleted ones.
    fn versions_of(
        &self,
        subject: &str,
        with_deleted: bool,
    ) -> impl DoubleEndedIterator<Item = (&VersionKey, &StoredSchemaVersion)> + use<'_> {
        let subject = Arc::<str>::from(subject);
        let all = self.versions.range((Arc::clone(&subject), 0)..=(subject, i32::MAX));
        all.filter(move |(_, version)| with_deleted || !version.is_deleted)
    }

    /// One version. The latest is a deleted one only if all are deleted.
    fn version(
        &self,
        subject: &str,
        number: i32,
        with_deleted: bool,
    ) -> Option<(&VersionKey, &StoredSchemaVersion)> {
        let found = match number {
            LATEST => self
                .versions_of(subject, false)
                .next_back()
                .or_else(|| self.versions_of(subject, true).next_back()),
            _ => self.versions.get_key_value(&(subject.into(), number)),
        };
        found.filter(|(_, version)| with_deleted || !version.is_deleted)
    }

    /// The versions that have a schema.
    pub(crate) fn versions_with(&self, id: i32) -> impl Iterator<Item = &VersionKey> {
        let from = self.by_id.range((id, (Arc::<str>::from(""), 0))..);
        from.take_while(move |(other, _)| *other == id).map(|(_, key)| key)
    }

    /// The ids of the schemas with a reference to a version.
    fn referrers_of(&self, key: &VersionKey) -> impl Iterator<Item = i32> + use<'_> {
        self.referrers.range((key.clone(), 0)..=(key.clone(), i32::MAX)).map(|(_, id)| *id)
    }

    pub(crate) fn ids_of_guid(&self, guid: &str) -> impl Iterator<Item = i32> + use<'_> {
        self.by_guid.range((guid.to_owned(), 0)..=(guid.to_owned(), i32::MAX)).map(|(_, id)| *id)
    }

    fn ids_of_fingerprint(&self, fingerprint: &Bytes) -> impl Iterator<Item = i32> + use<'_> {
        self.by_fingerprint
            .range((fingerprint.clone(), 0)..=(fingerprint.clone(), i32::MAX))
            .map(|(_, id)| *id)
    }

    /// The schema of a subject's latest version that is not deleted.
    fn latest_schema(&self, subject: &str) -> Option<&v1::Schema> {
        self.version(subject, LATEST, false).and_then(|(_, latest)| self.schema(latest.id))
    }

    fn is_live(&self, key: &VersionKey) -> bool {
        self.versions.get(key).is_some_and(|version| !version.is_deleted)
    }

    /// The schemas of a subject from the latest back, also those of soft-deleted versions.
    pub(crate) fn ids_of_subject(&self, subject: &str) -> impl Iterator<Item = i32> + use<'_> {
        self.versions_of(subject, true).rev().map(|(_, version)| version.id)
    }

    /// Whether a subject has this schema in a version that is not deleted.
    pub(crate) fn has_version(&self, subject: &str, id: i32) -> bool {
        let subject = Arc::<str>::from(subject);
        let mut keys = self.by_id.range((id, (Arc::clone(&subject), 0))..=(id, (subject, i32::MAX)));
        keys.any(|(_, key)| self.is_live(key))
    }

    /// The number of a subject's first version with this schema, even if it is soft-deleted.
    pub(crate) fn first_version_with(&self, subject: &str, id: i32) -> Option<i32> {
        let subject = Arc::<str>::from(subject);
        let mut keys = self.by_id.range((id, (Arc::clone(&subject), 0))..=(id, (subject, i32::MAX)));
        keys.next().map(|(_, key)| key.1)
    }

    fn schema(&self, id: i32) -> Option<&v1::Schema> {
        self.schemas.get(&id)?.schema.as_ref()
    }

    pub(crate) fn stored(&self, id: i32) -> Result<&Arc<StoredSchema>, ApiError> {
        let unknown = || {
            ApiError::new(ErrorCode::UnknownSchema, format!("there is no schema with id {id}"))
                .with_field("id")
        };
        self.schemas.get(&id).ok_or_else(unknown)
    }

    fn check_room(&self, records: &[SchemaRecord]) -> Result<(), ApiError> {
        let added: usize = records.iter().filter_map(|record| record.value.as_ref()).map(Bytes::len).sum();
        match self.bytes + added {
            0..=MAX_BYTES => Ok(()),
            _ => Err(forbidden(format!(
                "the registry has {} MiB, which is its limit; see `thalweg schema usage`, and delete versions permanently",
                MAX_BYTES >> 20
            ))),
        }
    }
}
