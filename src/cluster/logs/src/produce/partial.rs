//! Decides whether a write to several partitions fails as a whole when some of them have failed
//! (design/protocols.md).

use thalweg_proto::{ApiError, v1};
use thalweg_types::{ErrorCode, Offset, Retriable};

/// The result for a partition whose records were not acknowledged.
pub fn failed_result(partition: i32, error: &ApiError) -> v1::ProduceResult {
    v1::ProduceResult {
        partition,
        base_offset: Offset::NONE.get(),
        last_offset: Offset::NONE.get(),
        log_append_time_ms: -1,
        error: Some(error.to_proto()),
        ..Default::default()
    }
}

/// The response, or an error if all partitions have failed with the same code.
pub fn conclude(mut response: v1::ProduceResponse) -> Result<v1::ProduceResponse, ApiError> {
    for result in &mut response.results {
        let Some(field) = &mut result.error else { continue };
        let error = with_index_in_request(ApiError::from_proto(field), result.partition, &response.positions);
        *field = error.to_proto();
    }
    let code_of = |result: &v1::ProduceResult| result.error.as_ref().map(|error| error.code);
    let are_alike = response.results.windows(2).all(|pair| code_of(&pair[0]) == code_of(&pair[1]));
    match write_failure(&response) {
        Some(error) if are_alike => Err(error),
        _ => Ok(response),
    }
}

/// The one error that stands for the failed partitions of a write. It says if other records may be written.
pub fn write_failure(response: &v1::ProduceResponse) -> Option<ApiError> {
    let errors = response.results.iter().filter_map(|result| result.error.as_ref());
    let errors = Vec::from_iter(errors.map(ApiError::from_proto));
    // A final error comes first, because each retry would fail again and repeat the other partitions.
    let rank = |error: &&ApiError| (error.retriable() != Retriable::No, !is_in_doubt(error));
    let error = errors.iter().min_by_key(rank)?.clone();
    let has_success = errors.len() < response.results.len();
    let hides_doubt = !is_in_doubt(&error) && errors.iter().any(is_in_doubt);
    Some(if has_success || hides_doubt { error.with_others_written() } else { error })
}

/// Whether records of the partition may be written despite this error.
fn is_in_doubt(error: &ApiError) -> bool {
    error.is_after_written()
        || error.code == ErrorCode::Internal
        || (error.retriable() != Retriable::No && error.maybe_written())
}

/// Converts the index of an invalid record among those of its partition to its index in the request.
fn with_index_in_request(error: ApiError, partition: i32, positions: &[v1::RecordPosition]) -> ApiError {
    let mut indexes = (0..positions.len()).filter(|index| positions[*index].partition == partition);
    if error.is_after_written() { error } else { error.renumbered(|in_partition| indexes.nth(in_partition)) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ErrorCode::{MessageTooLarge, NotEnoughReplicas, RequestTimedOut, Throttled, WriteInterrupted};
    use thalweg_proto::error::MAYBE_WRITTEN_TRAILER;

    /// The code of the status for these results, and whether it says that records may be written.
    fn status(codes: [Option<ErrorCode>; 2]) -> Option<(ErrorCode, bool)> {
        let results = codes
            .map(|code| code.map(|code| failed_result(0, &ApiError::new(code, "no"))).unwrap_or_default());
        let response = v1::ProduceResponse { results: results.into(), ..Default::default() };
        let error = write_failure(&response)?;
        let status = error.to_status();
        Some((error.code, status.metadata().get(MAYBE_WRITTEN_TRAILER).is_some_and(|value| value == "true")))
    }

    #[test]
    fn a_write_without_a_success_fails_and_keeps_any_doubt() {
        for (one, other, expected) in [
            (MessageTooLarge, MessageTooLarge, (MessageTooLarge, false)),
            (NotEnoughReplicas, NotEnoughReplicas, (NotEnoughReplicas, false)),
            (NotEnoughReplicas, MessageTooLarge, (MessageTooLarge, false)),
            (NotEnoughReplicas, RequestTimedOut, (RequestTimedOut, true)),
            (RequestTimedOut, MessageTooLarge, (MessageTooLarge, true)),
        ] {
            assert_eq!(status([Some(one), Some(other)]), Some(expected));
            assert_eq!(status([Some(other), Some(one)]), Some(expected));
        }
    }

    #[test]
    fn different_errors_stay_apart_so_that_a_caller_can_retry_some_records() {
        let concluded = |codes: [ErrorCode; 2]| {
            let results = codes.map(|code| failed_result(0, &ApiError::new(code, "no")));
            conclude(v1::ProduceResponse { results: results.into(), ..Default::default() })
        };
        assert_eq!(concluded([MessageTooLarge, NotEnoughReplicas]).unwrap().results.len(), 2);
        assert_eq!(concluded([Throttled, Throttled]).unwrap_err().code, Throttled);
    }

    #[test]
    fn a_partial_write_fails_and_never_looks_unwritten() {
        assert_eq!(status([None, None]), None);
        assert_eq!(status([None, Some(MessageTooLarge)]), Some((MessageTooLarge, true)));
        assert_eq!(status([Some(Throttled), None]), Some((WriteInterrupted, true)));
    }

    #[test]
    fn an_invalid_record_has_its_index_in_the_request() {
        let positions = [4, 7, 4, 7].map(|partition| v1::RecordPosition { partition, ..Default::default() });
        let error =
            with_index_in_request(ApiError::of_record(1, "no time").with_field("delay"), 7, &positions);
        assert_eq!(error, ApiError::of_record(3, "no time").with_field("delay"));
    }
}
