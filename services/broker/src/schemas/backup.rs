//! Saves the registry in the object store, and restores it from there.

use super::replica::Written;
use super::{Schemas, on_worker};
use crate::access::Caller;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use thalweg_core::ErrorCode;
use thalweg_partition::tier::BrokerTier;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::{SavedSchemas, SchemaLogPosition};
use thalweg_schema::Registry;
use thalweg_tier::TierError;
use thalweg_tier::schemas::SavedCopy;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tonic_prost::prost::Message;

/// The time limit for reading the registry.
const CALL_TIME: Duration = Duration::from_secs(5);
/// For how many of the store's long intervals uploads wait for a registry that cannot be saved.
const WAITING_ROUNDS: u32 = 5;
/// The most copies of a registry that a restore reads. There are several only if brokers have saved at the same time, or could not delete.
const MAX_COPIES: usize = 8;
/// A write of a restore ends with the record that reaches this many bytes.
const WRITE_BYTES: usize = 1 << 20;

/// What a broker remembers of its saves.
pub(super) struct Saving {
    turn: Semaphore,
    /// The state that the store is known to have, and since when the saves fail.
    last: Mutex<(Option<SchemaLogPosition>, Option<Instant>)>,
}

impl Default for Saving {
    fn default() -> Saving {
        Saving { turn: Semaphore::new(1), last: Mutex::default() }
    }
}

impl Saving {
    fn last(&self) -> std::sync::MutexGuard<'_, (Option<SchemaLogPosition>, Option<Instant>)> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Schemas {
    /// Makes sure that the store has all schemas that were registered before this call. If that has failed for some
    /// minutes, only logs the error, so that uploads go on before the disks are full.
    pub async fn save(&self, store: &BrokerTier) -> Result<(), ApiError> {
        let Err(error) = self.save_changes(store).await else {
            self.saving.last().1 = None;
            return Ok(());
        };
        let message = format!("the schemas cannot be saved in the object store: {}", error.message);
        if self.saving.last().1.get_or_insert_with(Instant::now).elapsed()
            < store.long_interval() * WAITING_ROUNDS
        {
            return Err(ApiError::new(error.code, message));
        }
        tracing::warn!("{message}; records are uploaded without them");
        Ok(())
    }

    async fn save_changes(&self, store: &BrokerTier) -> Result<(), ApiError> {
        let Some(registry) = self.replica.topic_id() else { return Ok(()) };
        let current = async || self.replica.current(&Caller::of_broker(Instant::now() + CALL_TIME)).await;
        let wanted = current().await?.position;
        let _turn = self.saving.turn.acquire().await;
        if self.saving.last().0 == wanted {
            return Ok(());
        }
        // The copies are listed first, so that the state has all that they have.
        let (objects, owner) = (store.objects(), store.owner());
        let mut older = SavedCopy::list(objects, owner).await.map_err(of_store)?;
        let state = current().await?;
        // The copies of a registry that was lost stay.
        older.retain(|copy| copy.registry == registry);
        let position = state.position;
        let encode = move || SavedSchemas { records: state.registry.records() }.encode_to_vec();
        let bytes = on_worker(&self.workers, encode).await?;
        if older.pop_if(|newest| newest.has(&bytes)).is_none() {
            let saved = SavedCopy::store(objects, owner, (self.local.engine.clock.now(), registry), bytes);
            saved.await.map_err(of_store)?;
        }
        self.saving.last().0 = position;
        older.retain(|_| store.may_delete());
        SavedCopy::delete(objects, older).await.map_err(of_store)
    }

    /// Adds the schemas that a cluster has saved to this registry. Returns how many were new.
    ///
    /// Errors: `POLICY_VIOLATION` if an id or a version means another schema here.
    pub async fn restore(&self, caller: &Caller, store: &BrokerTier, owner: &str) -> Result<usize, ApiError> {
        let Some(copy) = self.load(store, owner).await?.map(Arc::new) else { return Ok(0) };
        let mut before = None;
        'plan: while Instant::now() < caller.until() {
            let (base, copy) = (self.replica.current(caller).await?, Arc::clone(&copy));
            let (mut state, before) =
                (Arc::clone(&base), *before.get_or_insert(base.registry.schema_count()));
            let mut records =
                on_worker(&self.workers, move || base.registry.restore(&copy)).await??.into_iter().peekable();
            while records.peek().is_some() {
                let mut bytes = 0;
                let next = std::iter::from_fn(|| {
                    records.next_if(|_| bytes < WRITE_BYTES).inspect(|record| bytes += record.encoded_len())
                });
                match self.replica.write(caller, &state, next.collect()).await? {
                    Written::Yes(written) => state = written,
                    Written::No | Written::Perhaps => continue 'plan,
                }
            }
            return Ok(state.registry.schema_count().saturating_sub(before));
        }
        Err(ApiError::new(
            ErrorCode::RequestTimedOut,
            "the schemas were not restored in time; run the restore again",
        ))
    }

    /// The newest copy of a cluster's registry, with what its older ones add.
    async fn load(&self, store: &BrokerTier, owner: &str) -> Result<Option<Registry>, ApiError> {
        let (mut all, mut counts) = (None::<Registry>, HashMap::<_, usize>::new());
        for saved in SavedCopy::list(store.objects(), owner).await.map_err(of_store)?.into_iter().rev() {
            let count = *counts.entry(saved.registry).and_modify(|count| *count += 1).or_insert(1);
            if count > MAX_COPIES {
                continue;
            }
            let bytes = match saved.load(store.objects()).await {
                Err(TierError::Missing(_) | TierError::Damaged(_)) if count > 1 => continue,
                loaded => loaded.map_err(of_store)?,
            };
            let merge = move || {
                let unreadable =
                    |error| ApiError::new(ErrorCode::StorageError, format!("{}: {error}", saved.key));
                let mut copy = Registry::default();
                SavedSchemas::decode(bytes)
                    .map_err(unreadable)?
                    .records
                    .iter()
                    .try_for_each(|record| copy.apply(record))?;
                let Some(mut all) = all else { return Ok(copy) };
                match all.restore(&copy) {
                    Ok(records) => records.iter().try_for_each(|record| all.apply(record))?,
                    // A version was removed since, and its number was used again.
                    Err(_) if count > 1 => {}
                    Err(error) => {
                        let message = format!(
                            "the old cluster has had two registries; {} is that of the earlier one",
                            saved.key
                        );
                        return Err(ApiError::new(error.code, message));
                    }
                }
                Ok(all)
            };
            all = Some(on_worker(&self.workers, merge).await??);
        }
        Ok(all)
    }
}

fn of_store(error: TierError) -> ApiError {
    ApiError::new(ErrorCode::StorageError, error.to_string())
}
