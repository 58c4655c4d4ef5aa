//! Retention of topics with `retention.queues` (ADR 58).
//!
//! The logs of these topics delete nothing by themselves. In each round, a leader finds its expired segments,
//! asks the queues which records they need, and deletes the rest. It keeps no answer for a later round,
//! because a reset or a redrive can make a queue need older records again.

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::LocalBroker;
use thalweg_cluster_logs::caller::{COORDINATOR_WAIT, Caller};
use thalweg_coordination::Coordinators;
use thalweg_core::group::GroupId;
use thalweg_core::metadata::TopicImage;
use thalweg_core::planted::{Bug, planted};
use thalweg_core::queue::retention::{ExpiredSegment, Hold};
use thalweg_core::{ErrorCode, LeaderEpoch, Offset};
use thalweg_partition::problems::ProblemKind;
use thalweg_partition::replicas::Partition;
use thalweg_partition::retention::{delete_before, expired_segments};
use thalweg_proto::internal::v1::queue_call::Step;
use tokio::time::{Instant, sleep};

/// How many topics a round works on at the same time.
const TOPICS_AT_ONCE: usize = 16;

/// Applies retention to the partitions that this broker leads and whose topics wait for queues.
pub struct HeldRetention {
    local: Arc<LocalBroker>,
    coordinators: Arc<dyn Coordinators>,
}

/// A partition with expired segments.
struct ExpiredPartition {
    partition: Arc<Partition>,
    /// The epoch in which this broker has found the segments as the leader.
    epoch: LeaderEpoch,
    segments: Vec<ExpiredSegment>,
}

/// The answer of a queue about one topic.
struct QueueNeeds {
    queue: GroupId,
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

impl HeldRetention {
    /// Starts no task.
    pub fn new(local: Arc<LocalBroker>, coordinators: Arc<dyn Coordinators>) -> HeldRetention {
        HeldRetention { local, coordinators }
    }

    /// Runs a round after each `interval`, until the broker stops.
    pub async fn watch(self: Arc<Self>, interval: Duration) {
        let engine = &self.local.engine;
        let rounds = async {
            // Retention needs the cluster's time.
            engine.clock.first_comparison().await;
            loop {
                sleep(interval).await;
                self.round().await;
            }
        };
        tokio::select! {
            () = rounds => {}
            () = engine.shutdown.triggered() => {}
        }
    }

    async fn round(&self) {
        let engine = &self.local.engine;
        let image = engine.metadata.snapshot();
        let mut work = Vec::new();
        for topic in image.topics().filter(|topic| !topic.config.retention_queues.is_empty()) {
            work.push(self.apply(topic));
        }
        let reported = stream::iter(work).buffer_unordered(TOPICS_AT_ONCE).concat().await;
        engine.problems.clear_except(ProblemKind::HeldRetention, |subject| reported.contains(subject));
    }

    /// Applies retention to one topic. Returns the subjects of the problems that it has reported.
    async fn apply(&self, topic: &TopicImage) -> BTreeSet<String> {
        let mut reported = BTreeSet::new();
        let partitions = self.expired_partitions(topic).await;
        if partitions.is_empty() {
            return reported;
        }
        let calls = Vec::from_iter(topic.config.retention_queues.iter().map(|queue| self.ask(queue, topic)));
        let answers = join_all(calls).await;
        reported.extend(self.report_absent_queue(topic, &answers));

        let max_bytes = topic.config.retention_queues_max_bytes;
        for expired in &partitions {
            let partition = &expired.partition;
            let Some(slowest) = answers.iter().min_by_key(|needs| needs.offset(partition)) else { continue };
            let hold = Hold::decide(&expired.segments, slowest.offset(partition), max_bytes);
            reported.extend(self.report_size(partition, &slowest.queue, hold.bytes, max_bytes));
            if let Some(before) = hold.delete_before
                && self.is_unchanged(topic, expired)
                && let Err(error) = delete_before(&self.local.tier, partition, before).await
            {
                tracing::warn!(partition = %partition.topic_partition(), %error, "retention failed");
            }
        }
        reported
    }

    async fn expired_partitions(&self, topic: &TopicImage) -> Vec<ExpiredPartition> {
        let engine = &self.local.engine;
        let led = |index| engine.led_here_of(topic.name.as_str(), &topic.id.0, index).ok();
        let partitions = Vec::from_iter(topic.partitions().filter_map(|(index, _)| led(index.get())));
        let mut found = Vec::new();
        for partition in partitions {
            let epoch = partition.role().leader_epoch;
            match expired_segments(&partition, engine.clock.latest()).await {
                Ok(segments) if segments.is_empty() => {}
                Ok(segments) => found.push(ExpiredPartition { partition, epoch, segments }),
                Err(error) => {
                    tracing::warn!(partition = %partition.topic_partition(), %error, "retention failed");
                }
            }
        }
        found
    }

    async fn ask(&self, queue: &GroupId, topic: &TopicImage) -> QueueNeeds {
        let caller = Caller::of_broker(Instant::now() + COORDINATOR_WAIT);
        let step = Step::NeededOffsets(topic.id.0.to_vec().into());
        let offsets = match self.coordinators.queue_step(&caller, queue, step).await {
            Ok((reply, _)) => Some(reply.needed_offsets),
            Err(error) if matches!(error.code, ErrorCode::UnknownGroup | ErrorCode::WrongGroupKind) => {
                Some(BTreeMap::new())
            }
            Err(error) => {
                tracing::debug!(%queue, topic = %topic.name, %error, "retention waits for a coordinator");
                None
            }
        };
        QueueNeeds { queue: queue.clone(), offsets }
    }

    /// Whether the topic's settings and the partition's leader are still those of the round's start.
    fn is_unchanged(&self, topic: &TopicImage, expired: &ExpiredPartition) -> bool {
        let image = self.local.engine.metadata.image();
        let current = image.topic(topic.name.as_str());
        current.is_some_and(|current| current.id == topic.id && current.config == topic.config)
            && expired.partition.leading().is_some_and(|role| role.leader_epoch == expired.epoch)
    }

    /// Reports a queue that does not read the topic, for example because of a typo. Returns the subject.
    fn report_absent_queue(&self, topic: &TopicImage, answers: &[QueueNeeds]) -> Option<String> {
        let absent = answers.iter().find(|needs| needs.offsets.as_ref().is_some_and(BTreeMap::is_empty))?;
        let subject = format!("topic {}", topic.name);
        let message =
            format!("expired records are kept for the queue {}, which does not read the topic", absent.queue);
        let remedy = "start a worker, or remove the queue from the topic's setting retention.queues";
        self.local.engine.problems.set(ProblemKind::HeldRetention, &subject, message, remedy);
        Some(subject)
    }

    /// Reports a partition that keeps more than half of its limit. Returns the subject.
    fn report_size(&self, partition: &Partition, queue: &GroupId, bytes: u64, limit: u64) -> Option<String> {
        let amount = if bytes >= limit {
            "have reached retention.queues.max.bytes, so retention deletes unfinished jobs"
        } else if bytes > limit / 2 {
            "use more than half of retention.queues.max.bytes"
        } else {
            return None;
        };
        let subject = partition.topic_partition().to_string();
        let message = format!("the expired records that are kept for the queue {queue} {amount}");
        let remedy = "add workers, retry or discard the queue's dead jobs, or raise the limit";
        self.local.engine.problems.set(ProblemKind::HeldRetention, &subject, message, remedy);
        Some(subject)
    }
}
