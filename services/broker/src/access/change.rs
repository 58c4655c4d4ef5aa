//! [`Change`]: writes the audit log's line about a call that changes the cluster.

use super::audit::EndedChange;
use super::request_text::{AnyRequest, describe, describe_effect};
use super::rights::Limited;
use std::any::Any;
use std::sync::Arc;
use thalweg_proto::error::grpc_code;
use thalweg_proto::{ApiError, v1};
use tonic::Code;

/// A call that changes the cluster. It is noted in the audit log when this is dropped, also if the client has
/// gone away and nobody waits for the outcome.
pub struct Change {
    caller: Arc<Limited>,
    method: &'static str,
    request: String,
    /// What the call has changed, as far as its answer tells.
    affected: String,
    /// The call's status; `None` while it runs.
    code: Option<Code>,
}

impl Change {
    /// The call begins.
    pub(super) fn new(caller: Arc<Limited>, method: &'static str, request: &dyn AnyRequest) -> Change {
        Change { caller, method, request: describe(request), affected: String::new(), code: None }
    }

    /// The call has ended with this answer or error.
    pub fn end(mut self, outcome: Result<&impl Any, &ApiError>) {
        self.code = Some(outcome.map_or_else(|error| grpc_code(error.code), |answer| status_of(answer)));
        if let Ok(answer) = outcome {
            self.affected = describe_effect(answer);
        }
    }
}

impl Drop for Change {
    fn drop(&mut self) {
        let Change { caller, method, request, affected, code } = self;
        let outcome = match code {
            None => "interrupted".to_owned(),
            Some(Code::Ok) => "ok".to_owned(),
            Some(code) => format!("{code:?}"),
        };
        let is_refused = affected.is_empty() && code.is_some_and(|code| REFUSALS.contains(&code));
        let rights = caller.explain_used();
        let change =
            EndedChange { method, request, affected, outcome: &outcome, is_refused, rights: &rights };
        caller.audit().changed(caller.origin(), &change);
    }
}

/// The status of an answered call. A restore reports the failure of its job in the answer.
fn status_of(answer: &dyn Any) -> Code {
    match answer.downcast_ref() {
        Some(v1::RestoreStoredTopicsResponse { error: Some(error), .. }) => {
            grpc_code(ApiError::from_proto(error).code)
        }
        _ => Code::Ok,
    }
}

/// The statuses of a change that has had no effect. After others, such as a timeout, it may have one.
const REFUSALS: [Code; 5] = [
    Code::InvalidArgument,
    Code::NotFound,
    Code::AlreadyExists,
    Code::FailedPrecondition,
    Code::PermissionDenied,
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_restore_has_the_status_of_its_error() {
        let mut answer = v1::RestoreStoredTopicsResponse::default();
        assert_eq!(status_of(&answer), Code::Ok);
        answer.error = Some(ApiError::invalid("name", "is taken").to_proto());
        assert_eq!(status_of(&answer), Code::InvalidArgument);
    }
}
