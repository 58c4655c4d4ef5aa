//! Keeps the ids of two states of a registry apart. Records and running producers keep an id even if the
//! registry that gave it is lost.

use super::Registry;
use super::records::Key;
use super::register::is_same;
use std::collections::BTreeSet;
use thalweg_proto::internal::v1::{SchemaRecord, StoredSchema, StoredSchemaVersion};
use thalweg_types::Timestamp;
use thalweg_types::access::MAX_FREELY_IMPORTED_ID;

/// The most ids that a registry is assumed to give out after its last saved copy.
const UNSAVED_IDS: i32 = 100_000;
/// The beginning of 2026.
const CLOCK_START: Timestamp = Timestamp(1_767_225_600_000);

/// Where a new schema gets its id.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IdRange {
    /// After the highest one.
    Next,
    /// Beyond the ids that the source of a mirror gives out next.
    ApartFromSource,
}

impl Registry {
    /// The highest id that was used or skipped, or 0.
    pub fn highest_id(&self) -> i32 {
        self.highest_id
    }

    /// The highest id that the registry may have used since it had this state.
    pub fn highest_possible_id(&self) -> i32 {
        // After an import of a very high id, some ids must be left.
        self.highest_id + UNSAVED_IDS.min((i32::MAX - self.highest_id) / 2)
    }

    /// The id after which a new schema gets its own.
    pub(super) fn id_before_new(&self, range: IdRange, new: &StoredSchema) -> i32 {
        let is_apart_already = self.highest_id > UNSAVED_IDS
            && self.schemas.get(&self.highest_id).is_some_and(|last| !last.is_imported);
        if range == IdRange::Next || is_apart_already {
            return self.highest_id;
        }
        // With mirrors in both directions, two registries can skip from the same id at the same time.
        let spread = new.fingerprint.first_chunk().map_or(0, |bytes| u16::from_be_bytes(*bytes));
        let skipped = self.highest_possible_id();
        skipped + i32::from(spread).min((i32::MAX - skipped) / 2)
    }

    /// The highest id that an unknown registry is assumed to have used. It grows by one each second, so it is
    /// also above the ids of a registry that has skipped to it earlier.
    pub fn highest_unknown_id(now: Timestamp) -> i32 {
        let seconds = now.millis_since(CLOCK_START) / 1_000;
        seconds.clamp(UNSAVED_IDS.into(), MAX_FREELY_IMPORTED_ID.into()) as i32
    }

    /// The records after which new schemas get ids above `last`.
    pub fn skip_ids(&self, last: i32) -> Vec<SchemaRecord> {
        if last <= self.highest_id {
            return Vec::new();
        }
        vec![
            Key::FirstSkippedId.set(&self.first_skipped_id.unwrap_or(self.highest_id + 1)),
            Key::HighestId.set(&StoredSchemaVersion { id: last, is_deleted: false }),
        ]
    }

    /// The ids that name a schema in one state, and name or have named another schema in the other state.
    pub fn conflicting_ids(&self, other: &Registry) -> BTreeSet<i32> {
        let own = self.schemas.iter().filter(|(id, schema)| other.contradicts(**id, schema));
        let others = other.schemas.iter().filter(|(id, schema)| self.contradicts(**id, schema));
        own.chain(others).map(|(id, _)| *id).collect()
    }

    /// Whether the id names or has named another schema.
    pub(super) fn contradicts(&self, id: i32, schema: &StoredSchema) -> bool {
        match self.schemas.get(&id) {
            Some(own) => !is_same(own, schema),
            None => self.removed_fingerprints(id).any(|removed| *removed != schema.fingerprint),
        }
    }

    /// The highest id of an earlier copy whose schema this state neither serves nor has deleted. If there is
    /// none, the copy is no longer needed.
    pub fn last_lost_id(&self, copy: &Registry) -> Option<i32> {
        let is_lost = |id: i32, schema: &StoredSchema| {
            let is_served = self.versions_with(id).next().is_some() && !self.contradicts(id, schema);
            let is_removed = self.removed_fingerprints(id).any(|removed| *removed == schema.fingerprint);
            !is_served && !is_removed && !self.may_have_forgotten(id)
        };
        let served = copy.schemas.iter().filter(|(id, _)| copy.versions_with(**id).next().is_some());
        served.filter(|(id, schema)| is_lost(**id, schema)).map(|(id, _)| *id).max()
    }
}
