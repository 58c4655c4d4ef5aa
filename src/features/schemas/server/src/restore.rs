//! Restores the schemas of other clusters.

use crate::Schemas;
use crate::copies::SavedRegistry;
use crate::replica::Snapshot;
use crate::rights::SubjectRights;
use crate::workers::{on_worker, with_large_stack};
use std::collections::BTreeMap;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::local::partitions::BrokerTier;
use thalweg_proto::ApiError;
use thalweg_schema_rules::{Change, Draft, Registry, RestoreWarnings, Rights, subjects_of_topic};
use thalweg_types::ErrorCode;

/// The most ids that a warning names because one cluster has used them twice.
const MAX_REUSED_IDS: usize = 20;

/// A cluster from which topics are restored.
struct SourceCluster {
    saved: SavedRegistry,
    /// The subjects of these topics.
    required: Vec<String>,
    /// The ids up to this one must not be given to new schemas.
    last_used_id: i32,
}

impl Schemas {
    /// Adds the schemas that clusters have saved to this registry. `topics` has the names of the restored topics
    /// for each cluster's id. Checks everything before the first write. Returns how many schemas were new, and
    /// the warnings.
    ///
    /// Errors: `PERMISSION_DENIED` if a subject of the topics would be left out. `POLICY_VIOLATION` if an id or
    /// a version means another schema here.
    pub fn restore<'a>(
        &'a self,
        caller: &'a Caller,
        tier: &'a BrokerTier,
        topics: &'a BTreeMap<String, Vec<String>>,
        is_dry_run: bool,
    ) -> CallFuture<'a, (usize, RestoreWarnings)> {
        Box::pin(async move {
            let mut sources = Vec::new();
            for (owner, topics) in topics {
                if let Some(saved) = self.load_all(tier, owner).await? {
                    let last_used_id = last_used_id(tier, owner, &saved.registry);
                    let required = self.subjects_of(saved.registry.clone(), topics.clone()).await?;
                    sources.push(SourceCluster { saved, required, last_used_id });
                }
            }
            // Such a restore needs no coordinator.
            if sources.is_empty() {
                return Ok((0, RestoreWarnings::default()));
            }
            let access = caller.access.clone();
            let plan = move |base: &Snapshot| {
                let mut change = plan_restore(&base.registry, &sources, &SubjectRights(&access))?;
                if is_dry_run {
                    change.records.clear();
                }
                Ok(change)
            };
            let restored = self.write_in_parts(&self.replica, caller, plan).await?;
            // The restored records are in the store already, so no upload saves their schemas.
            if !is_dry_run {
                self.save_changes(tier).await?;
            }
            Ok(restored)
        })
    }

    /// The subjects that these topics have in a saved registry.
    pub(crate) async fn subjects_of(
        &self,
        saved: Registry,
        topics: Vec<String>,
    ) -> Result<Vec<String>, ApiError> {
        let find = move || {
            let lists = topics.iter().map(|topic| subjects_of_topic(&saved, topic));
            lists.collect::<Result<Vec<_>, ApiError>>()
        };
        Ok(on_worker(&self.decoders, || with_large_stack(find)).await??.concat())
    }

    /// Keeps new schemas from getting the ids that the cluster with the id `owner` has used.
    pub fn reserve_ids<'a>(
        &'a self,
        caller: &'a Caller,
        tier: &'a BrokerTier,
        owner: &'a str,
    ) -> CallFuture<'a, ()> {
        Box::pin(async move {
            let last = match self.load_all(tier, owner).await {
                Ok(None) => return Ok(()),
                Ok(Some(saved)) => last_used_id(tier, owner, &saved.registry),
                Err(error) => self.guess_last_id(&error.message),
            };
            self.skip_ids(caller, last).await
        })
    }
}

/// Another cluster may have given out more ids after its last save.
fn last_used_id(tier: &BrokerTier, owner: &str, saved: &Registry) -> i32 {
    if owner == tier.owner() { saved.highest_id() } else { saved.highest_possible_id() }
}

fn plan_restore(
    base: &Registry,
    sources: &[SourceCluster],
    rights: &dyn Rights,
) -> Result<Change<(usize, RestoreWarnings)>, ApiError> {
    let mut draft = Draft::new(base);
    let mut warnings = RestoreWarnings::default();
    for SourceCluster { saved, required, last_used_id } in sources {
        if let Some(key) = &saved.conflicting_registry {
            let message = format!("the old cluster has had two registries; {key} is that of the earlier one");
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
        draft.add(draft.state.skip_ids(*last_used_id))?;
        let Change { records, answer } = draft.state.restore(&saved.registry, required, rights)?;
        draft.add(records)?;
        warnings.skipped_subjects += answer.skipped_subjects;
        warnings.skipped_settings = warnings.skipped_settings.or(answer.skipped_settings);
        warnings.ambiguous_ids.extend(answer.ambiguous_ids);
        warnings.ambiguous_ids.extend(saved.reused_ids.iter().take(MAX_REUSED_IDS));
    }
    let added = draft.state.schema_count().saturating_sub(base.schema_count());
    Ok(Change { records: draft.records, answer: (added, warnings) })
}
