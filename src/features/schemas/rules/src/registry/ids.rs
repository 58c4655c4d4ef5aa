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
/// The number of series of blocks. A cluster uses one of them.
const SERIES: u32 = 8_192;
/// The series that a hash alone can select. The others are spare, two for each bit of a hash.
const HASHED_SERIES: u32 = SERIES - 2 * u64::BITS;
/// The distance between the starts of two blocks of one series.
const BLOCK_DISTANCE: i32 = BLOCK_IDS * SERIES as i32;
/// The beginning of 2026.
const CLOCK_START: Timestamp = Timestamp(1_767_225_600_000);

/// The ids that a cluster with a mirror gives out: every 8,192nd block, chosen by the hash of the cluster's id. A cluster
/// and its source never have the same ones, also while neither hears of the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IdBlocks {
    first_id: i32,
}

/// No blocks are certain to differ from those of all sources of a cluster.
#[derive(Debug, Clone, Copy)]
pub struct NoIdBlocks;

fn hash_of(cluster_id: &str) -> u64 {
    let hash = digest(&SHA256, cluster_id.as_bytes());
    u64::from_be_bytes(*hash.as_ref().first_chunk().expect("a SHA-256 has 32 bytes"))
}

impl IdBlocks {
    fn of_series(series: u32) -> IdBlocks {
        IdBlocks { first_id: series as i32 * BLOCK_IDS }
    }

    /// The blocks that the hash of this cluster id selects.
    pub(super) fn of_cluster(cluster_id: &str) -> IdBlocks {
        IdBlocks::of_series((hash_of(cluster_id) % u64::from(HASHED_SERIES)) as u32)
    }

    /// The blocks of a cluster that copies the schemas of `sources`.
    ///
    /// If the hash of its source selects the same ones, it takes a spare series: that of the first bit in which the two
    /// hashes differ, and of its own value there. The source can have a spare series too, but if that is for the same bit,
    /// it is for the other value.
    ///
    /// Fails if it needs a spare series and has a second source, which could have the same one.
    pub fn beside_sources(cluster_id: &str, sources: &BTreeSet<&str>) -> Result<IdBlocks, NoIdBlocks> {
        let hashed = IdBlocks::of_cluster(cluster_id);
        let Some(source) = sources.iter().find(|source| IdBlocks::of_cluster(source) == hashed) else {
            return Ok(hashed);
        };
        let own = hash_of(cluster_id);
        let bit = (own ^ hash_of(source)).trailing_zeros();
        if sources.len() > 1 || bit == u64::BITS {
            return Err(NoIdBlocks);
        }
        let value = u32::from(own & (1 << bit) != 0);
        Ok(IdBlocks::of_series(HASHED_SERIES + 2 * bit + value))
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
