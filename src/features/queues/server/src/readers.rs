//! Asks the coordinators which records the queues and the consumer groups of a topic still need.

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use thalweg_cluster_logs::LocalBroker;
use thalweg_cluster_logs::caller::{COORDINATOR_WAIT, Caller};
use thalweg_cluster_logs::local::partitions::Partition;
use thalweg_coordinator_client::{Coordinators, Repeat, Subject, unexpected_reply};
use thalweg_metadata::TopicImage;
use thalweg_proto::internal::v1::ListShardGroupsRequest;
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::v1::GroupKind;
use thalweg_proto::{ApiError, v1};
use thalweg_types::group::GroupId;
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::{ErrorCode, Offset};
use tokio::time::Instant;

/// How many topics a round works on at the same time.
pub const TOPICS_AT_ONCE: usize = 64;
/// How many consumer groups of one topic are asked at the same time.
const GROUPS_AT_ONCE: usize = 16;

/// The queues or groups that a list has found, or why the coordinators have not answered.
pub type Listed = Result<BTreeSet<GroupId>, ApiError>;

/// What a queue or a consumer group needs of one topic.
pub struct Needs {
    kind: GroupKind,
    /// `None` stands for all readers that could not be listed.
    pub reader: Option<GroupId>,
    /// The first needed offset of each partition. Empty if the reader does not read the topic. `None` if its
    /// coordinator has not answered.
    pub offsets: Option<BTreeMap<i32, i64>>,
}

impl Needs {
    /// The first offset that the reader may need in a partition.
    fn offset(&self, partition: &Partition) -> Offset {
        let index = partition.topic_partition().partition.get();
        match self.offsets.as_ref().and_then(|offsets| offsets.get(&index)) {
            Some(offset) => Offset(*offset),
            // A group without an offset has read no value that a tombstone would have to delete.
            None if self.kind == GroupKind::Consumer && self.offsets.is_some() => Offset(i64::MAX),
            None if planted(Bug::RetentionSkipsSilentQueue) => Offset(i64::MAX),
            None => Offset::ZERO,
        }
    }
}

/// The reader that is furthest behind in a partition.
pub struct Slowest<'a> {
    /// The first offset that it may need. `i64::MAX` if there is no reader.
    pub offset: Offset,
    /// `None` if there is no reader, or if the readers could not be listed.
    pub reader: Option<&'a GroupId>,
}

impl<'a> Slowest<'a> {
    pub fn of(needs: &'a [Needs], partition: &Partition) -> Slowest<'a> {
        match needs.iter().min_by_key(|needs| needs.offset(partition)) {
            Some(needs) => Slowest { offset: needs.offset(partition), reader: needs.reader.as_ref() },
            None => Slowest { offset: Offset(i64::MAX), reader: None },
        }
    }
}

/// The queues and the consumer groups of the cluster.
pub struct Readers {
    pub local: Arc<LocalBroker>,
    pub coordinators: Arc<dyn Coordinators>,
}

impl Readers {
    /// All readers of a kind. If there are none, no topic needs a call of its own.
    pub async fn all(&self, kind: GroupKind) -> Listed {
        self.list(kind, "").await
    }

    /// Asks the queues that read a topic, and those that its setting `retention.queues` announces.
    pub async fn needs_of_queues(&self, topic: &TopicImage, all_queues: &Listed) -> Vec<Needs> {
        let kind = GroupKind::Queue;
        let Ok(mut queues) = self.of_topic(kind, topic, all_queues).await else {
            return vec![Needs { kind, reader: None, offsets: None }];
        };
        queues.extend(topic.config.retention_queues.iter().cloned());
        join_all(Vec::from_iter(queues.into_iter().map(|queue| self.ask_queue(queue, topic)))).await
    }

    /// Asks the consumer groups that read a topic for their committed offsets.
    pub async fn needs_of_groups(&self, topic: &TopicImage, all_groups: &Listed) -> Vec<Needs> {
        let kind = GroupKind::Consumer;
        let Ok(groups) = self.of_topic(kind, topic, all_groups).await else {
            return vec![Needs { kind, reader: None, offsets: None }];
        };
        // The calls share one deadline.
        let caller = caller();
        let calls = Vec::from_iter(groups.into_iter().map(|group| self.ask_group(&caller, group, topic)));
        stream::iter(calls).buffered(GROUPS_AT_ONCE).collect().await
    }

    async fn of_topic(&self, kind: GroupKind, topic: &TopicImage, all: &Listed) -> Listed {
        match all {
            Ok(all) if !all.is_empty() => self.list(kind, topic.name.as_str()).await,
            none_or_unknown => none_or_unknown.clone(),
        }
    }

    /// The readers of a topic. An empty name stands for any topic.
    async fn list(&self, kind: GroupKind, topic: &str) -> Listed {
        if !self.may_have_readers().await? {
            return Ok(BTreeSet::new());
        }
        list(&*self.coordinators, kind, topic).await
    }

    /// Whether the cluster has ever had a coordinator.
    async fn may_have_readers(&self) -> Result<bool, ApiError> {
        let image = self.local.context.metadata.snapshot();
        // After a loss of the controllers, a topic can be restored before the state of its readers.
        if image.was_recovered() {
            return self.local.has_internal_topic(OFFSETS_TOPIC).await;
        }
        Ok(image.topic(OFFSETS_TOPIC).is_some())
    }

    async fn ask_queue(&self, queue: GroupId, topic: &TopicImage) -> Needs {
        let step = Step::NeededOffsets(topic.id.0.to_vec().into());
        let offsets = match self.coordinators.queue_step(&caller(), &queue, step).await {
            Ok((reply, _)) => Some(reply.needed_offsets),
            Err(error) if matches!(error.code, ErrorCode::UnknownGroup | ErrorCode::WrongGroupKind) => {
                Some(BTreeMap::new())
            }
            Err(error) => {
                tracing::debug!(%queue, topic = %topic.name, %error, "records are kept until a coordinator answers");
                None
            }
        };
        Needs { kind: GroupKind::Queue, reader: Some(queue), offsets }
    }

    async fn ask_group(&self, caller: &Caller, group: GroupId, topic: &TopicImage) -> Needs {
        let offsets = match self.committed_offsets(caller, &group, topic).await {
            Ok(offsets) => Some(offsets),
            Err(error) => {
                tracing::debug!(%group, topic = %topic.name, %error, "tombstones are kept until a coordinator answers");
                None
            }
        };
        Needs { kind: GroupKind::Consumer, reader: Some(group), offsets }
    }

    async fn committed_offsets(
        &self,
        caller: &Caller,
        group: &GroupId,
        topic: &TopicImage,
    ) -> Result<BTreeMap<i32, i64>, ApiError> {
        let call = Call::FetchOffsets(v1::FetchOffsetsRequest {
            group_id: group.to_string(),
            topics: vec![v1::TopicPartitions { topic: topic.name.to_string(), ..Default::default() }],
            ..Default::default()
        });
        let (reply, _charge) =
            self.coordinators.ask(caller, Subject::Group(group), call, Repeat::Safe).await?;
        let Reply::FetchOffsets(answer) = reply else { return Err(unexpected_reply()) };
        // Kafka's clients can commit -1, which means that the group has no offset.
        let committed = answer.offsets.iter().filter(|committed| committed.offset >= 0);
        Ok(committed.map(|committed| (committed.partition, committed.offset)).collect())
    }
}

/// Asks all coordinators for the readers of a topic. An empty name stands for any topic.
pub async fn list(coordinators: &dyn Coordinators, kind: GroupKind, topic: &str) -> Listed {
    let request =
        v1::ListGroupsRequest { topic: topic.to_owned(), kinds: vec![kind.into()], ..Default::default() };
    let call = |shards: Vec<i32>| {
        Call::ListGroups(ListShardGroupsRequest { shards, request: Some(request.clone()) })
    };
    let mut readers = BTreeSet::new();
    for reply in coordinators.list(&caller(), OFFSETS_TOPIC, false, &call).await?.replies {
        let Reply::ListGroups(answer) = reply else { return Err(unexpected_reply()) };
        for group in &answer.groups {
            readers.insert(GroupId::of_any_protocol(&group.group_id).map_err(|_| unexpected_reply())?);
        }
    }
    Ok(readers)
}

fn caller() -> Caller {
    Caller::of_broker(Instant::now() + COORDINATOR_WAIT)
}
