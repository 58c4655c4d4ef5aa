//! Delayed records.

use super::Admin;
use crate::client::MAX_CONTROL_MESSAGE;
use crate::proto::delay_service_client::DelayServiceClient;
use crate::proto::reschedule_delayed_records_request::Due as NewDue;
use crate::{ClientError, Delay, proto};
use thalweg_proto::ApiError;
use thalweg_types::delay::Due;

impl Admin {
    /// Counts the delayed records of a topic. With `None`: of each topic that has any.
    pub async fn describe_delays(&self, topic: Option<&str>) -> Result<Vec<proto::TopicDelays>, ClientError> {
        Ok(self.delays_of(topic.unwrap_or_default()).await?.topics)
    }

    /// Whether a topic still remembers the message id of a delayed write. Its record may be waiting, delivered or
    /// cancelled.
    pub async fn has_delayed_message_ids(&self, topic: &str) -> Result<bool, ClientError> {
        Ok(self.delays_of(topic).await?.has_message_ids)
    }

    async fn delays_of(&self, topic: &str) -> Result<proto::DescribeDelaysResponse, ClientError> {
        let request = &proto::DescribeDelaysRequest { topic: topic.to_owned() };
        let delays =
            |channel| DelayServiceClient::new(channel).max_decoding_message_size(MAX_CONTROL_MESSAGE);
        self.client
            .call(|channel| async move { delays(channel).describe_delays(request.clone()).await })
            .await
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

    /// Cancels all delayed records of a topic that have one of these ids.
    ///
    /// Fails with `RECORD_NOT_PENDING` if an id matches no waiting record, or the delivery of a record has begun. The
    /// other records are then cancelled. If an attempt gets no answer and is repeated, the records that it has
    /// cancelled no longer wait, so they cause this error too.
    ///
    /// The call first waits for the records that this client's producers have sent to the topic.
    pub async fn cancel_delayed(
        &self,
        topic: &str,
        ids: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<proto::CancelDelayedRecordsResponse, ClientError> {
        let ids = ids.into_iter().map(Into::into).collect();
        let request =
            proto::CancelDelayedRecordsRequest { topic: topic.to_owned(), ids, ..Default::default() };
        let response = self.cancel_delayed_records(&request).await?;
        check_pending(response.error.as_ref())?;
        Ok(response)
    }

    /// Like [`cancel_delayed`](Self::cancel_delayed), with all choices of the API. `RECORD_NOT_PENDING` is in the
    /// response's `error`, which you must check.
    pub async fn cancel_delayed_records(
        &self,
        request: &proto::CancelDelayedRecordsRequest,
    ) -> Result<proto::CancelDelayedRecordsResponse, ClientError> {
        self.client.producers().flush_topic(&request.topic).await;
        self.client
            .call(|channel| async move {
                DelayServiceClient::new(channel).cancel_delayed_records(request.clone()).await
            })
            .await
    }

    /// Gives a new time to all delayed records of a topic that have one of these ids. Each record is still
    /// delivered once. The records keep their ids, so `to` must have none. Fails with `RECORD_NOT_PENDING` as
    /// [`cancel_delayed`](Self::cancel_delayed) does.
    ///
    /// The call first waits for the records that this client's producers have sent to the topic.
    pub async fn reschedule_delayed(
        &self,
        topic: &str,
        ids: impl IntoIterator<Item = impl Into<String>>,
        to: Delay<'_>,
    ) -> Result<proto::RescheduleDelayedRecordsResponse, ClientError> {
        if to.id.is_some() {
            let error = ApiError::invalid("id", "a rescheduled record keeps its id");
            return Err(ClientError::Refused(Box::new(error)));
        }
        let due = match to.due {
            Due::After(millis) => NewDue::AfterMs(millis),
            Due::At(time) => NewDue::AtMs(time.as_millis()),
        };
        let request = proto::RescheduleDelayedRecordsRequest {
            topic: topic.to_owned(),
            ids: ids.into_iter().map(Into::into).collect(),
            partition: None,
            due: Some(due),
        };
        let response = self.reschedule_delayed_records(&request).await?;
        check_pending(response.error.as_ref())?;
        Ok(response)
    }

    /// Like [`reschedule_delayed`](Self::reschedule_delayed), with all choices of the API. `RECORD_NOT_PENDING`
    /// is in the response's `error`, which you must check.
    pub async fn reschedule_delayed_records(
        &self,
        request: &proto::RescheduleDelayedRecordsRequest,
    ) -> Result<proto::RescheduleDelayedRecordsResponse, ClientError> {
        self.client.producers().flush_topic(&request.topic).await;
        self.client
            .call(|channel| async move {
                DelayServiceClient::new(channel).reschedule_delayed_records(request.clone()).await
            })
            .await
    }
}

fn check_pending(error: Option<&proto::Error>) -> Result<(), ClientError> {
    error.map_or(Ok(()), |error| Err(ApiError::from_proto(error).into()))
}
