//! Runs one task for each replica that uses the object store.

use super::checks::{report_overdue, retry_failed_read};
use super::failures::ReportedFailures;
use super::leader::Leader;
use super::work::{OF_REPLICA, RELEASING, STARTING, UPLOADING};
use super::{BrokerTier, continues_tier};
use crate::deleted_ids;
use crate::engine::Engine;
use crate::replicas::{Lookup, Partition};
use futures_util::future::BoxFuture;
use std::collections::HashSet;
use std::sync::Arc;
use thalweg_metadata::command::BrokerRef;
use thalweg_metadata::tier::{PartitionLeader, TierChange};
use thalweg_object_store::TierError;
use thalweg_proto::ApiError;
use thalweg_runtime::blocking;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::{BrokerEpoch, ErrorCode, LeaderEpoch, Offset};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinError, JoinSet};
use tokio::time::Instant;

/// Proposes a change to the controllers, and waits until this broker's partitions have it.
pub type Propose = Box<dyn Fn(TierChange) -> BoxFuture<'static, Result<(), ApiError>> + Send + Sync>;

/// Saves what a restore needs to read the records that exist now, apart from their topic's description.
pub type BeforeUpload =
    Box<dyn Fn(Arc<BrokerTier>) -> BoxFuture<'static, Result<(), ApiError>> + Send + Sync>;

/// The parts of the broker that the tasks need.
pub struct TierContext {
    /// The partition engine.
    pub engine: Arc<Engine>,
    /// The epoch of this broker's registration.
    pub own_epoch: watch::Receiver<Option<BrokerEpoch>>,
    /// Sends changes to the controllers.
    pub propose: Propose,
    /// Must succeed before segments are uploaded.
    pub before_upload: Option<BeforeUpload>,
}

impl TierContext {
    /// This broker as the leader of a partition.
    pub(super) fn leader(
        &self,
        partition: &Partition,
        leader_epoch: LeaderEpoch,
    ) -> Result<PartitionLeader, ApiError> {
        let unregistered =
            || ApiError::new(ErrorCode::ControllerNotAvailable, "the broker is not registered yet; retry");
        let broker =
            BrokerRef { id: self.engine.me, epoch: self.own_epoch.borrow().ok_or_else(unregistered)? };
        Ok(PartitionLeader {
            broker,
            topic_id: partition.topic_id(),
            partition: partition.topic_partition().partition,
            leader_epoch,
        })
    }
}

/// Why a step has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum StepError {
    #[error(transparent)]
    Tier(#[from] TierError),
    #[error(transparent)]
    Controllers(#[from] ApiError),
    #[error(transparent)]
    Stopped(#[from] JoinError),
}

/// Commits a new start of a partition that this broker leads.
pub async fn raise_start(
    context: &TierContext,
    partition: &Partition,
    start: Offset,
) -> Result<(), ApiError> {
    if partition.tier_state().map_or(Offset::ZERO, |state| state.start) >= start {
        return Ok(());
    }
    let by = context.leader(partition, partition.role().leader_epoch)?;
    (context.propose)(TierChange::RaiseStart { by, start }).await
}

/// Runs the tasks and reports lasting failures, until the broker stops. Ends at once without a store.
pub async fn run(context: Arc<TierContext>) -> Result<(), JoinError> {
    let engine = &context.engine;
    let Some(tier) = engine.replicas.tier() else { return Ok(()) };
    let mut tasks = JoinSet::new();
    let mut running = HashSet::new();
    let mut reported = ReportedFailures::new(tier.long_interval());
    let work = async {
        // Retention needs the cluster's time.
        engine.clock.first_comparison().await;
        loop {
            while let Some(ended) = tasks.try_join_next() {
                let partition: Arc<Partition> = ended?;
                running.remove(&Arc::as_ptr(&partition).addr());
            }
            let partitions = tiered_replicas(engine);
            // This is not left to the replicas' tasks, which may be stuck in a request.
            report_overdue(tier, &partitions, engine.clock.steady());
            let mut led_partitions = 0;
            for partition in partitions {
                led_partitions += u32::from(partition.leading().is_some());
                if running.insert(Arc::as_ptr(&partition).addr()) {
                    tasks.spawn(run_replica(Arc::clone(&context), Arc::clone(tier), partition));
                }
            }
            tier.set_led_partitions(led_partitions);
            reported.update(&engine.problems, tier.lasting_failures(), Instant::now());
            tokio::time::sleep(tier.interval()).await;
        }
    };
    tokio::select! {
        failed = work => failed,
        () = engine.shutdown.triggered() => Ok(()),
    }
}

/// This broker's replicas of the topics that use the object store.
fn tiered_replicas(engine: &Engine) -> Vec<Arc<Partition>> {
    let image = engine.metadata.snapshot();
    let mut found = Vec::new();
    for topic in image.topics().filter(|topic| topic.uses_tier()) {
        for (index, _) in topic.partitions() {
            if let Lookup::Found(partition) = engine.replicas.find(topic.name.as_str(), index) {
                found.push(partition);
            }
        }
    }
    found
}

/// Does the work of one replica as long as it exists.
async fn run_replica(
    context: Arc<TierContext>,
    tier: Arc<BrokerTier>,
    partition: Arc<Partition>,
) -> Arc<Partition> {
    let subject = partition.topic_partition().to_string();
    let (sender, mut requests) = mpsc::channel(1);
    partition.tier().set_task(sender);
    let mut leader: Option<Leader<'_>> = None;
    let mut request = None;
    while !partition.is_retired() {
        let epoch = partition.leading().map(|role| role.leader_epoch);
        if let Some(former) = leader.take_if(|leader| Some(leader.epoch) != epoch) {
            former.resign();
        }
        let mut has_more = false;
        if let Some(epoch) = epoch {
            let leader = leader.get_or_insert_with(|| Leader::new(&context, &tier, &partition, epoch));
            if let Some(request) = request {
                leader.serve(request).await;
            }
            let uploaded = leader.step().await;
            tier.report(UPLOADING, &subject, &uploaded);
            has_more = uploaded.unwrap_or(false);
        } else {
            // The caller retries at the new leader.
            drop(request);
        }
        replica_step(&context.engine, &tier, &partition, &subject).await;
        request = if has_more {
            requests.try_recv().ok()
        } else {
            tokio::time::timeout(tier.interval(), requests.recv()).await.ok().flatten()
        };
    }
    if let Some(former) = leader {
        former.resign();
    }
    for work in OF_REPLICA {
        tier.forget_failure(work, &subject);
    }
    partition
}

/// Does the work that leaders and followers have in common.
async fn replica_step(engine: &Engine, tier: &BrokerTier, partition: &Arc<Partition>, subject: &str) {
    let released = release_local(engine, tier, partition).await;
    tier.report(RELEASING, subject, &released);
    retry_failed_read(tier, partition, subject).await;
    // The replica may have caught up without the store.
    if partition.tier_state().is_none_or(|state| continues_tier(partition.log(), &state)) {
        tier.forget_failure(STARTING, subject);
    }
}

/// Lets retention delete the local segments that are in the store, and runs it. That also closes an old active segment.
pub(super) async fn release_local(
    engine: &Engine,
    tier: &BrokerTier,
    partition: &Arc<Partition>,
) -> Result<(), StepError> {
    let (log, state) = (Arc::clone(partition.log()), partition.tier_state());
    let mut result = Ok(());
    if let Some(state) =
        state.filter(|state| state.has_records() && !state.is_outdated && continues_tier(&log, state))
    {
        let _turn = match partition.tier().loaded().and_then(|loaded| loaded.id()) >= state.manifest {
            true => None,
            false => tier.turn().await,
        };
        // This also shows that this broker has the same store as the leader.
        result = partition.manifest().await.map(|_| {
            // These records are needed for a repair.
            let damaged = partition.tier().damaged().into_iter().map(|id| id.base);
            let damaged = damaged.filter(|base| *base >= log.log_start_offset());
            // The metadata may have changed meanwhile.
            if partition.tier_state() == Some(state) {
                log.set_uploaded_end(damaged.fold(state.end, Offset::min));
            }
        });
    }
    if planted(Bug::EarlyLocalDeletion) {
        log.set_uploaded_end(log.high_watermark());
    }
    state.inspect(|state| deleted_ids::raise_log_start(&log, state.start, false));
    if partition.uses_tier() && log.size_bytes() > 0 {
        let now = engine.clock.latest();
        blocking::run(move || log.apply_retention(now)).await?.map_err(TierError::from)?;
    }
    Ok(result?)
}
