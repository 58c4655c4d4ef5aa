//! Deletes objects.

use crate::TierError;
use futures_util::{StreamExt, stream};
use object_store::ObjectStore;
use object_store::path::Path;

/// Deletes objects. It is no error if they are gone already.
///
/// Tries all keys, because a hold or a policy can protect single objects. Then returns the first error.
pub async fn delete(store: &dyn ObjectStore, keys: Vec<Path>) -> Result<(), TierError> {
    let mut outcome = Ok(());
    let mut results = store.delete_stream(stream::iter(keys).map(Ok).boxed());
    while let Some(result) = results.next().await {
        match result.map_err(|error| TierError::of_store(&Path::ROOT, error)) {
            Ok(_) | Err(TierError::Missing(_)) => {}
            Err(error) => outcome = outcome.and(Err(error)),
        }
    }
    outcome
}
