//! Adds saved registries to this one.

use crate::Schemas;
use crate::mirror::with_change_times;
use crate::replica::Snapshot;
use crate::rights::SubjectRights;
use crate::workers::{on_worker, with_large_stack};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thalweg_cluster_logs::caller::Caller;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::SavedSchemas;
use thalweg_schema_rules::{Change, Draft, Registry, Rights, subjects_of_topic};
use thalweg_state_transfer::{Mode, RestoredSchemas, malformed_part};
use thalweg_types::Timestamp;
use tonic_prost::prost::Message;

/// The only part of an export. It has whole registries, because a record can name any schema. It is never stored.
#[derive(Serialize, Deserialize)]
pub(crate) struct SchemasPart {
    pub registries: Vec<ExportedRegistry>,
    /// Whether the restored records are in the object store already, so that no upload saves their schemas.
    pub must_be_saved: bool,
}

/// The registry of a cluster from which topics are restored.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct ExportedRegistry {
    /// Encoded [`SavedSchemas`].
    pub records: Bytes,
    /// The names of the topics in that cluster.
    pub topics: Vec<String>,
    /// The ids up to this one must not be given to new schemas.
    pub last_used_id: i32,
    /// Some ids that the cluster has used twice.
    pub reused_ids: Vec<i32>,
}

/// A decoded [`ExportedRegistry`].
struct SourceCluster {
    registry: Registry,
    /// The subjects of the restored topics.
    required: Vec<String>,
    last_used_id: i32,
    reused_ids: Vec<i32>,
}

impl Schemas {
    /// Adds what this registry lacks. Of the permanently deleted schemas, only those of the topics return. Leaves
    /// out the subjects that the caller may not change. Checks everything before the first write.
    ///
    /// Errors: `PERMISSION_DENIED` if a subject of the topics would be left out. `POLICY_VIOLATION` if an id or
    /// a version means another schema here.
    pub(crate) async fn restore(
        &self,
        caller: &Caller,
        part: SchemasPart,
        mode: Mode,
    ) -> Result<RestoredSchemas, ApiError> {
        let mut sources = Vec::new();
        for ExportedRegistry { records, topics, last_used_id, reused_ids } in part.registries {
            let registry = on_worker(&self.workers, move || decode(records)).await??;
            let required = self.subjects_of(registry.clone(), topics).await?;
            sources.push(SourceCluster { registry, required, last_used_id, reused_ids });
        }
        let access = caller.access.clone();
        // The saved state is old. It replaces what this cluster has changed, but no change that a mirror brings.
        let now = self.change_time().and(Some(Timestamp::NONE));
        let plan = move |base: &Snapshot| {
            let mut change = plan_restore(&base.registry, &sources, &SubjectRights(&access))?;
            if mode == Mode::Check {
                change.records.clear();
            }
            change.records = with_change_times(&base.registry, change.records, now)?;
            Ok(change)
        };
        let restored = self.write_in_parts(&self.replica, caller, plan).await?;
        if part.must_be_saved
            && mode == Mode::Apply
            && let Some(tier) = self.local.partitions.tier()
        {
            self.save_changes(tier).await?;
        }
        Ok(restored)
    }

    /// The subjects that these topics have in a saved registry.
    async fn subjects_of(&self, saved: Registry, topics: Vec<String>) -> Result<Vec<String>, ApiError> {
        let find = move || {
            let lists = topics.iter().map(|topic| subjects_of_topic(&saved, topic));
            lists.collect::<Result<Vec<_>, ApiError>>()
        };
        Ok(on_worker(&self.decoders, || with_large_stack(find)).await??.concat())
    }
}

fn decode(records: Bytes) -> Result<Registry, ApiError> {
    let mut registry = Registry::default();
    for record in SavedSchemas::decode(records).map_err(malformed_part)?.records {
        registry.apply(&record)?;
    }
    Ok(registry)
}

fn plan_restore(
    base: &Registry,
    sources: &[SourceCluster],
    rights: &dyn Rights,
) -> Result<Change<RestoredSchemas>, ApiError> {
    let mut draft = Draft::new(base);
    let mut restored = RestoredSchemas::default();
    for SourceCluster { registry, required, last_used_id, reused_ids } in sources {
        draft.add(draft.state.skip_ids(*last_used_id))?;
        // A registry that is ahead of this one may have given out more ids since it was saved.
        if registry.highest_id() > draft.state.highest_id() {
            draft.add(draft.state.skip_ids(registry.highest_possible_id()))?;
        }
        let Change { records, answer } = draft.state.restore(registry, required, rights)?;
        draft.add(records)?;
        restored.skipped_subjects += answer.skipped_subjects;
        restored.skipped_settings = restored.skipped_settings.or(answer.skipped_settings);
        restored.ambiguous_ids.extend(answer.ambiguous_ids);
        restored.ambiguous_ids.extend(reused_ids);
    }
    restored.added_schemas = draft.state.schema_count().saturating_sub(base.schema_count());
    Ok(Change { records: draft.records, answer: restored })
}
