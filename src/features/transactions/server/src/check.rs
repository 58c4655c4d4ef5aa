//! Checks of requests from clients. Each error names the invalid field.

use thalweg_proto::{ApiError, v1};
use thalweg_types::transaction::Outcome;

/// Checks the field `outcome`.
pub fn outcome(outcome: i32) -> Result<Outcome, ApiError> {
    match v1::TransactionOutcome::try_from(outcome) {
        Ok(v1::TransactionOutcome::Commit) => Ok(Outcome::Commit),
        Ok(v1::TransactionOutcome::Abort) => Ok(Outcome::Abort),
        _ => Err(ApiError::invalid("outcome", "1 commit, 2 abort")),
    }
}
