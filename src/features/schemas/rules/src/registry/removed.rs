//! Remembers permanent deletions, so that a saved copy neither undoes them nor gives their ids another
//! meaning. Only hashes are kept.

use super::records::Key;
use super::{Registry, VersionKey};
use bytes::Bytes;
use ring::digest::{SHA256, digest};
use thalweg_proto::internal::v1::{SchemaRecord, StoredSchemaVersion};

/// The most deletions that are remembered. Those with the lowest ids are forgotten first. They do not count
/// for the registry's size, so that a deletion always makes room.
const MAX_REMOVED: usize = 100_000;

/// A schema that was permanently deleted from a subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RemovedKey {
    pub id: i32,
    pub subject_hash: [u8; 16],
}

impl RemovedKey {
    fn new(subject: &str, id: i32) -> RemovedKey {
        RemovedKey { id, subject_hash: subject_hash(subject) }
    }
}

/// Stands for a subject in records that outlive it.
pub(super) fn subject_hash(subject: &str) -> [u8; 16] {
    *digest(&SHA256, subject.as_bytes()).as_ref().first_chunk().expect("a SHA-256 has 32 bytes")
}

impl Registry {
    /// The records that remember the permanent deletion of these versions.
    pub(super) fn remember_removal(
        &self,
        versions: &[(&VersionKey, &StoredSchemaVersion)],
    ) -> Vec<SchemaRecord> {
        let excess = (self.removed.len() + versions.len()).saturating_sub(MAX_REMOVED);
        let mut records =
            Vec::from_iter(self.removed.keys().take(excess).map(|key| Key::Removed(*key).delete()));
        for ((subject, _), version) in versions {
            if let Some(schema) = self.schemas.get(&version.id) {
                records.push(Key::Removed(RemovedKey::new(subject, version.id)).set(&schema.fingerprint));
            }
        }
        records
    }

    /// The records that add the deletions of a copy, as far as there is room.
    pub(super) fn lacking_removals(&self, copy: &Registry) -> Vec<SchemaRecord> {
        let room = MAX_REMOVED.saturating_sub(self.removed.len());
        let lacking = copy.removed.iter().filter(|(key, _)| !self.removed.contains_key(*key));
        lacking.take(room).map(|(key, fingerprint)| Key::Removed(*key).set(fingerprint)).collect()
    }

    /// Whether this schema was permanently deleted from the subject.
    pub(super) fn has_removed(&self, subject: &str, id: i32) -> bool {
        self.removed.contains_key(&RemovedKey::new(subject, id))
    }

    /// The fingerprints of the permanently deleted versions with this id.
    pub(super) fn removed_fingerprints(&self, id: i32) -> impl Iterator<Item = &Bytes> {
        let first = RemovedKey { id, subject_hash: [0; 16] };
        let last = RemovedKey { id, subject_hash: [u8::MAX; 16] };
        self.removed.range(first..=last).map(|(_, fingerprint)| fingerprint)
    }

    /// Whether the id may have belonged to a schema whose deletion is not remembered, as below feature level
    /// 19. The first skipped id was written at that level, so all later ids have their deletions.
    pub(super) fn may_have_forgotten(&self, id: i32) -> bool {
        id <= self.highest_id
            && self.first_skipped_id.is_none_or(|first| id < first)
            && !self.schemas.contains_key(&id)
            && self.removed_fingerprints(id).next().is_none()
    }
}
