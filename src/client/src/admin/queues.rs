//! Queues: list, describe and configure them, and send their dead records back. The calls for groups reset and delete
//! them.

use super::Admin;
use crate::client::MAX_CONTROL_MESSAGE;
use crate::proto::group_service_client::GroupServiceClient;
use crate::proto::queue_service_client::QueueServiceClient;
use crate::trace::Traced;
use crate::{ClientError, proto};
use thalweg_types::queue::settings::FILTER;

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
        let request = &proto::DescribeQueueRequest { group_id: id.to_owned(), ..Default::default() };
        self.client.call(|channel| async move { queues(channel).describe_queue(request.clone()).await }).await
    }

    /// Like [`Admin::describe_queue`], with the largest tenants of a fair queue. The server reads one record of each.
    pub async fn describe_queue_with_tenants(
        &self,
        id: &str,
    ) -> Result<proto::DescribeQueueResponse, ClientError> {
        let request = &proto::DescribeQueueRequest {
            group_id: id.to_owned(),
            settings_only: false,
            with_tenants: true,
        };
        self.client.call(|channel| async move { queues(channel).describe_queue(request.clone()).await }).await
    }

    /// Returns all settings of a queue. The permission `describe-configs` on its group is enough.
    pub async fn describe_queue_settings(&self, id: &str) -> Result<Vec<proto::QueueSetting>, ClientError> {
        let request = &proto::DescribeQueueRequest {
            group_id: id.to_owned(),
            settings_only: true,
            ..Default::default()
        };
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
        self.configure_queue_with_topics(id, set, unset, &[]).await
    }

    /// Like [`Admin::configure_queue`], and lets the queue read these topics too. It then has a backlog
    /// before its first worker connects.
    pub async fn configure_queue_with_topics(
        &self,
        id: &str,
        set: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
        unset: &[String],
        topics: &[String],
    ) -> Result<Vec<proto::QueueSetting>, ClientError> {
        let request = &proto::ConfigureQueueRequest {
            group_id: id.to_owned(),
            set: set.into_iter().map(|(name, value)| (name.into(), value.into())).collect(),
            unset: unset.to_vec(),
            validate_only: false,
            topics: topics.to_vec(),
        };
        Ok(self.configure_queue_in_detail(request).await?.settings)
    }

    /// Like [`Admin::configure_queue`], with the whole request and response.
    pub async fn configure_queue_in_detail(
        &self,
        request: &proto::ConfigureQueueRequest,
    ) -> Result<proto::ConfigureQueueResponse, ClientError> {
        self.client
            .call(|channel| async move { queues(channel).configure_queue(request.clone()).await })
            .await
    }

    /// Lets a queue skip the records that fail a filter, and creates the queue if necessary. An empty filter lets all
    /// records pass. Returns the offsets from which the filter applies. In other partitions, it applies to all records.
    pub async fn set_queue_filter(
        &self,
        id: &str,
        filter: &str,
    ) -> Result<Vec<proto::QueueFilterStart>, ClientError> {
        let request = proto::ConfigureQueueRequest {
            group_id: id.to_owned(),
            set: [(FILTER.to_owned(), filter.to_owned())].into(),
            ..Default::default()
        };
        Ok(self.configure_queue_in_detail(&request).await?.filter_starts)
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

    /// Returns one listed dead record with its content. Fails with `OFFSET_OUT_OF_RANGE` if it is not listed.
    pub async fn dead_record(
        &self,
        request: &proto::GetDeadRecordRequest,
    ) -> Result<proto::GetDeadRecordResponse, ClientError> {
        self.client
            .call(|channel| async move { queues(channel).get_dead_record(request.clone()).await })
            .await
    }

    /// Lets the listed dead records be delivered again, to this queue only. Returns their number.
    /// Fails with `REQUEST_TIMED_OUT` if the answer is lost: a repeat would retry those that have died again.
    pub async fn retry_dead_records(
        &self,
        request: &proto::RetryDeadRecordsRequest,
    ) -> Result<i64, ClientError> {
        Ok(self.retry_dead_records_in_detail(request).await?.records)
    }

    /// Like [`retry_dead_records`](Self::retry_dead_records), and also tells how many dead records only
    /// [`redrive_dead_letters`](Self::redrive_dead_letters) can send back.
    pub async fn retry_dead_records_in_detail(
        &self,
        request: &proto::RetryDeadRecordsRequest,
    ) -> Result<proto::RetryDeadRecordsResponse, ClientError> {
        self.client
            .call_once(|channel| async move { queues(channel).retry_dead_records(request.clone()).await })
            .await
    }

    /// Writes the letters of records that are still dead to their topics again.
    /// Only this queue gets the copies. All other readers skip them.
    /// Returns the sum of all steps, with the refused letters. After an error, call it again for the rest.
    pub async fn redrive_dead_letters(
        &self,
        request: &proto::RedriveDeadLettersRequest,
    ) -> Result<proto::RedriveDeadLettersResponse, ClientError> {
        let mut next = request.clone();
        let mut total = proto::RedriveDeadLettersResponse::default();
        loop {
            let request = &next;
            let redrive =
                |channel| async move { queues(channel).redrive_dead_letters(request.clone()).await };
            let step = self.client.call(redrive).await?;
            next.resume = total.add_step(step);
            if next.resume.is_none() {
                return Ok(total);
            }
        }
    }

    /// Gives up dead records, so that no retry or redrive delivers them. Returns their number.
    pub async fn discard_dead_records(
        &self,
        request: &proto::DiscardDeadRecordsRequest,
    ) -> Result<i64, ClientError> {
        let discard = |channel| async move { queues(channel).discard_dead_records(request.clone()).await };
        Ok(self.client.call_once(discard).await?.records)
    }
}
