//! Retention, which keeps the jobs that a queue has not finished (ADR 58).
//!
//! Logs delete nothing by themselves. In each round, a broker finds its replicas with expired segments, asks the
//! coordinators which queues read their topics and which records they need, and deletes the rest. It keeps no answer
//! for a later round, because a reset or a redrive can make a queue need older records again.
//!
//! Followers do this too, so that one with a full disk or without a leader still frees space.

use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::LocalBroker;
use thalweg_cluster_logs::caller::{COORDINATOR_WAIT, Caller};
use thalweg_coordination::{Coordinators, unexpected_reply};
use thalweg_core::group::{GroupId, OFFSETS_TOPIC};
use thalweg_core::metadata::TopicImage;
use thalweg_core::planted::{Bug, planted};
use thalweg_core::queue::retention::Hold;
use thalweg_core::{ErrorCode, Offset, TopicId};
use thalweg_partition::problems::ProblemKind;
use thalweg_partition::replicas::Partition;
use thalweg_partition::retention::{Expired, delete_expired, find_expired};
use thalweg_proto::internal::v1::ListShardGroupsRequest;
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::{ApiError, v1};
use tokio::task::JoinError;
use tokio::time::{Instant, sleep};

/// How many topics a round works on at the same time.
const TOPICS_AT_ONCE: usize = 64;
/// The pause between two rounds is at least this long for each replica on the broker.
const PAUSE_FOR_REPLICA: Duration = Duration::from_millis(2);

/// Applies `retention.ms` and `retention.bytes` to the replicas on this broker.
pub struct HeldRetention {
    local: Arc<LocalBroker>,
    coordinators: Arc<dyn Coordinators>,
}

/// The queues that a list has found, or why the coordinators have not answered.
type Listed = Result<BTreeSet<GroupId>, ApiError>;

/// What a queue needs of one topic.
struct QueueNeeds {
    /// `None` stands for all queues that could not be listed.
    queue: Option<GroupId>,
    /// The first needed offset of each partition. Empty if the queue does not read the topic. `None` if its
    /// coordinator has not answered.
    offsets: Option<BTreeMap<i32, i64>>,
}

impl QueueNeeds {
    /// The first offset to keep in a partition. If the queue has not named one, it may need all records.
    fn offset(&self, partition: &Partition) -> Offset {
        let index = partition.topic_partition().partition.get();
        match self.offsets.as_ref().and_then(|offsets| offsets.get(&index)) {
            Some(offset) => Offset(*offset),
            None if planted(Bug::RetentionSkipsSilentQueue) => Offset(i64::MAX),
            None => Offset::ZERO,
        }
    }
}

/// What a round has decided about one topic.
#[derive(Default)]
struct Decision<'a> {
    /// The replicas that delete segments, each with the end of the last one.
    deletions: Vec<(&'a Expired, Offset)>,
    /// The subjects of the problems that it has reported.
    reported: Vec<String>,
}

impl HeldRetention {
    /// Starts no task.
    pub fn new(local: Arc<LocalBroker>, coordinators: Arc<dyn Coordinators>) -> HeldRetention {
        HeldRetention { local, coordinators }
    }

    /// Runs a round after each `interval`, or less often on a broker with thousands of replicas, until the broker
    /// stops.
    pub async fn watch(self: Arc<Self>, interval: Duration) {
        let engine = &self.local.engine;
        let rounds = async {
            // Retention needs the cluster's time.
            engine.clock.first_comparison().await;
            loop {
                let replicas = u32::try_from(engine.replicas.len()).unwrap_or(u32::MAX);
                sleep(interval.max(PAUSE_FOR_REPLICA * replicas)).await;
                if let Err(error) = self.round().await {
                    tracing::error!(%error, "retention failed");
                }
            }
        };
        tokio::select! {
            () = rounds => {}
            () = engine.shutdown.triggered() => {}
        }
    }

    async fn round(&self) -> Result<(), JoinError> {
        let engine = &self.local.engine;
        let image = engine.metadata.snapshot();
        let mut by_topic: BTreeMap<TopicId, Vec<Expired>> = BTreeMap::new();
        for expired in find_expired(engine).await? {
            by_topic.entry(expired.partition.topic_id()).or_default().push(expired);
        }
        let mut topics = Vec::new();
        for (id, partitions) in by_topic {
            // The queues of a restored topic get their offsets before the restore ends.
            if let Some(topic) = image.topic_by_id(id).filter(|topic| !topic.is_restoring()) {
                topics.push((topic, partitions));
            }
        }

        let all_queues = if topics.is_empty() { Ok(BTreeSet::new()) } else { self.list_queues("").await };
        let mut reported = BTreeSet::from_iter(self.report_silence(&all_queues));
        for chunk in topics.chunks(TOPICS_AT_ONCE) {
            let mut decisions = Vec::new();
            for (topic, partitions) in chunk {
                decisions.push(self.decide(topic, partitions, &all_queues));
            }
            let mut deletions = Vec::new();
            for ((topic, _), decision) in chunk.iter().zip(join_all(decisions).await) {
                reported.extend(decision.reported);
                for (expired, end) in decision.deletions {
                    if self.is_unchanged(topic, expired) {
                        deletions.push((Arc::clone(&expired.partition), end));
                    }
                }
            }
            delete_expired(&self.local.tier, deletions).await?;
        }
        engine.problems.clear_except(ProblemKind::HeldRetention, |subject| reported.contains(subject));
        Ok(())
    }

    /// Decides which of a topic's expired segments are deleted.
    async fn decide<'a>(
        &self,
        topic: &TopicImage,
        partitions: &'a [Expired],
        all_queues: &Listed,
    ) -> Decision<'a> {
        let needs = self.needs(topic, all_queues).await;
        let mut decision = Decision::default();
        decision.reported.extend(self.report_absent_queue(topic, &needs));

        let max_bytes = topic.config.retention_queues_max_bytes;
        for expired in partitions {
            let partition = &expired.partition;
            let slowest = needs.iter().min_by_key(|needs| needs.offset(partition));
            let needed = slowest.map_or(Offset(i64::MAX), |slowest| slowest.offset(partition));
            let hold = Hold::decide(&expired.segments, needed, max_bytes);
            decision.deletions.extend(hold.delete_before.map(|end| (expired, end)));
            if let Some(slowest) = slowest
                && partition.leading().is_some()
            {
                decision.reported.extend(self.report_size(partition, slowest, hold.bytes, max_bytes));
            }
        }
        decision
    }

    /// Asks the queues that read a topic, and those that its setting `retention.queues` announces.
    async fn needs(&self, topic: &TopicImage, all_queues: &Listed) -> Vec<QueueNeeds> {
        let readers = match all_queues {
            Ok(all) if !all.is_empty() => self.list_queues(topic.name.as_str()).await,
            none_or_unknown => none_or_unknown.clone(),
        };
        let Ok(mut queues) = readers else { return vec![QueueNeeds { queue: None, offsets: None }] };
        queues.extend(topic.config.retention_queues.iter().cloned());
        join_all(Vec::from_iter(queues.into_iter().map(|queue| self.ask(queue, topic)))).await
    }

    /// The queues that read a topic. An empty name stands for any topic.
    async fn list_queues(&self, topic: &str) -> Listed {
        let mut queues = BTreeSet::new();
        if !self.may_have_queues().await? {
            return Ok(queues);
        }
        let kinds = vec![v1::GroupKind::Queue.into()];
        let request = v1::ListGroupsRequest { topic: topic.to_owned(), kinds, ..Default::default() };
        let call = |shards: Vec<i32>| {
            Call::ListGroups(ListShardGroupsRequest { shards, request: Some(request.clone()) })
        };
        let listed = self.coordinators.list(&caller(), OFFSETS_TOPIC, false, &call).await?;
        for reply in listed.replies {
            let Reply::ListGroups(answer) = reply else { return Err(unexpected_reply()) };
            for queue in answer.groups.iter().filter(|group| group.kind() == v1::GroupKind::Queue) {
                queues.insert(GroupId::of_any_protocol(&queue.group_id).map_err(|_| unexpected_reply())?);
            }
        }
        Ok(queues)
    }

    /// Whether the cluster has ever had a coordinator.
    async fn may_have_queues(&self) -> Result<bool, ApiError> {
        let image = self.local.engine.metadata.snapshot();
        // After a loss of the controllers, a topic can be restored before the state of its queues.
        if image.was_recovered() {
            return self.local.has_internal_topic(OFFSETS_TOPIC).await;
        }
        Ok(image.topic(OFFSETS_TOPIC).is_some())
    }

    async fn ask(&self, queue: GroupId, topic: &TopicImage) -> QueueNeeds {
        let step = Step::NeededOffsets(topic.id.0.to_vec().into());
        let offsets = match self.coordinators.queue_step(&caller(), &queue, step).await {
            Ok((reply, _)) => Some(reply.needed_offsets),
            Err(error) if matches!(error.code, ErrorCode::UnknownGroup | ErrorCode::WrongGroupKind) => {
                Some(BTreeMap::new())
            }
            Err(error) => {
                tracing::debug!(%queue, topic = %topic.name, %error, "retention waits for a coordinator");
                None
            }
        };
        QueueNeeds { queue: Some(queue), offsets }
    }

    /// Whether the topic's settings and the partition's leader are still those of the round's start.
    fn is_unchanged(&self, topic: &TopicImage, expired: &Expired) -> bool {
        let image = self.local.engine.metadata.image();
        let current = image.topic(topic.name.as_str());
        current.is_some_and(|current| current.id == topic.id && current.config == topic.config)
            && expired.partition.role().leader_epoch == expired.leader_epoch
    }

    /// Reports that the queues could not be listed. Returns the subject.
    fn report_silence(&self, all_queues: &Listed) -> Option<String> {
        let error = all_queues.as_ref().err()?;
        let subject = "retention".to_owned();
        let message = format!("expired records are kept, because queues may need them: {}", error.message);
        let remedy = format!(
            "start a coordinator, and check that all partitions of {OFFSETS_TOPIC} have a leader; \
             or lower a topic's retention.queues.max.bytes, which can delete unfinished jobs"
        );
        self.local.engine.problems.set(ProblemKind::HeldRetention, &subject, message, remedy);
        Some(subject)
    }

    /// Reports an announced queue that does not read the topic, for example because of a typo. Returns the subject.
    fn report_absent_queue(&self, topic: &TopicImage, needs: &[QueueNeeds]) -> Option<String> {
        let without_partitions =
            needs.iter().filter(|needs| needs.offsets.as_ref().is_some_and(BTreeMap::is_empty));
        let absent = without_partitions
            .filter_map(|needs| needs.queue.as_ref())
            .find(|queue| topic.config.retention_queues.contains(queue))?;
        let subject = format!("topic {}", topic.name);
        let message =
            format!("expired records are kept for the queue {absent}, which does not read the topic");
        let remedy = "start a worker, or remove the queue from the topic's setting retention.queues";
        self.local.engine.problems.set(ProblemKind::HeldRetention, &subject, message, remedy);
        Some(subject)
    }

    /// Reports a partition that keeps more than half of its limit. Returns the subject.
    fn report_size(
        &self,
        partition: &Partition,
        slowest: &QueueNeeds,
        bytes: u64,
        limit: u64,
    ) -> Option<String> {
        let amount = if bytes >= limit {
            "have reached retention.queues.max.bytes, so retention deletes unfinished jobs"
        } else if bytes > limit / 2 {
            "use more than half of retention.queues.max.bytes"
        } else {
            return None;
        };
        let (holder, remedy) = match &slowest.queue {
            Some(queue) => (
                format!("the queue {queue}"),
                "add workers, retry or discard the queue's dead jobs, delete the queue if it is unused, or raise the limit",
            ),
            None => ("queues without a coordinator".to_owned(), "start a coordinator, or raise the limit"),
        };
        let subject = partition.topic_partition().to_string();
        let message = format!("the expired records that are kept for {holder} {amount}");
        self.local.engine.problems.set(ProblemKind::HeldRetention, &subject, message, remedy);
        Some(subject)
    }
}

fn caller() -> Caller {
    Caller::of_broker(Instant::now() + COORDINATOR_WAIT)
}
