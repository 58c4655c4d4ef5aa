//! The disk space that a restore may use.

use super::source::RestoreSource;
use crate::Backups;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::backup::{RestoreScope, RestoreSpec};
use thalweg_types::BrokerId;

/// A restore of topics leaves one in so many parts of each disk to the other topics.
const SPARED_PART: u64 = 10;
/// It leaves at most this many bytes.
const MAX_SPARED_BYTES: u64 = 4 << 30;

/// The free space on the disks of a broker, in bytes.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Room {
    free: u64,
    /// Without what other topics need to go on.
    spare: u64,
}

impl Room {
    /// The room on this broker's disks. `None` if a file system does not tell its size.
    pub fn here(backups: &Backups) -> Option<Room> {
        let mut room = Room::default();
        for disk in backups.local.partitions.disk_usages() {
            if disk.capacity_bytes == 0 {
                return None;
            }
            room.free += disk.free_bytes;
            room.spare +=
                disk.free_bytes.saturating_sub((disk.capacity_bytes / SPARED_PART).min(MAX_SPARED_BYTES));
        }
        Some(room)
    }

    /// The bytes that a restore may use.
    pub fn for_restore(self, spec: &RestoreSpec) -> u64 {
        match spec.scope {
            RestoreScope::Cluster { .. } => self.free,
            RestoreScope::Topics(_) => self.spare,
        }
    }
}

/// The bytes that each broker gets, if the topics are placed as in `trial`. Tiered topics do not count, because their
/// records leave the disks during the restore.
pub fn needed_bytes(
    backups: &Backups,
    source: &RestoreSource,
    trial: &MetadataImage,
) -> BTreeMap<BrokerId, u64> {
    let has_tier = backups.local.partitions.tier().is_some();
    let mut needed = BTreeMap::new();
    for target in source.targets() {
        let Some(topic) = trial.topic_by_id(target.id) else { continue };
        if has_tier && topic.config.remote_storage_enable {
            continue;
        }
        for (placed, saved) in topic.partitions.iter().zip(&target.saved.partitions) {
            for broker in placed.replicas.iter() {
                *needed.entry(*broker).or_default() += saved.bytes();
            }
        }
    }
    needed
}
