//! Exports and imports the schemas of restored topics.

use crate::Schemas;
use crate::copies::SavedRegistry;
use crate::restore::{ExportedRegistry, SchemasPart};
use crate::workers::on_worker;
use bytes::Bytes;
use std::time::Duration;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::local::partitions::BrokerTier;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::{SavedSchemas, SchemaRecord};
use thalweg_schema_rules::Registry;
use thalweg_state_transfer::{
    Cut, Import, Mirrored, Parts, Replacement, Requester, StoredCut, TopicCopy, TopicState, caller,
    decode_part, encode_part, replay, shards,
};
use thalweg_types::ErrorCode;
use thalweg_types::internal_topics::SCHEMAS_TOPIC;
use tonic_prost::prost::Message;

/// The time limit of an import without a requester.
const IMPORT_TIME: Duration = Duration::from_secs(120);
/// The most ids that a warning names because one cluster has used them twice.
const MAX_REUSED_IDS: usize = 20;

impl TopicState for Schemas {
    fn export<'a>(&'a self, cut: &'a dyn Cut, topics: &'a [TopicCopy], parts: Parts) -> CallFuture<'a, ()> {
        Box::pin(async move {
            let mut records = Vec::new();
            for shard in shards(cut, SCHEMAS_TOPIC) {
                let add = |key: &[u8], value: Option<&[u8]>| {
                    records.push(SchemaRecord {
                        key: Bytes::copy_from_slice(key),
                        value: value.map(Bytes::copy_from_slice),
                    });
                    Ok(())
                };
                replay(cut, SCHEMAS_TOPIC, shard, add).await?;
            }
            if !records.is_empty() {
                let registry = ExportedRegistry {
                    records: SavedSchemas { records }.encode_to_vec().into(),
                    topics: topics.iter().map(|topic| topic.source_name.to_string()).collect(),
                    ..ExportedRegistry::default()
                };
                parts
                    .send(encode_part(&SchemasPart { registries: vec![registry], must_be_saved: false }))
                    .await;
            }
            Ok(())
        })
    }

    fn maintain_stored<'a>(&'a self, tier: &'a BrokerTier) -> CallFuture<'a, ()> {
        self.maintain_copies(tier)
    }

    fn export_stored<'a>(&'a self, cut: StoredCut<'a>, parts: Parts) -> CallFuture<'a, ()> {
        Box::pin(async move {
            let mut registries = Vec::new();
            for (owner, topics) in cut.topics {
                if cut.is_left_out {
                    registries.extend(self.export_ids(cut.tier, owner).await);
                } else {
                    registries
                        .extend(self.export_copies(cut.tier, owner, topics).await.map_err(not_restored)?);
                }
            }
            // A restore without schemas needs no coordinator.
            if !registries.is_empty() {
                parts.send(encode_part(&SchemasPart { registries, must_be_saved: !cut.is_left_out })).await;
            }
            Ok(())
        })
    }

    fn import<'a>(&'a self, part: Bytes, import: Import<'a>) -> CallFuture<'a, ()> {
        Box::pin(async move {
            let broker = Requester::new(caller().with_timeout(IMPORT_TIME));
            let requester = import.requester.unwrap_or(&broker);
            let restored = self.restore(&requester.caller, decode_part(&part)?, import.mode).await;
            let restored = restored.map_err(not_restored)?;
            requester.schemas.get_or_init(|| restored);
            Ok(())
        })
    }

    fn replacement<'a>(
        &'a self,
        _: &'a dyn Cut,
        _: Mirrored<'a>,
    ) -> CallFuture<'a, Option<Box<dyn Replacement + 'a>>> {
        Box::pin(async { Ok(None) })
    }
}

impl Schemas {
    /// What the cluster with the id `owner` has saved in the object store. `None` if that is nothing.
    async fn export_copies(
        &self,
        tier: &BrokerTier,
        owner: &str,
        topics: &[String],
    ) -> Result<Option<ExportedRegistry>, ApiError> {
        let Some(saved) = self.load_all(tier, owner).await? else { return Ok(None) };
        let SavedRegistry { registry, reused_ids, conflicting_registry } = saved;
        if let Some(key) = conflicting_registry {
            let message = format!("the old cluster has had two registries; {key} is that of the earlier one");
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
        let last_used_id = last_used_id(tier, owner, &registry);
        let encode = move || SavedSchemas { records: registry.records() }.encode_to_vec();
        Ok(Some(ExportedRegistry {
            records: on_worker(&self.workers, encode).await?.into(),
            topics: topics.to_vec(),
            last_used_id,
            reused_ids: reused_ids.into_iter().take(MAX_REUSED_IDS).collect(),
        }))
    }

    /// The same without the schemas. It only keeps new ones from getting the ids that the records name.
    async fn export_ids(&self, tier: &BrokerTier, owner: &str) -> Option<ExportedRegistry> {
        let last_used_id = match self.load_all(tier, owner).await {
            Ok(saved) => last_used_id(tier, owner, &saved?.registry),
            Err(error) => self.guess_last_id(&error.message),
        };
        Some(ExportedRegistry { last_used_id, ..ExportedRegistry::default() })
    }
}

/// Another cluster may have given out more ids after its last save.
fn last_used_id(tier: &BrokerTier, owner: &str, saved: &Registry) -> i32 {
    if owner == tier.owner() { saved.highest_id() } else { saved.highest_possible_id() }
}

fn not_restored(error: ApiError) -> ApiError {
    let message = format!("the schemas of the records cannot be restored: {}", error.message);
    ApiError::new(error.code, message).with_field("without_schemas")
}
