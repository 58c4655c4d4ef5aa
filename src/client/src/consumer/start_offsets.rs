//! Finds the start offsets of newly assigned partitions: the group's committed offset, or the one that
//! `offset_reset` selects.
//!
//! An error never counts as "no committed offset". That would skip records or read all of them again.

use super::heartbeats::Shared;
use super::hooks::OffsetAndMetadata;
use super::wire::Identity;
use crate::admin::resolve;
use crate::client::{Client, MAX_CONTROL_MESSAGE};
use crate::proto;
use crate::proto::group_service_client::GroupServiceClient;
use crate::{ClientError, Isolation, OffsetReset, Start};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, Stream};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use thalweg_types::backoff::Backoff;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, TopicId, TopicName, TopicPartition};

/// The result of the search for one partition.
#[derive(Debug)]
pub(super) enum Found {
    Committed(OffsetAndMetadata),
    Reset(Offset),
    /// The partition has no committed offset, and `offset_reset` is `None`.
    NoOffset,
    Failed(ClientError),
}

/// The running searches for start offsets.
pub(super) struct StartOffsets {
    source: Arc<OffsetSearch>,
    searches: FuturesUnordered<BoxFuture<'static, Vec<(TopicPartition, u64, Step)>>>,
    last: u64,
}

enum Step {
    Done(Found),
    /// The partition has no committed offset.
    Reset(Start),
}

/// What the searches share.
struct OffsetSearch {
    client: Client,
    identity: Arc<Identity>,
    shared: Arc<Shared>,
    reset: OffsetReset,
    isolation: Isolation,
    /// The searches whose result is still wanted, by partition.
    wanted: Mutex<BTreeMap<TopicPartition, RunningSearch>>,
}

/// A running search.
struct RunningSearch {
    number: u64,
    topic: TopicId,
    /// The error of the last attempt.
    failure: Option<ClientError>,
    /// The offset for a partition without a committed one. `None`: `reset` selects it.
    otherwise: Option<Offset>,
}

impl StartOffsets {
    pub(super) fn new(
        client: Client,
        identity: Arc<Identity>,
        shared: Arc<Shared>,
        reset: OffsetReset,
        isolation: Isolation,
    ) -> StartOffsets {
        let wanted = Mutex::default();
        let source = Arc::new(OffsetSearch { client, identity, shared, reset, isolation, wanted });
        StartOffsets { source, searches: FuturesUnordered::new(), last: 0 }
    }

    /// Starts to search the start offsets of these partitions.
    pub(super) fn search(&mut self, partitions: Vec<(TopicPartition, TopicId)>) {
        self.search_again(partitions.into_iter().map(|(at, topic_id)| (at, topic_id, None)).collect());
    }

    /// Starts to search the committed offsets of these partitions. If a partition has none, it starts at the
    /// given offset.
    pub(super) fn search_again(&mut self, partitions: Vec<(TopicPartition, TopicId, Option<Offset>)>) {
        if partitions.is_empty() {
            return;
        }
        self.last += 1;
        let number = self.last;
        let wanted = partitions.iter().map(|(at, topic, otherwise)| {
            let wanted = RunningSearch { number, topic: *topic, failure: None, otherwise: *otherwise };
            (at.clone(), wanted)
        });
        self.source.lock().extend(wanted);
        let partitions = partitions.into_iter().map(|(at, topic_id, _)| (at, topic_id)).collect();
        let source = Arc::clone(&self.source);
        self.searches.push(Box::pin(async move { source.committed(partitions, number).await }));
    }

    /// Cancels the search for a partition.
    pub(super) fn forget(&mut self, at: &TopicPartition) {
        self.source.lock().remove(at);
    }

    /// A partition whose search keeps failing, and the error.
    pub(super) fn failure(&self) -> Option<(TopicPartition, ClientError)> {
        let wanted = self.source.lock();
        wanted.iter().find_map(|(at, wanted)| Some((at.clone(), wanted.failure.clone()?)))
    }

    /// Returns finished searches. Pending while there are none.
    pub(super) fn poll_found(&mut self, cx: &mut Context<'_>) -> Poll<Vec<(TopicPartition, Found)>> {
        while let Poll::Ready(Some(steps)) = Pin::new(&mut self.searches).poll_next(cx) {
            let mut found = Vec::new();
            for (at, number, step) in steps {
                if !self.source.is_wanted(&at, number) {
                    continue;
                }
                match step {
                    Step::Done(outcome) => {
                        self.source.lock().remove(&at);
                        found.push((at, outcome));
                    }
                    Step::Reset(start) => {
                        let source = Arc::clone(&self.source);
                        self.searches.push(Box::pin(async move { source.reset(at, number, start).await }));
                    }
                }
            }
            if !found.is_empty() {
                return Poll::Ready(found);
            }
        }
        Poll::Pending
    }
}

impl OffsetSearch {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<TopicPartition, RunningSearch>> {
        self.wanted.lock()
    }

    fn is_wanted(&self, at: &TopicPartition, number: u64) -> bool {
        self.wanted_topic(at, number).is_some()
    }

    /// The topic's id, if the result of this search is still wanted.
    fn wanted_topic(&self, at: &TopicPartition, number: u64) -> Option<TopicId> {
        self.lock().get(at).filter(|wanted| wanted.number == number).map(|wanted| wanted.topic)
    }

    fn otherwise(&self, at: &TopicPartition) -> Option<Offset> {
        self.lock().get(at)?.otherwise
    }

    fn failed(&self, at: &TopicPartition, number: u64, why: &ClientError) {
        if let Some(wanted) = self.lock().get_mut(at).filter(|wanted| wanted.number == number) {
            wanted.failure = Some(why.clone());
        }
    }

    fn backoff(&self) -> Backoff {
        let config = self.client.config();
        Backoff::new(config.retry_backoff, config.retry_backoff_max)
    }

    /// Fetches committed offsets. Retries until there is an answer or all searches are cancelled.
    async fn committed(
        &self,
        partitions: Vec<(TopicPartition, TopicId)>,
        number: u64,
    ) -> Vec<(TopicPartition, u64, Step)> {
        let mut backoff = self.backoff();
        loop {
            let wanted = partitions.iter().filter(|(at, _)| self.is_wanted(at, number));
            let wanted: Vec<(TopicPartition, TopicId)> = wanted.cloned().collect();
            if wanted.is_empty() {
                return Vec::new();
            }
            let outcome = self.fetch(&wanted).await;
            let asked: Vec<TopicPartition> = wanted.into_iter().map(|(at, _)| at).collect();
            match outcome {
                Ok(mut known) => {
                    let step = |at: &TopicPartition| match known.remove(at) {
                        Some(offset) => Step::Done(Found::Committed(offset)),
                        None => match (self.otherwise(at), self.reset) {
                            (Some(offset), _) => Step::Done(Found::Reset(offset)),
                            (None, OffsetReset::Earliest) => Step::Reset(Start::Earliest),
                            (None, OffsetReset::Latest) => Step::Reset(Start::Latest),
                            (None, OffsetReset::None) => Step::Done(Found::NoOffset),
                        },
                    };
                    let steps: Vec<Step> = asked.iter().map(step).collect();
                    return asked.into_iter().zip(steps).map(|(at, step)| (at, number, step)).collect();
                }
                Err(error) if is_temporary(&error) => {
                    let group = self.identity.group_text();
                    tracing::info!(group, %error, "committed offsets could not be fetched yet");
                    asked.iter().for_each(|at| self.failed(at, number, &error));
                    tokio::time::sleep(backoff.next_pause(rand::random())).await;
                }
                Err(error) => {
                    let failed = |at| (at, number, Step::Done(Found::Failed(error.clone())));
                    return asked.into_iter().map(failed).collect();
                }
            }
        }
    }

    async fn fetch(
        &self,
        partitions: &[(TopicPartition, TopicId)],
    ) -> Result<BTreeMap<TopicPartition, OffsetAndMetadata>, ClientError> {
        // Without a group there are no committed offsets.
        let Some(group) = &self.identity.group else { return Ok(BTreeMap::new()) };
        let member = self.shared.epoch();
        let id = member.map(|_| self.identity.member.as_str().to_owned());
        let request = proto::FetchOffsetsRequest {
            group_id: group.as_str().to_owned(),
            member_id: id.unwrap_or_default(),
            member_epoch: member.map_or(0, |epoch| epoch.0),
            topics: by_topic(partitions.iter().map(|(at, id)| (at, Some(*id)))),
            require_stable: Some(true),
        };
        fetch_committed(&self.client, request).await
    }

    async fn reset(&self, at: TopicPartition, number: u64, start: Start) -> Vec<(TopicPartition, u64, Step)> {
        let mut backoff = self.backoff();
        while let Some(id) = self.wanted_topic(&at, number) {
            let topic = at.topic.as_str();
            let known = Some(id).filter(|id| *id != TopicId::default());
            match resolve(&self.client, topic, known, at.partition, start, self.isolation).await {
                Ok(offset) => return vec![(at, number, Step::Done(Found::Reset(offset)))],
                // The reader notices this too. It reads the new topic from its beginning, or waits until the
                // group takes the partition away.
                Err(error)
                    if error.code() == Some(ErrorCode::UnknownTopic)
                        && self.client.refresh(topic).await.is_ok_and(|now| now.id != id) =>
                {
                    return vec![(at, number, Step::Done(Found::Reset(Offset::ZERO)))];
                }
                Err(error) if is_temporary(&error) => {
                    self.failed(&at, number, &error);
                    tokio::time::sleep(backoff.next_pause(rand::random())).await;
                }
                Err(error) => return vec![(at, number, Step::Done(Found::Failed(error)))],
            }
        }
        Vec::new()
    }
}

/// Whether to retry. This includes errors about the member, because the member then joins the group again.
fn is_temporary(error: &ClientError) -> bool {
    let member = matches!(error.code(), Some(ErrorCode::UnknownMember | ErrorCode::FencedMemberEpoch));
    member || error.retriable()
}

/// Groups partitions by topic for the protocol. Topic ids are included where they are known, so that offsets
/// of a deleted topic of the same name do not count.
pub(crate) fn by_topic<'a>(
    partitions: impl IntoIterator<Item = (&'a TopicPartition, Option<TopicId>)>,
) -> Vec<proto::TopicPartitions> {
    let mut topics: BTreeMap<(&TopicName, Option<TopicId>), Vec<i32>> = BTreeMap::new();
    for (at, id) in partitions {
        topics.entry((&at.topic, id)).or_default().push(at.partition.get());
    }
    let topics = topics.into_iter().map(|((topic, id), partitions)| proto::TopicPartitions {
        topic: topic.as_str().to_owned(),
        topic_id: id.map(|id| Bytes::copy_from_slice(&id.0)).unwrap_or_default(),
        partitions,
    });
    topics.collect()
}

/// Fetches a group's committed offsets.
pub(crate) async fn fetch_committed(
    client: &Client,
    request: proto::FetchOffsetsRequest,
) -> Result<BTreeMap<TopicPartition, OffsetAndMetadata>, ClientError> {
    let answer = client
        .call(|channel| {
            let request = request.clone();
            async move {
                let service = GroupServiceClient::new(channel);
                service.max_decoding_message_size(MAX_CONTROL_MESSAGE).fetch_offsets(request).await
            }
        })
        .await?;
    let mut known = BTreeMap::new();
    for found in answer.offsets {
        let topic = TopicName::new(&found.topic)
            .map_err(|_| ClientError::Protocol("a committed offset has an illegal topic name"))?;
        if found.offset < 0 {
            return Err(ClientError::Protocol("a committed offset is negative"));
        }
        let offset = OffsetAndMetadata {
            offset: Offset(found.offset),
            leader_epoch: found.leader_epoch.map_or(LeaderEpoch::NONE, LeaderEpoch),
            metadata: found.metadata,
        };
        known.insert(TopicPartition::new(topic, thalweg_types::PartitionId(found.partition)), offset);
    }
    Ok(known)
}
