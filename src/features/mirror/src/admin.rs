//! Creates, changes and deletes mirrors.

use crate::follow::promoted::must_fence;
use crate::source::{SourceCluster, View};
use crate::{CHANGE_TIME, Mirrors, count, find, spec};
use std::sync::Arc;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::mirror::{MirrorChange, MirrorSpec, TopicChange};
use thalweg_proto::{ApiError, v1};
use thalweg_types::limits::FIRST_DISTINCT_PRODUCER_ID;
use thalweg_types::{ErrorCode, TopicId};

pub async fn create(
    mirrors: &Mirrors,
    request: v1::CreateMirrorRequest,
) -> Result<v1::CreateMirrorResponse, ApiError> {
    let access = spec::access(request.source.unwrap_or_default())?;
    let spec = MirrorSpec { access, is_failback: request.failback, ..Default::default() };
    let mut spec = spec::with_settings(spec, request.settings.unwrap_or_default())?;
    let image = mirrors.current_image().await?;
    check_settings(mirrors, &image, &spec)?;
    if image.next_producer_id() < FIRST_DISTINCT_PRODUCER_ID {
        // The first allocation lets the ids begin at a random number, so that they differ from those of the source.
        mirrors.local.controller.allocate_producer_ids(mirrors.context.me, CHANGE_TIME).await?;
    }
    let view = look_at(mirrors, &spec).await?;
    spec.source_cluster.clone_from(&view.metadata.cluster_id);
    let topics = view.metadata.topics.keys().filter(|name| spec::wants_topic(&spec, name));
    let response = v1::CreateMirrorResponse {
        source_cluster_id: spec.source_cluster.clone(),
        topic_count: count(topics.count()),
    };
    mirrors.change(&request.name, MirrorChange::Create(Arc::new(spec))).await?;
    Ok(response)
}

pub async fn alter(
    mirrors: &Mirrors,
    request: v1::AlterMirrorRequest,
) -> Result<v1::AlterMirrorResponse, ApiError> {
    let v1::AlterMirrorRequest { name, source, settings, paused, clear_warnings } = request;
    let image = mirrors.current_image().await?;
    let before = &find(&image, &name)?.spec;
    let mut spec = MirrorSpec::clone(before);
    if let Some(settings) = settings {
        spec = spec::with_settings(spec, settings)?;
        check_settings(mirrors, &image, &spec)?;
    }
    // Addresses and credentials change only together, so that the stored ones never reach another address.
    if let Some(source) = source {
        spec.access = spec::access(source)?;
        look_at(mirrors, &spec).await?;
    }
    if spec != **before {
        mirrors.change(&name, MirrorChange::Alter(Arc::new(spec))).await?;
    }
    if let Some(is_paused) = paused {
        mirrors.change(&name, MirrorChange::SetPaused(is_paused)).await?;
    }
    if clear_warnings {
        mirrors.change(&name, MirrorChange::ClearWarnings).await?;
    }
    Ok(v1::AlterMirrorResponse {})
}

pub async fn recopy(
    mirrors: &Mirrors,
    request: v1::RecopyMirrorTopicRequest,
) -> Result<v1::RecopyMirrorTopicResponse, ApiError> {
    let image = mirrors.current_image().await?;
    find(&image, &request.name)?;
    let mut topics = image.topics_of_mirror(&request.name);
    let found =
        topics.find(|(topic, origin)| topic.name.as_str() == request.topic && origin.phase.is_read_only());
    let id @ TopicId(bytes) =
        found.ok_or_else(|| ApiError::invalid("topic", "the mirror does not copy this topic"))?.0.id;
    mirrors.change_topics(&request.name, vec![(id, TopicChange::SetAside)]).await?;
    Ok(v1::RecopyMirrorTopicResponse { topic_id: bytes.to_vec().into() })
}

pub async fn delete(
    mirrors: &Mirrors,
    request: v1::DeleteMirrorRequest,
) -> Result<v1::DeleteMirrorResponse, ApiError> {
    let image = mirrors.current_image().await?;
    find(&image, &request.name)?;
    if !request.force && must_fence(&image, &request.name) {
        let message = "the mirror has not made its source read-only yet, so both clusters could take writes; wait \
                       until the source returns, or use --force if it or its topics are gone for good";
        return Err(ApiError::new(ErrorCode::PolicyViolation, message));
    }
    mirrors.change(&request.name, MirrorChange::Delete).await?;
    Ok(v1::DeleteMirrorResponse {})
}

/// Refuses settings with which this cluster could create no topic.
fn check_settings(mirrors: &Mirrors, image: &MetadataImage, spec: &MirrorSpec) -> Result<(), ApiError> {
    let brokers = image.brokers().len();
    if spec.replication_factor.is_some_and(|factor| factor as usize > brokers) {
        let message = format!("the cluster has only {brokers} brokers");
        return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
    }
    mirrors.destination.complete_settings(&mut spec.configs.clone())
}

/// Connects to the source, and lists its topics.
async fn look_at(mirrors: &Mirrors, spec: &MirrorSpec) -> Result<View, ApiError> {
    let view = SourceCluster::new(&mirrors.dialer, spec).view(None).await;
    view.map_err(|problem| {
        // Refused credentials are a lasting problem, and an address that does not answer is not.
        let field = if problem.is_permanent { "source" } else { "source.bootstrap" };
        ApiError::from(problem).with_field(field)
    })
}
