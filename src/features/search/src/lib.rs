//! Search: finds the records that match a filter, within limits of time and bytes.
//!
//! Each leader searches its own partitions, so only the matches cross the network.
//!
//! ```text
//!   client ─► leaders (splits the call) ─► range (reads chunks from Logs) ─► batches (applies the filter)
//! ```
#![forbid(unsafe_code)]

mod batches;
mod leaders;
mod options;
mod range;
mod turns;

pub use batches::Matches;

use options::Options;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::caller::{Access, CallOrigin, Caller};
use thalweg_cluster_logs::{BrokerContext, CallFuture, LocalBroker, Logs};
use thalweg_proto::v1;
use thalweg_runtime::byte_budget::Charge;
use thalweg_schema_rules::{RecordReader, Rights};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::batch::BatchError;
use tokio::sync::Semaphore;
use tonic_prost::prost::Message;
use turns::Turns;

/// The maximum number of searches that run on a broker at the same time. The others wait.
const MAX_CONCURRENT_SEARCHES: usize = 2;
/// How long a search waits for partitions that have no leader.
const LEADER_WAIT: Duration = Duration::from_millis(500);
/// The time that a leader has for its response after the search's own time limit.
const RESPONSE_MARGIN: Duration = Duration::from_secs(10);

/// A search of batches that decodes their records with the schemas that the caller may read.
pub type DecodingSearch =
    Box<dyn Fn(&mut RecordReader<'_>, &dyn Rights) -> Result<Matches, BatchError> + Send + Sync>;

/// The schema registry, as far as a search needs it.
pub trait SchemaDecoder: Send + Sync {
    /// Whether the cluster has a registry. Without one, a search decodes nothing.
    fn has_registry(&self) -> bool;

    /// Runs `search` with the caller's permissions, on a thread that may block. It may run again if it has
    /// missed a schema.
    fn run<'a>(
        &'a self,
        caller: &'a Caller,
        search: DecodingSearch,
    ) -> CallFuture<'a, Result<Matches, BatchError>>;
}

/// The searches of one broker. Clones share the limit on concurrent searches.
#[derive(Clone)]
pub struct Searches {
    context: BrokerContext,
    local: Arc<LocalBroker>,
    logs: Arc<dyn Logs>,
    schemas: Arc<dyn SchemaDecoder>,
    permits: Arc<Semaphore>,
    turns: Arc<Turns>,
}

impl Searches {
    /// Creates the searches of a broker. `local` finds and calls the leaders, and `logs` reads the records.
    pub fn new(local: Arc<LocalBroker>, logs: Arc<dyn Logs>, schemas: Arc<dyn SchemaDecoder>) -> Searches {
        let context = logs.context().clone();
        let permits = Arc::new(Semaphore::new(MAX_CONCURRENT_SEARCHES));
        Searches { context, local, logs, schemas, permits, turns: Arc::default() }
    }

    /// Serves Search. Keep the charge as long as the response.
    pub fn search<'a>(
        &'a self,
        caller: &'a Caller,
        mut request: v1::SearchRequest,
    ) -> CallFuture<'a, (v1::SearchResponse, Charge)> {
        Box::pin(async move {
            let ranges = std::mem::take(&mut request.ranges);
            options::check_ranges(&ranges)?;
            let wants_json = request.decode;
            let _turn = match caller.access.principal() {
                Some(principal) => Some(self.turns.wait(principal).await?),
                None => None,
            };
            let mut options = Options::of(&self.context, caller, request)?;
            options.request.decode =
                (wants_json || options.filter.names_field()) && self.schemas.has_registry();
            let options = Arc::new(options);
            // If the caller cancels the search, the searched bytes are unknown, so the whole budget counts.
            let mut cost = QuotaCost { access: &caller.access, bytes: options.budget.searched_bytes };
            let mut response = match caller.source {
                CallOrigin::Client => self.at_leaders(&options, ranges).await,
                CallOrigin::Server { .. } => {
                    range::search_all(self, &options, ranges, options.budget).await?
                }
            };
            if !wants_json {
                for found in response.results.iter_mut().flat_map(|result| &mut result.records) {
                    found.decoded = None;
                }
            }
            // The matches count against the quota when they are sent.
            let response_bytes = response.encoded_len();
            cost.bytes = (response.searched_bytes as usize).saturating_sub(response_bytes);
            drop(cost);
            // The caller may have lost the permission meanwhile.
            caller.access.check(Operation::Read, Resource::topic(&options.request.topic))?;
            Ok((response, self.context.answers.charge(response_bytes)))
        })
    }
}

/// Bytes that count against the caller's read quota when this is dropped.
struct QuotaCost<'a> {
    access: &'a Access,
    bytes: usize,
}

impl Drop for QuotaCost<'_> {
    fn drop(&mut self) {
        self.access.charge_read_quota(self.bytes);
    }
}
