//! Begins a log at the end of the records in the object store.

use super::work::STARTING;
use crate::deleted_ids;
use crate::repair::other_replicas::OtherReplica;
use crate::replicas::{Partition, ReplicaManager};
use bytes::Bytes;
use std::sync::Arc;
use thalweg_log::producer_state::DeletedDelivery;
use thalweg_object_store::{Manifest, TierError};
use thalweg_runtime::blocking;
use thalweg_types::{LeaderEpoch, Offset};

/// Replaces the log by an empty one that begins where the store ends, at `least` or later. The log must follow in `epoch`.
/// Committed records that differ from those in the store are set aside. `delivery` is used if the store has no state of the
/// producers. The message ids of the skipped records are copied from the `leader`, if there is another one.
pub(crate) async fn start_at_tier(
    replicas: Arc<ReplicaManager>,
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    least: Offset,
    delivery: Option<DeletedDelivery>,
    leader: Option<OtherReplica>,
) -> Result<(), TierError> {
    let state = partition.tier_state().filter(|state| state.end >= least);
    let state = state
        .ok_or_else(|| TierError::Unavailable("this broker does not know the last upload yet".to_owned()))?;
    let (manifest, producers) = match state.has_records() {
        true => {
            let loaded = load(&partition, state.end).await;
            partition.tier().broker()?.report(STARTING, &partition.topic_partition().to_string(), &loaded);
            loaded?
        }
        false => (None, Bytes::new()),
    };
    let producers = delivery.filter(|_| producers.is_empty()).map_or(producers, |only| only.encode().into());
    let ids = match leader {
        Some(leader) => deleted_ids::fetch(&leader, &partition, state.end).await,
        None => Ok(Vec::new()),
    };
    let ids = ids.map_err(|error| TierError::Unavailable(error.to_string()))?;
    let started = blocking::run(move || {
        let log = partition.log();
        if let Some((own, manifest)) = log.position().last_epoch.zip(manifest) {
            let epochs = manifest.epochs();
            let common =
                epochs.latest().and_then(|latest| epochs.end_offset_for(own.min(latest.epoch), state.end));
            common.map_or(Ok(()), |common| replicas.keep_committed(&partition, common))?;
        }
        log.with_deleted_ids(ids, epoch, || log.start_with_producers(state.end, &producers, epoch))?;
        tracing::info!(partition = %partition.topic_partition(), start = %state.end, "the log begins at the end of the object store");
        Ok(())
    });
    started.await.map_err(|error| TierError::Unavailable(error.to_string()))?
}

/// The manifest, and the state of the producers at its `end`.
async fn load(partition: &Arc<Partition>, end: Offset) -> Result<(Option<Arc<Manifest>>, Bytes), TierError> {
    let tier = partition.tier().broker()?;
    let _turn = tier.turn().await;
    let mut found = None;
    let producers = async {
        let manifest = found.insert(partition.manifest().await?);
        let last = manifest.segments_from(Offset(end.get() - 1)).first().filter(|last| last.end == end);
        match last {
            // The producers of another cluster mean nothing here.
            Some(last) if last.id.folder != *manifest.folder() => Ok(Bytes::new()),
            Some(last) => Ok(tier.reads().end_state(last).await?.producers),
            None => {
                Err(TierError::OutOfRange { requested: end, start: manifest.start(), end: manifest.end() })
            }
        }
    };
    match producers.await {
        // Waiting does not help. Producers that have written nothing since then begin a new epoch.
        Err(error) if error.is_loss() => {
            tracing::warn!(partition = %partition.topic_partition(), %error, "the log begins without the state of its producers");
            Ok((found, Bytes::new()))
        }
        producers => Ok((found, producers?)),
    }
}
