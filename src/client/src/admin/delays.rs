//! Delayed records.

use super::Admin;
use crate::client::MAX_CONTROL_MESSAGE;
use crate::proto::delay_service_client::DelayServiceClient;
use crate::{ClientError, proto};

impl Admin {
    /// Counts the delayed records of a topic. With `None`: of each topic that has any.
    pub async fn describe_delays(&self, topic: Option<&str>) -> Result<Vec<proto::TopicDelays>, ClientError> {
        let request = &proto::DescribeDelaysRequest { topic: topic.unwrap_or_default().to_owned() };
        let delays =
            |channel| DelayServiceClient::new(channel).max_decoding_message_size(MAX_CONTROL_MESSAGE);
        Ok(self
            .client
            .call(|channel| async move { delays(channel).describe_delays(request.clone()).await })
            .await?
            .topics)
    }

    /// Lists one page of the records that wait for a topic, the next one first.
    pub async fn list_delayed_records(
        &self,
        request: &proto::ListDelayedRecordsRequest,
    ) -> Result<proto::ListDelayedRecordsResponse, ClientError> {
        let delays =
            |channel| DelayServiceClient::new(channel).max_decoding_message_size(MAX_CONTROL_MESSAGE);
        self.client
            .call(|channel| async move { delays(channel).list_delayed_records(request.clone()).await })
            .await
    }

    /// Cancels all delayed records of a topic that have one of these ids. If an attempt fails and is repeated, the answer
    /// does not count what that attempt has cancelled.
    pub async fn cancel_delayed(
        &self,
        topic: &str,
        ids: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<proto::CancelDelayedRecordsResponse, ClientError> {
        let ids = ids.into_iter().map(Into::into).collect();
        self.cancel_delayed_records(&proto::CancelDelayedRecordsRequest {
            topic: topic.to_owned(),
            ids,
            ..Default::default()
        })
        .await
    }

    /// Like [`cancel_delayed`](Self::cancel_delayed), with all choices of the API.
    pub async fn cancel_delayed_records(
        &self,
        request: &proto::CancelDelayedRecordsRequest,
    ) -> Result<proto::CancelDelayedRecordsResponse, ClientError> {
        self.client
            .call(|channel| async move {
                DelayServiceClient::new(channel).cancel_delayed_records(request.clone()).await
            })
            .await
    }
}
