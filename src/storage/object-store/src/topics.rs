//! [`SavedTopic`]: what another cluster needs, besides the manifests, to restore a topic.

use crate::TierError;
use crate::encoding::{MAX_BYTES, get_checked, put_checked, unseal};
use bytes::Bytes;
use futures_util::TryStreamExt;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use thalweg_types::config::Overrides;
use thalweg_types::limits::MAX_PARTITIONS_PER_TOPIC;
use thalweg_types::{Timestamp, TopicId, TopicName, crc32c};

/// How many objects of a deleted topic are listed before they are deleted.
const PURGE_AT_ONCE: usize = 1_000;

/// The description of a topic. It is stored as JSON, so a new field needs a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedTopic {
    /// The name.
    pub name: TopicName,
    /// The number of replicas of each partition.
    pub replication_factor: usize,
    /// The settings that are set on the topic.
    pub settings: Overrides,
    /// The high watermark of each partition, if its leader has answered.
    pub ends: Vec<Option<i64>>,
    /// The offset after the last uploaded record of each partition, or 0 without such records. A restore that
    /// finds less knows that objects are lost.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub uploaded_ends: Vec<i64>,
    /// The size of the uploaded batches.
    pub bytes: u64,
    /// The last known offsets of each group. A restore takes earlier ones from a checkpoint if it must.
    pub groups: SavedGroups,
    /// Whether the topic is deleted, and only kept so that it can be undeleted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_deleted: bool,
}

/// The committed offsets in one topic, by the id of the group.
pub type SavedGroups = BTreeMap<String, Vec<SavedOffset>>;

/// The committed offset of a group in one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedOffset {
    /// The partition.
    pub partition: i32,
    /// The next offset to read.
    pub offset: i64,
    /// The free text of the commit.
    pub metadata: String,
    /// The group has read no record of a later leader epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_epoch: Option<i32>,
    /// The group's filter from these offsets on. Only its first offset in a topic has it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub filter: String,
}

/// The filter that belongs to a group's offsets in a topic, which can be empty. `None` without offsets.
pub fn filter_of(offsets: &[SavedOffset]) -> Option<&str> {
    offsets.first().map(|first| first.filter.as_str())
}

impl SavedTopic {
    /// A checksum, to notice changes.
    pub fn checksum(&self) -> u32 {
        crc32c::of(&self.encode())
    }

    fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("all keys of the maps are texts")
    }

    pub(crate) fn decode(bytes: Bytes) -> Option<SavedTopic> {
        let topic: SavedTopic = serde_json::from_slice(&bytes).ok()?;
        (1..=MAX_PARTITIONS_PER_TOPIC).contains(&topic.ends.len()).then_some(topic)
    }

    /// Writes the description, in place of the one before.
    pub async fn store(&self, store: &dyn ObjectStore, owner: &str, id: TopicId) -> Result<(), TierError> {
        put_checked(store, &key(owner, id), self.encode()).await
    }

    /// Reads a description, and when it was written.
    pub async fn load(
        store: &dyn ObjectStore,
        owner: &str,
        id: TopicId,
    ) -> Result<(SavedTopic, Timestamp), TierError> {
        let key = key(owner, id);
        let failed = |error| TierError::of_store(&key, error);
        let found = store.get(&key).await.map_err(failed)?;
        if found.meta.size > MAX_BYTES as u64 {
            return Err(TierError::Damaged(key));
        }
        let written = Timestamp(found.meta.last_modified.timestamp_millis());
        Ok((unseal(&key, &found.bytes().await.map_err(failed)?, SavedTopic::decode)?, written))
    }
}

/// Writes the offsets with which the groups of a restored topic begin.
pub async fn store_initial_offsets(
    store: &dyn ObjectStore,
    owner: &str,
    id: TopicId,
    groups: &SavedGroups,
) -> Result<(), TierError> {
    let body = serde_json::to_vec(groups).expect("all keys of the map are texts");
    put_checked(store, &initial_offsets_key(owner, id), body).await
}

/// Reads the result of [`store_initial_offsets`]. It has no groups if the object is lost or archived.
pub async fn load_initial_offsets(
    store: &dyn ObjectStore,
    owner: &str,
    id: TopicId,
) -> Result<SavedGroups, TierError> {
    match get_checked(store, &initial_offsets_key(owner, id), decode_groups).await {
        Err(TierError::Missing(_) | TierError::Damaged(_) | TierError::Refused(_)) => Ok(SavedGroups::new()),
        loaded => loaded,
    }
}

pub(crate) fn decode_groups(bytes: Bytes) -> Option<SavedGroups> {
    serde_json::from_slice(&bytes).ok()
}

fn initial_offsets_key(owner: &str, id: TopicId) -> Path {
    folder(owner, id).join("initial-offsets")
}

fn folder(owner: &str, id: TopicId) -> Path {
    Path::from_iter([owner, &id.to_string()])
}

fn key(owner: &str, id: TopicId) -> Path {
    folder(owner, id).join("topic")
}

/// The names of the folders in a folder, in order.
async fn folders(store: &dyn ObjectStore, folder: &Path) -> Result<Vec<String>, TierError> {
    let listed =
        store.list_with_delimiter(Some(folder)).await.map_err(|error| TierError::of_list(folder, error))?;
    let name = |path: &Path| {
        Some(percent_encoding::percent_decode_str(path.filename()?).decode_utf8().ok()?.into_owned())
    };
    let mut names = Vec::from_iter(listed.common_prefixes.iter().filter_map(name));
    names.sort_unstable();
    Ok(names)
}

/// The ids of the clusters that may have topics in the store, in order.
pub async fn owners(store: &dyn ObjectStore) -> Result<Vec<String>, TierError> {
    folders(store, &Path::ROOT).await
}

/// The topics that may have objects in a cluster's folder, in order.
pub async fn topics_of(store: &dyn ObjectStore, owner: &str) -> Result<Vec<TopicId>, TierError> {
    Ok(folders(store, &Path::from_iter([owner])).await?.iter().filter_map(|name| name.parse().ok()).collect())
}

/// The number of partitions up to the last one that has objects.
pub async fn count_partitions(store: &dyn ObjectStore, owner: &str, id: TopicId) -> Result<usize, TierError> {
    let names = folders(store, &folder(owner, id)).await?;
    let indexes = names.iter().filter_map(|name| name.parse::<usize>().ok());
    Ok(indexes.filter(|index| *index < MAX_PARTITIONS_PER_TOPIC).max().map_or(0, |last| last + 1))
}

/// Deletes all objects of a topic that the store lets it delete. Returns the first error.
pub async fn purge(store: &dyn ObjectStore, owner: &str, id: TopicId) -> Result<(), TierError> {
    // First, so that nobody restores a part of the topic.
    let mut result = crate::delete(store, vec![key(owner, id)]).await;
    let folder = folder(owner, id);
    let mut listed = store.list(Some(&folder)).map_ok(|object| object.location).try_chunks(PURGE_AT_ONCE);
    while let Some(keys) = listed.try_next().await.map_err(|error| TierError::of_list(&folder, error.1))? {
        let deleted = crate::delete(store, keys).await;
        result = result.and(deleted);
    }
    result
}
