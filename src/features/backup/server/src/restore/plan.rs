//! Checks the request for a restore, and begins it. Nothing changes before all checks have passed.

use super::checks::{check_brokers, check_consent, check_metadata, check_objects};
use super::choose::{Chosen, choose, find_topic};
use super::progress::RestoreFailure;
use super::source::RestoreSource;
use super::warnings::warnings;
use crate::{Backups, count};
use std::collections::BTreeSet;
use thalweg_backup_format::select::invalid;
use thalweg_backup_format::{Point, listing};
use thalweg_cluster_logs::api::stable_hash;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::backup::{
    BackupChange, ChosenTopic, MAX_NAMED_TOPICS, RestoreEnd, RestoreScope, RestoreSpec,
};
use thalweg_proto::{ApiError, v1};
use thalweg_state_transfer::Mode;
use thalweg_types::internal_topics::{OFFSETS_TOPIC, is_reserved};
use thalweg_types::{ErrorCode, TopicId, TopicName};
use tonic_prost::prost::Message;

/// The most topics that a response describes.
const MAX_DESCRIBED: usize = 10_000;

/// Serves RestoreBackup.
pub async fn begin(
    backups: &Backups,
    request: v1::RestoreBackupRequest,
) -> Result<v1::RestoreBackupResponse, ApiError> {
    check_request(&request)?;
    let image = backups.current_image().await?;
    if let Some(restore) = image.running_restore() {
        return join(backups, &restore.spec, &request, &image).await;
    }
    let chosen = choose(backups, &request, &image).await?;
    let spec = specify(backups, &request, &chosen, &image)?;
    let Chosen { series, key, point, passed_over } = chosen;
    let source = RestoreSource::new(spec, series, key, point);
    let trial = check_metadata(&source, &image)
        .map_err(|error| finished_before(&source.spec, &image).unwrap_or(error))?;
    check_consent(&source, &request, &image)?;
    check_brokers(backups, &source, &image, &trial).await?;
    let lost = check_objects(&source).await?;
    source.transfer_state(backups, Mode::Check).await?;
    let mut warnings = warnings(backups, &source, &request, &image);
    warnings.extend(passed_over.into_iter().chain(lost));
    if !request.validate_only {
        backups.change(BackupChange::BeginRestore(source.spec.clone())).await?;
        tracing::info!(point = %key.id, cluster = source.series.cluster_id, "a restore begins");
    }
    Ok(describe(&source, &request, warnings))
}

/// Responds to a request while a restore is in progress.
async fn join(
    backups: &Backups,
    running: &RestoreSpec,
    request: &v1::RestoreBackupRequest,
    image: &MetadataImage,
) -> Result<v1::RestoreBackupResponse, ApiError> {
    let loaded = RestoreSource::load(backups, running).await;
    let source =
        loaded.map_err(|RestoreFailure { message, .. }| ApiError::new(ErrorCode::StorageError, message))?;
    // A relative time gives another request each time.
    let is_same = running.request_hash == hash(request)
        || choose(backups, request, image)
            .await
            .is_ok_and(|chosen| running.resolved_hash == resolved_hash(request, &chosen));
    if !is_same {
        let message = format!("a restore from point {} with other arguments is in progress", source.key.id);
        return Err(ApiError::new(ErrorCode::PolicyViolation, message).with_field("restore"));
    }
    let warnings = warnings(backups, &source, request, image);
    Ok(v1::RestoreBackupResponse { is_joined: true, ..describe(&source, request, warnings) })
}

/// The error for a request that repeats the last restore, if that has finished.
fn finished_before(spec: &RestoreSpec, image: &MetadataImage) -> Option<ApiError> {
    let last = image.backup().restore.as_ref()?;
    let is_same =
        last.spec.request_hash == spec.request_hash || last.spec.resolved_hash == spec.resolved_hash;
    let message = "the same restore has finished before, and its topics exist; nothing was changed now";
    (is_same && matches!(last.end, Some(RestoreEnd::Finished(_))))
        .then(|| ApiError::new(ErrorCode::PolicyViolation, message))
}

fn hash(request: &v1::RestoreBackupRequest) -> u64 {
    stable_hash(&[&v1::RestoreBackupRequest { validate_only: false, ..request.clone() }.encode_to_vec()])
}

fn resolved_hash(request: &v1::RestoreBackupRequest, chosen: &Chosen) -> u64 {
    hash(&v1::RestoreBackupRequest {
        cluster_id: chosen.series.cluster_id.clone(),
        point_id: Some(chosen.key.id.0),
        time_ms: None,
        ..request.clone()
    })
}

fn check_request(request: &v1::RestoreBackupRequest) -> Result<(), ApiError> {
    let is_whole = request.topics.is_empty();
    if request.topics.len().max(request.except_topics.len()) > MAX_NAMED_TOPICS {
        return Err(invalid("topics", format!("a restore can name at most {MAX_NAMED_TOPICS} topics")));
    }
    if let Some(name) = request.topics.iter().chain(&request.except_topics).find(|name| is_reserved(name)) {
        return Err(invalid("topics", format!("{name} is internal, and cannot be chosen or left out")));
    }
    if !is_whole && (!request.except_topics.is_empty() || request.without_access || request.with_access) {
        let message = "except_topics, with_access and without_access are for a restore of the whole cluster";
        return Err(invalid("topics", message));
    }
    if request.with_access && request.without_access {
        return Err(invalid("with_access", "with_access and without_access exclude each other"));
    }
    if is_whole && request.without_schemas {
        return Err(invalid("without_schemas", "without_schemas is for a restore of chosen topics"));
    }
    if BTreeSet::from_iter(&request.topics).len() < request.topics.len() {
        return Err(invalid("topics", "a restore can name each topic only once"));
    }
    if let Some(name) = request.new_names.keys().find(|name| !request.topics.contains(name)) {
        return Err(invalid("new_names", format!("\"{name}\" gets a new name, but is not among the topics")));
    }
    Ok(())
}

fn specify(
    backups: &Backups,
    request: &v1::RestoreBackupRequest,
    chosen: &Chosen,
    image: &MetadataImage,
) -> Result<RestoreSpec, ApiError> {
    if chosen.point.feature_level > image.feature_level() {
        let message =
            format!("the point needs feature level {}; upgrade this cluster", chosen.point.feature_level);
        return Err(ApiError::new(ErrorCode::IncompatibleFeatureLevel, message));
    }
    let scope = if request.topics.is_empty() {
        whole_scope(request, &chosen.point)?
    } else {
        RestoreScope::Topics(chosen_topics(request, &chosen.point)?)
    };
    let brokers = image.brokers().filter(|broker| !broker.draining).count();
    let own_internal = image.topic(OFFSETS_TOPIC).map_or(1, |topic| topic.replication_factor());
    let number = |count: usize| i32::try_from(count).unwrap_or(i32::MAX);
    Ok(RestoreSpec {
        // JSON numbers are exact up to 2^53.
        id: rand::random_range(1..1 << 53),
        request_hash: hash(request),
        resolved_hash: resolved_hash(request, chosen),
        begun_at: backups.context.clock.now(),
        point: chosen.series.point_path(chosen.key).to_string(),
        source_cluster: chosen.series.cluster_id.clone(),
        scope,
        with_groups: !request.without_groups,
        without_schemas: request.without_schemas,
        skips_lost_records: request.allow_partial,
        min_internal_replicas: request.replication_factor.unwrap_or(number(own_internal)),
        min_replicas: request.replication_factor.unwrap_or(1),
        max_replicas: request.replication_factor.unwrap_or(number(brokers)),
    })
}

fn whole_scope(request: &v1::RestoreBackupRequest, point: &Point) -> Result<RestoreScope, ApiError> {
    if point.topics.iter().all(|topic| topic.is_internal) && request.point_id.is_none() {
        return Err(invalid(
            "point",
            "the newest selected restore point has no topics; choose an earlier one",
        ));
    }
    let id = |name: &String| {
        let message = format!("the point has no topic \"{name}\" to leave out");
        find_topic(point, name).map(|topic| topic.id).ok_or_else(|| invalid("except_topics", message))
    };
    let except = request.except_topics.iter().map(id).collect::<Result<_, _>>()?;
    Ok(RestoreScope::Cluster { except, with_access: !request.without_access })
}

fn chosen_topics(request: &v1::RestoreBackupRequest, point: &Point) -> Result<Vec<ChosenTopic>, ApiError> {
    let mut topics = Vec::new();
    let mut names = BTreeSet::new();
    for entry in &request.topics {
        let saved = find_topic(point, entry).expect("the chosen point has all topics");
        let name = match request.new_names.get(entry) {
            Some(name) if is_reserved(name) => {
                return Err(invalid("new_names", format!("{name} is reserved")));
            }
            Some(name) => {
                TopicName::new(name).map_err(|error| invalid("new_names", format!("\"{name}\": {error}")))?
            }
            None => saved.name.clone(),
        };
        if !names.insert(name.clone()) {
            return Err(invalid("topics", format!("two of the topics would get the name {name}")));
        }
        topics.push(ChosenTopic { source: saved.id, id: TopicId(rand::random()), name });
    }
    Ok(topics)
}

fn describe(
    source: &RestoreSource,
    request: &v1::RestoreBackupRequest,
    warnings: Vec<String>,
) -> v1::RestoreBackupResponse {
    let targets = source.targets();
    let topics = targets.iter().take(MAX_DESCRIBED).map(|target| v1::RestoredTopic {
        source_name: target.saved.name.to_string(),
        name: target.name.to_string(),
        partitions: i32::try_from(target.saved.partitions.len()).unwrap_or(i32::MAX),
        replication_factor: target.replication_factor,
        bytes: target.saved.bytes(),
        is_excluded: target.saved.is_excluded,
        source_id: target.saved.id.to_string(),
    });
    v1::RestoreBackupResponse {
        restore_id: if request.validate_only { 0 } else { source.spec.id },
        point: Some(listing::describe(&source.series, source.key, &source.point)),
        topics: topics.collect(),
        topic_count: count(targets.len()),
        warnings,
        is_joined: false,
    }
}
