//! The logs of deleted topics in one data directory, while the topics can be undeleted.
//!
//! Their folders are like those that are [set aside](crate::set_aside), but their names end with [`SUFFIX`],
//! and their records are removed as soon as the disk space is needed.

use crate::partition_metadata::PARTITION_METADATA;
use crate::set_aside::{SET_ASIDE_NOTE, SetAside};
use crate::storage::Storage;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use thalweg_types::{PartitionId, TopicId};

/// The end of the name of such a folder.
pub(crate) const SUFFIX: &str = "-deleted-topic";

/// The folders, by topic and partition. The lock is held while files are removed, so that no log is opened
/// meanwhile.
#[derive(Debug, Default)]
pub(crate) struct DeletedLogs(Mutex<BTreeMap<(TopicId, PartitionId), SetAside>>);

impl DeletedLogs {
    pub fn insert(&self, folder: SetAside) {
        let key = (folder.topic_id.unwrap_or_default(), folder.partition.partition);
        self.0.lock().insert(key, folder);
    }

    /// Whether the partition has a folder for which `condition` holds.
    pub fn has(&self, topic: TopicId, partition: PartitionId, condition: fn(&SetAside) -> bool) -> bool {
        self.0.lock().get(&(topic, partition)).is_some_and(condition)
    }

    /// Whether any folder has records.
    pub fn has_records(&self) -> bool {
        self.0.lock().values().any(|folder| folder.log_bytes > 0)
    }

    /// Removes a folder from the list.
    pub fn take(&self, topic: TopicId, partition: PartitionId) -> Option<SetAside> {
        self.0.lock().remove(&(topic, partition))
    }

    /// Removes the folders from the list that are not needed.
    pub fn take_unless(&self, is_needed: impl Fn(&SetAside) -> bool) -> Vec<SetAside> {
        let mut folders = self.0.lock();
        let unneeded = folders.iter().filter(|(_, folder)| !is_needed(folder));
        let keys = Vec::from_iter(unneeded.map(|(key, _)| *key));
        keys.iter().filter_map(|key| folders.remove(key)).collect()
    }

    /// Removes the records of one log after the other until `is_enough`, the earliest deletion first.
    pub fn free_until(&self, storage: &dyn Storage, is_enough: impl Fn() -> bool) {
        let mut folders = self.0.lock();
        if folders.is_empty() || is_enough() {
            return;
        }
        let mut filled = Vec::from_iter(folders.values_mut().filter(|folder| folder.log_bytes > 0));
        filled.sort_by_key(|folder| folder.topic.as_ref().map(|topic| topic.known_at));
        for folder in filled.into_iter().take_while(|_| !is_enough()) {
            let partition = &folder.partition;
            let bytes = std::mem::take(&mut folder.log_bytes);
            tracing::warn!(%partition, bytes, "disk space is short, so the records of a deleted topic are removed");
            if let Err(error) = remove_records(storage, &folder.path) {
                tracing::warn!(%partition, %error, "cannot remove the records of a deleted topic yet");
            }
        }
    }
}

/// Leaves only the topic's id and the note. If the log is opened again, the note shows what it has lost.
fn remove_records(storage: &dyn Storage, folder: &Path) -> io::Result<()> {
    for entry in storage.list(folder)? {
        if !entry.is_dir && ![PARTITION_METADATA, SET_ASIDE_NOTE].contains(&entry.name.as_str()) {
            storage.remove_file(&folder.join(entry.name))?;
        }
    }
    Ok(())
}
