//! The task that commits offsets, one call after the other. So the retry of an earlier commit never
//! overwrites a later commit.

use super::error::CommitError;
use super::hooks::{ConsumerInterceptor, OffsetAndMetadata};
use super::wire::Identity;
use crate::client::{Client, MAX_CONTROL_MESSAGE};
use crate::proto;
use crate::proto::group_service_client::GroupServiceClient;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_types::group::MemberEpoch;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, TopicId, TopicPartition};
use tokio::sync::mpsc;

/// The largest number of commits that wait.
pub(super) const MAX_WAITING: usize = 1024;
/// The largest number of partitions in one call.
pub(super) const MAX_PARTITIONS: usize = 10_000;

/// Called with the result of a commit.
pub(super) type Callback = Box<dyn FnOnce(Result<(), CommitError>) + Send>;

/// Offsets to commit, by partition.
pub(super) type Offsets = BTreeMap<TopicPartition, ToCommit>;

/// An offset to commit.
#[derive(Debug, Clone)]
pub(crate) struct ToCommit {
    /// The id of the partition's topic. In a member's commit, `None` means that the member does not have the
    /// partition, as far as the application knows.
    pub(crate) topic_id: Option<TopicId>,
    pub(crate) what: OffsetAndMetadata,
}

/// A commit that waits.
pub(super) struct Job {
    /// The newest member epoch that the application had seen when it committed, 0 if none. The group refuses
    /// the commit of a partition that the member has lost since then, even if the member has got the
    /// partition again. `None` if the application assigned the partitions: the group accepts such commits
    /// while it has no members.
    pub(super) epoch: Option<MemberEpoch>,
    pub(super) offsets: Offsets,
    pub(super) done: Callback,
}

/// Offsets that the group has stored.
#[derive(Debug, Clone)]
pub(crate) struct Durable {
    pub(super) epoch: Option<MemberEpoch>,
    pub(super) offsets: Vec<(TopicPartition, Offset)>,
}

/// Accepts commits for the commit task.
#[derive(Clone)]
pub(super) struct CommitLane {
    jobs: mpsc::Sender<Job>,
    durable: mpsc::UnboundedSender<Durable>,
}

struct Committer {
    client: Client,
    identity: Arc<Identity>,
    limit: Duration,
    interceptors: Vec<Arc<dyn ConsumerInterceptor>>,
    jobs: mpsc::Receiver<Job>,
    durable: mpsc::UnboundedSender<Durable>,
    /// The number of calls so far. With this number, the coordinator ignores a call that arrives after a
    /// later one.
    sent: u64,
}

impl CommitLane {
    /// Starts the commit task. It ends when all handles are dropped and all waiting commits are done.
    pub(super) fn open(
        client: Client,
        identity: Arc<Identity>,
        limit: Duration,
        interceptors: Vec<Arc<dyn ConsumerInterceptor>>,
    ) -> (CommitLane, mpsc::UnboundedReceiver<Durable>) {
        let (jobs, waiting) = mpsc::channel(MAX_WAITING);
        let (durable, outcomes) = mpsc::unbounded_channel();
        let lane = CommitLane { jobs, durable: durable.clone() };
        let committer = Committer { client, identity, limit, interceptors, jobs: waiting, durable, sent: 0 };
        tokio::spawn(committer.run());
        (lane, outcomes)
    }

    /// Tells the consumer about offsets that were committed in another way.
    pub(super) fn durable(&self) -> mpsc::UnboundedSender<Durable> {
        self.durable.clone()
    }

    /// Queues a commit. Its callback is always called.
    pub(super) fn submit(&self, job: Job) {
        if let Err(error) = self.jobs.try_send(job) {
            let (mpsc::error::TrySendError::Full(job) | mpsc::error::TrySendError::Closed(job)) = error;
            (job.done)(Err(CommitError::TooMany(MAX_WAITING)));
        }
    }
}

impl Committer {
    async fn run(mut self) {
        let mut next = None;
        loop {
            let first = match next.take() {
                Some(job) => job,
                None => match self.jobs.recv().await {
                    Some(job) => job,
                    None => return,
                },
            };
            // All waiting commits become one commit, with the newest offset of each partition.
            let Job { epoch, mut offsets, done } = first;
            let mut dones = vec![(offsets.keys().cloned().collect::<Vec<_>>(), done)];
            while let Ok(job) = self.jobs.try_recv() {
                if job.epoch != epoch || offsets.len() + job.offsets.len() > MAX_PARTITIONS {
                    next = Some(job);
                    break;
                }
                dones.push((job.offsets.keys().cloned().collect(), job.done));
                offsets.extend(job.offsets);
            }
            let outcome = self.commit(epoch, &offsets).await;
            for (partitions, done) in dones {
                done(match &outcome {
                    Err(error) => Err(error.clone()),
                    Ok(failures) => {
                        let own = failures.iter().filter(|(at, _)| partitions.contains(at));
                        let own: Vec<_> = own.cloned().collect();
                        if own.is_empty() { Ok(()) } else { Err(CommitError::Partitions(own)) }
                    }
                });
            }
        }
    }

    /// Commits the offsets. Returns the partitions that were refused individually.
    async fn commit(
        &mut self,
        epoch: Option<MemberEpoch>,
        offsets: &Offsets,
    ) -> Result<Vec<(TopicPartition, ApiError)>, CommitError> {
        let mut failures = not_had(epoch, offsets);
        let all: Vec<_> = offsets.iter().filter(|(_, offset)| is_had(epoch, offset)).collect();
        for part in all.chunks(MAX_PARTITIONS) {
            let results = self.call(epoch, part).await?;
            if results.len() != part.len() {
                return Err(crate::ClientError::Protocol("a commit has another number of results").into());
            }
            let mut durable = Vec::new();
            for ((at, offset), result) in part.iter().zip(results) {
                match result.error {
                    Some(error) => failures.push(((*at).clone(), ApiError::from_proto(&error))),
                    None => durable.push(((*at).clone(), offset.what.clone())),
                }
            }
            for interceptor in &self.interceptors {
                interceptor.on_commit(&durable);
            }
            let offsets = durable.into_iter().map(|(at, what)| (at, what.offset)).collect();
            // This fails if the consumer is dropped. Then nobody needs the result.
            let _ = self.durable.send(Durable { epoch, offsets });
        }
        Ok(failures)
    }

    async fn call(
        &mut self,
        epoch: Option<MemberEpoch>,
        part: &[(&TopicPartition, &ToCommit)],
    ) -> Result<Vec<proto::CommitResult>, CommitError> {
        self.sent += 1;
        let request = proto::CommitOffsetsRequest {
            commit_life: Some(self.identity.life),
            commit_number: Some(self.sent),
            ..commit_request(&self.identity, epoch, part)
        };
        let answer = self
            .client
            .call_within(self.limit, |channel| {
                let request = request.clone();
                async move {
                    let service = GroupServiceClient::new(channel);
                    service.max_decoding_message_size(MAX_CONTROL_MESSAGE).commit_offsets(request).await
                }
            })
            .await?;
        Ok(answer.results)
    }
}

/// Whether the member has the partition, as far as the application knows.
fn is_had(epoch: Option<MemberEpoch>, offset: &ToCommit) -> bool {
    epoch.is_none() || offset.topic_id.is_some()
}

/// The errors for partitions that the member does not have. They may be on their way to the member. Then the
/// epoch would be valid, although the application's offsets are not.
pub(super) fn not_had(epoch: Option<MemberEpoch>, offsets: &Offsets) -> Vec<(TopicPartition, ApiError)> {
    let others = offsets.iter().filter(|(_, offset)| !is_had(epoch, offset));
    let error = |at: &TopicPartition| {
        let message = format!("the member does not have partition {at}; another may have gone on");
        (at.clone(), ApiError::new(ErrorCode::StaleMemberEpoch, message))
    };
    others.map(|(at, _)| error(at)).collect()
}

/// The request to commit these offsets. Without an epoch, the caller is not a member.
pub(super) fn commit_request(
    identity: &Identity,
    epoch: Option<MemberEpoch>,
    offsets: &[(&TopicPartition, &ToCommit)],
) -> proto::CommitOffsetsRequest {
    let member = epoch.map(|epoch| (identity.member.as_str(), epoch.0, identity.instance_text()));
    let (member_id, member_epoch, instance_id) = member.unwrap_or_default();
    proto::CommitOffsetsRequest {
        group_id: identity.group_text().to_owned(),
        member_id: member_id.to_owned(),
        member_epoch,
        instance_id,
        offsets: offsets.iter().map(|(at, offset)| to_proto(at, offset)).collect(),
        ..Default::default()
    }
}

/// Converts an offset to its protobuf message.
pub(crate) fn to_proto(at: &TopicPartition, offset: &ToCommit) -> proto::OffsetToCommit {
    let epoch = offset.what.leader_epoch;
    proto::OffsetToCommit {
        topic: at.topic.as_str().to_owned(),
        partition: at.partition.get(),
        offset: offset.what.offset.get(),
        leader_epoch: (epoch != LeaderEpoch::NONE).then_some(epoch.get()),
        metadata: offset.what.metadata.clone(),
        topic_id: offset.topic_id.map(|id| Bytes::copy_from_slice(&id.0)).unwrap_or_default(),
    }
}
