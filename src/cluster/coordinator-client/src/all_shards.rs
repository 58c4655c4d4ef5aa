//! Calls to all coordinators, for lists of what they serve.

use super::call::can_retry;
use super::streams::Attempt;
use crate::{CoordinatorClient, ListCall, ShardReplies};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::retry::{Next, Retryable};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::{BrokerId, CoordinatorId, ErrorCode};
use tokio::time::Instant;

/// How long a partial list waits for shards whose partitions have no leader. A coordinator that has loaded
/// such a shard answers at once. No other coordinator can load it.
const LEADERLESS_WAIT: Duration = Duration::from_secs(2);
/// How long a partial list waits for other shards, such as one whose records are damaged. It is long enough
/// for a change of coordinator.
const UNSERVED_WAIT: Duration = Duration::from_secs(10);

/// See [`Coordinators::list`](crate::Coordinators::list).
pub async fn list(
    coordinators: &CoordinatorClient,
    caller: &Caller,
    topic: &str,
    allow_partial: bool,
    call: ListCall<'_>,
) -> Result<ShardReplies, ApiError> {
    let mut led = BTreeSet::new();
    let mut leaderless = BTreeSet::new();
    if allow_partial && let Some(topic) = coordinators.local.context.metadata.snapshot().topic(topic) {
        for (shard, state) in topic.partitions() {
            let shards = if state.leader == BrokerId::NONE { &mut leaderless } else { &mut led };
            shards.insert(shard.get());
        }
    }
    let waiting = if allow_partial { &caller.within(UNSERVED_WAIT) } else { caller };
    let first = (!leaderless.is_empty()).then_some(led);
    let Listed { mut found, mut charge, mut missing, error } =
        list_shards(coordinators, waiting, topic, first, call).await?;
    let count =
        coordinators.local.context.metadata.image().topic(topic).map_or(0, |topic| topic.partitions.len());
    let is_partial = !missing.is_empty() && missing.len() < count;
    if let Some(error) = error
        && !(allow_partial && is_partial)
    {
        return Err(error);
    }
    if !leaderless.is_empty() {
        let caller = caller.within(LEADERLESS_WAIT);
        let more = list_shards(coordinators, &caller, topic, Some(leaderless), call).await?;
        found.extend(more.found);
        charge.grow(more.charge.bytes());
        missing.extend(more.missing);
    }
    Ok(ShardReplies { replies: found, missing_shards: missing.into_iter().collect(), charge })
}

/// What the coordinators have answered until the caller's deadline.
struct Listed {
    found: Vec<Reply>,
    charge: Charge,
    /// The shards without an answer.
    missing: BTreeSet<i32>,
    /// Why the list is incomplete, if it is.
    error: Option<ApiError>,
}

/// The replies for the shards in `open`, or for all shards.
async fn list_shards(
    coordinators: &CoordinatorClient,
    caller: &Caller,
    topic: &str,
    open: Option<BTreeSet<i32>>,
    call: ListCall<'_>,
) -> Result<Listed, ApiError> {
    let until = caller.until();
    let charge = coordinators.local.context.answers.charge(0);
    let listed = Listed { found: Vec::new(), charge, missing: BTreeSet::new(), error: None };
    let mut listing = Listing { coordinators, caller, topic, call, until, open, listed };
    coordinators.local.retry(until, &mut listing).await?;
    Ok(listing.listed)
}

/// A list between its attempts.
struct Listing<'a> {
    coordinators: &'a CoordinatorClient,
    caller: &'a Caller,
    topic: &'a str,
    call: ListCall<'a>,
    until: Instant,
    /// The shards for the next attempt. `None`: all.
    open: Option<BTreeSet<i32>>,
    listed: Listed,
}

impl Retryable for Listing<'_> {
    type Output = Result<(), ApiError>;

    fn attempt(&mut self) -> BoxFuture<'_, Next<Self::Output>> {
        Box::pin(async move {
            match self.ask_open_shards().await {
                Ok(()) if self.listed.error.is_some() => Next::Retry(Ok(())),
                result => Next::Done(result),
            }
        })
    }
}

impl Listing<'_> {
    /// Asks the coordinators once, and updates `listed`. An error ends the list.
    async fn ask_open_shards(&mut self) -> Result<(), ApiError> {
        let Listing { coordinators, topic, until, .. } = *self;
        let (by_coordinator, unserved) = open_shards(coordinators, topic, self.open.as_ref());
        let is_topic_unknown = by_coordinator.is_empty() && unserved.is_empty() && self.open.is_none();
        let mut asked = FuturesUnordered::new();
        for (id, shards) in by_coordinator {
            let attempt = Attempt {
                shard: None,
                client_host: self.caller.host(),
                reader: None,
                is_from_kafka: false,
                until,
                call: (self.call)(shards.clone()),
                trace_context: None,
            };
            asked.push(async move { (shards, coordinators.streams.ask(id, attempt).await) });
        }

        let mut failed = BTreeSet::from_iter(unserved);
        let mut why = "no coordinator serves them".to_owned();
        while let Some((shards, outcome)) = asked.next().await {
            match outcome.map_err(|failure| failure.into_error()) {
                Ok((reply, charge)) => {
                    self.listed.charge.grow(charge.bytes());
                    self.listed.found.push(reply);
                }
                Err(error) if can_retry(&error) => {
                    failed.extend(shards);
                    why = error.message;
                }
                Err(error) => return Err(error),
            }
        }

        self.listed.error = None;
        if is_topic_unknown || !failed.is_empty() {
            let message =
                format!("{} shards of {topic} have no coordinator at the moment: {why}", failed.len());
            self.listed.error = Some(ApiError::new(ErrorCode::CoordinatorNotAvailable, message));
        }
        if !is_topic_unknown {
            self.open = Some(failed.clone());
        }
        self.listed.missing = failed;
        Ok(())
    }
}

/// The open shards of each coordinator, and those that no coordinator serves.
fn open_shards(
    coordinators: &CoordinatorClient,
    topic: &str,
    open: Option<&BTreeSet<i32>>,
) -> (BTreeMap<CoordinatorId, Vec<i32>>, Vec<i32>) {
    let image = coordinators.local.context.metadata.image();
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
