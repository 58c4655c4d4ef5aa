//! Creates a topic from its backup in the object store.

use crate::settings::ENABLE;
use crate::{AT_ONCE, GroupOffsets, RestoredSchemas, Tiering, api_error, count};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::retry::{Next, Retryable, retry};
use thalweg_core::access::{Operation, Resource};
use thalweg_core::config::{Overrides, TopicConfig};
use thalweg_core::metadata::command::{CreateTopic, PlacementSpec};
use thalweg_core::metadata::shards::is_reserved;
use thalweg_core::metadata::tier::{ManifestId, TierChange, TierState};
use thalweg_core::metadata::{Command, dry_run};
use thalweg_core::{ErrorCode, LeaderEpoch, PartitionId, Timestamp, TopicId, TopicName};
use thalweg_partition::tier::BrokerTier;
use thalweg_proto::{ApiError, v1};
use thalweg_tier::topics::{self, SavedOffset, SavedTopic};
use thalweg_tier::{Folder, Listing, Manifest, TierError, histories};

const RETENTION: &str = "retention.ms";
/// The most missing segments that a response names for one partition.
const MAX_MISSING: usize = 100;
/// The limit of `next_topics`.
const MAX_NEXT_TOPICS: usize = 1_000;

impl Tiering {
    /// Serves RestoreStoredTopic.
    pub fn restore_stored_topic<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::RestoreStoredTopicRequest,
    ) -> CallFuture<'a, v1::RestoreStoredTopicResponse> {
        Box::pin(restore(self, caller, request))
    }
}

async fn restore(
    tiering: &Tiering,
    caller: &Caller,
    request: v1::RestoreStoredTopicRequest,
) -> Result<v1::RestoreStoredTopicResponse, ApiError> {
    let local = &tiering.local;
    let tier = tiering.tier()?;
    let owner = request.cluster_id.as_str();
    let source: TopicId = request
        .topic_id
        .parse()
        .map_err(|_| ApiError::invalid("topic_id", "a topic's id has 32 hexadecimal digits"))?;
    let folder_of = |index| {
        Folder::new(owner, source, PartitionId(index))
            .ok_or_else(|| ApiError::invalid("cluster_id", "name a cluster's id"))
    };
    // Checks the cluster's id.
    folder_of(0)?;
    let (mut saved, saved_at) =
        SavedTopic::load(tier.objects(), owner, source).await.map_err(|error| match error {
            TierError::Missing(_) => {
                ApiError::new(ErrorCode::UnknownTopic, "the object store has no such topic")
                    .with_field("topic_id")
            }
            error => api_error(error),
        })?;
    let name = new_name(&request.name, &saved)?;
    let saved_groups = saved.groups.len();
    if request.skip_denied_groups {
        saved.groups.retain(|group, _| caller.access.may(Operation::Read, Resource::group(group)));
    }
    let skipped_group_count = count(saved_groups - saved.groups.len()).unsigned_abs();
    check_rights(caller, &saved, &name)?;
    check_next_topics(tiering, caller, &request).await?;
    let image = local.engine.metadata.snapshot();
    if owner == tier.owner()
        && (image.topic_by_id(source).is_some() || image.topics_to_purge().contains(&source))
    {
        let message = "this cluster still has the topic or is deleting it, and would delete the objects of \
            the restored one; use `thalweg topic copy` for a copy";
        return Err(ApiError::invalid("topic_id", message));
    }

    // Plan the new topic.
    let brokers = image.brokers().filter(|broker| broker.takes_replicas()).count();
    let replication_factor =
        request.replication_factor.unwrap_or(count(saved.replication_factor.min(brokers)));
    let has_retention = request.configs.contains_key(RETENTION);
    let mut overrides = saved.settings;
    overrides.extend(request.configs);
    overrides.insert(ENABLE.to_owned(), "true".to_owned());
    // Partitions may have been added since the description was saved.
    let with_objects = topics::count_partitions(tier.objects(), owner, source).await.map_err(api_error)?;
    let mut ends = saved.ends;
    ends.resize(ends.len().max(with_objects), None);
    let is_folder_shared = histories::is_shared(tier.objects(), owner).await.map_err(api_error)?;
    let id = TopicId(rand::random());
    let partitions = count(ends.len());
    let placement = PlacementSpec::Counts { partitions, replication_factor };
    let topic =
        CreateTopic { name: name.clone(), id, placement, overrides, seed: rand::random(), internal: false };
    // An invalid topic is refused before any object is written.
    dry_run(&image, &Command::CreateTopic(topic.clone()))?;

    // Find the records.
    let folder_of = &folder_of;
    let find = |index| async move { newest_manifest(tier, folder_of(index)?).await.map_err(api_error) };
    let (manifests, missing): (Vec<_>, Vec<_>) =
        stream::iter(0..partitions).map(find).buffered(AT_ONCE).try_collect().await?;
    let last_written = |manifest: &Manifest| manifest.segments().last().map(|last| last.last_written);
    let written = Vec::from_iter(manifests.iter().map(last_written));
    if !has_retention && let Some(newest) = written.iter().flatten().max() {
        check_retention(&topic.overrides, local.engine.clock.now().millis_since(*newest))?;
    }

    // Restore the schemas, then the topic, then the offsets of its groups.
    let schemas = if request.without_schemas {
        // Such a restore must also work if the saved registry is damaged, or no coordinator runs.
        if let Err(error) = tiering.schemas.reserve_ids(caller, tier, owner).await {
            tracing::warn!(topic = %name, %error, "new schemas can get the ids that the restored records name");
        }
        RestoredSchemas::default()
    } else {
        tiering.schemas.restore(caller, tier, owner, saved.name.as_str()).await.map_err(|error| {
            let message = format!("the schemas of the records cannot be restored: {}", error.message);
            ApiError::new(error.code, message).with_field("without_schemas")
        })?
    };
    let adopt = |(index, manifest)| adopt(tier, manifest, id, PartitionId(index));
    let states: Vec<_> = stream::iter((0..).zip(manifests))
        .map(adopt)
        .buffered(AT_ONCE)
        .try_collect()
        .await
        .map_err(api_error)?;
    (local.tier.propose)(TierChange::Restore { topic, partitions: states.clone() }).await?;
    let name = name.as_str();
    let states = &states;
    let commit = |(group, offsets)| restore_group(tiering, caller, group, offsets, name, id, states);
    let groups = stream::iter(saved.groups).map(commit).buffered(AT_ONCE).collect().await;

    let describe = |(index, missing_segments): (usize, _)| v1::RestoredPartition {
        partition: count(index),
        start_offset: states[index].start.get(),
        end_offset: states[index].end.get(),
        known_end_offset: ends[index].unwrap_or(-1),
        last_written_ms: written[index].unwrap_or(Timestamp::NONE).as_millis(),
        missing_segments,
    };
    let partitions = missing.into_iter().enumerate().map(describe).collect();
    let saved_at_ms = saved_at.as_millis();
    Ok(v1::RestoreStoredTopicResponse {
        name: name.to_owned(),
        partitions,
        groups,
        saved_at_ms,
        is_folder_shared,
        schema_count: count(schemas.added_schemas).unsigned_abs(),
        skipped_subject_count: count(schemas.skipped_subjects).unsigned_abs(),
        skipped_group_count,
        ambiguous_schema_ids: schemas.ambiguous_ids,
        skipped_registry_settings: schemas.skipped_settings.unwrap_or_default(),
    })
}

/// Checks the rights on both topics and on the groups. The registry checks the subjects, which change first.
fn check_rights(caller: &Caller, saved: &SavedTopic, target: &TopicName) -> Result<(), ApiError> {
    caller.access.check_copy(saved.name.as_str(), target.as_str())?;
    for group in saved.groups.keys() {
        let checked =
            caller.access.check_unnamed(Operation::Read, Resource::group(group), "a group of the topic");
        checked.map_err(|error| error.with_field("skip_denied_groups"))?;
    }
    Ok(())
}

/// Checks the rights for the topics that the caller will restore after this one.
async fn check_next_topics(
    tiering: &Tiering,
    caller: &Caller,
    request: &v1::RestoreStoredTopicRequest,
) -> Result<(), ApiError> {
    if request.next_topics.len() > MAX_NEXT_TOPICS {
        return Err(ApiError::invalid("next_topics", format!("at most {MAX_NEXT_TOPICS}")));
    }
    let tier = tiering.tier()?;
    for v1::StoredTopic { cluster_id, topic_id, .. } in &request.next_topics {
        let id = topic_id.parse().map_err(|_| ApiError::invalid("next_topics", "a topic's id is invalid"))?;
        let (mut saved, _) = SavedTopic::load(tier.objects(), cluster_id, id).await.map_err(api_error)?;
        if request.skip_denied_groups {
            saved.groups.clear();
        }
        check_rights(caller, &saved, &saved.name)?;
        if !request.without_schemas {
            let checked = tiering.schemas.check_restore(caller, tier, cluster_id, saved.name.as_str()).await;
            checked.map_err(|error| error.with_field("without_schemas"))?;
        }
    }
    Ok(())
}

/// The name of the restored topic. If none is requested, the topic keeps its name.
fn new_name(requested: &str, saved: &SavedTopic) -> Result<TopicName, ApiError> {
    let name = match requested {
        "" => saved.name.clone(),
        name => TopicName::new(name).map_err(|error| ApiError::invalid("name", error.to_string()))?,
    };
    if is_reserved(name.as_str()) {
        return Err(ApiError::invalid("name", format!("{name} is the name of an internal topic")));
    }
    Ok(name)
}

/// Refuses settings by which the newest record, which has this age, would expire at once.
fn check_retention(settings: &Overrides, age_ms: i64) -> Result<(), ApiError> {
    let config = TopicConfig::resolve(settings).ok().filter(|config| config.cleanup_policy.delete);
    match config.and_then(|config| config.retention_ms).filter(|limit| age_ms > *limit) {
        Some(limit) => {
            let message = format!(
                "all records are older than the topic's {RETENTION}={limit}, and would expire at once; \
                 restore it with another value, such as {RETENTION}=-1"
            );
            Err(ApiError::invalid("configs", message))
        }
        None => Ok(()),
    }
}

/// The newest manifest of a folder, and the first offsets of its segments that lack an object.
async fn newest_manifest(tier: &BrokerTier, folder: Folder) -> Result<(Manifest, Vec<i64>), TierError> {
    let listing = Listing::of(tier.objects(), folder).await?;
    let manifest = listing.newest(tier.objects(), tier.reads()).await?;
    let missing = listing
        .incomplete(&manifest)
        .take(MAX_MISSING)
        .map(|id| id.base.max(manifest.start()).get())
        .collect();
    Ok((manifest, missing))
}

/// Writes the first manifest of a partition of the new topic, with the segments of `old`.
async fn adopt(
    tier: &BrokerTier,
    old: Manifest,
    topic: TopicId,
    index: PartitionId,
) -> Result<TierState, TierError> {
    let folder = Folder::new(tier.owner(), topic, index).expect("a cluster's id is short, and not empty");
    let id = ManifestId { number: 1, leader_epoch: LeaderEpoch(0), attempt: rand::random() };
    Ok(old.adopted_by(folder).store(tier.objects(), id).await?.state())
}

/// Commits the offsets of a group. Each is limited to the end of the restored records, so that the group
/// skips no new record.
async fn restore_group(
    tiering: &Tiering,
    caller: &Caller,
    group_id: String,
    saved: Vec<SavedOffset>,
    topic: &str,
    id: TopicId,
    states: &[TierState],
) -> v1::RestoredGroup {
    let mut offsets = Vec::new();
    let mut partitions_ahead = 0;
    for SavedOffset { partition, offset, metadata } in saved {
        let Some(state) = usize::try_from(partition).ok().and_then(|index| states.get(index)) else {
            continue;
        };
        partitions_ahead += u32::from(offset > state.end.get());
        offsets.push(v1::OffsetToCommit {
            topic: topic.to_owned(),
            topic_id: id.0.to_vec().into(),
            partition,
            offset: offset.min(state.end.get()),
            metadata,
            leader_epoch: None,
        });
    }
    let request = v1::CommitOffsetsRequest { group_id: group_id.clone(), offsets, ..Default::default() };
    // The caller's right on the group is checked.
    let until = caller.until();
    let mut commit = Commit { groups: &*tiering.groups, broker: Caller::of_broker(until), request };
    let error = retry(&tiering.local.engine, until, &mut commit).await;
    v1::RestoredGroup { group_id, partitions_ahead, error }
}

/// A commit that is repeated until the group's coordinator knows the new topic.
struct Commit<'a> {
    groups: &'a dyn GroupOffsets,
    broker: Caller,
    request: v1::CommitOffsetsRequest,
}

impl Retryable for Commit<'_> {
    type Output = Option<v1::Error>;

    fn attempt(&mut self) -> BoxFuture<'_, Next<Option<v1::Error>>> {
        Box::pin(async move {
            let error = match self.groups.commit_offsets(&self.broker, self.request.clone()).await {
                Ok((response, _)) => response.results.into_iter().find_map(|result| result.error),
                Err(error) => Some(error.to_proto()),
            };
            match &error {
                Some(found) if ApiError::from_proto(found).code == ErrorCode::UnknownTopic => {
                    Next::Retry(error)
                }
                _ => Next::Done(error),
            }
        })
    }
}
