//! Lists the topics in the object store.

use crate::{SMALL_REQUESTS_AT_ONCE, Tiering, api_error, count};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::time::Duration;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::Caller;
use thalweg_object_store::topics::{self, SavedTopic};
use thalweg_object_store::{ObjectStore, TierError};
use thalweg_proto::v1;
use thalweg_types::TopicId;
use tokio::time::timeout;

/// The most topics on a page.
const PAGE: usize = 1_000;
/// The time limit of a listing. Clients wait a little longer.
const LIST_TIME: Duration = Duration::from_secs(20);

impl Tiering {
    /// Serves ListStoredTopics.
    pub fn list_stored_topics<'a>(
        &'a self,
        _: &'a Caller,
        request: v1::ListStoredTopicsRequest,
    ) -> CallFuture<'a, v1::ListStoredTopicsResponse> {
        Box::pin(async move {
            let objects = self.tier()?.objects();
            match timeout(LIST_TIME, list(objects, request)).await {
                Ok(listed) => listed.map_err(api_error),
                Err(_) => Err(api_error(TierError::Unavailable(format!("no answer within {LIST_TIME:?}")))),
            }
        })
    }
}

async fn list(
    objects: &dyn ObjectStore,
    request: v1::ListStoredTopicsRequest,
) -> Result<v1::ListStoredTopicsResponse, TierError> {
    let (after_owner, after_topic) = request.page_token.rsplit_once('/').unwrap_or_default();
    let mut page = Vec::new();
    for owner in topics::owners(objects).await? {
        let is_wanted = request.cluster_id.is_empty() || owner == request.cluster_id;
        if !is_wanted || owner.as_str() < after_owner {
            continue;
        }
        for id in topics::topics_of(objects, &owner).await? {
            if (owner.as_str(), id.to_string().as_str()) > (after_owner, after_topic) {
                page.push((owner.clone(), id));
            }
        }
        if page.len() >= PAGE {
            page.truncate(PAGE);
            break;
        }
    }
    let next_page_token = page.get(PAGE - 1).map(|(owner, id)| format!("{owner}/{id}")).unwrap_or_default();
    let descriptions = stream::iter(page).map(|(owner, id)| describe(objects, owner, id));
    let topics: Vec<_> = descriptions.buffered(SMALL_REQUESTS_AT_ONCE).try_collect().await?;
    Ok(v1::ListStoredTopicsResponse { topics: topics.into_iter().flatten().collect(), next_page_token })
}

/// `None` if the topic has no description, because it is new or is being deleted.
pub(crate) async fn describe(
    objects: &dyn ObjectStore,
    cluster_id: String,
    id: TopicId,
) -> Result<Option<v1::StoredTopic>, TierError> {
    let loaded = SavedTopic::load(objects, &cluster_id, id).await;
    let listed = v1::StoredTopic { cluster_id, topic_id: id.to_string(), ..Default::default() };
    match loaded {
        Ok((topic, saved_at)) => Ok(Some(v1::StoredTopic {
            name: topic.name.to_string(),
            partition_count: count(topic.ends.len()),
            bytes: topic.bytes,
            saved_at_ms: saved_at.as_millis(),
            group_count: count(topic.groups.len()).unsigned_abs(),
            is_deleted: topic.is_deleted,
            ..listed
        })),
        Err(TierError::Missing(_)) => Ok(None),
        Err(error @ (TierError::Damaged(_) | TierError::NewerFormat(_) | TierError::Refused(_))) => {
            Ok(Some(v1::StoredTopic { error: Some(api_error(error).to_proto()), ..listed }))
        }
        Err(error) => Err(error),
    }
}
