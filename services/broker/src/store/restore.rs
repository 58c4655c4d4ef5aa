//! Lists the topics in the object store, and creates a topic from one of them.

use super::settings::ENABLE;
use super::{AT_ONCE, api_error, store_of};
use crate::access::Caller;
use crate::group::{Groups, member};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::time::Duration;
use thalweg_core::config::{Overrides, TopicConfig};
use thalweg_core::metadata::command::{CreateTopic, PlacementSpec};
use thalweg_core::metadata::shards::is_reserved;
use thalweg_core::metadata::tier::{ManifestId, TierChange, TierState};
use thalweg_core::metadata::{Command, dry_run};
use thalweg_core::{ErrorCode, LeaderEpoch, PartitionId, Timestamp, TopicId, TopicName};
use thalweg_partition::tier::BrokerTier;
use thalweg_proto::{ApiError, v1};
use thalweg_tier::topics::{self, SavedOffset, SavedTopic};
use thalweg_tier::{Folder, Listing, Manifest, ObjectStore, TierError, histories};
use tokio::time::timeout;

const RETENTION: &str = "retention.ms";
/// The most topics on a page.
const PAGE: usize = 1_000;
/// The time limit of a listing. Clients wait a little longer.
const LIST_TIME: Duration = Duration::from_secs(20);
/// The most missing segments that an answer names for one partition.
const MAX_MISSING: usize = 100;

/// Serves ListStoredTopics.
pub async fn list_stored_topics(
    groups: &Groups,
    _: &Caller,
    request: v1::ListStoredTopicsRequest,
) -> Result<v1::ListStoredTopicsResponse, ApiError> {
    let listed = timeout(LIST_TIME, list(store_of(&groups.forwarder.local)?.objects(), request)).await;
    listed.map_err(|_| api_error(TierError::Unavailable(format!("no answer within {LIST_TIME:?}"))))?
}

async fn list(
    objects: &dyn ObjectStore,
    request: v1::ListStoredTopicsRequest,
) -> Result<v1::ListStoredTopicsResponse, ApiError> {
    let after = request.page_token.rsplit_once('/').unwrap_or_default();
    let mut owners = topics::owners(objects).await.map_err(api_error)?;
    owners.retain(|owner| {
        (request.cluster_id.is_empty() || *owner == request.cluster_id) && owner.as_str() >= after.0
    });
    let mut page = Vec::new();
    for owner in owners {
        let ids = topics::topics_of(objects, &owner).await.map_err(api_error)?.into_iter();
        page.extend(
            ids.filter(|id| (owner.as_str(), id.to_string().as_str()) > after).map(|id| (owner.clone(), id)),
        );
        if page.len() >= PAGE {
            page.truncate(PAGE);
            break;
        }
    }
    let next_page_token = page.get(PAGE - 1).map(|(owner, id)| format!("{owner}/{id}")).unwrap_or_default();
    let describe = |(cluster_id, id): (String, TopicId)| async move {
        let loaded = SavedTopic::load(objects, &cluster_id, id).await;
        let listed = v1::StoredTopic { cluster_id, topic_id: id.to_string(), ..Default::default() };
        match loaded {
            Ok((topic, saved_at)) => Ok(Some(v1::StoredTopic {
                name: topic.name.to_string(),
                partition_count: count(topic.ends.len()),
                bytes: topic.bytes,
                saved_at_ms: saved_at.as_millis(),
                group_count: count(topic.groups.len()).unsigned_abs(),
                ..listed
            })),
            // The topic is new, or is being deleted.
            Err(TierError::Missing(_)) => Ok(None),
            Err(error @ (TierError::Damaged(_) | TierError::NewerFormat(_))) => {
                Ok(Some(v1::StoredTopic { error: Some(api_error(error).to_proto()), ..listed }))
            }
            Err(error) => Err(api_error(error)),
        }
    };
    let topics: Vec<_> = stream::iter(page).map(describe).buffered(AT_ONCE).try_collect().await?;
    Ok(v1::ListStoredTopicsResponse { topics: topics.into_iter().flatten().collect(), next_page_token })
}

fn count(len: usize) -> i32 {
    i32::try_from(len).unwrap_or(i32::MAX)
}

/// Serves RestoreStoredTopic.
pub async fn restore_stored_topic(
    groups: &Groups,
    caller: &Caller,
    request: v1::RestoreStoredTopicRequest,
) -> Result<v1::RestoreStoredTopicResponse, ApiError> {
    let local = &groups.forwarder.local;
    let (store, owner) = (&**store_of(local)?, request.cluster_id.as_str());
    let source: TopicId = request
        .topic_id
        .parse()
        .map_err(|_| ApiError::invalid("topic_id", "a topic's id has 32 hexadecimal digits"))?;
    let folder_of = |index| {
        Folder::new(owner, source, PartitionId(index))
            .ok_or_else(|| ApiError::invalid("cluster_id", "name a cluster's id"))
    };
    folder_of(0)?;
    let (saved, saved_at) =
        SavedTopic::load(store.objects(), owner, source).await.map_err(|error| match error {
            TierError::Missing(_) => {
                ApiError::new(ErrorCode::UnknownTopic, "the object store has no such topic")
                    .with_field("topic_id")
            }
            error => api_error(error),
        })?;
    let name = match request.name.as_str() {
        "" => saved.name.clone(),
        name => TopicName::new(name).map_err(|error| ApiError::invalid("name", error.to_string()))?,
    };
    if is_reserved(name.as_str()) {
        return Err(ApiError::invalid("name", format!("{name} is the name of an internal topic")));
    }
    let image = local.engine.metadata.snapshot();
    if owner == store.owner()
        && (image.topic_by_id(source).is_some() || image.topics_to_purge().contains(&source))
    {
        let message = "this cluster still has the topic or is deleting it, and would delete the objects of the restored one; use `thalweg topic copy` for a copy";
        return Err(ApiError::invalid("topic_id", message));
    }
    let brokers = image.brokers().filter(|broker| broker.takes_replicas()).count();
    let replication_factor =
        request.replication_factor.unwrap_or(count(saved.replication_factor.min(brokers)));
    let (mut overrides, has_retention) = (saved.settings, request.configs.contains_key(RETENTION));
    overrides.extend(request.configs);
    overrides.insert(ENABLE.to_owned(), "true".to_owned());
    // Partitions may have been added since the description was saved.
    let (mut ends, with_objects) =
        (saved.ends, topics::count_partitions(store.objects(), owner, source).await.map_err(api_error)?);
    ends.resize(ends.len().max(with_objects), None);
    let is_folder_shared = histories::is_shared(store.objects(), owner).await.map_err(api_error)?;
    let (id, partitions) = (TopicId(rand::random()), count(ends.len()));
    let placement = PlacementSpec::Counts { partitions, replication_factor };
    let topic =
        CreateTopic { name: name.clone(), id, placement, overrides, seed: rand::random(), internal: false };
    // Before any object is written.
    dry_run(&image, &Command::CreateTopic(topic.clone()))?;

    let folder_of = &folder_of;
    let find = |index| async move { find(store, folder_of(index)?).await.map_err(api_error) };
    let (manifests, missing): (Vec<_>, Vec<_>) =
        stream::iter(0..partitions).map(find).buffered(AT_ONCE).try_collect().await?;
    let last_written = |manifest: &Manifest| manifest.segments().last().map(|last| last.last_written);
    let written = Vec::from_iter(manifests.iter().map(last_written));
    if let Some(newest) = written.iter().flatten().max().filter(|_| !has_retention) {
        check_retention(&topic.overrides, local.engine.clock.now().millis_since(*newest))?;
    }
    let schema_count = match request.without_schemas {
        true => 0,
        false => groups.forwarder.writes.schemas.restore(caller, store, owner).await.map_err(|error| {
            let message = format!("the schemas of the records cannot be restored: {}", error.message);
            ApiError::new(error.code, message).with_field("without_schemas")
        })?,
    };
    let adopt = |(index, manifest)| adopt(store, manifest, id, PartitionId(index));
    let states: Vec<_> = stream::iter((0..).zip(manifests))
        .map(adopt)
        .buffered(AT_ONCE)
        .try_collect()
        .await
        .map_err(api_error)?;
    (local.tier.propose)(TierChange::Restore { topic, partitions: states.clone() }).await?;

    let (name, states) = (name.as_str(), &states);
    let commit = |(group, offsets)| restore_group(groups, caller, group, offsets, (name, id), states);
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
        schema_count: count(schema_count).unsigned_abs(),
    })
}

/// Refuses settings by which the newest record, which has this age, would expire at once.
fn check_retention(settings: &Overrides, age_ms: i64) -> Result<(), ApiError> {
    let config = TopicConfig::resolve(settings).ok().filter(|config| config.cleanup_policy.delete);
    match config.and_then(|config| config.retention_ms).filter(|limit| age_ms > *limit) {
        Some(limit) => {
            let message = format!(
                "all records are older than the topic's {RETENTION}={limit}, and would expire at once; restore it with another value, such as {RETENTION}=-1"
            );
            Err(ApiError::invalid("configs", message))
        }
        None => Ok(()),
    }
}

/// The newest manifest of a folder, and the first offsets of its segments that lack an object.
async fn find(store: &BrokerTier, folder: Folder) -> Result<(Manifest, Vec<i64>), TierError> {
    let listing = Listing::of(store.objects(), folder).await?;
    let manifest = listing.newest(store.objects(), store.reads()).await?;
    let missing = listing
        .incomplete(&manifest)
        .take(MAX_MISSING)
        .map(|id| id.base.max(manifest.start()).get())
        .collect();
    Ok((manifest, missing))
}

/// Writes the first manifest of a partition of the new topic, with the segments of `old`.
async fn adopt(
    store: &BrokerTier,
    old: Manifest,
    topic: TopicId,
    index: PartitionId,
) -> Result<TierState, TierError> {
    let folder = Folder::new(store.owner(), topic, index).expect("a cluster's id is short, and not empty");
    let id = ManifestId { number: 1, leader_epoch: LeaderEpoch(0), attempt: rand::random() };
    Ok(old.adopted_by(folder).store(store.objects(), id).await?.state())
}

/// Commits the offsets of a group. None is above the restored records, so that the group skips no new one.
async fn restore_group(
    groups: &Groups,
    caller: &Caller,
    group_id: String,
    saved: Vec<SavedOffset>,
    (topic, id): (&str, TopicId),
    states: &[TierState],
) -> v1::RestoredGroup {
    let (mut offsets, mut partitions_ahead) = (Vec::new(), 0);
    for SavedOffset { partition, offset, metadata } in saved {
        let Some(state) = usize::try_from(partition).ok().and_then(|index| states.get(index)) else {
            continue;
        };
        partitions_ahead += u32::from(offset > state.end.get());
        let (topic, topic_id, offset) = (topic.to_owned(), id.0.to_vec().into(), offset.min(state.end.get()));
        offsets.push(v1::OffsetToCommit { topic, topic_id, partition, offset, metadata, leader_epoch: None });
    }
    let request = v1::CommitOffsetsRequest { group_id: group_id.clone(), offsets, ..Default::default() };
    // The right to restore covers the groups.
    let broker = Caller::of_broker(caller.until());
    let error = match member::commit_at_once(groups, &broker, request).await {
        Ok((answer, _)) => answer.results.into_iter().find_map(|result| result.error),
        Err(error) => Some(error.to_proto()),
    };
    v1::RestoredGroup { group_id, partitions_ahead, error }
}
