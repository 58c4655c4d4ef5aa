//! Checks regularly that the store works and that no other cluster uses this one's folder. One broker also saves the
//! descriptions of topics, and deletes the objects of deleted ones.

use super::backup::Backups;
use super::{api_error, store_of};
use crate::access::Caller;
use crate::group::Groups;
use crate::local::Local;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use thalweg_core::metadata::MetadataImage;
use thalweg_core::metadata::tier::TierChange;
use thalweg_core::{BrokerId, ErrorCode, TopicId};
use thalweg_partition::problems::ProblemKind;
use thalweg_partition::tier::BrokerTier;
use thalweg_proto::{ApiError, v1};
use thalweg_tier::histories::{self, Users};
use thalweg_tier::{TierError, topics};
use tokio::time::Instant;

/// How long the check may delay the start.
const START_CHECK_TIME: Duration = Duration::from_secs(15);
/// After how many rounds without a change the mark of an earlier leadership counts as old.
const QUIET_ROUNDS: u32 = 5;
/// The subject of the problem that the store cannot be used.
const UNUSABLE: &str = "object store";
/// The subject of the problem that another history has used the folder.
const SHARED: &str = "folder in the object store";
const RUNBOOK: &str = "see docs/runbooks/object-store.md";

/// Whether any topic uses the store, or has objects there.
fn is_in_use(image: &MetadataImage) -> bool {
    !image.topics_to_purge().is_empty() || image.topics().any(|topic| topic.uses_tier())
}

async fn check(store: &BrokerTier, me: BrokerId) -> Result<(), TierError> {
    thalweg_tier::check(store.objects(), store.owner(), &format!("broker-{me}")).await
}

/// Finds a wrong bucket, region, key or right, before any topic uses the store. Later, a broker must start and serve its
/// own records whatever the store says, and [`watch`] reports the problem.
pub async fn check_at_start(store: &BrokerTier, me: BrokerId, image: &MetadataImage) -> Result<(), String> {
    if is_in_use(image) {
        return Ok(());
    }
    match tokio::time::timeout(START_CHECK_TIME, check(store, me)).await {
        Ok(Ok(())) => {}
        Ok(Err(TierError::Refused(why))) => return Err(why),
        Ok(Err(error)) => {
            tracing::warn!(%error, "the check of the object store has failed; the broker starts anyway")
        }
        Err(_) => tracing::warn!("the object store does not answer; the broker starts anyway"),
    }
    Ok(())
}

/// Runs until the broker stops. Sends no request while no topic uses the store.
pub async fn watch(groups: Arc<Groups>, interval: Duration) {
    let local = &groups.forwarder.local;
    let problems = &local.engine.problems;
    let work = async {
        let mut state = State::default();
        loop {
            let (mut pause, begun) = (interval, Instant::now());
            match (is_in_use(&local.engine.metadata.snapshot()), store_of(local)) {
                (false, _) => problems.clear(ProblemKind::ObjectStore, UNUSABLE),
                (true, Err(_)) => {
                    let message = "topics use the object store, but this broker has none; it cannot read their old records";
                    problems.set(ProblemKind::ObjectStore, UNUSABLE, message, "start it with --object-store");
                }
                (true, Ok(store)) => match state.round(&groups, store).await {
                    Ok(is_done) => pause = if is_done { store.long_interval() } else { interval },
                    Err(error) => state.failed(local, store, &error, begun),
                },
            }
            tokio::time::sleep(pause).await;
        }
    };
    tokio::select! {
        () = work => {}
        () = local.engine.shutdown.triggered() => {}
    }
}

/// The state between two rounds.
#[derive(Default)]
struct State {
    /// Whether the check has succeeded since the last failure.
    is_checked: bool,
    /// When the first of the failed rounds in a row began.
    failing_since: Option<Instant>,
    /// Whether that is reported.
    is_reported: bool,
    /// The number of rounds in a row that have found another user of the folder.
    contested: u32,
    /// The deleted topics of the last round. Their readers have had time to learn of it.
    to_purge: BTreeSet<TopicId>,
    backups: Backups,
}

impl State {
    /// Returns `false` if the controllers do not confirm the metadata.
    async fn round(&mut self, groups: &Groups, store: &BrokerTier) -> Result<bool, TierError> {
        let local = &*groups.forwarder.local;
        let (engine, begun) = (&local.engine, Instant::now());
        if !self.is_checked {
            check(store, engine.me).await?;
            self.is_checked = true;
        }
        if !local.wait_for_current_metadata().await {
            return Ok(false);
        }
        let (image, quiet) = (engine.metadata.snapshot(), store.long_interval() * QUIET_ROUNDS);
        // A single round may only have seen a leadership that is newer than this broker's metadata.
        let users =
            histories::mark(store.objects(), store.owner(), &image, self.contested >= 2, quiet).await?;
        store.set_only_user(users == Users::OnlyThis, begun);
        self.contested = if users == Users::Others { self.contested.saturating_add(1) } else { 0 };
        if self.contested >= 2 {
            let message = "restored controllers or a copy of this cluster have used its folder in the object store, so no object is \
                deleted and the offsets of groups are not saved";
            let remedy = "make sure that no copy of the cluster runs, and then: thalweg cluster store claim";
            engine.problems.set(ProblemKind::ObjectStore, SHARED, message, remedy);
        } else {
            engine.problems.clear(ProblemKind::ObjectStore, SHARED);
        }
        if image.active_brokers().next().is_some_and(|first| first.id == engine.me) {
            self.backups.save(groups, store, &image, users != Users::Others).await?;
            if let Err(error) = groups.forwarder.writes.schemas.save(store).await {
                tracing::warn!("{}", error.message);
            }
            self.purge(local, store, &image).await?;
        } else {
            self.backups = Backups::default();
        }
        (self.failing_since, self.is_reported) = (None, false);
        engine.problems.clear(ProblemKind::ObjectStore, UNUSABLE);
        Ok(true)
    }

    async fn purge(
        &mut self,
        local: &Local,
        store: &BrokerTier,
        image: &MetadataImage,
    ) -> Result<(), TierError> {
        let (before, begun) =
            (std::mem::replace(&mut self.to_purge, image.topics_to_purge().clone()), Instant::now());
        for id in before.intersection(&self.to_purge) {
            // The next round must write the mark in time.
            let left = store.long_interval().saturating_sub(begun.elapsed());
            if !store.may_delete() || left.is_zero() {
                break;
            }
            let limit = left.max(START_CHECK_TIME);
            let Ok(purged) =
                tokio::time::timeout(limit, topics::purge(store.objects(), store.owner(), *id)).await
            else {
                break;
            };
            purged?;
            if let Err(error) = (local.tier.propose)(TierChange::Purged(*id)).await {
                tracing::debug!(%error, "the controllers have not noted that a topic's objects are deleted");
            }
        }
        Ok(())
    }

    fn failed(&mut self, local: &Local, store: &BrokerTier, error: &TierError, begun: Instant) {
        store.counts().failed();
        self.is_checked = false;
        let is_lasting = self.failing_since.get_or_insert(begun).elapsed() >= store.interval();
        // Only once, because the text changes with each attempt.
        if is_lasting && !std::mem::replace(&mut self.is_reported, true) {
            let message = format!("new records stay on the disk, and old ones may not be readable: {error}");
            local.engine.problems.set(ProblemKind::ObjectStore, UNUSABLE, message, RUNBOOK);
        }
    }
}

/// Serves ClaimStore.
pub async fn claim_store(
    groups: &Groups,
    _: &Caller,
    _: v1::ClaimStoreRequest,
) -> Result<v1::ClaimStoreResponse, ApiError> {
    let local = &groups.forwarder.local;
    let store = store_of(local)?;
    if !local.wait_for_current_metadata().await {
        return Err(ApiError::new(
            ErrorCode::ControllerNotAvailable,
            "the controllers do not confirm the metadata; retry",
        ));
    }
    let others = histories::claim(store.objects(), store.owner(), &local.engine.metadata.snapshot())
        .await
        .map_err(api_error)?;
    Ok(v1::ClaimStoreResponse { other_users: u32::try_from(others).unwrap_or(u32::MAX) })
}
