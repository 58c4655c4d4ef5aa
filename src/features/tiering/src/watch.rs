//! Checks regularly that the object store works and that no other cluster uses this one's folder. One broker
//! also saves the descriptions of topics, and deletes the objects of deleted ones.

use crate::backup::Backups;
use crate::{Tiering, api_error};
use futures_util::future::BoxFuture;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::{CallFuture, LocalBroker};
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
/// After how many consecutive rounds with another user the folder counts as shared. A single round may only
/// have seen a leadership that is newer than this broker's metadata.
const CONTESTED_ROUNDS: u32 = 2;
/// The subject of the problem that the object store cannot be used.
const UNUSABLE: &str = "object store";
/// The subject of the problem that another history has used the folder.
const SHARED: &str = "folder in the object store";
const RUNBOOK: &str = "see docs/runbooks/object-store.md";

/// Whether any topic uses the object store, or has objects there.
fn is_in_use(image: &MetadataImage) -> bool {
    !image.topics_to_purge().is_empty() || image.topics().any(|topic| topic.uses_tier())
}

async fn check(tier: &BrokerTier, me: BrokerId) -> Result<(), TierError> {
    thalweg_tier::check(tier.objects(), tier.owner(), &format!("broker-{me}")).await
}

/// Finds a wrong bucket, region, key or permission, before any topic uses the object store. Later, a broker
/// must start and serve its own records even if the object store fails, and [`Tiering::watch`] reports the
/// problem.
pub fn check_at_start<'a>(
    tier: &'a BrokerTier,
    me: BrokerId,
    image: &'a MetadataImage,
) -> BoxFuture<'a, Result<(), String>> {
    Box::pin(async move {
        if is_in_use(image) {
            return Ok(());
        }
        match tokio::time::timeout(START_CHECK_TIME, check(tier, me)).await {
            Ok(Ok(())) => {}
            Ok(Err(TierError::Refused(why))) => return Err(why),
            Ok(Err(error)) => {
                tracing::warn!(%error, "the check of the object store has failed; the broker starts anyway")
            }
            Err(_) => tracing::warn!("the object store does not answer; the broker starts anyway"),
        }
        Ok(())
    })
}

impl Tiering {
    /// Checks the object store and saves backups until the broker stops. Sends no request while no topic is
    /// tiered.
    pub fn watch(self: Arc<Self>, interval: Duration) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            tokio::select! {
                () = self.run_rounds(interval) => {}
                () = self.local.engine.shutdown.triggered() => {}
            }
        })
    }

    async fn run_rounds(&self, interval: Duration) {
        let engine = &self.local.engine;
        let mut state = State::default();
        loop {
            let begun = Instant::now();
            let mut pause = interval;
            if !is_in_use(&engine.metadata.snapshot()) {
                engine.problems.clear(ProblemKind::ObjectStore, UNUSABLE);
            } else if let Ok(tier) = self.tier() {
                match state.round(self, tier).await {
                    Ok(true) => pause = tier.long_interval(),
                    Ok(false) => {}
                    Err(error) => state.failed(&self.local, tier, &error, begun),
                }
            } else {
                let message =
                    "topics use the object store, but this broker has none; it cannot read their old records";
                let remedy = "start it with --object-store";
                engine.problems.set(ProblemKind::ObjectStore, UNUSABLE, message, remedy);
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// Serves ClaimStore.
    pub fn claim_store<'a>(
        &'a self,
        _: &'a Caller,
        _: v1::ClaimStoreRequest,
    ) -> CallFuture<'a, v1::ClaimStoreResponse> {
        Box::pin(async move {
            let tier = self.tier()?;
            if !self.local.wait_for_current_metadata().await {
                let message = "the controllers do not confirm the metadata; retry";
                return Err(ApiError::new(ErrorCode::ControllerNotAvailable, message));
            }
            let image = self.local.engine.metadata.snapshot();
            let others = histories::claim(tier.objects(), tier.owner(), &image).await.map_err(api_error)?;
            Ok(v1::ClaimStoreResponse { other_users: u32::try_from(others).unwrap_or(u32::MAX) })
        })
    }
}

/// The state between two rounds.
#[derive(Default)]
struct State {
    /// Whether the check has succeeded since the last failure.
    is_checked: bool,
    /// When the first of the failed rounds in a row began.
    failing_since: Option<Instant>,
    /// Whether the failure is reported as a problem.
    is_reported: bool,
    /// The number of rounds in a row that have found another user of the folder.
    contested_rounds: u32,
    /// The deleted topics of the last round. Their readers have had time to learn of it.
    to_purge: BTreeSet<TopicId>,
    backups: Backups,
}

impl State {
    /// Returns `false` if the controllers do not confirm the metadata.
    async fn round(&mut self, tiering: &Tiering, tier: &BrokerTier) -> Result<bool, TierError> {
        let local = &*tiering.local;
        let engine = &local.engine;
        let begun = Instant::now();
        if !self.is_checked {
            check(tier, engine.me).await?;
            self.is_checked = true;
        }
        if !local.wait_for_current_metadata().await {
            return Ok(false);
        }
        let image = engine.metadata.snapshot();
        let quiet = tier.long_interval() * QUIET_ROUNDS;
        let is_contested = self.contested_rounds >= CONTESTED_ROUNDS;
        let users = histories::mark(tier.objects(), tier.owner(), &image, is_contested, quiet).await?;
        tier.set_only_user(users == Users::OnlyThis, begun);
        self.contested_rounds =
            if users == Users::Others { self.contested_rounds.saturating_add(1) } else { 0 };
        if self.contested_rounds >= CONTESTED_ROUNDS {
            let message = "restored controllers or a copy of this cluster have used its folder in the \
                object store, so no object is deleted and the offsets of groups are not saved";
            let remedy = "make sure that no copy of the cluster runs, and then: thalweg cluster store claim";
            engine.problems.set(ProblemKind::ObjectStore, SHARED, message, remedy);
        } else {
            engine.problems.clear(ProblemKind::ObjectStore, SHARED);
        }
        if image.active_brokers().next().is_some_and(|first| first.id == engine.me) {
            self.backups.save(tiering, tier, &image, users != Users::Others).await?;
            if let Err(error) = tiering.schemas.save(tier).await {
                tracing::warn!("{}", error.message);
            }
            self.purge(local, tier, &image).await?;
        } else {
            self.backups = Backups::default();
        }
        self.failing_since = None;
        self.is_reported = false;
        engine.problems.clear(ProblemKind::ObjectStore, UNUSABLE);
        Ok(true)
    }

    /// Deletes the objects of the topics that were already deleted in the previous round.
    async fn purge(
        &mut self,
        local: &LocalBroker,
        tier: &BrokerTier,
        image: &MetadataImage,
    ) -> Result<(), TierError> {
        let before = std::mem::replace(&mut self.to_purge, image.topics_to_purge().clone());
        let begun = Instant::now();
        for id in before.intersection(&self.to_purge) {
            // The next round must write the mark in time.
            let left = tier.long_interval().saturating_sub(begun.elapsed());
            if !tier.may_delete() || left.is_zero() {
                break;
            }
            let limit = left.max(START_CHECK_TIME);
            let Ok(purged) =
                tokio::time::timeout(limit, topics::purge(tier.objects(), tier.owner(), *id)).await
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

    fn failed(&mut self, local: &LocalBroker, tier: &BrokerTier, error: &TierError, begun: Instant) {
        tier.counts().failed();
        self.is_checked = false;
        let is_lasting = self.failing_since.get_or_insert(begun).elapsed() >= tier.interval();
        // Only once, because the text changes with each attempt.
        if is_lasting && !self.is_reported {
            self.is_reported = true;
            let message = format!("new records stay on the disk, and old ones may not be readable: {error}");
            local.engine.problems.set(ProblemKind::ObjectStore, UNUSABLE, message, RUNBOOK);
        }
    }
}
