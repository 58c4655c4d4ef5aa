//! Takes restore points of the cluster, and restores from them (design/backup.md).
//!
//! ```text
//!   the elected broker               every broker
//!   take::schedule ─► take::point ─► take::leader (holds commits, notes the ends) ─► take::upload
//!   restore::drive ────────────────► restore::copy (appends the saved batches)
//!         └─► the features import the state of chosen topics
//! ```
//! `thalweg-backup-format` has the format, and all that needs no cluster.
#![forbid(unsafe_code)]

mod peer;
mod restore;
mod take;

pub use take::TakeCounts;
pub use thalweg_backup_format::Store;

use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use thalweg_backup_format::listing;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::{BrokerContext, CallFuture, LocalBroker};
use thalweg_cluster_tasks::ClusterTasks;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::backup::BackupChange;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::{ApiError, v1};
use thalweg_state_transfer::States;
use thalweg_types::{ErrorCode, PartitionId, TopicId};
use tokio::time::Instant;

/// The time limit of a change of the metadata.
const CHANGE_TIME: Duration = Duration::from_secs(15);

/// Names a partition whatever its topic's name is.
type PartitionKey = (TopicId, PartitionId);

/// The stores and the schedule of a broker's backups.
#[derive(Debug, Clone, Default)]
pub struct BackupSettings {
    /// The store to which restore points are written.
    pub store: Option<Store>,
    /// A further store from which restores read.
    pub restore_from: Option<Store>,
    /// The time between two scheduled points. `None`: points are only taken on request.
    pub interval: Option<Duration>,
    /// How far back a restore can go.
    pub retention: Duration,
}

/// The clusters that this one mirrors.
pub trait MirrorSources: Send + Sync {
    /// Waits until all unpromoted topics have the records that their sources have now.
    fn catch_up(&self, until: Instant) -> CallFuture<'_, ()>;
}

/// The backups of one broker.
pub struct Backups {
    local: Arc<LocalBroker>,
    context: BrokerContext,
    tasks: Arc<ClusterTasks>,
    states: States,
    sources: Arc<dyn MirrorSources>,
    settings: BackupSettings,
    runs: take::Runs,
    cuts: take::Cuts,
    counts: Arc<TakeCounts>,
    restoring: restore::Restoring,
}

impl Backups {
    /// Creates the feature. Starts no task: see [`watch`](Self::watch).
    pub fn new(
        local: Arc<LocalBroker>,
        tasks: Arc<ClusterTasks>,
        states: States,
        sources: Arc<dyn MirrorSources>,
        settings: BackupSettings,
    ) -> Backups {
        Backups {
            context: local.context.clone(),
            local,
            tasks,
            states,
            sources,
            settings,
            runs: take::Runs::default(),
            cuts: take::Cuts::default(),
            counts: Arc::default(),
            restoring: restore::Restoring::default(),
        }
    }

    /// Takes the scheduled points and does this broker's part of each restore, until the shutdown.
    pub fn watch(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            tokio::select! {
                () = take::schedule(&self) => {}
                () = restore::watch(&self) => {}
                () = self.context.shutdown.triggered() => {}
            }
            self.cuts.abandon();
        })
    }

    /// Serves CreateRestorePoint.
    pub fn create_restore_point<'a>(
        &'a self,
        _: &'a Caller,
        request: v1::CreateRestorePointRequest,
    ) -> CallFuture<'a, v1::CreateRestorePointResponse> {
        Box::pin(async move {
            self.store()?;
            peer::create(self, request).await
        })
    }

    /// Serves ListRestorePoints.
    pub fn list_restore_points<'a>(
        &'a self,
        _: &'a Caller,
        request: v1::ListRestorePointsRequest,
    ) -> CallFuture<'a, v1::ListRestorePointsResponse> {
        Box::pin(async move {
            let stores = self.stores()?;
            // Without the controllers, the last known metadata has to do.
            self.local.wait_for_current_metadata().await;
            listing::list(&stores, Some(&self.context.metadata.snapshot()), &request).await
        })
    }

    /// Serves RestoreBackup.
    pub fn restore_backup<'a>(
        &'a self,
        _: &'a Caller,
        request: v1::RestoreBackupRequest,
    ) -> CallFuture<'a, v1::RestoreBackupResponse> {
        Box::pin(restore::begin(self, request))
    }

    /// Serves DescribeRestore.
    pub fn describe_restore<'a>(
        &'a self,
        _: &'a Caller,
        _: v1::DescribeRestoreRequest,
    ) -> CallFuture<'a, v1::DescribeRestoreResponse> {
        Box::pin(restore::describe(self))
    }

    /// Serves CancelRestore.
    pub fn cancel_restore<'a>(
        &'a self,
        _: &'a Caller,
        _: v1::CancelRestoreRequest,
    ) -> CallFuture<'a, v1::CancelRestoreResponse> {
        Box::pin(restore::cancel(self))
    }

    /// Serves another broker's TakeStep.
    pub fn take_step(
        &self,
        request: internal::TakeStepRequest,
    ) -> CallFuture<'_, internal::TakeStepResponse> {
        Box::pin(peer::serve(self, request))
    }

    /// The state of the backups, by this broker's metadata and settings.
    pub fn status(&self) -> v1::BackupStatus {
        let image = self.context.metadata.image();
        let interval = self.settings.interval.filter(|_| self.settings.store.is_some());
        let age = |time| self.context.clock.now().millis_since(time).max(0);
        v1::BackupStatus {
            is_enabled: self.settings.store.is_some(),
            interval_ms: interval
                .map_or(0, |interval| u64::try_from(interval.as_millis()).unwrap_or(u64::MAX)),
            newest_complete_age_ms: image.backup().newest_complete.map(age),
            restore_state: restore::state(&image).into(),
            restored_from_cluster_id: image.backup().restored_from.clone().unwrap_or_default(),
        }
    }

    /// The counters for the metrics.
    pub fn counts(&self) -> &TakeCounts {
        &self.counts
    }

    /// The store to which points are written.
    fn store(&self) -> Result<&Store, ApiError> {
        self.settings.store.as_ref().ok_or_else(|| self.no_store("--backup"))
    }

    /// The stores from which points are read. There is at least one.
    fn stores(&self) -> Result<Vec<Store>, ApiError> {
        let mut stores =
            Vec::from_iter(self.settings.restore_from.iter().chain(&self.settings.store).cloned());
        stores.dedup_by(|one, other| one.location == other.location);
        if stores.is_empty() {
            return Err(self.no_store("--backup or --restore-from"));
        }
        Ok(stores)
    }

    fn no_store(&self, flag: &str) -> ApiError {
        let message =
            format!("broker {} has no store for backups; start all brokers with {flag}", self.context.me);
        ApiError::new(ErrorCode::Unsupported, message)
    }

    /// Metadata that is at least as new as the controllers' was when this call began.
    async fn current_image(&self) -> Result<Arc<MetadataImage>, ApiError> {
        if !self.local.wait_for_current_metadata().await {
            let message = "the controllers do not confirm the metadata; retry";
            return Err(ApiError::new(ErrorCode::ControllerNotAvailable, message));
        }
        Ok(self.context.metadata.snapshot())
    }

    /// Changes the metadata, and waits until this broker has the change.
    async fn change(&self, change: BackupChange) -> Result<(), ApiError> {
        let version = self.local.controller.change_backup(change, CHANGE_TIME).await?;
        self.local.wait_applied(version.get(), Instant::now() + CHANGE_TIME).await
    }
}

/// Whether the cluster refuses callers who lack the rights.
fn requires_access(image: &MetadataImage) -> bool {
    image.brokers().any(|broker| broker.requires_access)
}

/// A length as a field of a message.
fn count(len: usize) -> u32 {
    u32::try_from(len).unwrap_or(u32::MAX)
}
