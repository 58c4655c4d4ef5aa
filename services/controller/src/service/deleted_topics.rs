//! Undeletes and purges deleted topics. Runs on the leader.

use super::existing_name;
use crate::quorum::Quorum;
use thalweg_controller_client::convert;
use thalweg_metadata::deleted::{DeletedTopic, Deletion};
use thalweg_metadata::{Command, MetadataImage};
use thalweg_proto::{ApiError, v1};
use thalweg_types::{ErrorCode, TopicId};

/// Undeletes a topic. A request with an id can be repeated.
pub async fn undelete(
    quorum: &Quorum,
    request: v1::UndeleteTopicRequest,
) -> Result<v1::UndeleteTopicResponse, ApiError> {
    let wanted = optional_id(&request.topic_id)?;
    let image = quorum.current_image().await?;
    let is_repeated = image.topic(&request.name).is_some_and(|topic| Some(topic.id) == wanted);
    let mut lost_partitions = Vec::new();
    if !is_repeated {
        let found = select(&image, &request.name, wanted)?;
        let [deleted] = found[..] else {
            let message = format!("{} deleted topics have this name; select one by its id", found.len());
            return Err(ApiError::invalid("topic_id", message));
        };
        let id = deleted.topic.id;
        quorum.propose(&Command::Deletion(Deletion::Undo { id, accept_loss: request.accept_loss })).await?;
        lost_partitions.extend(deleted.lost_partitions(&image).iter().map(|index| index.get()));
        tracing::info!(topic = request.name, %id, lost_partitions = lost_partitions.len(), "topic undeleted");
    }
    let image = quorum.published().image();
    let topic = image.topic(&request.name).map(|topic| convert::topic(topic));
    Ok(v1::UndeleteTopicResponse { topic, lost_partitions, metadata_version: image.version().get() })
}

/// Ends the grace period of the deleted topics with a name, or of one of them.
pub async fn purge(
    quorum: &Quorum,
    request: v1::PurgeDeletedTopicRequest,
) -> Result<v1::PurgeDeletedTopicResponse, ApiError> {
    let wanted = optional_id(&request.topic_id)?;
    let image = quorum.current_image().await?;
    let ids = Vec::from_iter(select(&image, &request.name, wanted)?.iter().map(|deleted| deleted.topic.id));
    let topic_ids = Vec::from_iter(ids.iter().map(TopicId::to_string));
    let (version, _) = quorum.propose(&Command::Deletion(Deletion::Purge(ids))).await?;
    tracing::info!(topic = request.name, count = topic_ids.len(), "a user has purged deleted topics");
    Ok(v1::PurgeDeletedTopicResponse { topic_ids, metadata_version: version.get() })
}

fn optional_id(text: &str) -> Result<Option<TopicId>, ApiError> {
    if text.is_empty() {
        return Ok(None);
    }
    text.parse().map(Some).map_err(|_| ApiError::invalid("topic_id", "this is not the id of a topic"))
}

/// The deleted topics with this name and, if one is given, this id. The name must match in any case, because
/// the caller's permissions were checked for it.
///
/// Errors: `UNKNOWN_TOPIC` if there is none.
fn select<'a>(
    image: &'a MetadataImage,
    name: &str,
    id: Option<TopicId>,
) -> Result<Vec<&'a DeletedTopic>, ApiError> {
    let name = existing_name(name)?;
    let is_selected = |one: &&DeletedTopic| one.topic.name == name && id.is_none_or(|id| id == one.topic.id);
    let found = Vec::from_iter(image.deleted_topics().map(|deleted| &**deleted).filter(is_selected));
    if found.is_empty() {
        let with_id = if id.is_some() { " with this id" } else { "" };
        let message = format!("there is no deleted topic \"{name}\"{with_id}; it may have been purged");
        return Err(ApiError::new(ErrorCode::UnknownTopic, message).with_field("name"));
    }
    Ok(found)
}
