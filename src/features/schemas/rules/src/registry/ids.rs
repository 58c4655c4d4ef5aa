//! Keeps the ids of two states of a registry apart. Records and running producers keep an id even if the
//! registry that gave it is lost.

use super::Registry;
use super::records::Key;
use super::register::is_same;
use ring::digest::{SHA256, digest};
use std::collections::BTreeSet;
use thalweg_proto::internal::v1::{SchemaRecord, StoredSchema, StoredSchemaVersion};
use thalweg_types::Timestamp;
use thalweg_types::access::MAX_FREELY_IMPORTED_ID;

/// The most ids that a registry is assumed to give out after its last saved copy.
const UNSAVED_IDS: i32 = 100_000;
/// The number of consecutive ids in a block of [`IdBlocks`].
const BLOCK_IDS: i32 = 16;
/// The distance between the starts of two blocks of one cluster.
const BLOCK_DISTANCE: i32 = BLOCK_IDS * 8_192;
/// The beginning of 2026.
const CLOCK_START: Timestamp = Timestamp(1_767_225_600_000);

/// The ids that a cluster with a mirror gives out: every 8,192nd block, chosen by the cluster's id. So two clusters give
/// out different ids, also while neither hears of the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IdBlocks {
    first_id: i32,
}

impl IdBlocks {
    /// The blocks of the cluster with this id.
    pub(super) fn of_cluster(cluster_id: &str) -> IdBlocks {
        let hash = digest(&SHA256, cluster_id.as_bytes());
        let number = u16::from_be_bytes(*hash.as_ref().first_chunk().expect("a SHA-256 has 32 bytes"));
        IdBlocks { first_id: i32::from(number) * BLOCK_IDS % BLOCK_DISTANCE }
    }

    /// The blocks of a cluster with mirrors from `sources`. If a source with a lower id has the same ones, it takes the next.
    pub fn beside_sources<'a>(cluster_id: &str, mut sources: impl Iterator<Item = &'a str>) -> IdBlocks {
        let own = IdBlocks::of_cluster(cluster_id);
        if sources.any(|source| source < cluster_id && IdBlocks::of_cluster(source) == own) {
            IdBlocks { first_id: (own.first_id + BLOCK_IDS) % BLOCK_DISTANCE }
        } else {
            own
        }
    }

    /// How far an id is from the last start of a block.
    fn position_of(self, id: i32) -> i32 {
        (id - self.first_id).rem_euclid(BLOCK_DISTANCE)
    }

    /// The id before the first block that starts above `id`. If there is none, that is `id`.
    pub fn before_next_block(self, id: i32) -> i32 {
        let to_skip = BLOCK_DISTANCE - 1 - self.position_of(id);
        if id < i32::MAX - 2 * BLOCK_DISTANCE { id + to_skip } else { id }
    }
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

    /// The id after which a new schema gets its own. With `blocks`, it also leaves out the next ids of a source that has
    /// no mirror.
    pub(super) fn id_before_new(&self, blocks: Option<IdBlocks>) -> i32 {
        let Some(blocks) = blocks else { return self.highest_id };
        let is_copied = self.schemas.get(&self.highest_id).is_some_and(|last| last.is_imported);
        let is_next_in_block = blocks.position_of(self.highest_id.saturating_add(1)) < BLOCK_IDS;
        if self.highest_id >= UNSAVED_IDS && !is_copied && is_next_in_block {
            self.highest_id
        } else {
            blocks.before_next_block(self.highest_possible_id())
        }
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
