//! Retention, which keeps the jobs that a queue has not finished.
//!
//! Logs delete nothing by themselves. In each round, a broker finds its replicas with expired segments, asks the
//! coordinators which queues read their topics and which records they need, and deletes the rest. It keeps no answer
//! for a later round, because a reset or a redrive can make a queue need older records again.
//!
//! Followers do this too, so that one with a full disk or without a leader still frees space.

use crate::compaction;
use crate::findings::{Finding, Kept};
use crate::readers::{Listed, Needs, Readers, Slowest, TOPICS_AT_ONCE};
use futures_util::future::{join, join_all};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::LocalBroker;
use thalweg_cluster_logs::local::partitions::Expired;
use thalweg_cluster_logs::problems::ProblemKind;
use thalweg_coordinator_client::Coordinators;
use thalweg_metadata::TopicImage;
use thalweg_proto::v1::GroupKind;
use thalweg_types::retention::Hold;
use thalweg_types::{Offset, TopicId};
use tokio::task::JoinError;
use tokio::time::sleep;

/// The pause between two rounds is at least this long for each replica on the broker.
const PAUSE_FOR_REPLICA: Duration = Duration::from_millis(2);

/// Applies `retention.ms` and `retention.bytes` to the replicas on this broker, and permits their compaction.
pub struct HeldRetention {
    readers: Readers,
}

/// What a round has decided about one topic.
#[derive(Default)]
struct Decision<'a> {
    /// The replicas that delete segments, each with the end of the last one.
    deletions: Vec<(&'a Expired, Offset)>,
    findings: Vec<Finding>,
}

impl HeldRetention {
    /// Starts no task.
    pub fn new(local: Arc<LocalBroker>, coordinators: Arc<dyn Coordinators>) -> HeldRetention {
        HeldRetention { readers: Readers { local, coordinators } }
    }

    /// Runs a round of retention and one of compaction after each `interval`, until the broker stops. Those of
    /// compaction keep up with a shorter `cleaner_backoff`.
    pub async fn watch(self: Arc<Self>, interval: Duration, cleaner_backoff: Duration) {
        let retention = self.repeat("retention", interval, || self.round());
        let compaction =
            self.repeat("compaction", interval.min(cleaner_backoff), || compaction::round(&self.readers));
        tokio::select! {
            _ = join(retention, compaction) => {}
            () = self.readers.local.context.shutdown.triggered() => {}
        }
    }

    /// Runs a round after each `interval`, or less often on a broker with thousands of replicas. The findings of a
    /// round replace those of the one before.
    async fn repeat<F>(&self, name: &str, interval: Duration, round: impl Fn() -> F)
    where
        F: Future<Output = Result<Vec<Finding>, JoinError>>,
    {
        let LocalBroker { context, partitions, .. } = &*self.readers.local;
        // The age of records needs the cluster's time.
        context.clock.first_comparison().await;
        let mut reported: BTreeSet<String> = BTreeSet::new();
        loop {
            let replicas = u32::try_from(partitions.count()).unwrap_or(u32::MAX);
            sleep(interval.max(PAUSE_FOR_REPLICA * replicas)).await;
            let findings = match round().await {
                Ok(findings) => findings,
                Err(error) => {
                    tracing::error!(%error, "{name} failed");
                    continue;
                }
            };
            let mut subjects = BTreeSet::new();
            for Finding { subject, message, remedy } in findings {
                context.problems.set(ProblemKind::HeldRetention, &subject, message, remedy);
                subjects.insert(subject);
            }
            for subject in reported.difference(&subjects) {
                context.problems.clear(ProblemKind::HeldRetention, subject);
            }
            reported = subjects;
        }
    }

    async fn round(&self) -> Result<Vec<Finding>, JoinError> {
        let local = &self.readers.local;
        let image = local.context.metadata.snapshot();
        let mut by_topic: BTreeMap<TopicId, Vec<Expired>> = BTreeMap::new();
        for expired in local.partitions.find_expired().await? {
            by_topic.entry(expired.partition.topic_id()).or_default().push(expired);
        }
        let mut topics = Vec::new();
        for (id, partitions) in by_topic {
            // The queues of a restored topic get their offsets before the restore ends.
            if let Some(topic) = image.topic_by_id(id).filter(|topic| !topic.awaits_restored_offsets()) {
                topics.push((topic, partitions));
            }
        }
        if topics.is_empty() {
            return Ok(Vec::new());
        }

        let all_queues = self.readers.all(GroupKind::Queue).await;
        let consequence = "expired records are kept, because queues may need them";
        let mut findings = Vec::from_iter(Finding::of_silence("retention", consequence, &all_queues));
        for chunk in topics.chunks(TOPICS_AT_ONCE) {
            let mut decisions = Vec::new();
            for (topic, partitions) in chunk {
                decisions.push(self.decide(topic, partitions, &all_queues));
            }
            let mut deletions = Vec::new();
            for ((topic, _), decision) in chunk.iter().zip(join_all(decisions).await) {
                findings.extend(decision.findings);
                for (expired, end) in decision.deletions {
                    if self.is_unchanged(topic, expired) {
                        deletions.push((Arc::clone(&expired.partition), end));
                    }
                }
            }
            local.partitions.delete_expired(deletions).await?;
        }
        Ok(findings)
    }

    /// Decides which of a topic's expired segments are deleted.
    async fn decide<'a>(
        &self,
        topic: &TopicImage,
        partitions: &'a [Expired],
        all_queues: &Listed,
    ) -> Decision<'a> {
        let needs = self.readers.needs_of_queues(topic, all_queues).await;
        let mut decision = Decision::default();
        decision.findings.extend(absent_queue(topic, &needs));

        let limit = topic.config.retention_queues_max_bytes;
        for expired in partitions {
            let partition = &expired.partition;
            let queue = Slowest::of(&needs, partition);
            let hold = Hold::decide(&expired.segments, queue.offset, limit);
            decision.deletions.extend(hold.delete_before.map(|end| (expired, end)));
            decision.findings.extend(Finding::of_size(
                Kept::ExpiredJobs,
                partition,
                queue.reader,
                hold.bytes,
                limit,
            ));
        }
        decision
    }

    /// Whether the topic's settings and the partition's leader are still those of the round's start.
    fn is_unchanged(&self, topic: &TopicImage, expired: &Expired) -> bool {
        let image = self.readers.local.context.metadata.image();
        let current = image.topic(topic.name.as_str());
        current.is_some_and(|current| current.id == topic.id && current.config == topic.config)
            && expired.partition.role().leader_epoch == expired.leader_epoch
    }
}

/// Finds an announced queue that does not read the topic, for example because of a typo.
fn absent_queue(topic: &TopicImage, needs: &[Needs]) -> Option<Finding> {
    let without_partitions =
        needs.iter().filter(|needs| needs.offsets.as_ref().is_some_and(BTreeMap::is_empty));
    let absent = without_partitions
        .filter_map(|needs| needs.reader.as_ref())
        .find(|queue| topic.config.retention_queues.contains(queue))?;
    Some(Finding {
        subject: format!("topic {}", topic.name),
        message: format!("expired records are kept for the queue {absent}, which does not read the topic"),
        remedy: "start a worker, or remove the queue from the topic's setting retention.queues".to_owned(),
    })
}
