//! Finds the leaders of partitions, and detects topics that were deleted and created again.

use super::assignments::{FoundPosition, Key, SearchMode};
use super::changes::TopicChange;
use super::link::Link;
use super::{PartitionReader, Reset};
use crate::admin::resolve;
use crate::client::{Client, unknown_partition};
use crate::metadata::Leader;
use crate::{ClientError, Isolation, Start, proto};
use std::collections::HashSet;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use thalweg_proto::ApiError;
use thalweg_types::{ErrorCode, TopicId, TopicPartition};
use tokio::time::Instant;

/// A running search.
pub(super) type Search = Pin<Box<dyn Future<Output = Vec<(Key, Result<Found, ClientError>)>> + Send>>;

/// The result of the search for one partition.
pub(super) struct Found {
    leader: Leader,
    place: FoundPosition,
}

/// What to search for one partition.
struct SearchTarget {
    mode: SearchMode,
    /// The topic that the partition was read from before.
    topic: Option<TopicId>,
    /// Whether reading continues if the topic was deleted and created again. If not, a consumer group decides
    /// that.
    follows: bool,
    isolation: Isolation,
}

impl PartitionReader {
    /// Searches leaders for the partitions that have none. Returns whether anything changed.
    pub(super) fn poll_search(&mut self, cx: &mut Context<'_>) -> bool {
        if self.search.is_none() {
            let wanted = self.assignments.wanted();
            if wanted.is_empty() || self.search_not_before.as_mut().poll(cx).is_pending() {
                return false;
            }
            let (client, isolation, follows) =
                (self.client.clone(), self.config.isolation, !self.group_managed);
            let wanted: Vec<(Key, SearchTarget)> = wanted
                .into_iter()
                .map(|(key, mode)| {
                    let topic = self.assignments.topic(&key);
                    (key, SearchTarget { mode, topic, follows, isolation })
                })
                .collect();
            self.search = Some(Box::pin(async move {
                let mut found = Vec::with_capacity(wanted.len());
                // Fetch each topic's metadata only once, even if several of its partitions have lost their
                // leader.
                let mut refreshed = HashSet::new();
                for (key, wanted) in wanted {
                    let stale = wanted.mode == SearchMode::Refresh && !refreshed.contains(&key.0);
                    let outcome = find(&client, &key, &wanted, stale).await;
                    if stale && outcome.is_ok() {
                        refreshed.insert(key.0.clone());
                    }
                    found.push((key, outcome));
                }
                found
            }));
        }
        let Some(search) = self.search.as_mut() else { return false };
        let Poll::Ready(found) = search.as_mut().poll(cx) else { return false };
        self.search = None;
        for (key, outcome) in found {
            match outcome {
                Ok(found) => self.attach(&key, found),
                Err(error) if error.retriable() => self.retry(&key, error),
                Err(error) => {
                    self.assignments.park(&key);
                    self.errors.push_back(error.into());
                }
            }
        }
        true
    }

    /// Starts to read a partition from its leader.
    fn attach(&mut self, key: &Key, found: Found) {
        let Found { leader, place } = found;
        let follower = self.follower(key);
        let (accepts_follower, endpoint) = (follower.is_some(), follower.unwrap_or(leader.endpoint));
        let Some((offset, tag)) = self.assignments.attach(key, &endpoint, &place) else { return };
        if place.reset == Some(offset) {
            let new_topic = place.topic.filter(|_| place.is_recreated());
            if new_topic.is_some() {
                self.changes.note(TopicChange::CreatedAnew { topic: key.0.clone() });
            }
            self.resets.push_back(Reset { at: TopicPartition::new(key.0.clone(), key.1), offset, new_topic });
        }
        let link = self
            .links
            .entry(Arc::clone(&endpoint))
            .or_insert_with(|| Link::open(&self.client, &endpoint, &self.config));
        self.assignments.set_at_follower(key, accepts_follower);
        let partition = proto::FetchStreamPartition {
            topic: key.0.as_str().to_owned(),
            partition: key.1.get(),
            offset: offset.get(),
            tag,
            last_leader_epoch: self.assignments.epoch(key),
            topic_id: place.topic.map(|id| id.0.to_vec().into()).unwrap_or_default(),
            accepts_follower,
        };
        link.assign(partition, self.rack.as_deref().unwrap_or_default());
    }

    /// The endpoint of the follower from which to read a partition. `None`: read from the leader.
    fn follower(&self, key: &Key) -> Option<Arc<str>> {
        let rack = self.rack.as_deref().filter(|_| self.assignments.may_use_follower(key))?;
        self.client.cache().follower_in(rack, key.0.as_str(), key.1)
    }

    /// Moves partitions that are not read from their leader or nearest follower there. Returns whether there was a check.
    pub(super) fn poll_leader_watch(&mut self, cx: &mut Context<'_>) -> bool {
        let PartitionReader { leader_watch, assignments, client, .. } = self;
        let Poll::Ready(found) = leader_watch.poll(cx, client, || assignments.read()) else { return false };
        for (key, leader) in found {
            let endpoint = self.follower(&key).unwrap_or(leader.endpoint);
            if self.assignments.is_read_elsewhere(&key, &endpoint) {
                tracing::info!(topic = %key.0, partition = %key.1, %endpoint, "reading from another broker");
                self.release(key);
                self.search_at(Instant::now());
            }
        }
        true
    }

    pub(super) fn pause_search(&mut self) {
        let pause = self.backoff.next_pause(rand::random());
        self.search_at(Instant::now() + pause);
    }

    pub(super) fn search_at(&mut self, at: Instant) {
        self.search_not_before.as_mut().reset(at);
    }
}

/// Finds a partition's leader, and a new position if the old one is not valid any more.
async fn find(client: &Client, key: &Key, wanted: &SearchTarget, stale: bool) -> Result<Found, ClientError> {
    let (topic, partition) = (key.0.as_str(), key.1);
    let metadata = if stale { client.refresh(topic).await? } else { client.metadata(topic).await? };
    // If the broker has sent no topic id, the topic's name decides.
    let now = metadata.known_id();
    let mut place =
        FoundPosition { previous_topic: wanted.topic.filter(|_| now.is_some()), topic: now, reset: None };
    let start = match wanted.mode {
        _ if place.is_recreated() => Some(Start::Earliest),
        SearchMode::Reset(start) => Some(start),
        SearchMode::Cached | SearchMode::Refresh => None,
    };
    if place.is_recreated() && !wanted.follows {
        let message = format!("the topic {topic} was deleted and created again");
        return Err(ApiError::new(ErrorCode::UnknownTopic, message).into());
    }
    if place.is_recreated() && metadata.partition(partition).is_none() {
        return Err(unknown_partition(&metadata, partition).into());
    }
    if let Some(start) = start {
        place.reset = Some(resolve(client, topic, now, partition, start, wanted.isolation).await?);
    }
    Ok(Found { leader: client.leader(topic, partition).await?, place })
}
