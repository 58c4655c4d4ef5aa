//! Applies each new version of the metadata to the replicas on this broker.

use crate::replicas::ReplicaManager;
use std::sync::Arc;
use std::time::Duration;
use thalweg_controller_client::{ClusterClock, MetadataStore};
use thalweg_metadata::MetadataImage;
use thalweg_runtime::{Shutdown, blocking};
use thalweg_types::{BrokerEpoch, BrokerId};
use tokio::sync::watch;
use tokio::task::JoinError;

/// The registration of this process as a broker.
pub struct OwnRegistration {
    /// The broker.
    pub id: BrokerId,
    /// The epoch; `None` before the process is registered.
    pub epoch: watch::Receiver<Option<BrokerEpoch>>,
}

impl OwnRegistration {
    /// Whether the metadata has a newer registration of this broker. It is from another process, or this
    /// process has not heard of it yet.
    pub fn is_replaced(&self, image: &MetadataImage) -> bool {
        let registered = image.broker(self.id).map(|broker| broker.epoch);
        registered.is_some_and(|registered| self.epoch.borrow().is_some_and(|own| registered > own))
    }
}

/// Reconciles the partitions with each new image, one image after the other. Images that come meanwhile are
/// applied as one. If none comes for the time `reopen`, it tries again to open the logs that could not be
/// opened.
///
/// An image with a newer registration of this broker must wait, because its roles may be meant for another
/// process with other logs. Either this process hears that the registration is its own, or its heartbeats
/// stop it.
pub async fn apply_metadata(
    own: OwnRegistration,
    replicas: Arc<ReplicaManager>,
    metadata: Arc<MetadataStore>,
    clock: Arc<ClusterClock>,
    reopen: Duration,
    shutdown: Shutdown,
) -> Result<(), JoinError> {
    let (mut versions, mut registered) = (metadata.watch(), own.epoch.clone());
    loop {
        let image = tokio::select! {
            changed = versions.changed() => match changed {
                Ok(()) => Some(metadata.snapshot()),
                Err(_) => return Ok(()),
            },
            Ok(()) = registered.changed() => Some(metadata.snapshot()),
            () = tokio::time::sleep(reopen) => None,
            () = shutdown.triggered() => return Ok(()),
        };
        if image.as_ref().is_some_and(|image| own.is_replaced(image)) {
            tracing::warn!(broker = %own.id, "this broker has a newer registration; its roles wait until it is known which process has registered");
            continue;
        }
        let (replicas, clock) = (Arc::clone(&replicas), Arc::clone(&clock));
        let work = move || match image {
            Some(image) => replicas.reconcile(&image, &clock),
            None => replicas.retry_failed(&clock),
        };
        blocking::run(work).await?;
    }
}
