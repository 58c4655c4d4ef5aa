//! Checks that a store accepts each kind of request.

use crate::TierError;
use futures_util::TryStreamExt;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};

/// Why a check has failed. The text names the step.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CheckError {
    /// Objects cannot be written, read or listed.
    #[error(transparent)]
    Unusable(TierError),
    /// Objects cannot be deleted or overwritten. Uploads and restores need neither.
    #[error(transparent)]
    Immutable(TierError),
}

/// Writes, reads, lists and deletes a small object in a cluster's folder.
pub async fn check(store: &dyn ObjectStore, owner: &str, name: &str) -> Result<(), CheckError> {
    let folder = Path::from_iter([owner, "checks"]);
    let key = folder.clone().join(name);
    let failed = |step: &'static str, error| TierError::of_request(error).in_context(step);
    let unusable = |step: &'static str| move |error| CheckError::Unusable(failed(step, error));
    if let Err(error) = store.put(&key, name.to_owned().into()).await {
        let error = failed("cannot write an object", error);
        // An earlier check may have left the object, because it could not delete it.
        let is_overwrite = matches!(error, TierError::Refused(_)) && store.head(&key).await.is_ok();
        return Err(if is_overwrite { CheckError::Immutable(error) } else { CheckError::Unusable(error) });
    }
    store.get_range(&key, 0..1).await.map_err(unusable("cannot read an object"))?;
    store.list(Some(&folder)).try_next().await.map_err(unusable("cannot list objects"))?;
    store.delete(&key).await.map_err(|error| CheckError::Immutable(failed("cannot delete an object", error)))
}
