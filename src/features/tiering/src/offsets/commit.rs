//! Sends planned offsets to the coordinators.

use super::TopicOffsets;
use crate::{AT_ONCE, Tiering};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use std::collections::BTreeMap;
use std::time::Duration;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::retry::{Next, Retryable, retry};
use thalweg_core::metadata::TopicImage;
use thalweg_core::{ErrorCode, Retriable};
use thalweg_proto::{ApiError, v1};
use thalweg_tier::topics::SavedOffset;
use tokio::time::Instant;

/// The time limit of one commit. It is long enough for a change of coordinator.
const COMMIT_TIME: Duration = Duration::from_secs(15);
/// The most offsets in one commit. With their texts, they have at most about 2 MiB.
const OFFSETS_PER_COMMIT: usize = 500;

/// How offsets are committed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// The coordinator takes the offsets for which a group waits.
    Awaited,
    /// As by an operator. This fails for a group with members.
    Plain,
    /// Like `Plain`, but only for groups without any offset in the topic.
    IfUnread,
}

/// Whether a retry cannot help, for example because a queue has the group's id.
pub(super) fn is_final(error: &ApiError) -> bool {
    error.retriable() == Retriable::No
}

/// Commits the offsets of all groups in a topic, and returns the groups that have failed.
pub(super) async fn commit_groups(
    tiering: &Tiering,
    topic: &TopicImage,
    offsets: &TopicOffsets,
    mode: Mode,
) -> BTreeMap<String, ApiError> {
    let commit = |group: String| async move {
        let result = commit_group(tiering, topic, &group, &offsets.groups[&group].offsets, mode).await;
        result.err().map(|error| (group, error))
    };
    let groups = Vec::from_iter(offsets.groups.keys().cloned());
    let failures: Vec<_> = stream::iter(groups).map(commit).buffer_unordered(AT_ONCE).collect().await;
    failures.into_iter().flatten().collect()
}

async fn commit_group(
    tiering: &Tiering,
    topic: &TopicImage,
    group: &str,
    offsets: &[SavedOffset],
    mode: Mode,
) -> Result<(), ApiError> {
    if mode == Mode::IfUnread && has_offsets(tiering, topic, group).await? {
        return Ok(());
    }
    for part in offsets.chunks(OFFSETS_PER_COMMIT) {
        let until = Instant::now() + COMMIT_TIME;
        let mut commit =
            Commit { tiering, mode, broker: Caller::of_broker(until), request: request(topic, group, part) };
        retry(&tiering.local.engine, until, &mut commit).await?;
    }
    Ok(())
}

async fn has_offsets(tiering: &Tiering, topic: &TopicImage, group: &str) -> Result<bool, ApiError> {
    let request = v1::FetchOffsetsRequest {
        group_id: group.to_owned(),
        topics: vec![v1::TopicPartitions { topic: topic.name.to_string(), ..Default::default() }],
        require_stable: Some(true),
        ..Default::default()
    };
    let broker = Caller::of_broker(Instant::now() + COMMIT_TIME);
    let (response, _) = tiering.groups.fetch_offsets(&broker, request).await?;
    Ok(!response.offsets.is_empty())
}

fn request(topic: &TopicImage, group: &str, offsets: &[SavedOffset]) -> v1::CommitOffsetsRequest {
    let offsets = offsets.iter().map(|saved| v1::OffsetToCommit {
        topic: topic.name.to_string(),
        topic_id: topic.id.0.to_vec().into(),
        partition: saved.partition,
        offset: saved.offset,
        metadata: saved.metadata.clone(),
        leader_epoch: None,
    });
    v1::CommitOffsetsRequest { group_id: group.to_owned(), offsets: offsets.collect(), ..Default::default() }
}

/// A commit that is repeated until the group's coordinator knows the topic.
struct Commit<'a> {
    tiering: &'a Tiering,
    mode: Mode,
    broker: Caller,
    request: v1::CommitOffsetsRequest,
}

impl Commit<'_> {
    async fn send(&self) -> Result<(), ApiError> {
        let groups = &self.tiering.groups;
        let response = if self.mode == Mode::Awaited {
            groups.restore_offsets(&self.broker, self.request.clone()).await?
        } else {
            groups.commit_offsets(&self.broker, self.request.clone()).await?.0
        };
        let error = response.results.into_iter().find_map(|result| result.error);
        error.map_or(Ok(()), |error| Err(ApiError::from_proto(&error)))
    }
}

impl Retryable for Commit<'_> {
    type Output = Result<(), ApiError>;

    fn attempt(&mut self) -> BoxFuture<'_, Next<Self::Output>> {
        Box::pin(async move {
            match self.send().await {
                Err(error) if error.code == ErrorCode::UnknownTopic => Next::Retry(Err(error)),
                result => Next::Done(result),
            }
        })
    }
}
