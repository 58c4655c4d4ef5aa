//! Keeps new schemas from getting an id that a saved registry has used (design/tiering.md).

use crate::Schemas;
use crate::copies::{check_never_saved, storage_error};
use crate::replica::Snapshot;
use std::time::Duration;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::local::partitions::BrokerTier;
use thalweg_object_store::schemas::SavedCopy;
use thalweg_object_store::topics;
use thalweg_proto::ApiError;
use thalweg_schema_rules::Registry;
use thalweg_types::access::MAX_FREELY_IMPORTED_ID;
use tokio::time::timeout;

/// How long a new schema waits for the object store.
const STORE_WAIT: Duration = Duration::from_secs(5);

impl Schemas {
    /// Skips the ids that the object store knows and `base` does not. Call it before adding a schema.
    ///
    /// An empty registry begins above all registries in the store, because producers can reach a new cluster
    /// before its restore. Any other one is compared with its own copy each time a coordinator has loaded it,
    /// because all volumes may have been restored from snapshots.
    pub(crate) async fn skip_saved_ids(&self, caller: &Caller, base: &Snapshot) -> Result<(), ApiError> {
        let Some(tier) = self.local.partitions.tier() else { return Ok(()) };
        let Some(position) = base.position else { return Ok(()) };
        let is_empty = base.registry.highest_id() == 0;
        let is_compared = !is_empty && *self.compared_generation.lock() == Some(position.generation);
        if is_compared {
            return Ok(());
        }
        let found = if is_empty {
            timeout(STORE_WAIT, self.last_id_in_store(tier)).await
        } else {
            timeout(STORE_WAIT, self.last_id_of_newer_copy(caller, tier)).await
        };
        let guess = |cause: &str| self.guess_last_id(cause).max(base.registry.highest_possible_id());
        let last = match found {
            Ok(Ok(last)) => last,
            Ok(Err(error)) => guess(&error.message),
            Err(_) => guess("the object store does not answer"),
        };
        if last > 0 {
            self.skip_ids(caller, last).await?;
        }
        *self.compared_generation.lock() = Some(position.generation);
        Ok(())
    }

    /// The highest id that this cluster may have used, if its newest copy is ahead of the registry. Otherwise 0.
    async fn last_id_of_newer_copy(&self, caller: &Caller, tier: &BrokerTier) -> Result<i32, ApiError> {
        let copies = SavedCopy::list(tier.objects(), tier.owner()).await.map_err(storage_error)?;
        let Some(newest) = copies.last() else { return Ok(0) };
        let copy = self.load(tier, newest).await?.map_err(storage_error)?;
        // The state is read last, so that it is at least as new as the copy unless it has lost something.
        let state = self.replica.current(caller).await?;
        Ok(if copy.highest_id() > state.registry.highest_id() { copy.highest_possible_id() } else { 0 })
    }

    /// The highest id that a cluster with a saved registry may have used, or 0.
    async fn last_id_in_store(&self, tier: &BrokerTier) -> Result<i32, ApiError> {
        let mut last = 0;
        for owner in topics::owners(tier.objects()).await.map_err(storage_error)? {
            let copies = SavedCopy::list(tier.objects(), &owner).await.map_err(storage_error)?;
            let Some(newest) = copies.last() else {
                if let Err(error) = check_never_saved(tier, &owner).await {
                    last = last.max(self.guess_last_id(&error.message));
                }
                continue;
            };
            last = last.max(match self.load(tier, newest).await? {
                // This registry may have been saved before its first schema.
                Ok(copy) if copy.highest_id() == 0 && owner == tier.owner() => 0,
                // An import into one cluster must not use up the ids of all others.
                Ok(copy) => copy.highest_possible_id().min(MAX_FREELY_IMPORTED_ID),
                Err(error) => self.guess_last_id(&error.to_string()),
            });
        }
        Ok(last)
    }

    /// The highest id that an unreadable copy is assumed to have. Logs the cause.
    pub(crate) fn guess_last_id(&self, cause: &str) -> i32 {
        let last = Registry::highest_unknown_id(self.context.clock.now());
        tracing::warn!(
            cause,
            last,
            "the saved schemas cannot be read; the ids that they may have are skipped"
        );
        last
    }
}
