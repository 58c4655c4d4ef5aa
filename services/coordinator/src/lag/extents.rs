//! The start and end offsets of partitions, as reported by their leaders.

use super::snapshot::{Extent, LagSnapshot};
use crate::config::CoordinatorIntervals;
use crate::leaders::{ChannelUse, Leader, Leaders};
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::v1;
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
use thalweg_types::{Offset, TopicPartition};
use tokio::time::Instant;
use tonic::Request;

/// How long the positions of a partition stay in the cache.
const CACHE_TIME: Duration = Duration::from_secs(1);
/// Timeout for a leader's response. A group is described without the partitions whose leader does not respond.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of leaders that are asked at the same time.
const MAX_LEADERS_AT_ONCE: usize = 8;
/// Maximum number of partitions in one request; a limit of the API.
const MAX_PARTITIONS: usize = 10_000;

/// Start and end offsets of partitions, and the last measured lag of all groups.
pub struct Lag {
    leaders: Arc<Leaders>,
    interval: Duration,
    extents: Mutex<BTreeMap<TopicPartition, (Instant, Extent)>>,
    snapshot: Mutex<Arc<LagSnapshot>>,
}

impl Lag {
    /// `leaders` are asked for the positions of their partitions.
    pub fn new(leaders: Arc<Leaders>, intervals: &CoordinatorIntervals) -> Lag {
        Lag { leaders, interval: intervals.lag, extents: Mutex::default(), snapshot: Mutex::default() }
    }

    /// The time between two measurements.
    pub fn interval(&self) -> Duration {
        self.interval
    }

    /// Replaces the last measured lag.
    pub fn set_snapshot(&self, snapshot: LagSnapshot) {
        *self.snapshot.lock() = Arc::new(snapshot);
    }

    /// The last measured lag of all groups.
    pub fn snapshot(&self) -> Arc<LagSnapshot> {
        Arc::clone(&self.snapshot.lock())
    }

    /// All partitions of the topics to which these partitions belong, in order.
    pub fn whole_topics<'a>(&self, some: impl Iterator<Item = &'a TopicPartition>) -> Vec<TopicPartition> {
        let topics = BTreeSet::from_iter(some.map(|at| &at.topic));
        topics.into_iter().flat_map(|topic| self.leaders.partitions_of(topic)).collect()
    }

    /// Start and end offsets of partitions, no older than `since`. Omits partitions whose leader does not
    /// response.
    pub async fn extents(
        &self,
        wanted: Vec<TopicPartition>,
        since: Instant,
    ) -> BTreeMap<TopicPartition, Extent> {
        let mut found = BTreeMap::new();
        let mut asked: BTreeMap<Arc<str>, (Leader, Vec<TopicPartition>)> = BTreeMap::new();
        {
            let known = self.extents.lock();
            for at in wanted {
                match known.get(&at) {
                    Some((when, extent)) if *when >= since => {
                        found.insert(at, *extent);
                    }
                    _ => {
                        if let Ok(leader) = self.leaders.leader_of(&at) {
                            let of = asked.entry(Arc::clone(&leader.endpoint));
                            of.or_insert_with(|| (leader, Vec::new())).1.push(at);
                        }
                    }
                }
            }
        }
        let now = Instant::now();
        let questions: Vec<_> = asked
            .into_values()
            .flat_map(|(leader, all)| {
                let pieces: Vec<_> = all.chunks(MAX_PARTITIONS).map(<[_]>::to_vec).collect();
                pieces.into_iter().map(move |piece| (leader.clone(), piece))
            })
            .collect();
        let told = stream::iter(questions.into_iter().map(|(leader, piece)| self.ask(leader, piece)));
        let told: Vec<_> = told.buffer_unordered(MAX_LEADERS_AT_ONCE).collect().await;
        if !told.is_empty() {
            let mut known = self.extents.lock();
            known.retain(|_, (when, _)| when.elapsed() < CACHE_TIME);
            for (at, extent) in told.into_iter().flatten() {
                known.insert(at.clone(), (now, extent));
                found.insert(at, extent);
            }
        }
        found
    }

    async fn ask(&self, leader: Leader, wanted: Vec<TopicPartition>) -> Vec<(TopicPartition, Extent)> {
        let Ok(channel) = self.leaders.channel(&leader, ChannelUse::ShortCalls) else { return Vec::new() };
        let partitions = wanted.iter().map(|at| v1::ListOffsetsPartition {
            topic: at.topic.as_str().to_owned(),
            partition: at.partition.get(),
            spec: v1::OffsetSpec::Latest as i32,
            ..Default::default()
        });
        let mut request = Request::new(v1::ListOffsetsRequest {
            partitions: partitions.collect(),
            routing: v1::Routing::LeaderOnly as i32,
            ..Default::default()
        });
        request.set_timeout(LEADER_TIMEOUT);
        let mut client = ConsumerServiceClient::new(channel);
        let response = match tokio::time::timeout(LEADER_TIMEOUT, client.list_offsets(request)).await {
            Ok(Ok(response)) => response.into_inner(),
            Ok(Err(status)) => {
                tracing::debug!(broker = %leader.id, status = status.message(), "could not get the log ends");
                return Vec::new();
            }
            Err(_) => return Vec::new(),
        };
        // The results are in the order of the request.
        let told = wanted.into_iter().zip(response.results);
        told.filter(|(_, result)| result.error.is_none() && result.offset >= 0)
            .filter_map(|(at, result)| {
                let start = Offset(result.log_start_offset?);
                Some((at, Extent { start, end: Offset(result.offset) }))
            })
            .collect()
    }
}

impl fmt::Debug for Lag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lag").finish_non_exhaustive()
    }
}
