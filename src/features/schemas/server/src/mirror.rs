//! Takes the schemas of a mirror's source.

use crate::replica::Snapshot;
use crate::{Rule, Schemas};
use std::collections::BTreeSet;
use std::sync::Arc;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::Caller;
use thalweg_metadata::mirror::Mirror;
use thalweg_metadata::{MetadataImage, TopicImage};
use thalweg_proto::internal::v1::SchemaRecord;
use thalweg_proto::{ApiError, v1};
use thalweg_schema_rules::{Change, IdBlocks, MirrorDifferences, Registry, Rights, SourceRegistry};
use thalweg_types::feature_level::MIRRORED_STATE_LEVEL;
use thalweg_types::{ErrorCode, Timestamp};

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
    ) -> impl Rule<v1::RegisterSchemaRequest, Change<v1::RegisterSchemaResponse>> + use<> {
        let image = self.context.metadata.snapshot();
        // A request with an id is part of an import.
        let is_refused = request.id.is_none() && is_owned_elsewhere(&image, &request.subject);
        let sources = sources_of_schemas(&image);
        let has_mirror = !sources.is_empty();
        let blocks = IdBlocks::beside_sources(cluster_id(&image), &sources);
        move |registry: &Registry, request: &v1::RegisterSchemaRequest, rights: &dyn Rights| {
            if is_refused {
                registry.register_without_change(request, rights)
            } else if has_mirror {
                registry.register_beside_source(blocks, request, rights)
            } else {
                registry.register(request, rights)
            }
        }
    }

    /// Refuses a deletion or a setting at a former primary. No mirror would copy it, and a failback would undo it.
    pub(crate) fn check_not_fenced(&self, subject: &str) -> Result<(), ApiError> {
        let image = self.context.metadata.snapshot();
        let is_fenced = |topic: &Arc<TopicImage>| {
            topic.config.replaced_by.is_some() && topic.unpromoted_mirror().is_none()
        };
        let has_fenced_topic = match topic_of(&image, subject) {
            Some(topic) => is_fenced(topic),
            None => image.topics().any(is_fenced) && !image.mirrors().values().any(follows_schemas),
        };
        if has_fenced_topic && is_owned_elsewhere(&image, subject) {
            let message = "this cluster is fenced; change the schemas in the cluster that takes its writes";
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
        Ok(())
    }

    /// Keeps new schemas from getting the ids that a source may have used after its last copy.
    pub fn skip_uncopied_ids<'a>(&'a self, caller: &'a Caller) -> CallFuture<'a, ()> {
        Box::pin(async move {
            let last = if self.exists() {
                self.replica.current(caller).await?.registry.highest_possible_id()
            } else {
                Registry::default().highest_possible_id()
            };
            let image = self.context.metadata.snapshot();
            // A cluster without blocks registers nothing, but must be able to take over.
            let blocks = IdBlocks::beside_sources(cluster_id(&image), &sources_of_schemas(&image));
            self.skip_ids(caller, blocks.map_or(last, |blocks| blocks.before_next_block(last))).await
        })
    }
}

fn cluster_id(image: &MetadataImage) -> &str {
    image.cluster_id().map_or("", |id| &id.0)
}

/// The ids of the clusters whose schemas a mirror copies, or has copied until its promotion.
fn sources_of_schemas(image: &MetadataImage) -> BTreeSet<&str> {
    let specs = image.mirrors().values().map(|mirror| &mirror.spec);
    specs.filter(|spec| spec.copies_schemas).map(|spec| spec.source_cluster.as_str()).collect()
}

/// The topic whose keys or values a subject is for.
fn topic_of<'a>(image: &'a MetadataImage, subject: &str) -> Option<&'a Arc<TopicImage>> {
    image.topic(subject.strip_suffix("-value").or(subject.strip_suffix("-key"))?)
}

fn follows_schemas(mirror: &Arc<Mirror>) -> bool {
    mirror.spec.copies_schemas && !mirror.is_promoted
}

/// Whether another cluster takes the writes of the topics that can use a subject.
fn is_owned_elsewhere(image: &MetadataImage, subject: &str) -> bool {
    let mirror_of = |topic: &TopicImage| image.mirrors().get(&topic.unpromoted_mirror()?.mirror);
    let has_other_owner = |topic: &Arc<TopicImage>| {
        topic.config.replaced_by.is_some() || mirror_of(topic).is_some_and(follows_schemas)
    };
    let was_primary = |topic: &Arc<TopicImage>| {
        topic.config.replaced_by.is_some() || mirror_of(topic).is_some_and(|mirror| mirror.spec.is_failback)
    };
    match topic_of(image, subject) {
        Some(topic) => has_other_owner(topic),
        // Any topic can use such a subject.
        None => {
            image.topics().filter(|topic| !topic.internal).all(has_other_owner)
                && image.topics().any(was_primary)
        }
    }
}

/// Whether a request changes nothing that a mirror copies.
pub(crate) fn changes_only_mode_of_registry(request: &v1::ConfigureSubjectRequest) -> bool {
    let others = v1::SubjectSettings { mode: 0, ..request.set.unwrap_or_default() };
    request.subject.is_empty()
        && others == v1::SubjectSettings::default()
        && request.unset.iter().all(|setting| setting == "mode")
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
