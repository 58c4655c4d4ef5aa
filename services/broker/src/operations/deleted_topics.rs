//! Lists, undeletes and purges deleted topics.

use super::admin::Admin;
use crate::access::Caller;
use thalweg_cluster_logs::local::time_left;
use thalweg_proto::{ApiError, v1};

impl Admin {
    pub async fn list_deleted_topics(
        &self,
        _: &Caller,
        _: v1::ListDeletedTopicsRequest,
    ) -> Result<v1::ListDeletedTopicsResponse, ApiError> {
        let image = self.local.engine.metadata.snapshot();
        let topics = image.deleted_topics().map(|deleted| v1::DeletedTopic {
            name: deleted.topic.name.to_string(),
            topic_id: deleted.topic.id.to_string(),
            partition_count: i32::try_from(deleted.topic.partitions.len()).unwrap_or(i32::MAX),
            lost_partitions: deleted.lost_partitions(&image).iter().map(|index| index.get()).collect(),
            deleted_at_ms: deleted.grace.start.as_millis(),
            purge_at_ms: deleted.grace.end.as_millis(),
            needed_broker_ids: image
                .brokers()
                .filter(|broker| broker.draining && deleted.copies_needed_on(&image, broker.id) > 0)
                .map(|broker| broker.id.get())
                .collect(),
        });
        Ok(v1::ListDeletedTopicsResponse { topics: topics.collect() })
    }

    pub async fn undelete_topic(
        &self,
        caller: &Caller,
        request: v1::UndeleteTopicRequest,
    ) -> Result<v1::UndeleteTopicResponse, ApiError> {
        let until = self.local.until(caller.deadline);
        let answer = self.controller.undelete_topic(request, time_left(until)).await?;
        self.local.wait_applied(answer.metadata_version, until).await?;
        Ok(answer)
    }

    pub async fn purge_deleted_topic(
        &self,
        caller: &Caller,
        request: v1::PurgeDeletedTopicRequest,
    ) -> Result<v1::PurgeDeletedTopicResponse, ApiError> {
        let until = self.local.until(caller.deadline);
        let answer = self.controller.purge_deleted_topic(request, time_left(until)).await?;
        self.local.wait_applied(answer.metadata_version, until).await?;
        Ok(answer)
    }
}
