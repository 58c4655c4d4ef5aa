//! Tells a caller outside of the response that items of its request have failed (ADR 60).

use http::{HeaderMap, HeaderValue};
use std::any::Any;
use thalweg_proto::ApiError;
use thalweg_proto::error::{FAIL_ON_ANY_ERROR_HEADER, MAYBE_WRITTEN_TRAILER};
use thalweg_proto::item_errors::{self, ItemError};
use tonic::Status;
use tonic::metadata::MetadataValue;

/// The most characters of an item's message in a status. Clients limit the size of trailers.
const MAX_MESSAGE_CHARS: usize = 400;

/// How a caller learns of failed items.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnFailedItem {
    /// The response has a warning. Released clients need the result of each item, even if all have failed.
    Warn,
    /// The call fails.
    Fail,
}

impl OnFailedItem {
    /// The choice in the headers of a request.
    pub fn of(headers: &HeaderMap) -> Result<OnFailedItem, ApiError> {
        match headers.get(FAIL_ON_ANY_ERROR_HEADER).map(HeaderValue::as_bytes) {
            None | Some(b"false") => Ok(OnFailedItem::Warn),
            Some(b"true") => Ok(OnFailedItem::Fail),
            Some(_) => {
                let message = format!("the header {FAIL_ON_ANY_ERROR_HEADER} must be true or false");
                Err(ApiError::invalid(FAIL_ON_ANY_ERROR_HEADER, message))
            }
        }
    }

    /// The warning or the status for a response with failed items.
    pub fn check(self, response: &dyn Any) -> Result<Option<String>, Status> {
        let failed = item_errors::of(response);
        // A final error comes first, because a retry would fail again.
        let Some(ItemError { item, error }) = failed.iter().min_by_key(|one| one.error.retriable) else {
            return Ok(None);
        };
        let error = ApiError::from_proto(error);
        let items = match failed.len() - 1 {
            0 => item.to_string(),
            others => format!("{item} and {others} more"),
        };
        if self == OnFailedItem::Warn || !item_errors::fails_on_request(response) {
            let code = error.code.as_str();
            return Ok(Some(format!("{items} failed ({code}); check the errors in the response")));
        }
        let message = format!("{items} failed: {:.MAX_MESSAGE_CHARS$}", error.message);
        let mut status = ApiError { message, ..error }.to_status();
        // The changes for the other items stay.
        status.metadata_mut().insert(MAYBE_WRITTEN_TRAILER, MetadataValue::from_static("true"));
        Err(status)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_core::ErrorCode;
    use thalweg_proto::v1;

    #[test]
    fn a_final_error_stands_for_all_failed_items() {
        let result = |name: &str, code: Option<ErrorCode>| v1::GroupResult {
            group_id: name.to_owned(),
            group: None,
            error: code.map(|code| ApiError::new(code, "why").to_proto()),
        };
        let mut response = v1::DeleteGroupsResponse { results: vec![result("a", None)] };
        assert_eq!(OnFailedItem::Fail.check(&response).unwrap(), None);

        response.results.push(result("b", Some(ErrorCode::Throttled)));
        response.results.push(result("c", Some(ErrorCode::GroupNotEmpty)));
        let warning = "group c and 1 more failed (GROUP_NOT_EMPTY); check the errors in the response";
        assert_eq!(OnFailedItem::Warn.check(&response).unwrap().unwrap(), warning);
        let error = ApiError::new(ErrorCode::GroupNotEmpty, "group c and 1 more failed: why");
        assert_eq!(ApiError::from_status(&OnFailedItem::Fail.check(&response).unwrap_err()), Some(error));
    }

    #[test]
    fn a_poll_fails_only_if_it_has_nothing_else_for_the_member() {
        let error = Some(ApiError::new(ErrorCode::LeaderNotAvailable, "offline").to_proto());
        let partitions = vec![v1::PartitionData { error, ..Default::default() }];
        let only_error = v1::PollResponse { partitions, ..Default::default() };
        assert!(OnFailedItem::Fail.check(&only_error).is_err());

        let mut with_records = only_error.clone();
        with_records.partitions.push(v1::PartitionData::default());
        let revoking = v1::PollResponse { revoking: vec![v1::TopicPartitions::default()], ..only_error };
        for response in [with_records, revoking] {
            assert!(OnFailedItem::Fail.check(&response).unwrap().is_some());
        }
    }
}
