//! Checks regularly that the object store works and that no other cluster uses this one's folder. One broker
//! also saves topics, offsets and schemas, and deletes the objects of deleted topics. Each of these duties has
//! its own loop, so a slow or failing one holds back no other.

use crate::backup::Backups;
use crate::duty::{Duty, Round, Rounds};
use crate::purge::Purges;
use crate::{Tiering, api_error};
use futures_util::future::{BoxFuture, join};
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::Caller;
use thalweg_core::metadata::MetadataImage;
use thalweg_core::{BrokerId, ErrorCode};
use thalweg_partition::problems::ProblemKind;
use thalweg_partition::tier::{BrokerTier, Work};
use thalweg_proto::{ApiError, v1};
use thalweg_tier::histories::{self, Marker, Users};
use thalweg_tier::{CheckError, TierError};
use tokio::time::Instant;

/// How long the check may delay the start.
const START_CHECK_TIME: Duration = Duration::from_secs(15);
/// After how many rounds without a change the mark of an earlier leadership counts as old.
const QUIET_ROUNDS: u32 = 5;
/// After how many consecutive rounds with another user the folder counts as shared. A single round may only
/// have seen a leadership that is newer than this broker's metadata.
const CONTESTED_ROUNDS: u32 = 2;
/// The subject of the problem that another history has used the folder.
const SHARED: &str = "folder in the object store";

const CHECKING: Work = Work { name: "object store", consequence: "the check of the object store fails" };
const MARKING: Work = Work {
    name: "users of the object store",
    consequence: "the broker cannot check who uses its folder in the object store, so no object is deleted and \
        the saved settings and offsets can be out of date",
};
const SAVING_TOPICS: Work = Work {
    name: "topics in the object store",
    consequence: "the settings of topics or the offsets of their groups are not saved",
};
const SAVING_SCHEMAS: Work =
    Work { name: "schemas in the object store", consequence: "the schemas are not saved" };
const PURGING: Work = Work {
    name: "deleted topics in the object store",
    consequence: "the objects of deleted topics are not deleted",
};

/// Whether any topic uses the object store, or has objects there.
fn is_in_use(image: &MetadataImage) -> bool {
    !image.topics_to_purge().is_empty()
        || image.topics().any(|topic| topic.uses_tier())
        || image.deleted_topics().any(|deleted| deleted.topic.uses_tier())
}

async fn check(tier: &BrokerTier, me: BrokerId) -> Result<(), CheckError> {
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
            Ok(Err(CheckError::Unusable(TierError::Refused(why)))) => return Err(why),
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
                biased;
                () = self.local.engine.shutdown.triggered() => {}
                _ = join(self.run_duties(interval), self.recover_offsets(interval)) => {}
            }
        })
    }

    async fn run_duties(&self, interval: Duration) {
        let Ok(tier) = self.tier() else { return self.report_missing_store(interval).await };
        let me = self.local.engine.me;
        let rounds = Rounds::default();
        tokio::join!(
            self.run_rounds(tier, &rounds),
            self.run_checks(tier, rounds.duty(tier, CHECKING)),
            self.run_topic_saves(tier, rounds.duty(tier, SAVING_TOPICS).if_first(me)),
            self.run_schema_saves(tier, rounds.duty(tier, SAVING_SCHEMAS).if_first(me)),
            self.run_purges(tier, rounds.duty(tier, PURGING).if_first(me)),
        );
    }

    async fn report_missing_store(&self, interval: Duration) {
        let engine = &self.local.engine;
        let message =
            "topics use the object store, but this broker has none; it cannot read their old records";
        loop {
            if is_in_use(&engine.metadata.snapshot()) {
                engine.problems.set(
                    ProblemKind::ObjectStore,
                    CHECKING.name,
                    message,
                    "start it with --object-store",
                );
            } else {
                engine.problems.clear(ProblemKind::ObjectStore, CHECKING.name);
            }
            tokio::time::sleep(interval).await;
        }
    }

    /// Checks the folder once in a long interval, and once in an interval while anything fails.
    async fn run_rounds(&self, tier: &BrokerTier, rounds: &Rounds) {
        let mut marker = Marker::default();
        let mut contested_rounds = 0;
        loop {
            let begun = Instant::now();
            if !is_in_use(&self.local.engine.metadata.snapshot()) {
                tier.retain_failures(MARKING, |_| false);
                rounds.publish(None);
            } else if self.local.wait_for_current_metadata().await {
                let image = self.local.engine.metadata.snapshot();
                let users = self.find_users(tier, &image, &mut marker, &mut contested_rounds).await;
                rounds.publish(Some(Round { begun, image, users }));
                if let Some(users) = users.filter(|users| *users != Users::Unmarked) {
                    tier.set_only_user(users == Users::OnlyThis, begun);
                    let pause = tier.long_interval() - tier.interval();
                    let _ = tokio::time::timeout(pause, rounds.retry_requested()).await;
                }
            }
            tokio::time::sleep(tier.interval()).await;
        }
    }

    /// Writes this history's mark, and reports other users of the folder. `contested_rounds` counts the
    /// consecutive rounds that have found one. Returns `None` if the object store fails.
    async fn find_users(
        &self,
        tier: &BrokerTier,
        image: &MetadataImage,
        marker: &mut Marker,
        contested_rounds: &mut u32,
    ) -> Option<Users> {
        let quiet = tier.long_interval() * QUIET_ROUNDS;
        let is_contested = *contested_rounds >= CONTESTED_ROUNDS;
        let marked = marker.mark(tier.objects(), tier.owner(), image, is_contested, quiet).await;
        tier.report(MARKING, "", &marked);
        let users = match marked {
            Err(TierError::Refused(_)) => {
                histories::users_without_marking(tier.objects(), tier.owner(), image, is_contested)
                    .await
                    .ok()?
            }
            marked => marked.ok()?,
        };
        *contested_rounds = if users == Users::Others { contested_rounds.saturating_add(1) } else { 0 };
        let problems = &self.local.engine.problems;
        if *contested_rounds >= CONTESTED_ROUNDS {
            let message = "restored controllers or a copy of this cluster have used its folder in the \
                object store, so no object is deleted and the offsets of groups are not saved";
            let remedy = "make sure that no copy of the cluster runs, and then: thalweg cluster store claim";
            problems.set(ProblemKind::ObjectStore, SHARED, message, remedy);
        } else {
            problems.clear(ProblemKind::ObjectStore, SHARED);
        }
        Some(users)
    }

    /// Tries each kind of request at first and after a failed round, until all of them succeed.
    async fn run_checks(&self, tier: &BrokerTier, mut duty: Duty<'_>) {
        loop {
            let mut has_passed = false;
            while let Some(round) = duty.next().await {
                if !has_passed || matches!(round.users, None | Some(Users::Unmarked)) {
                    let checked = check(tier, self.local.engine.me).await;
                    has_passed = checked.is_ok();
                    duty.finish(&checked);
                }
            }
        }
    }

    async fn run_topic_saves(&self, tier: &BrokerTier, mut duty: Duty<'_>) {
        loop {
            let mut backups = Backups::default();
            while let Some(round) = duty.next().await {
                duty.finish(&backups.save(self, tier, &round).await);
            }
        }
    }

    async fn run_schema_saves(&self, tier: &BrokerTier, mut duty: Duty<'_>) {
        loop {
            if duty.next().await.is_some() {
                duty.finish(&self.schemas.save(tier).await.map_err(|error| error.message));
            }
        }
    }

    async fn run_purges(&self, tier: &BrokerTier, mut duty: Duty<'_>) {
        loop {
            let mut purges = Purges::default();
            while let Some(round) = duty.next().await {
                duty.finish(&purges.run(&self.local, tier, &round.image).await);
            }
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
