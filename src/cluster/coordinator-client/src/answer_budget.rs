//! The memory that answers about groups take until they are sent. Fetch and Poll share the same budget.

use std::sync::Arc;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_runtime::byte_budget::{ByteBudget, Charge};
use thalweg_types::ErrorCode;

/// Answers up to this size in bytes are always allowed. So clients that do not read their answers cannot keep
/// others from a few offsets.
const ALWAYS_ALLOWED: usize = 16 * 1024;
/// The size in bytes of the result for one partition or group, without its texts.
const RESULT_BYTES: usize = 256;

/// Charges a coordinator's reply to the budget. The result of a change is always allowed.
///
/// Errors: `THROTTLED`.
pub fn charge_reply(budget: &Arc<ByteBudget>, reply: &Reply) -> Result<Charge, ApiError> {
    if reply.is_read_only() { room(budget, reply.held_bytes()) } else { Ok(budget.charge(0)) }
}

/// Reserves memory for the results of a call that changes something, before the change is made. The caller
/// adds the size of the texts when they are known.
///
/// Errors: `THROTTLED`.
pub fn charge_results(budget: &Arc<ByteBudget>, count: usize) -> Result<Charge, ApiError> {
    room(budget, count.saturating_mul(RESULT_BYTES))
}

/// Charges the results of a commit. They are always allowed, because refusing a commit would cost the client
/// more than the results take.
pub fn charge_commit_results(budget: &Arc<ByteBudget>, count: usize) -> Charge {
    budget.charge(count.saturating_mul(RESULT_BYTES))
}

fn room(budget: &Arc<ByteBudget>, bytes: usize) -> Result<Charge, ApiError> {
    if bytes <= ALWAYS_ALLOWED {
        return Ok(budget.charge(bytes));
    }
    budget.try_charge(bytes).ok_or_else(|| {
        let message = "the memory limit for answers is reached; retry after a pause";
        ApiError::new(ErrorCode::Throttled, message)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_proto::v1;

    #[test]
    fn a_full_budget_still_allows_small_answers_and_results_of_changes() {
        let budget = ByteBudget::new(100_000);
        let offsets = |bytes: usize| {
            let one = v1::CommittedOffset { metadata: "m".repeat(bytes), ..Default::default() };
            Reply::FetchOffsets(v1::FetchOffsetsResponse { offsets: vec![one] })
        };
        let large = charge_reply(&budget, &offsets(100_000)).unwrap();
        assert!(large.bytes() > 100_000);
        assert_eq!(charge_reply(&budget, &offsets(ALWAYS_ALLOWED)).unwrap_err().code, ErrorCode::Throttled);
        assert_eq!(charge_results(&budget, 10_000).unwrap_err().code, ErrorCode::Throttled);
        let committed = vec![v1::CommitResult::default(); 10_000];
        let done = Reply::CommitOffsets(v1::CommitOffsetsResponse { results: committed });
        let small = (charge_reply(&budget, &offsets(1)).unwrap(), charge_results(&budget, 10).unwrap());
        let done = charge_reply(&budget, &done).unwrap();
        drop((large, small, done));
        assert_eq!(budget.used(), 0);
        assert!(charge_reply(&budget, &offsets(ALWAYS_ALLOWED)).is_ok());
    }
}
