//! What each broker has done of a restore, and the sum for the cluster.

use crate::{Backups, PartitionKey, count, peer};
use futures_util::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use thalweg_cluster_logs::local::partitions::Partition;
use thalweg_cluster_logs::problems::{ProblemKind, Problems};
use thalweg_metadata::MetadataImage;
use thalweg_metadata::backup::RestoreEnd;
use thalweg_proto::{ApiError, v1};
use thalweg_types::{ErrorCode, LeaderEpoch, PartitionId, Retriable, TopicId};

/// The most failures that a broker remembers, and that a description has.
const MAX_FAILURES: usize = 100;

/// One leadership of a restored partition.
pub type Leadership = (TopicId, PartitionId, LeaderEpoch);

/// Why a part of a restore has failed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RestoreFailure {
    pub message: String,
    /// Whether it is permanent, until somebody acts. Brokers exchange the field by this name.
    pub is_lasting: bool,
}

impl RestoreFailure {
    pub fn permanent(message: String) -> RestoreFailure {
        RestoreFailure { message, is_lasting: true }
    }

    pub fn transient(message: String) -> RestoreFailure {
        RestoreFailure { message, is_lasting: false }
    }
}

impl From<ApiError> for RestoreFailure {
    fn from(error: ApiError) -> RestoreFailure {
        // A broker that is down for a moment makes the replication factor too high.
        let is_lasting =
            error.retriable() == Retriable::No && error.code != ErrorCode::InvalidReplicationFactor;
        RestoreFailure { message: error.message, is_lasting }
    }
}

/// What one broker has done.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct BrokerProgress {
    /// The partitions whose records are all committed.
    done: BTreeSet<Leadership>,
    /// The replicas that have the message ids of their deleted records.
    with_ids: BTreeSet<PartitionKey>,
    /// Whether clients have written to a replica of the restore.
    has_writes: bool,
    /// The bytes that each partition has.
    bytes: BTreeMap<Leadership, u64>,
    /// The present failures, by what has failed.
    failures: BTreeMap<String, RestoreFailure>,
    /// The records that it has left out, one sentence each.
    #[serde(default)]
    skipped: BTreeSet<String>,
}

/// The progress of this broker in one restore.
pub struct LocalProgress {
    restore_id: u64,
    state: Mutex<BrokerProgress>,
    problems: Arc<Problems>,
}

impl LocalProgress {
    pub fn new(restore_id: u64, problems: Arc<Problems>) -> LocalProgress {
        LocalProgress { restore_id, state: Mutex::default(), problems }
    }

    pub fn is_done(&self, leadership: Leadership) -> bool {
        self.state.lock().done.contains(&leadership)
    }

    pub fn set_done(&self, leadership: Leadership) {
        self.state.lock().done.insert(leadership);
    }

    pub fn has_ids(&self, at: PartitionKey) -> bool {
        self.state.lock().with_ids.contains(&at)
    }

    pub fn set_has_ids(&self, at: PartitionKey) {
        self.state.lock().with_ids.insert(at);
    }

    pub fn bytes(&self, leadership: Leadership) -> u64 {
        self.state.lock().bytes.get(&leadership).copied().unwrap_or(0)
    }

    pub fn set_bytes(&self, leadership: Leadership, bytes: u64) {
        self.state.lock().bytes.insert(leadership, bytes);
    }

    /// Call it before the work that has left these things out counts as done.
    pub fn set_skipped(&self, skipped: BTreeSet<String>) {
        self.state.lock().skipped = skipped;
    }

    /// Notes that the work on `subject` has failed, or with `None` that it has not.
    pub fn report(&self, subject: &str, failure: Option<RestoreFailure>) {
        let failures = &mut self.state.lock().failures;
        failures.remove(subject);
        match failure.filter(|_| failures.len() < MAX_FAILURES) {
            Some(failure) => {
                if failure.is_lasting {
                    let message = format!("the restore cannot continue: {}", failure.message);
                    let remedy = "remove the cause, or run: thalweg backup restore --cancel";
                    self.problems.set(ProblemKind::Backup, subject, message, remedy);
                }
                failures.insert(subject.to_owned(), failure);
            }
            None => self.problems.clear(ProblemKind::Backup, subject),
        }
    }

    /// The subjects of the present failures.
    pub fn failed_subjects(&self) -> Vec<String> {
        self.state.lock().failures.keys().cloned().collect()
    }
}

/// What this broker has done of a restore.
pub fn progress_here(backups: &Backups, restore_id: u64) -> BrokerProgress {
    let progress = backups.restoring.0.lock().clone().filter(|progress| progress.restore_id == restore_id);
    let progress = progress.map(|progress| progress.state.lock().clone()).unwrap_or_default();
    let image = backups.context.metadata.snapshot();
    let has_writes = |replica: &Arc<Partition>| {
        let topic = image.topic_by_id(replica.topic_id());
        let first = topic.and_then(|topic| topic.first_restored_epoch(replica.topic_partition().partition));
        first.is_some() && replica.log().position().last_epoch > first
    };
    BrokerProgress { has_writes: backups.local.partitions.all().iter().any(has_writes), ..progress }
}

/// What all brokers have done.
pub struct ClusterProgress {
    pub described: v1::DescribeRestoreResponse,
    /// Whether clients have used the topics. The controllers were then restored to a moment during the restore.
    pub has_ended_before: bool,
    /// The records that the brokers have left out.
    pub skipped: BTreeSet<String>,
}

/// Asks all brokers about the restore that runs in `image`. Only what the present leaders have done counts.
pub async fn of_cluster(backups: &Backups, image: &MetadataImage, restore_id: u64) -> ClusterProgress {
    let brokers = Vec::from_iter(image.brokers().filter(|broker| !broker.fenced).map(|broker| broker.id));
    let results =
        join_all(brokers.iter().map(|broker| peer::restore_progress(backups, *broker, restore_id))).await;
    let mut failures = BTreeSet::new();
    let mut of_broker = BTreeMap::new();
    for (broker, result) in brokers.into_iter().zip(results) {
        match result {
            Ok(progress) => {
                failures.extend(progress.failures.values().cloned());
                of_broker.insert(broker, progress);
            }
            Err(error) => drop(failures.insert(RestoreFailure::transient(error.message))),
        }
    }
    let mut response = v1::DescribeRestoreResponse {
        restore_id,
        state: v1::BackupRestoreState::Running.into(),
        ..Default::default()
    };
    for topic in image.restoring_topics() {
        response.partitions += count(topic.partitions.len());
        for (index, state) in topic.partitions() {
            if !state.is_online() && failures.len() < MAX_FAILURES {
                failures.insert(RestoreFailure::transient(format!("{}-{index} has no leader", topic.name)));
            }
            let Some(progress) = of_broker.get(&state.leader) else { continue };
            let leadership = (topic.id, index, state.leader_epoch);
            let has_ids =
                |broker| of_broker.get(broker).is_some_and(|one| one.with_ids.contains(&(topic.id, index)));
            response.done_partitions +=
                u32::from(progress.done.contains(&leadership) && state.isr.iter().all(has_ids));
            response.done_bytes += progress.bytes.get(&leadership).unwrap_or(&0);
        }
    }
    let mut failures = Vec::from_iter(failures);
    failures.sort_by_key(|failure| !failure.is_lasting);
    let failures = failures.into_iter().take(MAX_FAILURES);
    response.failures = failures
        .map(|RestoreFailure { message, is_lasting }| v1::RestoreFailure { message, is_lasting })
        .collect();
    ClusterProgress {
        described: response,
        has_ended_before: of_broker.values().any(|one| one.has_writes),
        skipped: of_broker.into_values().flat_map(|one| one.skipped).collect(),
    }
}

/// Serves DescribeRestore.
pub async fn describe(backups: &Backups) -> Result<v1::DescribeRestoreResponse, ApiError> {
    let image = backups.current_image().await?;
    let Some(restore) = &image.backup().restore else { return Ok(v1::DescribeRestoreResponse::default()) };
    let restore_id = restore.spec.id;
    let warnings = match &restore.end {
        None => return Ok(of_cluster(backups, &image, restore_id).await.described),
        Some(RestoreEnd::Finished(warnings)) => warnings.clone(),
        Some(RestoreEnd::Cancelled) => Vec::new(),
    };
    Ok(v1::DescribeRestoreResponse {
        restore_id,
        state: state(&image).into(),
        warnings,
        ..Default::default()
    })
}

/// The state of the restore in progress, or else of the last one.
pub fn state(image: &MetadataImage) -> v1::BackupRestoreState {
    match image.backup().restore.as_ref().map(|restore| &restore.end) {
        None => v1::BackupRestoreState::Unspecified,
        Some(None) => v1::BackupRestoreState::Running,
        Some(Some(RestoreEnd::Finished(_))) => v1::BackupRestoreState::Finished,
        Some(Some(RestoreEnd::Cancelled)) => v1::BackupRestoreState::Cancelled,
    }
}
