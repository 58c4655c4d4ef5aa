//! Calls that name many partitions, each with its own result.

use super::{Leader, Next, PARTS_AT_ONCE, Retryable, Route};
use crate::CallFuture;
use crate::local::LocalBroker;
use crate::peers::failure::PeerError;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use std::collections::BTreeMap;
use thalweg_partition::errors;
use thalweg_proto::{ApiError, v1};
use tokio::time::Instant;

/// Whether to forward a request for so many partitions. The local handler reports what is wrong with an
/// invalid one.
pub fn is_forwarded(routing: i32, partitions: usize, most: usize) -> bool {
    let any = v1::Routing::try_from(routing).is_ok_and(|routing| routing != v1::Routing::LeaderOnly);
    any && (1..=most).contains(&partitions)
}

/// One partition of a request.
pub trait PartitionRequest: Clone + Send + Sync + 'static {
    /// The result for one partition.
    type Result: Send;
    /// Topic and partition.
    fn partition(&self) -> (&str, i32);
    /// The topic's id; empty if only the name counts.
    fn topic_id(&self) -> &[u8] {
        &[]
    }
    /// A result that holds this error.
    fn failed(&self, error: &ApiError) -> Self::Result;
    /// The error of a result, if it has one.
    fn error(result: &Self::Result) -> Option<&v1::Error>;
}

/// The response of one leader, with a result for each of its partitions.
pub type LeaderResponse<R> = BoxFuture<'static, Result<Vec<R>, PeerError>>;

/// Asks each leader for its partitions, and repeats this until `until` for partitions that have moved. The
/// call must be idempotent. Returns the results in the order of the request. The error of a single partition
/// is the error of the call.
pub fn scatter<'a, W: PartitionRequest>(
    local: &'a LocalBroker,
    wanted: Vec<W>,
    until: Instant,
    ask: impl Fn(Leader, Vec<W>) -> LeaderResponse<W::Result> + Send + 'a,
) -> CallFuture<'a, Vec<W::Result>> {
    let mut call = Scatter {
        local,
        results: wanted.iter().map(|_| None).collect(),
        open: (0..wanted.len()).collect(),
        wanted,
        ask,
    };
    Box::pin(async move {
        local.retry(until, &mut call).await;
        call.into_results()
    })
}

struct Scatter<'a, W: PartitionRequest, F> {
    local: &'a LocalBroker,
    wanted: Vec<W>,
    ask: F,
    /// The last result of each partition.
    results: Vec<Option<Result<W::Result, ApiError>>>,
    /// The indexes of the partitions for the next attempt.
    open: Vec<usize>,
}

impl<W, F> Retryable for Scatter<'_, W, F>
where
    W: PartitionRequest,
    F: Fn(Leader, Vec<W>) -> LeaderResponse<W::Result> + Send,
{
    type Output = ();

    fn attempt(&mut self) -> BoxFuture<'_, Next<()>> {
        let mut calls = Vec::new();
        for (leader, asked) in self.take_open() {
            let partitions = asked.iter().map(|at| self.wanted[*at].clone()).collect();
            calls.push((self.ask)(leader, partitions).map(|response| (asked, response)));
        }
        let mut responses = stream::iter(calls).buffer_unordered(PARTS_AT_ONCE).boxed();
        Box::pin(async move {
            while let Some((asked, response)) = responses.next().await {
                record_answer::<W>(&asked, response, &mut self.results, &mut self.open);
            }
            if self.open.is_empty() { Next::Done(()) } else { Next::Retry(()) }
        })
    }
}

impl<W: PartitionRequest, F> Scatter<'_, W, F> {
    /// Groups the open partitions by their leader. Those without a leader stay open.
    fn take_open(&mut self) -> BTreeMap<Leader, Vec<usize>> {
        let mut by_leader: BTreeMap<Leader, Vec<usize>> = BTreeMap::new();
        for at in std::mem::take(&mut self.open) {
            let (topic, partition) = self.wanted[at].partition();
            match self.local.route_by_id(topic, self.wanted[at].topic_id(), partition) {
                Route::Local => by_leader.entry(Leader::Local).or_default().push(at),
                Route::Remote(leader) => by_leader.entry(Leader::Remote(leader)).or_default().push(at),
                Route::Invalid(error) => self.results[at] = Some(Err(error)),
                Route::NoLeader(error) => {
                    self.results[at] = Some(Err(error));
                    self.open.push(at);
                }
            }
        }
        by_leader
    }

    fn into_results(self) -> Result<Vec<W::Result>, ApiError> {
        let is_single = self.wanted.len() == 1;
        let results = self.wanted.iter().zip(self.results).map(|(wanted, result)| match result {
            Some(Ok(result)) => Ok(result),
            Some(Err(error)) if is_single => Err(error),
            Some(Err(error)) => Ok(wanted.failed(&error)),
            None => {
                let cause = "the leader answered for fewer partitions";
                Ok(wanted.failed(&errors::internal("a partition was left out", cause)))
            }
        });
        results.collect()
    }
}

/// Stores the answer of one leader. Adds the partitions that may be asked for again to `retriable`. That is
/// safe even if nobody knows whether the leader did anything: a read can be repeated, and so can moving the
/// start of a log to the same offset.
fn record_answer<W: PartitionRequest>(
    asked: &[usize],
    answer: Result<Vec<W::Result>, PeerError>,
    results: &mut [Option<Result<W::Result, ApiError>>],
    retriable: &mut Vec<usize>,
) {
    match answer {
        Ok(answers) => {
            for (at, result) in asked.iter().zip(answers) {
                let error = W::error(&result).map(ApiError::from_proto);
                match error.map(PeerError::of_error) {
                    Some(failure @ PeerError::NotDone(_)) => {
                        retriable.push(*at);
                        results[*at] = Some(Err(failure.into_error()));
                    }
                    _ => results[*at] = Some(Ok(result)),
                }
            }
        }
        Err(failure) => {
            if !matches!(failure, PeerError::Rejected(_)) {
                retriable.extend(asked);
            }
            let error = failure.into_error();
            asked.iter().for_each(|at| results[*at] = Some(Err(error.clone())));
        }
    }
}
