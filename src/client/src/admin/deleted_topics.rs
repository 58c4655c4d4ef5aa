//! Deleted topics that can still be undeleted.

use super::{Admin, admin};
use crate::{ClientError, proto};
use thalweg_types::ErrorCode;

impl Admin {
    /// Lists the topics that can be undeleted, in the order of their deletion.
    pub async fn list_deleted_topics(&self) -> Result<Vec<proto::DeletedTopic>, ClientError> {
        let list = |channel| async move {
            admin(channel).list_deleted_topics(proto::ListDeletedTopicsRequest {}).await
        };
        Ok(self.client.call(list).await?.topics)
    }

    /// Brings a deleted topic back, with its id, settings and records, and the offsets of its groups.
    pub async fn undelete_topic(
        &self,
        mut request: proto::UndeleteTopicRequest,
    ) -> Result<proto::UndeleteTopicResponse, ClientError> {
        if request.topic_id.is_empty() {
            // With the id, a retry succeeds if the response to the first attempt was lost.
            let mut deleted = self.list_deleted_topics().await?;
            deleted.retain(|topic| topic.name == request.name);
            if let [only] = &deleted[..] {
                request.topic_id.clone_from(&only.topic_id);
            }
        }
        let undelete = |channel| {
            let request = request.clone();
            async move { admin(channel).undelete_topic(request).await }
        };
        let (answer, _) = self.client.change(self.client.config().request_timeout, undelete).await;
        self.client.cache().forget_topic(&request.name);
        answer
    }

    /// Removes the data of all deleted topics with this name, or of the one with `topic_id`. This cannot be
    /// undone. An existing topic with the name is not affected.
    pub async fn purge_deleted_topic(&self, name: &str, topic_id: Option<&str>) -> Result<(), ClientError> {
        let topic_id = topic_id.unwrap_or_default().to_owned();
        let request = proto::PurgeDeletedTopicRequest { name: name.to_owned(), topic_id };
        let purge = |channel| {
            let request = request.clone();
            async move { admin(channel).purge_deleted_topic(request).await }
        };
        match self.client.change(self.client.config().request_timeout, purge).await {
            // The response to the first attempt was lost.
            (Err(error), true) if error.code() == Some(ErrorCode::UnknownTopic) => Ok(()),
            (answer, _) => answer.map(drop),
        }
    }
}
