//! Turns the failed items of a response into the error of the call (design/protocols.md).

use crate::access::{CallOrigin, Caller};
use futures_util::{StreamExt, TryStreamExt};
use http::{HeaderMap, HeaderValue};
use prost::Message;
use std::any::Any;
use thalweg_cluster_logs::api::write_failure;
use thalweg_cluster_logs::stream::MessageStream;
use thalweg_proto::error::{ITEM_ERRORS_HEADER, ITEM_ERRORS_IN_RESPONSE, MAYBE_WRITTEN_TRAILER};
use thalweg_proto::item_errors::{self, ItemError};
use thalweg_proto::v1::produce_stream_ack::Outcome;
use thalweg_proto::v1::produce_stream_response::Event;
use thalweg_proto::{ApiError, v1};
use tonic::Status;
use tonic::metadata::MetadataValue;

/// How a caller learns of failed items.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnFailedItem {
    /// The call fails.
    Fail,
    /// The caller reads the result of each item in the response.
    Respond,
}

impl OnFailedItem {
    /// The choice in the headers of a request. A server that forwards a call always needs each result.
    pub fn of(caller: &Caller, headers: &HeaderMap) -> Result<OnFailedItem, ApiError> {
        match headers.get(ITEM_ERRORS_HEADER).map(HeaderValue::as_bytes) {
            None if caller.source == CallOrigin::Client => Ok(OnFailedItem::Fail),
            Some(value) if value != ITEM_ERRORS_IN_RESPONSE.as_bytes() => {
                let message = format!(
                    "the header {ITEM_ERRORS_HEADER} can only have the value {ITEM_ERRORS_IN_RESPONSE}"
                );
                Err(ApiError::invalid(ITEM_ERRORS_HEADER, message))
            }
            _ => Ok(OnFailedItem::Respond),
        }
    }

    /// The status for a response with failed items. A poll that has more for its member gets a warning instead.
    pub fn check<T: Message + Any>(self, name: &str, response: &T) -> Result<Option<String>, Status> {
        if self == OnFailedItem::Respond {
            return Ok(None);
        }
        let failed = item_errors::of(response);
        // A final error comes first, because a retry would fail again.
        let Some(ItemError { item, error, .. }) = failed.iter().min_by_key(|one| one.error.retriable) else {
            return Ok(None);
        };
        let error = ApiError::from_proto(error);
        let items = match failed.len() - 1 {
            0 => item.to_string(),
            others => format!("{item} and {others} more"),
        };
        if !item_errors::fails_call(response) {
            let code = error.code.as_str();
            return Ok(Some(format!("{items} failed ({code}); check the errors in the response")));
        }
        let error = ApiError { message: format!("{items} failed: {}", error.message), ..error };
        let mut status = item_errors::status(&error, name, response);
        // The changes for the other items stay.
        status.metadata_mut().insert(MAYBE_WRITTEN_TRAILER, MetadataValue::from_static("true"));
        Err(status)
    }

    /// The status for a write in which some partitions have failed. Its error says whether a retry is safe.
    pub fn check_write(self, response: &v1::ProduceResponse) -> Result<(), Status> {
        match write_failure(response) {
            Some(error) if self == OnFailedItem::Fail => {
                Err(item_errors::status(&error, "ProduceResponse", response))
            }
            _ => Ok(()),
        }
    }

    /// Applies [`check_write`](Self::check_write) to each acknowledgement of a stream.
    pub fn check_writes(
        self,
        responses: MessageStream<v1::ProduceStreamResponse>,
    ) -> MessageStream<v1::ProduceStreamResponse> {
        match self {
            OnFailedItem::Fail => responses.map_ok(with_partial_write_as_error).boxed(),
            OnFailedItem::Respond => responses,
        }
    }
}

fn with_partial_write_as_error(mut message: v1::ProduceStreamResponse) -> v1::ProduceStreamResponse {
    if let Some(Event::Ack(ack)) = &mut message.event
        && let Some(Outcome::Response(response)) = &mut ack.outcome
        && let Some(error) = write_failure(response)
    {
        ack.partial_response = Some(std::mem::take(response));
        ack.outcome = Some(Outcome::Error(error.to_proto()));
    }
    message
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_types::ErrorCode;

    #[test]
    fn a_final_error_stands_for_all_failed_items() {
        let result = |name: &str, code: Option<ErrorCode>| v1::GroupResult {
            group_id: name.to_owned(),
            group: None,
            error: code.map(|code| ApiError::new(code, "why").to_proto()),
        };
        let mut response = v1::DeleteGroupsResponse { results: vec![result("a", None)] };
        assert_eq!(OnFailedItem::Fail.check("DeleteGroupsResponse", &response).unwrap(), None);

        response.results.push(result("b", Some(ErrorCode::Throttled)));
        response.results.push(result("c", Some(ErrorCode::GroupNotEmpty)));
        assert_eq!(OnFailedItem::Respond.check("DeleteGroupsResponse", &response).unwrap(), None);
        let status = OnFailedItem::Fail.check("DeleteGroupsResponse", &response).unwrap_err();
        let error = ApiError::new(ErrorCode::GroupNotEmpty, "group c and 1 more failed: why");
        assert_eq!(ApiError::from_status(&status), Some(error));
    }

    #[test]
    fn a_poll_fails_only_if_it_has_nothing_else_for_the_member() {
        let error = Some(ApiError::new(ErrorCode::LeaderNotAvailable, "offline").to_proto());
        let partitions = vec![v1::PartitionData { error, ..Default::default() }];
        let only_error = v1::PollResponse { partitions, ..Default::default() };
        assert!(OnFailedItem::Fail.check("PollResponse", &only_error).is_err());

        let mut with_records = only_error.clone();
        with_records.partitions.push(v1::PartitionData::default());
        let revoking = v1::PollResponse { revoking: vec![v1::TopicPartitions::default()], ..only_error };
        for response in [with_records, revoking] {
            assert!(OnFailedItem::Fail.check("PollResponse", &response).unwrap().is_some());
        }
    }
}
