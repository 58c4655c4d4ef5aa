//! The elected broker's part of a restore: it creates the topics, waits for the copies, brings back the
//! other state, and finishes.

use super::RETRY_PAUSE;
use super::progress::{self, ClusterProgress, LocalProgress, RestoreFailure};
use super::source::{RestoreSource, TargetTopic, first_epoch};
use crate::Backups;
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;
use thalweg_backup_format::SavedPartition;
use thalweg_cluster_logs::api::stable_hash;
use thalweg_cluster_logs::problems::ProblemKind;
use thalweg_cluster_tasks::{DEFAULT_TOLERANCE, Demand, TaskSpec};
use thalweg_metadata::backup::{BackupChange, RestoreScope, RestoreStep, Restoring};
use thalweg_metadata::command::{CreateTopic, PlacementSpec};
use thalweg_state_transfer::Mode;
use thalweg_types::successor::REPLACED_BY;

/// The time between two looks at the copies.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How many topics are created at the same time.
const PARALLEL_CHANGES: usize = 16;
/// The subject of this work's failures.
const SUBJECT: &str = "restore";

/// Runs the cluster's task that drives the restore. `source` is set when the point is read. Never ends.
pub async fn drive(backups: &Backups, id: u64, source: &OnceLock<RestoreSource>, progress: &LocalProgress) {
    let task = backups.tasks.add(TaskSpec {
        name: "restore".to_owned(),
        kind: ProblemKind::Backup,
        consequence: "the restore does not advance".to_owned(),
        remedy: "see docs/runbooks/cluster-tasks.md",
        tolerance: DEFAULT_TOLERANCE,
        settings: BTreeMap::new(),
    });
    let attempt = || async move {
        let result = advance(backups, id, source.get()).await;
        progress.report(SUBJECT, result.clone().err());
        result.map_err(|failure| failure.message)
    };
    let work = || task.repeat(POLL_INTERVAL, RETRY_PAUSE, attempt);
    task.run(|_| Demand::Continuous, work, || progress.report(SUBJECT, None)).await;
}

/// Takes the steps that are possible now.
async fn advance(backups: &Backups, id: u64, source: Option<&RestoreSource>) -> Result<(), RestoreFailure> {
    let image = backups.context.metadata.snapshot();
    let finish = |warnings| {
        take_step(backups, id, RestoreStep::Finish { leader_epochs: image.restoring_epochs(), warnings })
    };
    let ClusterProgress { described, has_ended_before, mut skipped } =
        progress::of_cluster(backups, &image, id).await;
    if has_ended_before {
        return finish(Vec::new()).await;
    }
    let Some(source) = source else { return Ok(()) };
    let mut missing = source.targets();
    missing.retain(|target| image.topic_by_id(target.id).is_none());
    if !missing.is_empty() || described.done_partitions < described.partitions {
        let additions =
            Vec::from_iter(missing.iter().map(|target| take_step(backups, id, add_topic(target))));
        return stream::iter(additions).buffer_unordered(PARALLEL_CHANGES).try_collect().await;
    }
    if let RestoreScope::Cluster { with_access: true, .. } = source.spec.scope {
        for (index, changes) in (0..).zip(source.point.access.iter().flatten()) {
            take_step(backups, id, RestoreStep::AddAccess { index, changes: changes.clone() }).await?;
        }
    }
    source.transfer_state(backups, Mode::Apply).await?;
    skipped.extend(source.skipped());
    finish(skipped.into_iter().collect()).await?;
    tracing::info!(point = %source.key.id, cluster = source.series.cluster_id, "the restore has finished");
    Ok(())
}

/// The step that creates a topic.
pub fn add_topic(target: &TargetTopic<'_>) -> RestoreStep {
    let saved = target.saved;
    let mut overrides = saved.overrides.clone();
    if target.is_renamed() {
        // A mirror has replaced only the original.
        overrides.remove(REPLACED_BY);
    }
    let partitions = i32::try_from(saved.partitions.len()).unwrap_or(i32::MAX);
    RestoreStep::AddTopic {
        topic: CreateTopic {
            name: target.name.clone(),
            id: target.id,
            placement: PlacementSpec::Counts { partitions, replication_factor: target.replication_factor },
            overrides,
            // The check of the free space has placed the replicas with the same seed.
            seed: stable_hash(&[&target.id.0]),
            internal: saved.is_internal,
        },
        restoring: Restoring {
            source: saved.id,
            first_offsets: saved.partitions.iter().map(SavedPartition::first_offset).collect(),
            first_epochs: saved.partitions.iter().map(first_epoch).collect(),
        },
    }
}

async fn take_step(backups: &Backups, id: u64, step: RestoreStep) -> Result<(), RestoreFailure> {
    Ok(backups.change(BackupChange::Step(id, step)).await?)
}
