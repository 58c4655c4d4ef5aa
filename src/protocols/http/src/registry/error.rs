//! [`RegistryError`]: a failure in the form that Confluent's clients expect.

use crate::error::HttpError;
use http::header::WWW_AUTHENTICATE;
use http::{HeaderValue, Response, StatusCode};
use serde_json::json;
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode as E;
use tonic::Status;
use tonic::body::Body;

/// Why a request has failed.
#[derive(Debug)]
pub(crate) struct RegistryError {
    /// Confluent's error code, such as 404 or 40401.
    pub(super) code: u16,
    pub(super) message: String,
    /// The code for metrics and the log.
    pub(super) cause: E,
}

impl RegistryError {
    pub(super) fn new(code: u16, message: impl Into<String>) -> RegistryError {
        RegistryError { code, message: message.into(), cause: E::InvalidRequest }
    }

    pub(crate) fn into_response(self) -> Response<Body> {
        let status = StatusCode::from_u16(if self.code > 999 { self.code / 100 } else { self.code });
        // Old Java clients fail on further fields.
        let body = json!({"error_code": self.code, "message": self.message});
        let mut response = super::respond_with(status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), &body);
        if response.status() == StatusCode::UNAUTHORIZED {
            response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response.extensions_mut().insert(ApiError::new(self.cause, self.message));
        response
    }
}

impl From<HttpError> for RegistryError {
    fn from(error: HttpError) -> RegistryError {
        RegistryError { code: error.status.as_u16(), message: error.with_remedy(), cause: error.error.code }
    }
}

impl From<Status> for RegistryError {
    fn from(status: Status) -> RegistryError {
        let Some(error) = ApiError::from_status(&status) else { return HttpError::from(status).into() };
        let code = match (error.code, error.field.as_deref().unwrap_or_default()) {
            (E::UnknownSubject, "permanent") => 40404,
            (E::UnknownSubject, _) => 40401,
            (E::UnknownSchema, "permanent") => 40406,
            (E::UnknownSchema, "version") => 40402,
            (E::UnknownSchema, _) => 40403,
            (E::PolicyViolation, "permanent") => 40405,
            (E::IncompatibleSchema, _) => 40901,
            (E::InvalidSchema, _) => 42201,
            (E::InvalidRequest, "version") => 42202,
            (E::PolicyViolation | E::IncompatibleFeatureLevel, _) => 42205,
            (E::SchemaInUse, _) => 42206,
            (E::InvalidRequest, "subject") => 42208,
            (E::MessageTooLarge, _) => 42209,
            (E::Internal, _) => 50001,
            (E::RequestTimedOut, _) => 50002,
            (E::CoordinatorNotAvailable | E::ControllerNotAvailable, _) => 50004,
            _ => return HttpError::from(status).into(),
        };
        RegistryError { code, message: error.message, cause: error.code }
    }
}
