//! Exports and imports the schemas of restored topics.

use crate::Schemas;
use crate::replica::Snapshot;
use crate::rights::SubjectRights;
use crate::workers::on_worker;
use bytes::Bytes;
use std::time::Duration;
use thalweg_cluster_logs::CallFuture;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::{SavedSchemas, SchemaRecord};
use thalweg_schema_rules::{Change, Draft, Registry};
use thalweg_state_transfer::{
    Cut, Import, Mirrored, Mode, Parts, Replacement, TopicCopy, TopicState, caller, malformed_part, replay,
    shards,
};
use thalweg_types::internal_topics::SCHEMAS_TOPIC;
use tonic_prost::prost::Message;

/// The time limit of an import.
const IMPORT_TIME: Duration = Duration::from_secs(120);

/// The only part is the whole registry as [`SavedSchemas`], because a record can name any schema.
impl TopicState for Schemas {
    fn export<'a>(&'a self, cut: &'a dyn Cut, _: &'a [TopicCopy], parts: Parts) -> CallFuture<'a, ()> {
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
                parts.send(SavedSchemas { records }.encode_to_vec().into()).await;
            }
            Ok(())
        })
    }

    fn import<'a>(&'a self, part: Bytes, import: Import<'a>) -> CallFuture<'a, ()> {
        Box::pin(async move {
            self.add_saved(part, import.topics, import.mode).await.map_err(|error| {
                let message = format!("the schemas of the records cannot be restored: {}", error.message);
                ApiError::new(error.code, message).with_field("without_schemas")
            })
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
    /// Adds what this registry lacks. Of the permanently deleted schemas, only those of the topics return.
    async fn add_saved(&self, part: Bytes, topics: &[TopicCopy], mode: Mode) -> Result<(), ApiError> {
        let saved = on_worker(&self.workers, move || decode(part)).await??;
        let names = topics.iter().map(|topic| topic.source_name.to_string()).collect();
        let required = self.subjects_of(saved.clone(), names).await?;
        let caller = caller().with_timeout(IMPORT_TIME);
        let access = caller.access.clone();
        let plan = move |base: &Snapshot| {
            let mut draft = Draft::new(&base.registry);
            // The other registry may have given out more ids since the cut.
            if saved.highest_id() > base.registry.highest_id() {
                draft.add(base.registry.skip_ids(saved.highest_possible_id()))?;
            }
            draft.add(draft.state.restore(&saved, &required, &SubjectRights(&access))?.records)?;
            Ok(Change { records: if mode == Mode::Apply { draft.records } else { Vec::new() }, answer: () })
        };
        self.write_in_parts(&self.replica, &caller, plan).await
    }
}

fn decode(part: Bytes) -> Result<Registry, ApiError> {
    let mut registry = Registry::default();
    for record in SavedSchemas::decode(part).map_err(malformed_part)?.records {
        registry.apply(&record)?;
    }
    Ok(registry)
}
