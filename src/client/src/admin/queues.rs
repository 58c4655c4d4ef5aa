//! Queues: list, describe and configure them, and send their dead records back. The calls for groups reset and delete
//! them.

use super::Admin;
use crate::client::MAX_CONTROL_MESSAGE;
use crate::proto::group_service_client::GroupServiceClient;
use crate::proto::queue_service_client::QueueServiceClient;
use crate::trace::Traced;
use crate::{ClientError, proto};

fn queues(channel: Traced) -> QueueServiceClient<Traced> {
    QueueServiceClient::new(channel).max_decoding_message_size(MAX_CONTROL_MESSAGE)
}

impl Admin {
    /// Lists the queues, sorted by id. `missing_shards` names the partitions of `__consumer_offsets` whose queues are
    /// missing.
    pub async fn list_queues(&self) -> Result<proto::ListGroupsResponse, ClientError> {
        let request = &proto::ListGroupsRequest {
            kinds: vec![proto::GroupKind::Queue.into()],
            allow_partial: true,
            ..Default::default()
        };
        let groups =
            |channel| GroupServiceClient::new(channel).max_decoding_message_size(MAX_CONTROL_MESSAGE);
        self.client.call(|channel| async move { groups(channel).list_groups(request.clone()).await }).await
    }

    /// Describes a queue: its settings, its workers, and the records in each state. Fails with `UNKNOWN_GROUP` if it
    /// does not exist.
    pub async fn describe_queue(&self, id: &str) -> Result<proto::DescribeQueueResponse, ClientError> {
        let request = &proto::DescribeQueueRequest { group_id: id.to_owned(), settings_only: false };
        self.client.call(|channel| async move { queues(channel).describe_queue(request.clone()).await }).await
    }

    /// Returns all settings of a queue. The permission `describe-configs` on its group is enough.
    pub async fn describe_queue_settings(&self, id: &str) -> Result<Vec<proto::QueueSetting>, ClientError> {
        let request = &proto::DescribeQueueRequest { group_id: id.to_owned(), settings_only: true };
        let describe = |channel| async move { queues(channel).describe_queue(request.clone()).await };
        Ok(self.client.call(describe).await?.settings)
    }

    /// Sets settings of a queue, resets those in `unset`, and creates the queue if necessary. Returns all settings.
    pub async fn configure_queue(
        &self,
        id: &str,
        set: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
        unset: &[String],
    ) -> Result<Vec<proto::QueueSetting>, ClientError> {
        let set = set.into_iter().map(|(name, value)| (name.into(), value.into())).collect();
        let request = &proto::ConfigureQueueRequest {
            group_id: id.to_owned(),
            set,
            unset: unset.to_vec(),
            validate_only: false,
        };
        Ok(self
            .client
            .call(|channel| async move { queues(channel).configure_queue(request.clone()).await })
            .await?
            .settings)
    }

    /// Lists one page of the dead records that a queue remembers.
    pub async fn list_dead_records(
        &self,
        request: &proto::ListDeadRecordsRequest,
    ) -> Result<proto::ListDeadRecordsResponse, ClientError> {
        self.client
            .call(|channel| async move { queues(channel).list_dead_records(request.clone()).await })
            .await
    }

    /// Lets dead records be delivered again. Returns their number.
    pub async fn retry_dead_records(
        &self,
        request: &proto::RetryDeadRecordsRequest,
    ) -> Result<i64, ClientError> {
        Ok(self
            .client
            .call(|channel| async move { queues(channel).retry_dead_records(request.clone()).await })
            .await?
            .records)
    }
}
