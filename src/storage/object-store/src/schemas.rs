//! [`SavedCopy`]: a copy of the schema registry. This crate does not read its content.

use crate::TierError;
use crate::encoding::{get_checked, put_checked};
use bytes::Bytes;
use futures_util::TryStreamExt;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use thalweg_types::{Timestamp, TopicId, crc32c};

/// Names one copy in the store.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SavedCopy {
    /// The key of its object.
    pub key: Path,
    /// The id of the registry's topic. A cluster has a second one only if it has lost the first.
    pub registry: TopicId,
    /// When it was written. It is later than all copies that its writer has seen.
    pub written: Timestamp,
    checksum: u32,
}

fn folder(owner: &str) -> Path {
    Path::from_iter([owner, "schemas"])
}

fn marker(owner: &str) -> Path {
    Path::from_iter([owner, "has-registry"])
}

/// Whether the cluster is known to have saved a registry. If it has no copy then, its copies are lost.
pub async fn was_saved(store: &dyn ObjectStore, owner: &str) -> Result<bool, TierError> {
    let key = marker(owner);
    match store.head(&key).await.map_err(|error| TierError::of_store(&key, error)) {
        Ok(_) => Ok(true),
        Err(TierError::Missing(_)) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Notes for [`was_saved`] that a copy is written. The note is outside the folder of the copies.
pub async fn mark_saved(store: &dyn ObjectStore, owner: &str) -> Result<(), TierError> {
    if was_saved(store, owner).await? {
        return Ok(());
    }
    put_checked(store, &marker(owner), Vec::new()).await
}

impl SavedCopy {
    /// The copies of a cluster, oldest first.
    pub async fn list(store: &dyn ObjectStore, owner: &str) -> Result<Vec<SavedCopy>, TierError> {
        let folder = folder(owner);
        let listed =
            store.list(Some(&folder)).try_filter_map(async |object| Ok(SavedCopy::named(object.location)));
        let mut copies: Vec<_> =
            listed.try_collect().await.map_err(|error| TierError::of_list(&folder, error))?;
        copies.sort_unstable();
        Ok(copies)
    }

    fn named(key: Path) -> Option<SavedCopy> {
        let [written, registry, checksum] = Vec::from_iter(key.filename()?.split('-'))[..] else {
            return None;
        };
        Some(SavedCopy {
            written: Timestamp(written.parse().ok()?),
            registry: registry.parse().ok()?,
            checksum: u32::from_str_radix(checksum, 16).ok()?,
            key,
        })
    }

    /// Whether the copy has this content.
    pub fn has(&self, content: &[u8]) -> bool {
        self.checksum == crc32c::of(content)
    }

    /// Writes a copy under a new key, and returns the key.
    pub async fn store(
        store: &dyn ObjectStore,
        owner: &str,
        registry: TopicId,
        written: Timestamp,
        content: Vec<u8>,
    ) -> Result<Path, TierError> {
        let name = format!("{:020}-{registry}-{:08x}", written.as_millis().max(0), crc32c::of(&content));
        let key = folder(owner).join(name);
        put_checked(store, &key, content).await?;
        Ok(key)
    }

    /// Reads the content.
    pub async fn load(&self, store: &dyn ObjectStore) -> Result<Bytes, TierError> {
        get_checked(store, &self.key, Some).await
    }

    /// Deletes copies.
    pub async fn delete(store: &dyn ObjectStore, copies: Vec<SavedCopy>) -> Result<(), TierError> {
        crate::delete(store, copies.into_iter().map(|copy| copy.key).collect()).await
    }
}
