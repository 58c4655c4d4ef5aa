//! Loads the copies of a registry from the object store.

use crate::Schemas;
use crate::workers::on_worker;
use bytes::Bytes;
use std::collections::{BTreeSet, HashMap};
use thalweg_cluster_logs::local::partitions::BrokerTier;
use thalweg_object_store::schemas::{SavedCopy, was_saved};
use thalweg_object_store::{Key, TierError};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::SavedSchemas;
use thalweg_schema_rules::Registry;
use thalweg_types::ErrorCode;
use tonic_prost::prost::Message;

/// The most copies of a registry that are read at a time. There are more only if they cannot be deleted.
pub const MAX_COPIES: usize = 16;

/// All that a cluster has saved.
pub struct SavedRegistry {
    /// The newest copy, with what it has lost of the older ones.
    pub registry: Registry,
    /// The ids that name another schema in an older copy.
    pub reused_ids: BTreeSet<i32>,
    /// Such a copy of an earlier topic `__schemas`.
    pub conflicting_registry: Option<Key>,
}

impl Schemas {
    /// Loads the copies of the cluster with the id `owner`. `None` if it has saved none.
    pub(crate) async fn load_all(
        &self,
        tier: &BrokerTier,
        owner: &str,
    ) -> Result<Option<SavedRegistry>, ApiError> {
        let mut copies = SavedCopy::list(tier.objects(), owner).await.map_err(storage_error)?;
        let Some(newest) = copies.pop() else { return check_never_saved(tier, owner).await.map(|()| None) };
        let registry = self.load(tier, &newest).await?.map_err(|error| newest_unreadable(&newest, &error))?;
        let mut saved = SavedRegistry { registry, reused_ids: BTreeSet::new(), conflicting_registry: None };
        let mut counts = HashMap::from([(newest.registry, 1)]);
        for older in copies.into_iter().rev() {
            let count = counts.entry(older.registry).or_default();
            *count += 1;
            if *count > MAX_COPIES {
                continue;
            }
            let copy = match self.load(tier, &older).await? {
                Ok(copy) => copy,
                Err(error) if *count == 1 => return Err(newest_unreadable(&older, &error)),
                Err(error) => {
                    tracing::warn!(%error, "an older copy of the registry is left out");
                    continue;
                }
            };
            let earlier_registry = (older.registry != newest.registry).then_some(older.key);
            saved = on_worker(&self.workers, move || saved.with_older(&copy, earlier_registry)).await??;
        }
        Ok(Some(saved))
    }

    /// Loads one copy. The inner error lasts: the object is damaged, gone, archived or refused.
    pub(crate) async fn load(
        &self,
        tier: &BrokerTier,
        copy: &SavedCopy,
    ) -> Result<Result<Registry, TierError>, ApiError> {
        let bytes = match copy.load(tier.objects()).await {
            Err(error) if error.is_loss() || matches!(error, TierError::Refused(_)) => return Ok(Err(error)),
            loaded => loaded.map_err(storage_error)?,
        };
        let key = copy.key.clone();
        on_worker(&self.workers, move || decode(&key, bytes)).await?.map(Ok)
    }
}

impl SavedRegistry {
    /// Adds an older copy. `earlier_registry` is its key if it belongs to an earlier topic `__schemas`.
    fn with_older(
        mut self,
        copy: &Registry,
        earlier_registry: Option<Key>,
    ) -> Result<SavedRegistry, ApiError> {
        let reused = self.registry.conflicting_ids(copy);
        if !reused.is_empty() {
            self.conflicting_registry = self.conflicting_registry.or(earlier_registry);
            self.reused_ids.extend(reused);
        }
        for record in self.registry.recover(copy) {
            self.registry.apply(&record)?;
        }
        Ok(self)
    }
}

/// For a cluster without copies: fails if it has had some.
pub async fn check_never_saved(tier: &BrokerTier, owner: &str) -> Result<(), ApiError> {
    if was_saved(tier.objects(), owner).await.map_err(storage_error)? {
        let message = format!("the cluster has saved schemas, but all objects in {owner}/schemas are gone");
        return Err(ApiError::new(ErrorCode::StorageError, message));
    }
    Ok(())
}

fn decode(key: &Key, bytes: Bytes) -> Result<Registry, ApiError> {
    let unreadable = |error| ApiError::new(ErrorCode::StorageError, format!("{key}: {error}"));
    let mut registry = Registry::default();
    for record in SavedSchemas::decode(bytes).map_err(unreadable)?.records {
        registry.apply(&record)?;
    }
    Ok(registry)
}

fn newest_unreadable(copy: &SavedCopy, error: &TierError) -> ApiError {
    let mut message = format!("the newest copy of the registry, {}, cannot be read: {error}", copy.key);
    if error.is_loss() {
        message.push_str("; delete it to use the copy before it");
    }
    ApiError::new(ErrorCode::StorageError, message)
}

/// An error with the store's own message.
pub fn storage_error(error: TierError) -> ApiError {
    ApiError::new(ErrorCode::StorageError, error.to_string())
}
