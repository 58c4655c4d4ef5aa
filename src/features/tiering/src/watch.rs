//! Checks regularly that the object store works and that no other cluster uses this one's folder. One broker
//! also saves topics, offsets and schemas, and deletes the objects of deleted topics. Each of these tasks has
//! its own loop, so a slow or failing one holds back no other.

use crate::backup::Backups;
use crate::histories::{self, Marker, Users};
use crate::offsets::THINNING;
use crate::purge::Purges;
use crate::rounds::{Round, RoundSchedule, Rounds};
use crate::state::DELETING;
use crate::{Tiering, api_error};
use futures_util::future::BoxFuture;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::local::partitions::{BrokerTier, Work};
use thalweg_cluster_logs::problems::ProblemKind;
use thalweg_cluster_tasks::{ClusterTask, Demand, NOT_SET, TaskSpec, run_while};
use thalweg_metadata::MetadataImage;
use thalweg_object_store::{CheckError, TierError};
use thalweg_proto::{ApiError, v1};
use thalweg_types::{BrokerId, ErrorCode};
use tokio::time::Instant;

/// How long the check may delay the start.
const START_CHECK_TIME: Duration = Duration::from_secs(15);
/// After how many rounds without a change the mark of an earlier leadership counts as old.
const QUIET_ROUNDS: u32 = 5;
/// After how many consecutive rounds with another user the folder counts as shared. A single round may only
/// have seen a leadership that is newer than this broker's metadata.
const CONTESTED_ROUNDS: u32 = 2;
/// A cluster-wide task is overdue after this many intervals, which are 15 minutes by default.
const LATE_INTERVALS: u32 = 90;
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
    consequence: "the settings, offsets, queues or delayed records of topics are not saved",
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

/// The description of one of the cluster-wide tasks of tiered storage.
pub(crate) fn task_spec(name: &str, consequence: &str, interval: Duration) -> TaskSpec {
    TaskSpec {
        name: name.to_owned(),
        kind: ProblemKind::ObjectStore,
        consequence: consequence.to_owned(),
        remedy: "see docs/runbooks/cluster-tasks.md",
        tolerance: interval * LATE_INTERVALS,
        settings: BTreeMap::new(),
    }
}

fn demand(image: &MetadataImage) -> Demand {
    if is_in_use(image) { Demand::Continuous } else { Demand::Idle }
}

async fn check(tier: &BrokerTier, me: BrokerId) -> Result<(), CheckError> {
    thalweg_object_store::check(tier.objects(), tier.owner(), &format!("broker-{me}")).await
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
                () = self.local.context.shutdown.triggered() => {}
                () = self.run_tasks(interval) => {}
            }
        })
    }

    async fn run_tasks(&self, interval: Duration) {
        let spec = |work: Work| task_spec(work.name, work.consequence, interval);
        let topics = self.tasks.add(TaskSpec { settings: self.shared_flags(), ..spec(SAVING_TOPICS) });
        let Ok(tier) = self.tier() else {
            // This broker still compares its settings with those of the elected one.
            let comparing = topics.run(|_| Demand::Idle, || async {}, || {});
            tokio::join!(comparing, self.report_missing_store(interval));
            return;
        };
        let schemas = self.tasks.add(spec(SAVING_SCHEMAS));
        let purges = self.tasks.add(spec(PURGING));
        let rounds = Rounds::default();
        let forget = |works: &[Work]| works.iter().for_each(|work| tier.retain_failures(*work, |_| false));
        tokio::join!(
            run_while(
                &self.local.context,
                is_in_use,
                || self.run_checks(tier, rounds.schedule(tier, CHECKING)),
                || forget(&[CHECKING]),
            ),
            topics.run(
                demand,
                || self.save_topics(tier, &topics, rounds.schedule(tier, SAVING_TOPICS)),
                || forget(&[SAVING_TOPICS, THINNING, DELETING]),
            ),
            schemas.run(
                demand,
                || self.save_schemas(tier, &schemas, rounds.schedule(tier, SAVING_SCHEMAS)),
                || forget(&[SAVING_SCHEMAS]),
            ),
            purges.run(
                demand,
                || self.purge_topics(tier, &purges, rounds.schedule(tier, PURGING)),
                || forget(&[PURGING]),
            ),
            self.recover_offsets(tier, interval),
            self.run_rounds(tier, &rounds),
        );
    }

    /// The flags that all brokers need alike.
    fn shared_flags(&self) -> BTreeMap<String, String> {
        let location = self.settings.location.as_ref().map_or(NOT_SET.to_owned(), ToString::to_string);
        BTreeMap::from([
            ("--object-store".to_owned(), location),
            ("--remote-storage-by-default".to_owned(), self.settings.is_default.to_string()),
        ])
    }

    async fn report_missing_store(&self, interval: Duration) {
        let context = &self.local.context;
        let message =
            "topics use the object store, but this broker has none; it cannot read their old records";
        loop {
            if is_in_use(&context.metadata.snapshot()) {
                context.problems.set(
                    ProblemKind::ObjectStore,
                    CHECKING.name,
                    message,
                    "start it with --object-store",
                );
            } else {
                context.problems.clear(ProblemKind::ObjectStore, CHECKING.name);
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
            if !is_in_use(&self.local.context.metadata.snapshot()) {
                tier.retain_failures(MARKING, |_| false);
            } else if self.local.wait_for_current_metadata().await {
                let image = self.local.context.metadata.snapshot();
                let users = self.find_users(tier, &image, &mut marker, &mut contested_rounds).await;
                rounds.publish(Round { begun, image, users });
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
        let problems = &self.local.context.problems;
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
    async fn run_checks(&self, tier: &BrokerTier, mut schedule: RoundSchedule<'_>) {
        let mut has_passed = false;
        loop {
            let round = schedule.next().await;
            if !has_passed || matches!(round.users, None | Some(Users::Unmarked)) {
                let checked = check(tier, self.local.context.me).await;
                has_passed = checked.is_ok();
                schedule.finish(&checked);
            }
        }
    }

    async fn save_topics(&self, tier: &BrokerTier, task: &ClusterTask<'_>, mut schedule: RoundSchedule<'_>) {
        let mut backups = Backups::default();
        loop {
            let round = schedule.next().await;
            let result = backups.save(self, tier, &round).await;
            schedule.finish(&result);
            task.end_attempt(&result);
            tokio::time::sleep(backups.state.take_pause(tier)).await;
        }
    }

    async fn save_schemas(&self, tier: &BrokerTier, task: &ClusterTask<'_>, mut schedule: RoundSchedule<'_>) {
        loop {
            schedule.next().await;
            let result = self.states.maintain_stored(tier).await.map_err(|error| error.message);
            schedule.finish(&result);
            task.end_attempt(&result);
        }
    }

    async fn purge_topics(&self, tier: &BrokerTier, task: &ClusterTask<'_>, mut schedule: RoundSchedule<'_>) {
        let mut purges = Purges::default();
        loop {
            let round = schedule.next().await;
            let result = purges.run(&self.local, tier, &round.image).await;
            schedule.finish(&result);
            task.end_attempt(&result);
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
            let image = self.local.context.metadata.snapshot();
            let others = histories::claim(tier.objects(), tier.owner(), &image).await.map_err(api_error)?;
            Ok(v1::ClaimStoreResponse { other_users: u32::try_from(others).unwrap_or(u32::MAX) })
        })
    }
}
