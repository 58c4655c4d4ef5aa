//! [`OffsetCommitter`]: commits while the application reads from a stream of records.

use super::commits::{CommitLane, Job, ToCommit};
use super::error::CommitError;
use super::heartbeats::Shared;
use super::hooks::OffsetAndMetadata;
use super::records::ConsumerRecord;
use super::wire::Identity;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_types::group::MemberEpoch;
use thalweg_types::{TopicId, TopicPartition};
use tokio::sync::oneshot;

/// Commits offsets of a [`Consumer`](super::Consumer) while a stream of its
/// [records](super::Consumer::records) is open. Cloning is cheap.
///
/// ```no_run
/// # async fn example(mut consumer: thalweg_client::Consumer) -> Result<(), Box<dyn std::error::Error>> {
/// use futures_util::StreamExt;
///
/// let committer = consumer.committer();
/// let mut records = std::pin::pin!(consumer.records());
/// while let Some(record) = records.next().await {
///     let record = record?;
///     println!("{:?}", record.value);
///     committer.commit(&record).await?;
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct OffsetCommitter {
    commits: CommitLane,
    identity: Arc<Identity>,
    shared: Arc<Shared>,
    assignment: Assignment,
}

// Keeps this public type unwind-safe. The locks of `parking_lot` do not implement `RefUnwindSafe`.
impl std::panic::RefUnwindSafe for OffsetCommitter {}
impl std::panic::UnwindSafe for OffsetCommitter {}

/// The partitions that the consumer has: the ids of their topics, and the member epochs in which they were
/// assigned (`None` if the application assigned them).
#[derive(Debug, Clone, Default)]
pub(super) struct Assignment(Arc<Mutex<Assigned>>);

type Assigned = BTreeMap<TopicPartition, (TopicId, Option<MemberEpoch>)>;

impl Assignment {
    pub(super) fn add(&self, at: TopicPartition, topic_id: TopicId, since: Option<MemberEpoch>) {
        self.lock().insert(at, (topic_id, since));
    }

    pub(super) fn remove(&self, at: &TopicPartition) {
        self.lock().remove(at);
    }

    fn lock(&self) -> MutexGuard<'_, Assigned> {
        self.0.lock()
    }
}

impl OffsetCommitter {
    pub(super) fn new(
        commits: CommitLane,
        identity: Arc<Identity>,
        shared: Arc<Shared>,
        assignment: Assignment,
    ) -> OffsetCommitter {
        OffsetCommitter { commits, identity, shared, assignment }
    }

    /// Commits a record and all records before it in its partition, and waits until the group has stored the
    /// offset.
    ///
    /// Do not commit a record after its partition was revoked or lost. If the consumer has got the partition
    /// again, the commit is accepted, and the records that others have read since then may be repeated.
    pub async fn commit(&self, record: &ConsumerRecord) -> Result<(), CommitError> {
        let offset = OffsetAndMetadata {
            offset: record.offset.advance(1),
            leader_epoch: record.leader_epoch,
            metadata: String::new(),
        };
        self.commit_offsets([(record.at(), offset)]).await
    }

    /// Commits these offsets and waits until the group has stored them. Each offset is that of the next
    /// record to read.
    pub async fn commit_offsets(
        &self,
        offsets: impl IntoIterator<Item = (TopicPartition, OffsetAndMetadata)>,
    ) -> Result<(), CommitError> {
        let (offsets, epoch) = {
            let assignment = self.assignment.lock();
            let (mut newest, mut is_manual) = (MemberEpoch::JOIN, false);
            let with_topic = |(at, what): (TopicPartition, OffsetAndMetadata)| {
                let known = assignment.get(&at).copied();
                match known {
                    Some((_, Some(since))) => newest = newest.max(since),
                    Some((_, None)) => is_manual = true,
                    None => {}
                }
                (at, ToCommit { topic_id: known.map(|(topic_id, _)| topic_id), what })
            };
            let offsets: BTreeMap<_, _> = offsets.into_iter().map(with_topic).collect();
            (offsets, (!is_manual).then_some(newest))
        };
        if self.identity.group.is_none() {
            return Err(CommitError::NoGroup);
        }
        if epoch.is_some() && self.shared.epoch().is_none() {
            return Err(CommitError::NotMember);
        }
        if offsets.is_empty() {
            return Ok(());
        }
        let (done, answer) = oneshot::channel();
        let done = Box::new(move |outcome| drop(done.send(outcome)));
        self.commits.submit(Job { epoch, offsets, done });
        answer.await.unwrap_or(Err(CommitError::NotMember))
    }
}
