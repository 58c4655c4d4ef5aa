//! Repeats requests to the store, so that a short outage does not waste a long upload.

use std::time::Duration;
use thalweg_object_store::TierError;

/// The pauses between the attempts. The store's client retries quickly within each.
const PAUSES: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(3)];

/// Sends a request up to three times, while the store is not available.
pub async fn retried<T, F: Future<Output = Result<T, TierError>>>(
    request: impl Fn() -> F,
) -> Result<T, TierError> {
    let mut pauses = PAUSES.into_iter();
    loop {
        match (request().await, pauses.next()) {
            (Err(TierError::Unavailable(_)), Some(pause)) => tokio::time::sleep(pause).await,
            (result, _) => return result,
        }
    }
}
