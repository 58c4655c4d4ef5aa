//! Saves the registry in the object store, and looks after its copies there (design/tiering.md).
//!
//! A copy is deleted only after it was read, and the registry was found to have lost none of its schemas.

use crate::Schemas;
use crate::copies::{MAX_COPIES, storage_error};
use crate::replica::Snapshot;
use crate::workers::on_worker;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::local::partitions::BrokerTier;
use thalweg_object_store::Key;
use thalweg_object_store::schemas::{SavedCopy, mark_saved};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::{SavedSchemas, SchemaLogPosition};
use thalweg_schema_rules::{Change, Draft, Registry};
use thalweg_types::{ErrorCode, Timestamp, TopicId};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tonic_prost::prost::Message;

/// The time limit for reading the registry, or for adding lost schemas to it.
const CALL_TIME: Duration = Duration::from_secs(5);
/// For how many of the tier's long intervals uploads wait for a registry that cannot be saved.
const WAITING_ROUNDS: u32 = 5;
/// How many copies are kept.
const GENERATIONS: usize = 4;
/// After how many of the tier's long intervals the newest copy and refused ones are read again.
const RECHECK_ROUNDS: u32 = 10;

/// The state of this broker's backups of the registry.
pub struct Saves {
    /// One save runs at a time.
    turn: Semaphore,
    last: Mutex<Option<LastSave>>,
    /// The copies that were compared with the registry.
    checks: Mutex<BTreeMap<Key, Check>>,
    /// The time of the first failure before an upload since the last success.
    failing_since: Mutex<Option<Instant>>,
}

/// A state that the object store is known to have.
struct LastSave {
    position: Option<SchemaLogPosition>,
    key: Key,
}

/// The last check of a copy.
struct Check {
    /// The coordinator's generation. Another one has loaded the log again, and may have found less.
    generation: Option<u64>,
    at: Instant,
    finding: Finding,
}

/// The result of a check.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Finding {
    /// The registry has lost none of the copy's schemas.
    Intact,
    /// The object is damaged or gone.
    Damaged,
    /// The store does not serve the object, which may be archived. It is kept, and checked again.
    Refused,
}

impl Default for Saves {
    fn default() -> Saves {
        Saves {
            turn: Semaphore::new(1),
            last: Mutex::default(),
            checks: Mutex::default(),
            failing_since: Mutex::default(),
        }
    }
}

impl Saves {
    fn is_unreadable(&self, copy: &SavedCopy) -> bool {
        self.checks.lock().get(&copy.key).is_some_and(|check| check.finding != Finding::Intact)
    }

    /// Forgets outdated checks, and returns the next copies to check, newest first.
    fn unchecked<'a>(
        &self,
        tier: &BrokerTier,
        copies: &'a [SavedCopy],
        generation: Option<u64>,
    ) -> Vec<&'a SavedCopy> {
        let mut checks = self.checks.lock();
        checks.retain(|key, check| {
            let Ok(index) = copies.binary_search_by(|copy| copy.key.cmp(key)) else { return false };
            let is_watched = index + 1 == copies.len() || check.finding == Finding::Refused;
            let is_due = is_watched && check.at.elapsed() >= tier.long_interval() * RECHECK_ROUNDS;
            check.generation == generation && !is_due
        });
        copies.iter().rev().filter(|copy| !checks.contains_key(&copy.key)).take(MAX_COPIES).collect()
    }

    /// Forgets the last save unless its copy is among these, and intact.
    fn forget_lost_save(&self, copies: &[SavedCopy]) {
        let is_intact = |key: &Key| copies.iter().any(|copy| copy.key == *key && !self.is_unreadable(copy));
        self.last.lock().take_if(|last| !is_intact(&last.key));
    }

    /// The checked copies before the newest [`GENERATIONS`]. Those of an earlier registry are never deleted.
    fn obsolete(&self, mut copies: Vec<SavedCopy>, registry: TopicId) -> Vec<SavedCopy> {
        copies.retain(|copy| copy.registry == registry);
        copies.truncate(copies.len().saturating_sub(GENERATIONS));
        // Brokers that save at the same time can write an older state under a later key.
        let current = self.last.lock().as_ref().map(|last| last.key.clone());
        let checks = self.checks.lock();
        let was_read = |key: &Key| checks.get(key).is_some_and(|check| check.finding != Finding::Refused);
        copies.retain(|copy| was_read(&copy.key) && Some(&copy.key) != current.as_ref());
        copies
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

    /// Checks the copies, saves the registry if it has changed or its copy is lost, and deletes obsolete
    /// copies. One broker calls this regularly, and reports the error.
    pub fn maintain_copies<'a>(&'a self, tier: &'a BrokerTier) -> CallFuture<'a, ()> {
        Box::pin(async move {
            let Some(registry) = self.replica.topic_id() else { return Ok(()) };
            // The copies are listed before the state is read, so that the state is at least as new as they are.
            let copies = SavedCopy::list(tier.objects(), tier.owner()).await.map_err(storage_error)?;
            let generation = self.current().await?.position.map(|position| position.generation);
            let mut checked = Ok(());
            for copy in self.saves.unchecked(tier, &copies, generation) {
                checked = checked.and(self.check_copy(tier, copy, generation).await);
            }
            self.saves.forget_lost_save(&copies);
            self.save_changes(tier).await?;
            // The note can vanish too.
            mark_saved(tier.objects(), tier.owner()).await.map_err(storage_error)?;
            if tier.may_delete() {
                let obsolete = self.saves.obsolete(copies, registry);
                let deleted = SavedCopy::delete(tier.objects(), obsolete).await.map_err(|error| {
                    let message =
                        format!("the newest copy is saved, but older ones cannot be deleted: {error}");
                    ApiError::new(ErrorCode::StorageError, message)
                });
                checked = checked.and(deleted);
            }
            checked
        })
    }

    /// Saves the registry, unless this broker has saved its present state already.
    pub(crate) async fn save_changes(&self, tier: &BrokerTier) -> Result<(), ApiError> {
        let Some(registry) = self.replica.topic_id() else { return Ok(()) };
        let wanted = self.current().await?.position;
        let _turn = self.saves.turn.acquire().await;
        if self.saves.last.lock().as_ref().is_some_and(|last| last.position == wanted) {
            return Ok(());
        }
        let newest = SavedCopy::list(tier.objects(), tier.owner()).await.map_err(storage_error)?.pop();
        let state = self.current().await?;
        let position = state.position;
        let encode = move || SavedSchemas { records: state.registry.records() }.encode_to_vec();
        let bytes = on_worker(&self.workers, encode).await?;
        let key = match newest {
            Some(newest) if newest.has(&bytes) && !self.saves.is_unreadable(&newest) => newest.key,
            _ => {
                // The new copy must come last, even if a clock is wrong.
                let earliest = newest.map_or(0, |newest| newest.written.as_millis().saturating_add(1));
                let written = self.context.clock.now().max(Timestamp(earliest));
                let stored = SavedCopy::store(tier.objects(), tier.owner(), registry, written, bytes).await;
                stored.map_err(storage_error)?
            }
        };
        mark_saved(tier.objects(), tier.owner()).await.map_err(storage_error)?;
        *self.saves.last.lock() = Some(LastSave { position, key });
        Ok(())
    }

    /// Reads a copy, and notes the finding. After an error, the next round checks the copy again.
    async fn check_copy(
        &self,
        tier: &BrokerTier,
        saved: &SavedCopy,
        generation: Option<u64>,
    ) -> Result<(), ApiError> {
        let age_ms = self.context.clock.now().millis_since(saved.written);
        let is_new = Duration::from_millis(age_ms.unsigned_abs()) < tier.long_interval() * RECHECK_ROUNDS;
        let finding = match self.load(tier, saved).await? {
            Ok(copy) => {
                self.add_lost_schemas(tier, saved, copy).await?;
                Finding::Intact
            }
            Err(error) if error.is_loss() => Finding::Damaged,
            // A further copy would be refused too.
            Err(error) if is_new => return Err(storage_error(error)),
            Err(_) => Finding::Refused,
        };
        let check = Check { generation, at: Instant::now(), finding };
        self.saves.checks.lock().insert(saved.key.clone(), check);
        Ok(())
    }

    /// Adds the schemas of a copy that the registry has lost. The metadata does not know of every loss: all
    /// volumes may have been restored from snapshots.
    async fn add_lost_schemas(
        &self,
        tier: &BrokerTier,
        saved: &SavedCopy,
        copy: Registry,
    ) -> Result<(), ApiError> {
        // While the folder has another user, the schemas may be those of a running copy of this cluster.
        let may_add = tier.may_delete();
        let plan = move |base: &Snapshot| plan_recovery(&base.registry, &copy, may_add);
        let caller = Caller::of_broker(Instant::now() + CALL_TIME);
        match self.write_in_parts(&self.replica, &caller, plan).await? {
            Some(id) => Err(not_recovered(saved, id, may_add)),
            None => Ok(()),
        }
    }

    async fn current(&self) -> Result<Arc<Snapshot>, ApiError> {
        self.replica.current(&Caller::of_broker(Instant::now() + CALL_TIME)).await
    }
}

/// Skips the ids that only the copy knows, and adds their schemas if `may_add`. The answer is an id
/// that is still lost then.
fn plan_recovery(base: &Registry, copy: &Registry, may_add: bool) -> Result<Change<Option<i32>>, ApiError> {
    let Some(lost) = base.last_lost_id(copy) else { return Ok(Change { records: Vec::new(), answer: None }) };
    let mut draft = Draft::new(base);
    if lost > base.highest_id() {
        draft.add(base.skip_ids(copy.highest_possible_id()))?;
    }
    if may_add {
        draft.add(draft.state.recover(copy))?;
    }
    Ok(Change { answer: draft.state.last_lost_id(copy), records: draft.records })
}

fn not_recovered(copy: &SavedCopy, id: i32, was_tried: bool) -> ApiError {
    let advice = if was_tried {
        "its id or its version has another schema now. To accept that, move the object out of its folder"
    } else {
        "it is added when this cluster is the only user of its folder"
    };
    let message = format!("the registry lacks the schema that {} has for the id {id}; {advice}", copy.key);
    ApiError::new(ErrorCode::PolicyViolation, message)
}
