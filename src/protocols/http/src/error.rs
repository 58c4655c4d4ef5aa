//! [`HttpError`]: a failure as JSON, with its code and what to do about it.

use crate::credential;
use crate::json_response;
use http::header::{ALLOW, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderValue, Response, StatusCode};
use serde_json::{Value, json};
use thalweg_proto::{ApiError, grpc_code, v1};
use thalweg_types::message_id::{ID_REUSED, WRITE_ENDED};
use thalweg_types::{ErrorCode, Retriable};
use tonic::body::Body;
use tonic::{Code, Status};

/// The type of all answers but lists of records.
pub(crate) const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// Why a request has failed.
#[derive(Debug, Clone)]
pub(crate) struct HttpError {
    pub(crate) status: StatusCode,
    pub(crate) error: Box<ApiError>,
    remedy: &'static str,
    /// With 405: the methods of the path.
    allowed: Option<&'static str>,
    /// The line of the body that has caused the error, from 1 on.
    line: Option<usize>,
}

impl HttpError {
    /// A request that is not passed on.
    pub(crate) fn refused(status: StatusCode, message: impl Into<String>, remedy: &'static str) -> HttpError {
        let code = match status {
            StatusCode::FORBIDDEN => ErrorCode::PermissionDenied,
            StatusCode::PAYLOAD_TOO_LARGE => ErrorCode::MessageTooLarge,
            _ => ErrorCode::InvalidRequest,
        };
        let message = credential::without_url_token(message.into());
        HttpError { status, error: Box::new(ApiError::new(code, message)), remedy, allowed: None, line: None }
    }

    /// A request with a wrong parameter or body.
    pub(crate) fn invalid(message: impl Into<String>, remedy: &'static str) -> HttpError {
        HttpError::refused(StatusCode::BAD_REQUEST, message, remedy)
    }

    /// A request with another method than these.
    pub(crate) fn wrong_method(allowed: &'static str) -> HttpError {
        let message = format!("this path has only the methods {allowed}");
        let remedy = "PUT /topics/NAME creates a topic, and its records are at /topics/NAME/records; /openapi.json describes all paths";
        HttpError {
            allowed: Some(allowed),
            ..HttpError::refused(StatusCode::METHOD_NOT_ALLOWED, message, remedy)
        }
    }

    /// The error that gives its status to a request with several failed items. A temporary one comes first: log
    /// shippers and webhooks retry after 429 and 5xx, but most drop the whole request after another status.
    pub(crate) fn most_retriable<'a>(
        errors: impl IntoIterator<Item = &'a HttpError>,
    ) -> Option<&'a HttpError> {
        errors.into_iter().min_by_key(|error| (!error.is_retriable(), !error.status.is_server_error()))
    }

    /// Converts the error of one item into that of its request. A status such as 404 would not be true of the request.
    pub(crate) fn for_request(&self) -> HttpError {
        let status = if self.is_retriable() || self.status.is_server_error() {
            self.status
        } else {
            StatusCode::CONFLICT
        };
        HttpError { status, ..self.clone() }.with_other_remedy(
            "only a part of the request has failed; the response has the result of each item",
        )
    }

    /// Replaces the advice on what to do.
    pub(crate) fn with_other_remedy(self, remedy: &'static str) -> HttpError {
        HttpError { remedy, ..self }
    }

    /// If the error is about a record: gives that record the place that it has in the whole request.
    pub(crate) fn renumbered(self, place_of: impl FnOnce(usize) -> Option<usize>) -> HttpError {
        HttpError { error: Box::new(self.error.renumbered(place_of)), ..self }
    }

    /// Names the line of the body that has caused the error.
    pub(crate) fn in_line(self, line: usize) -> HttpError {
        HttpError { line: Some(line), ..self }
    }

    /// Whether a write with this error may have happened.
    pub(crate) fn maybe_written(&self) -> bool {
        self.error.is_after_written()
            || self.contradicts_earlier_write()
            || (self.status.is_server_error() && self.error.maybe_written())
    }

    /// Whether an earlier write with the same id had other records. It may have stored some of the refused ones.
    pub(crate) fn contradicts_earlier_write(&self) -> bool {
        self.error.message.contains(ID_REUSED)
    }

    /// Whether the same request can succeed later.
    pub(crate) fn is_retriable(&self) -> bool {
        self.status.is_server_error() && self.error.retriable() != Retriable::No
            || self.status == StatusCode::TOO_MANY_REQUESTS
    }

    /// The message and what to do about it, as one text.
    pub(crate) fn with_remedy(&self) -> String {
        format!("{}; {}", self.error.message, self.remedy)
    }

    /// The value of the field `error`.
    pub(crate) fn to_json(&self) -> Value {
        let mut error = json!({
            "code": self.error.code.as_str(),
            "message": self.error.message,
            "remedy": self.remedy,
            "retriable": self.is_retriable(),
        });
        if let Some((index, _)) = self.error.record() {
            error["record_index"] = json!(index);
        }
        if let Some(line) = self.line {
            error["message"] = json!(format!("line {line}: {}", self.error.message));
            error["line"] = json!(line);
        }
        if let Some(end) = self.error.end_offset() {
            error["end_offset"] = json!(end.get());
            error["may_fit_later"] = json!(self.error.may_fit_later());
        }
        error
    }

    pub(crate) fn into_response(self) -> Response<Body> {
        self.respond_with(&json!({"error": self.to_json()}))
    }

    /// The answer with the status and the headers of this error.
    pub(crate) fn respond_with(&self, body: &Value) -> Response<Body> {
        let mut response = json_response(self.status, body);
        response.extensions_mut().insert(ApiError::clone(&self.error));
        let header = match self.status {
            StatusCode::UNAUTHORIZED => Some((WWW_AUTHENTICATE, "Bearer")),
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => Some((RETRY_AFTER, "1")),
            _ => self.allowed.map(|methods| (ALLOW, methods)),
        };
        response.headers_mut().extend(header.map(|(name, value)| (name, HeaderValue::from_static(value))));
        response
    }
}

impl From<ApiError> for HttpError {
    fn from(mut error: ApiError) -> HttpError {
        error.message = credential::without_url_token(error.message);
        let status = match grpc_code(error.code) {
            _ if error.code == ErrorCode::MessageTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            // Waiting a second would not help.
            _ if error.code == ErrorCode::DelayLimitReached => StatusCode::CONFLICT,
            Code::InvalidArgument | Code::OutOfRange => StatusCode::BAD_REQUEST,
            Code::Unauthenticated => StatusCode::UNAUTHORIZED,
            Code::PermissionDenied => StatusCode::FORBIDDEN,
            Code::NotFound => StatusCode::NOT_FOUND,
            Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
            Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
            _ if error.retriable() != Retriable::No => StatusCode::SERVICE_UNAVAILABLE,
            Code::AlreadyExists | Code::FailedPrecondition | Code::Aborted => StatusCode::CONFLICT,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        HttpError {
            status,
            remedy: remedy(&error, status),
            error: Box::new(error),
            allowed: None,
            line: None,
        }
    }
}

impl From<&v1::Error> for HttpError {
    fn from(error: &v1::Error) -> HttpError {
        ApiError::from_proto(error).into()
    }
}

impl From<Status> for HttpError {
    fn from(status: Status) -> HttpError {
        if status.code() == Code::ResourceExhausted && status.message().starts_with("the headers") {
            let remedy = "use a smaller token, or start the broker with a higher --max-header-size";
            return HttpError::refused(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, status.message(), remedy);
        }
        let of_transport = || {
            let code = match status.code() {
                Code::DeadlineExceeded | Code::Cancelled => ErrorCode::RequestTimedOut,
                Code::ResourceExhausted => ErrorCode::Throttled,
                _ => ErrorCode::Internal,
            };
            ApiError::new(code, status.message())
        };
        ApiError::from_status(&status).unwrap_or_else(of_transport).into()
    }
}

fn remedy(error: &ApiError, status: StatusCode) -> &'static str {
    match (error.code, status) {
        (ErrorCode::UnknownTopic, _) => {
            "list the topics with GET /topics, or create this one with PUT /topics/NAME"
        }
        (ErrorCode::UnknownPartition, _) => "GET /topics tells the number of partitions; the first one is 0",
        (ErrorCode::UnknownGroup, _) => "list the groups with GET /groups, and the queues with GET /queues",
        (ErrorCode::LockLost, _) => {
            "go on with the next record; renew the lock of a long job with outcome=renew"
        }
        (ErrorCode::WrongGroupKind, _) => "use /groups for consumer groups, and /queues for queues",
        (ErrorCode::TopicAlreadyExists, _) => "use that topic, or choose another name",
        (ErrorCode::OffsetOutOfRange, _) => "choose an offset in that range, or from=earliest",
        (ErrorCode::OffsetConflict, _) => "read the records from the expected offset on, and decide again",
        (ErrorCode::DelayLimitReached, _) => {
            "see what waits with GET /topics/NAME/delayed, or raise the limit"
        }
        (ErrorCode::InvalidRecord, _) if error.field.as_deref() == Some("delay") => {
            "correct the delayed record as the message says; /openapi.json describes delays"
        }
        (ErrorCode::InvalidRecord, _) if error.message.contains(WRITE_ENDED) => {
            "to set it again, send another message id or Idempotency-Key"
        }
        (ErrorCode::InvalidRecord, _) => "send JSON that fits the subject's schema, with encode=true",
        (ErrorCode::UnknownSubject | ErrorCode::UnknownSchema, _) => {
            "list the subjects with GET /subjects, or register a schema with: thalweg schema register"
        }
        (ErrorCode::MessageTooLarge, _) => "send less at once, or raise the topic's max.message.bytes",
        (_, StatusCode::UNAUTHORIZED) => {
            "send \"Authorization: Bearer TOKEN\", or the token as a password; `thalweg token create USER` makes a token"
        }
        (_, StatusCode::FORBIDDEN) => "ask an administrator for this right: `thalweg acl add`",
        (_, StatusCode::TOO_MANY_REQUESTS) => "wait a second, and send the request again",
        (_, StatusCode::INTERNAL_SERVER_ERROR) => "the broker's log has the details",
        _ if status.is_server_error() => {
            "send the request again; if it keeps failing, see `thalweg cluster health`"
        }
        _ => "correct the request as the message says; /openapi.json describes it",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remedy_for_a_delayed_record_fits_its_cause() {
        let without_key = ApiError::of_record(0, "a record needs a key").with_field("delay");
        assert!(HttpError::from(without_key).remedy.contains("as the message says"));
        let cancelled = ApiError::of_record(0, WRITE_ENDED);
        assert!(HttpError::from(cancelled).remedy.contains("another message id"));
    }

    #[test]
    fn a_request_is_retriable_if_any_failed_item_is() {
        let error = |code| HttpError::from(ApiError::new(code, "no"));
        for (codes, status) in [
            ([ErrorCode::MessageTooLarge, ErrorCode::NotEnoughReplicas], 503),
            ([ErrorCode::LockLost, ErrorCode::Throttled], 429),
            ([ErrorCode::UnknownPartition, ErrorCode::LockLost], 409),
        ] {
            let errors = codes.map(error);
            assert_eq!(HttpError::most_retriable(&errors).unwrap().for_request().status, status);
            assert_eq!(HttpError::most_retriable(errors.iter().rev()).unwrap().for_request().status, status);
        }
    }
}
