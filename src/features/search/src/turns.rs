//! [`Turns`]: keeps one principal from filling the leaders' queues of searches.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;
use thalweg_types::access::Principal;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// The maximum number of searches that one principal runs through one broker at the same time.
const MAX_SEARCHES_OF_PRINCIPAL: usize = 4;
/// How long a further search waits for its turn.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// The running searches of each principal. They are counted at the broker that the client calls, because a
/// leader does not know the caller of a forwarded search.
#[derive(Default)]
pub struct Turns(Mutex<BTreeMap<Principal, Arc<Semaphore>>>);

impl Turns {
    /// Waits until the principal may begin a search. Keep the permit until the search ends.
    ///
    /// Errors: `THROTTLED` if that takes too long.
    pub async fn wait(&self, principal: &Principal) -> Result<OwnedSemaphorePermit, ApiError> {
        let permit = timeout(MAX_WAIT, self.permits_of(principal).acquire_owned()).await;
        permit.ok().and_then(Result::ok).ok_or_else(|| {
            let message =
                format!("{principal} already runs {MAX_SEARCHES_OF_PRINCIPAL} searches on this broker");
            ApiError::new(ErrorCode::Throttled, message)
        })
    }

    fn permits_of(&self, principal: &Principal) -> Arc<Semaphore> {
        let mut principals = self.0.lock();
        // Each running or waiting search has a reference.
        principals.retain(|_, permits| Arc::strong_count(permits) > 1);
        let unused = || Arc::new(Semaphore::new(MAX_SEARCHES_OF_PRINCIPAL));
        Arc::clone(principals.entry(principal.clone()).or_insert_with(unused))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_principal_waits_only_for_its_own_searches() {
        let turns = Turns::default();
        let [busy, other] = ["busy", "other"].map(|name| Principal::user(name).unwrap());
        let mut running = Vec::new();
        for _ in 0..MAX_SEARCHES_OF_PRINCIPAL {
            running.push(turns.wait(&busy).await.unwrap());
        }
        assert_eq!(turns.wait(&busy).await.unwrap_err().code, ErrorCode::Throttled);
        drop(turns.wait(&other).await.unwrap());
        running.pop();
        drop(turns.wait(&busy).await.unwrap());
        assert_eq!(turns.0.lock().len(), 1, "a principal without searches is forgotten");
    }
}
