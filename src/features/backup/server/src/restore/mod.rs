//! Restores a cluster or some topics from a point. The metadata says what is left to do, so any broker can continue.

mod checks;
mod choose;
mod copy;
mod drive;
mod message_ids;
mod plan;
mod progress;
mod room;
mod source;
mod transactions;
mod warnings;

pub use plan::begin;
pub use progress::{BrokerProgress, describe, progress_here, state};
pub use room::Room;

use crate::Backups;
use crate::take::LOSSES_SUBJECT;
use parking_lot::Mutex;
use progress::LocalProgress;
use source::RestoreSource;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use thalweg_cluster_logs::problems::ProblemKind;
use thalweg_cluster_tasks::{is_task_subject, wait_for_image};
use thalweg_metadata::MetadataImage;
use thalweg_metadata::backup::{BackupChange, Restore, RestoreStep};
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;

/// The pause before work that has failed is tried again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// This broker's part of the restore in progress.
#[derive(Default)]
pub struct Restoring(Mutex<Option<Arc<LocalProgress>>>);

/// Does this broker's part of each restore. Never ends.
pub async fn watch(backups: &Backups) {
    loop {
        let image = wait_for_image(&backups.context, |image| image.running_restore().is_some()).await;
        let Some(restore) = image.running_restore() else { continue };
        let has_ended = |image: &MetadataImage| {
            image.running_restore().is_none_or(|running| running.spec.id != restore.spec.id)
        };
        let progress = Arc::new(LocalProgress::new(restore.spec.id, Arc::clone(&backups.context.problems)));
        *backups.restoring.0.lock() = Some(Arc::clone(&progress));
        tokio::select! {
            () = work(backups, restore, &progress) => {}
            _ = wait_for_image(&backups.context, has_ended) => {}
        }
        *backups.restoring.0.lock() = None;
        let is_of_points = |subject: &str| is_task_subject(subject) || subject == LOSSES_SUBJECT;
        backups.context.problems.clear_except(ProblemKind::Backup, is_of_points);
    }
}

/// Never ends.
async fn work(backups: &Backups, restore: &Restore, progress: &LocalProgress) {
    let source = OnceLock::new();
    let copying = async {
        let loaded = load(backups, restore, progress).await;
        let source = source.get_or_init(|| loaded);
        tokio::join!(
            copy::copy_all(backups, source, progress),
            message_ids::restore_all(backups, source, progress)
        );
    };
    tokio::join!(copying, drive::drive(backups, restore.spec.id, &source, progress));
}

/// Retries until the point is read.
async fn load(backups: &Backups, restore: &Restore, progress: &LocalProgress) -> RestoreSource {
    loop {
        let loaded = RestoreSource::load(backups, &restore.spec).await;
        progress.report("restore point", loaded.as_ref().err().cloned());
        match loaded {
            Ok(source) => return source,
            Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
        }
    }
}

/// Serves CancelRestore.
pub async fn cancel(backups: &Backups) -> Result<v1::CancelRestoreResponse, ApiError> {
    let image = backups.current_image().await?;
    let Some(restore) = image.running_restore() else {
        return Err(ApiError::new(ErrorCode::PolicyViolation, "no restore is in progress"));
    };
    if progress::of_cluster(backups, &image, restore.spec.id).await.has_ended_before {
        let message = "clients have written to the restored topics, so the restore is finished instead";
        return Err(ApiError::new(ErrorCode::PolicyViolation, message));
    }
    backups.change(BackupChange::Step(restore.spec.id, RestoreStep::Cancel)).await?;
    Ok(v1::CancelRestoreResponse {})
}
