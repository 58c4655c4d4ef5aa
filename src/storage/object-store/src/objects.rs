//! Requests for single objects, for crates that have their own layout in a store.

use crate::TierError;
pub use crate::encoding::{Extent, MAX_BYTES, get_checked, put_checked};
use bytes::Bytes;
use futures_util::TryStreamExt;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutPayload};

/// Writes an object with one request.
pub async fn put(store: &dyn ObjectStore, key: &Path, pieces: Vec<Bytes>) -> Result<(), TierError> {
    store.put(key, PutPayload::from_iter(pieces)).await.map(drop).map_err(TierError::of_request)
}

/// The key and the size of each object below a prefix.
pub async fn list(store: &dyn ObjectStore, prefix: &Path) -> Result<Vec<(Path, u64)>, TierError> {
    let objects = store.list(Some(prefix)).map_ok(|object| (object.location, object.size));
    objects.try_collect().await.map_err(|error| TierError::of_list(prefix, error))
}

/// The folders directly below a prefix.
pub async fn folders(store: &dyn ObjectStore, prefix: &Path) -> Result<Vec<Path>, TierError> {
    let listed = store.list_with_delimiter(Some(prefix)).await;
    Ok(listed.map_err(|error| TierError::of_list(prefix, error))?.common_prefixes)
}

/// Reads a whole object.
pub async fn get(store: &dyn ObjectStore, key: &Path) -> Result<Bytes, TierError> {
    let failed = |error| TierError::of_store(key, error);
    let found = store.get(key).await.map_err(failed)?;
    if found.meta.size > MAX_BYTES as u64 {
        return Err(TierError::Damaged(key.clone()));
    }
    found.bytes().await.map_err(failed)
}
