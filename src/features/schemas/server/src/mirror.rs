//! Takes the schemas of a mirror's source.

use crate::replica::Snapshot;
use crate::{Rule, Schemas};
use std::sync::Arc;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::Caller;
use thalweg_metadata::TopicImage;
use thalweg_metadata::mirror::Mirror;
use thalweg_proto::internal::v1::SchemaRecord;
use thalweg_proto::{ApiError, v1};
use thalweg_schema_rules::{Change, MirrorDifferences, Registry, SourceRegistry};
use thalweg_types::Timestamp;
use thalweg_types::feature_level::MIRRORED_STATE_LEVEL;

impl Schemas {
    /// Makes this registry agree with the source's.
    pub fn mirror<'a>(
        &'a self,
        caller: &'a Caller,
        source: SourceRegistry,
    ) -> CallFuture<'a, MirrorDifferences> {
        Box::pin(async move {
            // Other registries have no times, so their changes count as those of this cluster.
            let now = if source.is_thalweg() { None } else { self.change_time() };
            let plan = move |base: &Snapshot| {
                let mut change = base.registry.mirror(&source)?;
                change.records = with_change_times(&base.registry, change.records, now)?;
                Ok(change)
            };
            self.write_in_parts(&self.replica, caller, plan).await
        })
    }

    /// The time to store with a change of this cluster. `None` while some brokers may be unable to read it.
    pub(crate) fn change_time(&self) -> Option<Timestamp> {
        let is_readable = self.context.metadata.image().feature_level() >= MIRRORED_STATE_LEVEL;
        is_readable.then(|| self.context.clock.now())
    }

    /// Chooses how a registration stays out of the way of other clusters.
    pub(crate) fn rule_for_registration(
        &self,
        request: &v1::RegisterSchemaRequest,
    ) -> Rule<v1::RegisterSchemaRequest, Change<v1::RegisterSchemaResponse>> {
        let image = self.context.metadata.snapshot();
        let follows_schemas = |mirror: &Arc<Mirror>| mirror.spec.copies_schemas && !mirror.is_promoted;
        let name = request.subject.strip_suffix("-value").or(request.subject.strip_suffix("-key"));
        let mirror_of = |topic: &TopicImage| image.mirrors().get(&topic.unpromoted_mirror()?.mirror);
        let has_other_owner = |topic: &Arc<TopicImage>| {
            topic.config.replaced_by.is_some() || mirror_of(topic).is_some_and(follows_schemas)
        };
        let was_primary = |topic: &Arc<TopicImage>| {
            topic.config.replaced_by.is_some()
                || mirror_of(topic).is_some_and(|mirror| mirror.spec.is_failback)
        };
        let is_owned_elsewhere = match name.and_then(|name| image.topic(name)) {
            Some(topic) => has_other_owner(topic),
            // Any topic can use such a subject.
            None => {
                image.topics().filter(|topic| !topic.internal).all(has_other_owner)
                    && image.topics().any(was_primary)
            }
        };
        // A request with an id is part of an import.
        if is_owned_elsewhere && request.id.is_none() {
            Registry::register_without_change
        } else if image.mirrors().values().any(follows_schemas) {
            Registry::register_beside_source
        } else {
            Registry::register
        }
    }

    /// Keeps new schemas from getting the ids that a source may have used after its last copy.
    pub fn skip_uncopied_ids<'a>(&'a self, caller: &'a Caller) -> CallFuture<'a, ()> {
        Box::pin(async move {
            let last = if self.exists() {
                self.replica.current(caller).await?.registry.highest_possible_id()
            } else {
                Registry::default().highest_possible_id()
            };
            self.skip_ids(caller, last).await
        })
    }
}

/// Adds the time from [`Schemas::change_time`] to the records of a change.
pub(crate) fn with_change_times(
    base: &Registry,
    records: Vec<SchemaRecord>,
    now: Option<Timestamp>,
) -> Result<Vec<SchemaRecord>, ApiError> {
    match now {
        Some(now) => base.with_change_times(records, now),
        None => Ok(records),
    }
}
