//! Watches the topics whose partitions are all read, to read new partitions too.

use super::PartitionReader;
use super::assignments::SearchMode;
use super::changes::TopicChange;
use crate::Start;
use crate::client::{Client, MAX_CONTROL_MESSAGE};
use crate::error::ClientError;
use crate::metadata::{AnswerVersion, MAX_METADATA_LAG, TopicMetadata};
use crate::net::Purpose;
use crate::proto::cluster_service_client::ClusterServiceClient;
use crate::proto::{MetadataResponse, WatchMetadataRequest, WatchMetadataResponse};
use futures_util::stream::{BoxStream, StreamExt, unfold};
use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use thalweg_types::backoff::Backoff;
use thalweg_types::{Offset, PartitionId, TopicName};
use tokio::time::{Instant, timeout};
use tonic::{Status, Streaming};

/// The interval between two checks of the topics when no broker reports changes.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// A stream of topics: each at the start, and again whenever it may have changed. Never ends.
pub(super) type TopicWatch = BoxStream<'static, Arc<TopicMetadata>>;

/// Watches these topics.
pub(super) fn watch_topics<'a>(client: Client, topics: impl Iterator<Item = &'a TopicName>) -> TopicWatch {
    let config = client.config();
    let watching = WatchState {
        backoff: Backoff::new(config.retry_backoff, config.retry_backoff_max),
        topics: topics.map(|topic| topic.as_str().to_owned()).collect(),
        stream: None,
        seen: VecDeque::new(),
        version: None,
        client,
    };
    unfold(watching, |mut watching| async move { Some((watching.next().await, watching)) }).boxed()
}

struct WatchState {
    client: Client,
    topics: Vec<String>,
    /// The stream of a broker's updates, and when to change to another broker. The broker may have stopped
    /// hearing of changes.
    stream: Option<(Streaming<WatchMetadataResponse>, Instant)>,
    seen: VecDeque<Arc<TopicMetadata>>,
    /// The last applied metadata version, and when it arrived.
    version: Option<(u64, Instant)>,
    backoff: Backoff,
}

impl WatchState {
    async fn next(&mut self) -> Arc<TopicMetadata> {
        loop {
            if let Some(topic) = self.seen.pop_front() {
                return topic;
            }
            match &mut self.stream {
                Some((stream, until)) => match tokio::time::timeout_at(*until, stream.message()).await {
                    Ok(Ok(Some(answer))) if !self.is_behind(answer.metadata.as_ref()) => {
                        self.backoff.reset();
                        self.apply(answer.metadata.unwrap_or_default());
                    }
                    // The broker lags behind, so ask another one.
                    Ok(Ok(Some(_))) => {
                        self.stream = None;
                        self.client.rotate_endpoints();
                        tokio::time::sleep(self.backoff.next_pause(rand::random())).await;
                    }
                    Ok(Ok(None) | Err(_)) => {
                        self.stream = None;
                        tokio::time::sleep(self.backoff.next_pause(rand::random())).await;
                    }
                    // Ask another broker each time, because the last one may be cut off.
                    Err(_) => {
                        self.stream = None;
                        self.client.rotate_endpoints();
                    }
                },
                None => match self.open().await {
                    Ok(stream) => {
                        let age = self.client.config().metadata_max_age.max(CHECK_INTERVAL);
                        self.stream = Some((stream, Instant::now() + age));
                    }
                    Err(error) => {
                        tracing::debug!(%error, "no broker sends updates of the topics");
                        self.check().await;
                    }
                },
            }
        }
    }

    async fn open(&self) -> Result<Streaming<WatchMetadataResponse>, ClientError> {
        let endpoints = self.client.endpoints();
        let endpoint = endpoints.first().ok_or(ClientError::Protocol("no broker is known"))?;
        let channel = self.client.channels().get(Purpose::Control, endpoint)?;
        let mut service = ClusterServiceClient::new(channel).max_decoding_message_size(MAX_CONTROL_MESSAGE);
        let request = WatchMetadataRequest { topics: self.topics.clone() };
        match timeout(self.client.config().request_timeout, service.watch_metadata(request)).await {
            Ok(stream) => Ok(stream?.into_inner()),
            Err(_) => Err(Status::deadline_exceeded("the broker did not answer").into()),
        }
    }

    /// Fetches all topics once, then waits for the interval.
    async fn check(&mut self) {
        self.client.rotate_endpoints();
        for topic in &self.topics {
            match self.client.refresh(topic).await {
                Ok(topic) => self.seen.push_back(topic),
                Err(error) => tracing::debug!(topic, %error, "cannot check whether a topic has changed"),
            }
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }

    /// Whether the answer comes from a broker that lags behind. If older versions persist, they are accepted,
    /// because the controllers were restored from a backup.
    fn is_behind(&self, answer: Option<&MetadataResponse>) -> bool {
        let (version, maybe_outdated) =
            answer.map_or((0, false), |answer| (answer.version, answer.maybe_outdated));
        self.version
            .is_some_and(|(newer, at)| version < newer && (maybe_outdated || at.elapsed() < MAX_METADATA_LAG))
    }

    fn apply(&mut self, answer: MetadataResponse) {
        self.version = Some((answer.version, Instant::now()));
        let version = AnswerVersion::from(&answer);
        if !answer.brokers.is_empty() {
            self.client.cache().set_brokers(&answer.brokers, version);
        }
        for found in answer.topics.iter().filter_map(|result| result.topic.as_ref()) {
            match TopicMetadata::from_proto(found) {
                Ok(topic) => {
                    let name = topic.name.clone();
                    let learned = self.client.cache().learn_topic(name.as_str(), Some(topic), version);
                    self.seen.extend(learned.topic);
                }
                Err(wrong) => tracing::warn!(topic = found.name, wrong, "a broker described a topic"),
            }
        }
    }
}

impl PartitionReader {
    /// Applies changes of topics whose partitions are all read. Returns whether there was a change.
    pub(super) fn poll_topic_watch(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(Poll::Ready(Some(topic))) = self.topic_watch.as_mut().map(|watch| watch.poll_next_unpin(cx))
        else {
            return false;
        };
        let (name, now) = (&topic.name, topic.known());
        let Some(before) = self.whole_topics.get_mut(name) else { return true };
        let before = std::mem::replace(before, now);
        let new = now.new_since(Some(before));
        if new.is_empty() {
            return true;
        }
        if before.id == now.id {
            self.changes.note(TopicChange::PartitionsAdded { topic: name.clone(), partitions: new.clone() });
        }
        // Partitions that the deleted topic had too are still assigned. Their leaders end the old fetch, and
        // the search then continues in the new topic.
        for partition in new.map(PartitionId) {
            let key = (name.clone(), partition);
            if self.assignments.position(&key).is_none() {
                self.assignments.assign(key.clone(), Offset::ZERO);
                self.assignments.search(&key, SearchMode::Reset(Start::Earliest));
            }
        }
        for key in
            self.assignments.of(name).into_iter().filter(|(_, partition)| partition.get() >= now.partitions)
        {
            self.release(key.clone());
            self.assignments.remove(&key);
        }
        self.search_at(Instant::now());
        true
    }
}
