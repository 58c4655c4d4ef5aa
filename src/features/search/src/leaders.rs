//! Splits a search among the leaders of its partitions, and merges their results.

use crate::options::{Budget, MAX_RESPONSE_BYTES, Options};
use crate::range::{failed, search_all, unsearched};
use crate::{LEADER_WAIT, RESPONSE_MARGIN, Searches, batches};
use futures_util::FutureExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use thalweg_cluster_logs::peers::failure::PeerError;
use thalweg_cluster_logs::retry::{Leader, PartitionRequest, scatter};
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
use thalweg_proto::{ApiError, v1};
use thalweg_schema_rules::MAX_JSON_BYTES;
use thalweg_types::BrokerId;
use tokio::time::Instant;

/// A range, with the search that it belongs to.
#[derive(Clone)]
struct RangeRequest {
    options: Arc<Options>,
    range: v1::SearchRange,
}

impl Searches {
    /// Searches each range at its leader. Each leader gets a share of the budget.
    pub(crate) async fn at_leaders(
        &self,
        options: &Arc<Options>,
        ranges: Vec<v1::SearchRange>,
    ) -> v1::SearchResponse {
        let searched_bytes = Arc::new(AtomicU64::new(0));
        let range_count = ranges.len();
        let ask = |leader: Leader, wanted: Vec<RangeRequest>| {
            let searches = self.clone();
            let options = Arc::clone(options);
            let searched_bytes = Arc::clone(&searched_bytes);
            async move {
                let budget = options.budget.share(wanted.len(), range_count);
                let ranges = wanted.into_iter().map(|request| request.range).collect();
                let response = searches.at_leader(leader, &options, ranges, budget).await?;
                searched_bytes.fetch_add(response.searched_bytes, Ordering::Relaxed);
                Ok(response.results)
            }
            .boxed()
        };
        let wanted: Vec<_> =
            ranges.iter().map(|range| RangeRequest { options: Arc::clone(options), range: *range }).collect();
        let mut results = match scatter(&self.local, wanted, Instant::now() + LEADER_WAIT, ask).await {
            Ok(results) => results,
            // A single range fails in its result, as one of several does.
            Err(error) => vec![failed(ranges[0], &error)],
        };
        limit_size(&mut results, &ranges, options.budget.response_bytes);
        v1::SearchResponse { results, searched_bytes: searched_bytes.load(Ordering::Relaxed) }
    }

    /// Has a leader search its ranges. This broker does it if it is the leader, or if the leader cannot.
    async fn at_leader(
        &self,
        leader: Leader,
        options: &Arc<Options>,
        ranges: Vec<v1::SearchRange>,
        budget: Budget,
    ) -> Result<v1::SearchResponse, PeerError> {
        if let Leader::Remote(broker) = leader
            && Self::may_forward(options)
        {
            let request = options.request_for(ranges.clone(), budget);
            return self.forward(broker, request, budget.until + RESPONSE_MARGIN).await;
        }
        search_all(self, options, ranges, budget).await.map_err(PeerError::of_error)
    }

    /// Whether another broker can run the search. It does not know which schemas the caller may read.
    fn may_forward(options: &Options) -> bool {
        if !options.request.decode {
            return true;
        }
        options.caller.access.reader().is_none_or(|reader| reader.is_super_user)
    }

    /// Sends a search to another broker.
    async fn forward(
        &self,
        broker: BrokerId,
        request: v1::SearchRequest,
        until: Instant,
    ) -> Result<v1::SearchResponse, PeerError> {
        // The last record can exceed the size limit, with its key and its value as JSON.
        let max_record_bytes = self.context.config.limits.max_inflated_bytes + 2 * MAX_JSON_BYTES;
        let max_bytes = MAX_RESPONSE_BYTES + max_record_bytes;
        let call = |channel, request| async move {
            ConsumerServiceClient::new(channel).max_decoding_message_size(max_bytes).search(request).await
        };
        self.local.peers.long_poll(broker, until, request, call).await
    }
}

/// Discards the results that do not fit into the response, so that the caller asks for them again. This is
/// needed because each leader returns its first record whatever its size.
fn limit_size(results: &mut [v1::SearchResult], ranges: &[v1::SearchRange], max_bytes: usize) {
    let mut total = 0;
    for (result, range) in results.iter_mut().zip(ranges) {
        let size: usize = result.records.iter().map(batches::weight).sum();
        if total > 0 && size > 0 && total + size > max_bytes {
            *result = unsearched(*range);
        } else {
            total += size;
        }
    }
}

impl PartitionRequest for RangeRequest {
    type Result = v1::SearchResult;

    fn partition(&self) -> (&str, i32) {
        (&self.options.request.topic, self.range.partition)
    }

    fn topic_id(&self) -> &[u8] {
        &self.options.topic_id.0
    }

    fn failed(&self, error: &ApiError) -> v1::SearchResult {
        failed(self.range, error)
    }

    fn error(result: &v1::SearchResult) -> Option<&v1::Error> {
        result.error.as_ref()
    }
}
