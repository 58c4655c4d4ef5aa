//! Search: finds the records that match a filter, within limits of time and bytes.
//!
//! Each leader searches its own partitions, so only the matches cross the network. It reads them with Fetch.

mod batches;
mod options;
mod range;

use crate::access::{Caller, Source, Use};
use crate::byte_budget::Charge;
use crate::forward::Forwarder;
use crate::forward::scatter::{self, PartitionRequest};
use crate::peers::failure::Failure;
use futures_util::FutureExt;
use options::{Budget, Options};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use thalweg_core::BrokerId;
use thalweg_core::access::{Operation, Resource};
use thalweg_core::metadata::features::VALIDATION_LEVEL;
use thalweg_partition::errors::{another_topic, unknown_topic};
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
use thalweg_proto::{ApiError, v1};
use thalweg_schema::MAX_JSON_BYTES;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tonic::{Code, Response};
use tonic_prost::prost::Message;

/// How many searches of a broker work at the same time. The others wait for their turn.
const AT_ONCE: usize = 2;
/// How long a search waits for partitions that have no leader.
const LEADER_WAIT: Duration = Duration::from_millis(500);
/// The time that a leader has for its answer after the search's own limit.
const ANSWER_MARGIN: Duration = Duration::from_secs(10);

/// The searches of one broker.
#[derive(Clone)]
pub struct Searches {
    forwarder: Arc<Forwarder>,
    turns: Arc<Semaphore>,
}

/// A range, with the request that it belongs to.
#[derive(Clone)]
struct Wanted(Arc<Options>, v1::SearchRange);

impl Searches {
    /// Searches that read through this forwarder.
    pub fn new(forwarder: Arc<Forwarder>) -> Searches {
        Searches { forwarder, turns: Arc::new(Semaphore::new(AT_ONCE)) }
    }

    /// Serves one call. Keep the charge as long as the answer.
    pub async fn search(
        &self,
        caller: &Caller,
        request: v1::SearchRequest,
    ) -> Result<(v1::SearchResponse, Charge), ApiError> {
        let (mut options, ranges) = Options::of(request, caller)?;
        let (topic, topic_id) = (&options.request.topic, &options.request.topic_id);
        let known = self.forwarder.engine.known_topic(topic).ok_or_else(|| unknown_topic(topic))?;
        if !topic_id.is_empty() && **topic_id != known.id.0 {
            return Err(another_topic(topic));
        }
        options.request.topic_id = known.id.0.to_vec().into();
        options.request.decode &= self.forwarder.writes.schemas.exists();
        let options = Arc::new(options);
        let answer = match caller.source {
            Source::Client => self.at_leaders(&options, ranges).await?,
            Source::Server { .. } => range::search_all(self, &options, ranges, options.budget).await?,
        };
        // The matches count when they are sent.
        let unsent = (answer.searched_bytes as usize).saturating_sub(answer.encoded_len());
        caller.access.throttle().map(|quota| quota.charge(Use::BytesOut, unsent));
        // The caller may have lost the right meanwhile.
        caller.access.check(Operation::Read, Resource::topic(&options.request.topic))?;
        let charge = self.forwarder.answers.charge(answer.encoded_len());
        Ok((answer, charge))
    }

    async fn at_leaders(
        &self,
        options: &Arc<Options>,
        ranges: Vec<v1::SearchRange>,
    ) -> Result<v1::SearchResponse, ApiError> {
        let (searched, all) = (Arc::new(AtomicU64::new(0)), ranges.len());
        let ask = |_, leader, wanted: Vec<Wanted>| {
            let (searches, options, searched) = (self.clone(), Arc::clone(options), Arc::clone(&searched));
            async move {
                let budget = options.budget.share(wanted.len(), all);
                let ranges = wanted.into_iter().map(|Wanted(_, range)| range).collect();
                let answer = searches.at_leader(leader, &options, ranges, budget).await?;
                searched.fetch_add(answer.searched_bytes, Ordering::Relaxed);
                Ok(answer.results)
            }
            .boxed()
        };
        let wanted = ranges.iter().map(|range| Wanted(Arc::clone(options), *range)).collect();
        let mut results =
            match scatter::scatter(&self.forwarder, wanted, Instant::now() + LEADER_WAIT, ask).await {
                Ok(results) => results,
                // A single range fails in its result, as one of several does.
                Err(error) => vec![Wanted(Arc::clone(options), ranges[0]).failed(&error)],
            };
        // Each leader returns its first record whatever its size. The caller asks again for what does not fit.
        let mut bytes = 0;
        for (result, range) in results.iter_mut().zip(ranges) {
            let size = result.records.iter().map(batches::weight).sum::<usize>();
            if bytes > 0 && size > 0 && bytes + size > options.budget.answer_bytes {
                *result = untouched(range);
            } else {
                bytes += size;
            }
        }
        Ok(v1::SearchResponse { results, searched_bytes: searched.load(Ordering::Relaxed) })
    }

    /// Has a leader search its ranges. This broker does it if it is the leader, or if the leader cannot.
    async fn at_leader(
        &self,
        leader: Option<BrokerId>,
        options: &Arc<Options>,
        ranges: Vec<v1::SearchRange>,
        budget: Budget,
    ) -> Result<v1::SearchResponse, Failure> {
        // The leader does not know which schemas the caller may read.
        let may_decode = || {
            options.caller.access.reader().is_none_or(|reader| reader.is_super_user)
                && self.forwarder.engine.metadata.image().feature_level() >= VALIDATION_LEVEL
        };
        if let Some(leader) = leader.filter(|_| !options.request.decode || may_decode()) {
            let most = options::MAX_ANSWER_BYTES
                + 2 * MAX_JSON_BYTES
                + self.forwarder.config.limits.max_inflated_bytes;
            let call = |channel, request| async move {
                match ConsumerServiceClient::new(channel)
                    .max_decoding_message_size(most)
                    .search(request)
                    .await
                {
                    Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(None)),
                    answer => answer.map(|answer| answer.map(Some)),
                }
            };
            let (request, until) =
                (options.request_for(ranges.clone(), budget), budget.until + ANSWER_MARGIN);
            if let Some(answer) = self.forwarder.peers.long_poll(leader, until, request, call).await? {
                return Ok(answer);
            }
        }
        range::search_all(self, options, ranges, budget).await.map_err(Failure::of_error)
    }
}

/// The result for a range that was not begun.
fn untouched(range: v1::SearchRange) -> v1::SearchResult {
    v1::SearchResult { rest: Some(range), ..Default::default() }
}

impl PartitionRequest for Wanted {
    type Result = v1::SearchResult;

    fn partition(&self) -> (&str, i32) {
        (&self.0.request.topic, self.1.partition)
    }

    fn topic_id(&self) -> &[u8] {
        &self.0.request.topic_id
    }

    fn failed(&self, error: &ApiError) -> v1::SearchResult {
        v1::SearchResult { error: Some(error.to_proto()), ..untouched(self.1) }
    }

    fn error(result: &v1::SearchResult) -> Option<&v1::Error> {
        result.error.as_ref()
    }
}
