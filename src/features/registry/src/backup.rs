//! Saves the registry in the object store, and restores it from there.

use crate::Schemas;
use crate::replica::Written;
use crate::rights::SubjectRights;
use crate::workers::on_worker;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::Caller;
use thalweg_core::ErrorCode;
use thalweg_core::access::SUBJECT_SUFFIXES;
use thalweg_partition::tier::BrokerTier;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::{SavedSchemas, SchemaLogPosition, SchemaRecord};
use thalweg_schema::{AllRights, Change, Registry, RestoreWarnings};
use thalweg_tier::TierError;
use thalweg_tier::schemas::SavedCopy;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tonic_prost::prost::Message;

/// The time limit for reading the registry.
const CALL_TIME: Duration = Duration::from_secs(5);
/// For how many of the tier's long intervals uploads wait for a registry that cannot be saved.
const WAITING_ROUNDS: u32 = 5;
/// The most copies of a registry that a restore reads. There are several only if brokers have saved at the
/// same time, or could not delete.
const MAX_COPIES: usize = 8;
/// A write of a restore ends with the record that reaches this many bytes.
const WRITE_BYTES: usize = 1 << 20;

/// The state of this broker's backups of the registry.
pub struct Saves {
    /// One save runs at a time.
    turn: Semaphore,
    /// The position that the object store is known to have.
    saved_position: Mutex<Option<SchemaLogPosition>>,
    /// The time of the first failure since the last success.
    failing_since: Mutex<Option<Instant>>,
}

impl Default for Saves {
    fn default() -> Saves {
        Saves { turn: Semaphore::new(1), saved_position: Mutex::default(), failing_since: Mutex::default() }
    }
}

impl Schemas {
    /// Makes sure that the object store has all schemas that were registered before this call. If that has
    /// failed for some minutes, only logs the error, so that uploads resume before the disks are full.
    pub fn save<'a>(&'a self, tier: &'a BrokerTier) -> CallFuture<'a, ()> {
        Box::pin(async move {
            let Err(error) = self.save_changes(tier).await else {
                *self.saves.failing_since.lock() = None;
                return Ok(());
            };
            let message = format!("the schemas cannot be saved in the object store: {}", error.message);
            let failing_for = self.saves.failing_since.lock().get_or_insert_with(Instant::now).elapsed();
            if failing_for < tier.long_interval() * WAITING_ROUNDS {
                return Err(ApiError::new(error.code, message));
            }
            tracing::warn!("{message}; records are uploaded without them");
            Ok(())
        })
    }

    async fn save_changes(&self, tier: &BrokerTier) -> Result<(), ApiError> {
        let Some(registry) = self.replica.topic_id() else { return Ok(()) };
        let caller = || Caller::of_broker(Instant::now() + CALL_TIME);
        let wanted = self.replica.current(&caller()).await?.position;
        let _turn = self.saves.turn.acquire().await;
        if *self.saves.saved_position.lock() == wanted {
            return Ok(());
        }
        let objects = tier.objects();
        let owner = tier.owner();
        // The copies are listed before the state is read, so that the state is at least as new as they are.
        let mut older = SavedCopy::list(objects, owner).await.map_err(storage_error)?;
        let state = self.replica.current(&caller()).await?;
        // The copies of a registry that was lost are never deleted.
        older.retain(|copy| copy.registry == registry);
        let position = state.position;
        let encode = move || SavedSchemas { records: state.registry.records() }.encode_to_vec();
        let bytes = on_worker(&self.workers, encode).await?;
        let is_saved = older.pop_if(|newest| newest.has(&bytes)).is_some();
        if !is_saved {
            let now = self.context.clock.now();
            SavedCopy::store(objects, owner, (now, registry), bytes).await.map_err(storage_error)?;
        }
        *self.saves.saved_position.lock() = position;
        if !tier.may_delete() {
            older.clear();
        }
        SavedCopy::delete(objects, older).await.map_err(storage_error)
    }

    /// Adds the schemas that the cluster with the id `owner` has saved to this registry. Returns how many
    /// were new, and the warnings.
    ///
    /// Errors: `PERMISSION_DENIED` if the subjects of `topic` would be left out. `POLICY_VIOLATION` if an id or a version means another schema here.
    pub fn restore<'a>(
        &'a self,
        caller: &'a Caller,
        tier: &'a BrokerTier,
        owner: &'a str,
        topic: &'a str,
    ) -> CallFuture<'a, (usize, RestoreWarnings)> {
        Box::pin(async move {
            let required = SUBJECT_SUFFIXES.map(|suffix| format!("{topic}{suffix}"));
            match self.load(tier, owner).await? {
                Some(copy) => self.import(caller, Arc::new(copy), &required).await,
                None => Ok((0, RestoreWarnings::default())),
            }
        })
    }

    /// Fails if [`restore`](Self::restore) would be refused. Changes nothing.
    pub fn check_restore<'a>(
        &'a self,
        caller: &'a Caller,
        tier: &'a BrokerTier,
        owner: &'a str,
        topic: &'a str,
    ) -> CallFuture<'a, ()> {
        Box::pin(async move {
            let Some(copy) = self.load(tier, owner).await? else { return Ok(()) };
            let required = SUBJECT_SUFFIXES.map(|suffix| format!("{topic}{suffix}"));
            let base = self.replica.current(caller).await?;
            let access = caller.access.clone();
            let plan = move || base.registry.restore(&copy, &required, &SubjectRights(&access)).map(drop);
            on_worker(&self.workers, plan).await?
        })
    }

    /// Keeps new schemas from getting the ids that the cluster with the id `owner` has used.
    pub fn reserve_ids<'a>(
        &'a self,
        caller: &'a Caller,
        tier: &'a BrokerTier,
        owner: &'a str,
    ) -> CallFuture<'a, ()> {
        Box::pin(async move {
            match self.load(tier, owner).await? {
                Some(copy) => self.import(caller, Arc::new(copy.used_ids()), &[]).await.map(drop),
                None => Ok(()),
            }
        })
    }

    /// Writes the parts of `copy` that this registry lacks. Plans the rest again after a conflict.
    async fn import(
        &self,
        caller: &Caller,
        copy: Arc<Registry>,
        required: &[String],
    ) -> Result<(usize, RestoreWarnings), ApiError> {
        let mut first_count = None;
        let mut first_warnings = None;
        'plan: while Instant::now() < caller.until() {
            let base = self.replica.current(caller).await?;
            let count_before = *first_count.get_or_insert(base.registry.schema_count());
            let mut state = Arc::clone(&base);
            let copy = Arc::clone(&copy);
            let required = required.to_vec();
            let access = caller.access.clone();
            let plan = move || base.registry.restore(&copy, &required, &SubjectRights(&access));
            let Change { records, answer } = on_worker(&self.workers, plan).await??;
            // A later plan sees the writes of this one.
            let warnings = first_warnings.get_or_insert(answer);
            for records in split_into_writes(records) {
                match self.replica.write(caller, &state, records).await? {
                    Written::Yes(written) => state = written,
                    Written::No | Written::Perhaps => continue 'plan,
                }
            }
            return Ok((state.registry.schema_count().saturating_sub(count_before), warnings.clone()));
        }
        Err(ApiError::new(
            ErrorCode::RequestTimedOut,
            "the schemas were not restored in time; run the restore again",
        ))
    }

    /// The newest copy of a cluster's registry, merged with the older ones.
    async fn load(&self, tier: &BrokerTier, owner: &str) -> Result<Option<Registry>, ApiError> {
        let copies = SavedCopy::list(tier.objects(), owner).await.map_err(storage_error)?;
        let mut merged = None;
        let mut counts = HashMap::<_, usize>::new();
        for saved in copies.into_iter().rev() {
            let count = counts.entry(saved.registry).or_default();
            *count += 1;
            if *count > MAX_COPIES {
                continue;
            }
            let is_newest = *count == 1;
            let bytes = match saved.load(tier.objects()).await {
                Err(TierError::Missing(_) | TierError::Damaged(_)) if !is_newest => continue,
                loaded => loaded.map_err(storage_error)?,
            };
            let work = move || merge(merged, &saved, bytes, is_newest);
            merged = Some(on_worker(&self.workers, work).await??);
        }
        Ok(merged)
    }
}

/// Decodes a copy, and adds it to the newer ones. `is_newest`: there is no newer copy of the same registry.
fn merge(
    newer: Option<Registry>,
    saved: &SavedCopy,
    bytes: Bytes,
    is_newest: bool,
) -> Result<Registry, ApiError> {
    let unreadable = |error| ApiError::new(ErrorCode::StorageError, format!("{}: {error}", saved.key));
    let mut copy = Registry::default();
    for record in SavedSchemas::decode(bytes).map_err(unreadable)?.records {
        copy.apply(&record)?;
    }
    let Some(mut merged) = newer else { return Ok(copy) };
    match merged.restore(&copy, &[], &AllRights) {
        Ok(change) => change.records.iter().try_for_each(|record| merged.apply(record))?,
        // A version was removed since, and its number was used again.
        Err(_) if !is_newest => {}
        Err(error) => {
            let message =
                format!("the old cluster has had two registries; {} is that of the earlier one", saved.key);
            return Err(ApiError::new(error.code, message));
        }
    }
    Ok(merged)
}

/// Splits records into writes of about [`WRITE_BYTES`].
fn split_into_writes(records: Vec<SchemaRecord>) -> Vec<Vec<SchemaRecord>> {
    let mut writes = Vec::new();
    let mut write = Vec::new();
    let mut bytes = 0;
    for record in records {
        bytes += record.encoded_len();
        write.push(record);
        if bytes >= WRITE_BYTES {
            writes.push(std::mem::take(&mut write));
            bytes = 0;
        }
    }
    if !write.is_empty() {
        writes.push(write);
    }
    writes
}

fn storage_error(error: TierError) -> ApiError {
    ApiError::new(ErrorCode::StorageError, error.to_string())
}
