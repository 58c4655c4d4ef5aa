//! Repairs a registry whose log may have lost records (design/tiering.md). Until then, it takes no change and
//! is not saved.
//!
//! Each broker tries the repair. The coordinator orders their writes, and the last record of a repair ends it
//! for all.

use crate::Schemas;
use crate::replica::Snapshot;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::local::partitions::{BrokerTier, Work};
use thalweg_proto::ApiError;
use thalweg_schema_rules::Change;
use thalweg_types::{ErrorCode, MetadataVersion};
use tokio::time::{Instant, sleep, timeout};

/// The time limit for the calls of one attempt to the coordinator. The next attempt goes on from its writes.
const ATTEMPT_TIME: Duration = Duration::from_secs(300);
/// The time limit of each of these calls.
const CALL_TIME: Duration = Duration::from_secs(20);
/// The pause after a failed attempt.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How long `begin_empty` waits for a repair with the saved copies.
const LAST_ATTEMPT_TIME: Duration = Duration::from_secs(10);

const REPAIRING: Work = Work {
    name: "lost schemas",
    consequence: "the registry may have lost schemas, and takes no change until its saved copy is restored, \
        or until `thalweg schema configure --begin-empty`",
};

impl Schemas {
    /// Repairs the registry after each loss that the metadata notes, until the broker stops.
    pub fn watch(self: Arc<Self>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(async move {
            tokio::select! {
                () = self.repair_losses() => {}
                () = self.local.context.shutdown.triggered() => {}
            }
        })
    }

    async fn repair_losses(&self) {
        let metadata = &self.local.context.metadata;
        let mut versions = metadata.watch();
        let mut repaired = MetadataVersion(0);
        loop {
            let lost_at = metadata.image().registry_lost_at();
            if lost_at == repaired {
                if versions.changed().await.is_err() {
                    return;
                }
            } else if self.try_repair(lost_at).await {
                repaired = lost_at;
            } else {
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Reports a failure, and returns whether this loss is repaired.
    async fn try_repair(&self, lost_at: MetadataVersion) -> bool {
        let tier = self.tier();
        let caller = Caller::of_broker(Instant::now() + ATTEMPT_TIME).with_timeout(CALL_TIME);
        let result = self.repair(&caller, tier).await;
        match (&result, tier) {
            // Health reports a missing coordinator by itself, and the loss may have been repaired long ago.
            (Err(error), _) if error.code == ErrorCode::CoordinatorNotAvailable => {}
            (_, Some(tier)) => tier.report(REPAIRING, "", &result),
            (Err(error), None) => tracing::warn!(%error, "the registry cannot be repaired"),
            (Ok(_), None) => {}
        }
        result.is_ok_and(|repaired| repaired == lost_at.get())
    }

    /// Stops waiting for an earlier topic, and for saved copies that cannot be read. These copies stay, and
    /// their schemas are added when they can be read again.
    pub(crate) async fn begin_empty(&self, caller: &Caller) -> Result<(), ApiError> {
        if !self.exists() {
            self.replica.create(caller, true).await?;
        }
        match timeout(LAST_ATTEMPT_TIME, self.repair(caller, self.tier())).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => self.repair(caller, None).await.map(drop),
        }
    }

    /// Repairs the registry if it needs that, with the copies in `tier` and the one in this broker's memory.
    /// Returns the version of the last loss that the coordinator knows.
    async fn repair(&self, caller: &Caller, tier: Option<&BrokerTier>) -> Result<u64, ApiError> {
        let replica = self.replica.for_repair();
        let state = replica.current(caller).await?;
        let lost_at = state.lost_at;
        if !state.needs_repair() {
            return Ok(lost_at);
        }
        let mut copies = Vec::new();
        if let Some(tier) = tier {
            copies.extend(self.load_all(tier, tier.owner()).await?.map(|saved| saved.registry));
        }
        let has_saved_copy = !copies.is_empty();
        copies.push(self.replica.last_read().registry.clone());
        let now = self.context.clock.now();
        let plan = move |base: &Snapshot| {
            // A later loss needs the copies that were saved since.
            let records = if base.lost_at == lost_at {
                base.registry.repair(lost_at, &copies, now)?
            } else {
                Vec::new()
            };
            Ok(Change { records, answer: () })
        };
        self.write_in_parts(&replica, caller, plan).await?;
        tracing::warn!(
            has_saved_copy,
            "the registry is repaired after a loss; unsaved schemas may be missing, and their ids are skipped"
        );
        Ok(lost_at)
    }

    fn tier(&self) -> Option<&BrokerTier> {
        self.local.partitions.tier().map(|tier| &**tier)
    }
}
