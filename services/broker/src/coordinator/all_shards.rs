//! Calls to all coordinators, for lists of what they serve.

use super::call::can_retry;
use super::streams::Attempt;
use crate::access::Caller;
use crate::byte_budget::Charge;
use crate::coordinator::Coordinators;
use crate::peers::LeaderRetry;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use thalweg_core::{BrokerId, CoordinatorId, ErrorCode};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;

/// How long a partial list waits for shards whose partitions have no leader. A coordinator that has loaded
/// such a shard answers at once. No other coordinator can load it.
const LEADERLESS_WAIT: Duration = Duration::from_secs(2);
/// How long a partial list waits for other shards, such as one whose records are damaged. It is long enough
/// for a change of coordinator.
const UNSERVED_WAIT: Duration = Duration::from_secs(10);

/// Asks every coordinator about the shards of `topic` that it serves. `call` builds the call for some shards,
/// and `items` takes the list out of its reply. The result has the items of all shards, in no order, or the
/// call fails. If a shard moves meanwhile, its items can be there twice. Keep the charge as long as the
/// items.
///
/// With `allow_partial`, some shards may be missing. Their numbers are returned.
///
/// Errors: `COORDINATOR_NOT_AVAILABLE`, and those of the coordinators.
pub async fn list<T>(
    coordinators: &Coordinators,
    caller: &Caller,
    topic: &str,
    allow_partial: bool,
    call: impl Fn(Vec<i32>) -> Call,
    items: impl Fn(Reply) -> Result<Vec<T>, ApiError>,
) -> Result<(Vec<T>, Vec<i32>, Charge), ApiError> {
    let (mut led, mut leaderless) = (BTreeSet::new(), BTreeSet::new());
    if allow_partial && let Some(topic) = coordinators.engine.metadata.snapshot().topic(topic) {
        for (shard, state) in topic.partitions() {
            let shards = if state.leader == BrokerId::NONE { &mut leaderless } else { &mut led };
            shards.insert(shard.get());
        }
    }
    let waiting = if allow_partial { &caller.within(UNSERVED_WAIT) } else { caller };
    let first = (!leaderless.is_empty()).then_some(led);
    let Listed { mut found, mut charge, mut missing, error } =
        list_shards(coordinators, waiting, topic, first, &call, &items).await?;
    let count = coordinators.engine.metadata.image().topic(topic).map_or(0, |topic| topic.partitions.len());
    if let Some(error) = error.filter(|_| !allow_partial || missing.is_empty() || missing.len() >= count) {
        return Err(error);
    }
    if !leaderless.is_empty() {
        let caller = caller.within(LEADERLESS_WAIT);
        let more = list_shards(coordinators, &caller, topic, Some(leaderless), &call, &items).await?;
        found.extend(more.found);
        charge.grow(more.charge.bytes());
        missing.extend(more.missing);
    }
    Ok((found, missing.into_iter().collect(), charge))
}

/// What the coordinators have answered until the caller's deadline.
struct Listed<T> {
    found: Vec<T>,
    charge: Charge,
    /// The shards without an answer.
    missing: BTreeSet<i32>,
    /// Why the list is incomplete, if it is.
    error: Option<ApiError>,
}

/// The items of the shards in `open`, or of all shards.
async fn list_shards<T>(
    coordinators: &Coordinators,
    caller: &Caller,
    topic: &str,
    mut open: Option<BTreeSet<i32>>,
    call: &impl Fn(Vec<i32>) -> Call,
    items: &impl Fn(Reply) -> Result<Vec<T>, ApiError>,
) -> Result<Listed<T>, ApiError> {
    let until = caller.until();
    let mut retry = LeaderRetry::new(&coordinators.engine, until);
    let (mut found, mut charge) = (Vec::new(), coordinators.answers.charge(0));
    loop {
        retry.begin_attempt();
        let mut failed = BTreeSet::new();
        let mut last = None;
        let (by_coordinator, unserved) = open_shards(coordinators, topic, open.as_ref());
        let is_unknown = by_coordinator.is_empty() && unserved.is_empty() && open.is_none();
        failed.extend(unserved);
        let mut asked: FuturesUnordered<_> = by_coordinator
            .into_iter()
            .map(|(id, shards)| {
                let client_host = caller.host();
                let attempt = Attempt {
                    shard: None,
                    client_host,
                    reader: None,
                    is_from_kafka: false,
                    until,
                    call: call(shards.clone()),
                    trace_context: None,
                };
                async move { (shards, coordinators.streams.ask(id, attempt).await) }
            })
            .collect();
        while let Some((shards, outcome)) = asked.next().await {
            match outcome {
                Ok((reply, more)) => {
                    charge.grow(more.bytes());
                    found.extend(items(reply)?);
                }
                Err(failure) => {
                    let error = failure.into_error();
                    if !can_retry(&error) {
                        return Err(error);
                    }
                    failed.extend(shards);
                    last = Some(error);
                }
            }
        }
        if failed.is_empty() && !is_unknown {
            return Ok(Listed { found, charge, missing: failed, error: None });
        }
        if !retry.wait(&coordinators.engine).await {
            let why = last.map_or_else(|| "no coordinator serves them".to_owned(), |error| error.message);
            let message =
                format!("{} shards of {topic} have no coordinator at the moment: {why}", failed.len());
            let error = Some(ApiError::new(ErrorCode::CoordinatorNotAvailable, message));
            return Ok(Listed { found, charge, missing: failed, error });
        }
        open = Some(failed).filter(|_| !is_unknown);
    }
}

/// The open shards of each coordinator, and those that no coordinator serves.
fn open_shards(
    coordinators: &Coordinators,
    topic: &str,
    open: Option<&BTreeSet<i32>>,
) -> (BTreeMap<CoordinatorId, Vec<i32>>, Vec<i32>) {
    let image = coordinators.engine.metadata.image();
    let mut by_coordinator: BTreeMap<CoordinatorId, Vec<i32>> = BTreeMap::new();
    let mut unserved = Vec::new();
    let shards = image.leases().filter(|(at, _)| at.topic.as_str() == topic);
    let mut seen = 0;
    for (at, lease) in shards {
        seen += 1;
        let shard = at.partition.get();
        if open.is_some_and(|open| !open.contains(&shard)) {
            continue;
        }
        match lease.coordinator {
            Some(id) => by_coordinator.entry(id).or_default().push(shard),
            None => unserved.push(shard),
        }
    }
    // New partitions may not have a lease yet.
    let count = image.topic(topic).map_or(0, |topic| topic.partitions.len());
    if seen < count && open.is_none() {
        unserved.extend((seen..count).filter_map(|shard| i32::try_from(shard).ok()));
    }
    (by_coordinator, unserved)
}
