//! Calls that name several groups or transactional ids, each with its own result.

use super::answer_budget;
use crate::Coordinators;
use futures_util::{StreamExt, stream};
use std::collections::BTreeSet;
use thalweg_proto::ApiError;
use thalweg_runtime::byte_budget::Charge;

/// How many names of one call are handled at the same time.
const CONCURRENT_CALLS: usize = 64;
/// The most names in one call.
const MAX_NAMES: usize = 1_000;
/// The most bytes that the results of one call may take together. A single result is always allowed.
const MAX_BYTES: usize = 64 << 20;

/// Calls `act` for each name, several at the same time. The results keep the order of the request, and
/// duplicate names count once. `failed` makes a result from an error. If there is exactly one name, its error
/// is the error of the call. `field` is the field of the request with the names. Keep the charge as long as
/// the results.
pub async fn for_each<T, F>(
    coordinators: &dyn Coordinators,
    field: &'static str,
    mut names: Vec<String>,
    act: impl Fn(String) -> F,
    failed: impl Fn(String, &ApiError) -> T,
) -> Result<(Vec<T>, Charge), ApiError>
where
    F: Future<Output = Result<(T, Charge), ApiError>>,
{
    if names.is_empty() || names.len() > MAX_NAMES {
        return Err(ApiError::invalid(field, format!("name 1 to {MAX_NAMES}")));
    }
    let mut named = BTreeSet::new();
    names.retain(|name| named.insert(name.clone()));
    let is_single = names.len() == 1;
    let mut charge = answer_budget::charge_results(&coordinators.context().answers, names.len())?;
    // Collect the futures first. With a stream that borrows its closure, the handler's future does not
    // compile ("not general enough").
    let asked: Vec<_> = names.iter().cloned().map(act).collect();
    let mut outcomes = stream::iter(asked).buffered(CONCURRENT_CALLS);
    let mut results = Vec::with_capacity(names.len());
    for name in names {
        let Some(outcome) = outcomes.next().await else { break };
        match outcome {
            Ok((result, more)) => {
                charge.grow(more.bytes());
                results.push(result);
            }
            Err(error) if is_single => return Err(error),
            Err(error) => results.push(failed(name, &error)),
        }
        if charge.bytes() > MAX_BYTES && !is_single {
            let message = format!("the results take more than {MAX_BYTES} bytes together; name fewer");
            return Err(ApiError::invalid(field, message));
        }
    }
    Ok((results, charge))
}
