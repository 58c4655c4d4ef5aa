//! The balancer's state in the leading controller. It is not in Raft: the brokers report again to a new leader.
//!
//! ```text
//!   heartbeats ──► load reports ─┐
//!   image ───────► Memory ───────┴─► View ──► plan ─┬─► background::balance   proposes the moves
//!                                                   └─► service::balancer     explains them
//! ```

pub mod describe;
mod loads;
mod memory;
mod moves;
#[cfg(test)]
pub mod tests;

pub use moves::{Cause, Move};

use crate::quorum::ProposeResult;
use crate::reports::Reports;
use crate::state_machine::Published;
use loads::{LoadReport, LoadReports};
use memory::Memory;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use thalweg_metadata::balance::{BalanceLimits, Loads, Obstacle, Plan, Reason, obstacle};
use thalweg_metadata::{Command, MetadataImage};
use thalweg_proto::internal::v1 as wire;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::blocking;
use thalweg_types::feature_level::BALANCER_LEVEL;
use thalweg_types::{BrokerEpoch, BrokerId, ErrorCode, TopicIdPartition, TopicPartition};
use tokio::sync::{MutexGuard, Semaphore};
use tokio::time::Instant;

/// The number of plans that are computed at the same time: one for the background task, and one for a request.
const MAX_PLANS: usize = 2;
/// The maximum number of moves in one list of a description.
pub const MAX_LISTED_MOVES: usize = 1_000;

/// The balancer's state. Heartbeats, requests and the background task share it.
pub struct Balancer {
    published: Arc<Published>,
    health: Reports,
    limits: BalanceLimits,
    reports: Mutex<LoadReports>,
    memory: Mutex<Memory>,
    problems: Mutex<Problems>,
    /// The number of planned moves that have started in this process, by the name of their reason.
    started: Mutex<BTreeMap<&'static str, u64>>,
    plans: Arc<Semaphore>,
    changing: tokio::sync::Mutex<()>,
}

/// The problems that the latest plan has found.
#[derive(Debug, Default)]
struct Problems {
    obstacles: Vec<v1::BalancerObstacle>,
    /// The moves without progress, each with the broker that should get a replica.
    stalled: BTreeMap<TopicPartition, BrokerId>,
    /// The brokers that the plan tried to drain.
    draining: BTreeSet<BrokerId>,
}

/// The cluster at one moment: all inputs of the planner.
pub struct View {
    /// The metadata.
    pub image: Arc<MetadataImage>,
    /// The current reports.
    pub reports: LoadReports,
    /// The same reports, and the times of events.
    pub loads: Loads,
    /// The planner's settings.
    pub limits: BalanceLimits,
    /// The moment.
    pub now: std::time::Instant,
}

impl View {
    /// Runs the planner.
    pub fn plan(&self) -> Plan {
        thalweg_metadata::balance::plan(&self.image, &self.loads, &self.limits, self.now)
    }

    /// The moves of a plan, with their partitions' current replicas.
    pub fn moves_of(&self, plan: &Plan) -> Vec<(TopicIdPartition, Move)> {
        let moves = plan.moves.iter().filter_map(|planned| {
            let cause = Cause::Planned(planned.reason);
            let (at, change) =
                Move::of(&self.image, &self.reports, &planned.partition, &planned.replicas, cause)?;
            // The planner estimates the size of a partition that no report lists.
            let size = if change.size == 0 { planned.bytes } else { change.size };
            Some((at, Move { size, ..change }))
        });
        moves.collect()
    }
}

impl Balancer {
    /// A balancer without reports.
    pub fn new(published: Arc<Published>, health: Reports, limits: BalanceLimits) -> Arc<Balancer> {
        Arc::new(Balancer {
            published,
            health,
            limits,
            reports: Mutex::default(),
            memory: Mutex::default(),
            problems: Mutex::default(),
            started: Mutex::default(),
            plans: Arc::new(Semaphore::new(MAX_PLANS)),
            changing: tokio::sync::Mutex::default(),
        })
    }

    /// Stores the load report of a registered broker.
    pub fn note_report(&self, id: BrokerId, epoch: BrokerEpoch, report: &wire::LoadReport) {
        let report = LoadReport::decode(epoch, report, Instant::now().into_std());
        self.reports.lock().insert(id, Arc::new(report));
    }

    /// Runs `work` with the current view, on a thread where it may take long.
    ///
    /// Errors: `INTERNAL` if the work panics.
    pub async fn with_view<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(View) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let permit = Arc::clone(&self.plans).acquire_owned().await;
        let balancer = Arc::clone(self);
        let now = Instant::now().into_std();
        let done = blocking::run(move || {
            // The work continues if its caller goes away.
            let _permit = permit;
            work(balancer.view(now))
        });
        done.await.map_err(|error| ApiError::new(ErrorCode::Internal, format!("the planner failed: {error}")))
    }

    fn view(&self, now: std::time::Instant) -> View {
        let mut memory = self.memory.lock();
        // Take the image under the lock, so that the memory never gets an older one after a newer one.
        let image = self.published.image();
        let reports: LoadReports = {
            let mut reports = self.reports.lock();
            reports.retain(|id, report| report.is_current(&image, *id, now));
            let is_running = |id: BrokerId| image.broker(id).is_some_and(|broker| !broker.fenced);
            reports
                .iter()
                .filter(|(id, _)| is_running(**id))
                .map(|(id, report)| (*id, Arc::clone(report)))
                .collect()
        };
        memory.update(&image, &reports, &self.limits, now);
        let loads = memory.loads(&image, &reports, &self.health.of(&image), &self.limits);
        View { image, reports, loads, limits: self.limits, now }
    }

    /// Keeps the results of a plan for the next plan, and for descriptions. Logs each new obstacle.
    pub fn note_plan(&self, plan: &Plan, is_paused: bool) {
        self.memory.lock().history = plan.history.clone();
        let stalled = plan.obstacles.iter().filter_map(|obstacle| match obstacle {
            Obstacle::Stalled { partition, broker } => Some((partition.clone(), *broker)),
            _ => None,
        });
        let draining = plan.moves.iter().filter_map(|planned| match planned.reason {
            Reason::Drain(id) => Some(id),
            _ => None,
        });
        let new = Problems {
            obstacles: describe::obstacles(plan, is_paused),
            stalled: stalled.collect(),
            draining: draining.chain(plan.stuck_drains.keys().copied()).collect(),
        };
        let mut problems = self.problems.lock();
        let known: BTreeSet<_> = problems.obstacles.iter().map(|one| (one.kind, one.broker_id)).collect();
        for obstacle in new.obstacles.iter().filter(|one| !known.contains(&(one.kind, one.broker_id))) {
            tracing::warn!(obstacle = obstacle.message, "the balancer is stalled");
        }
        *problems = new;
    }

    /// Waits until no other task changes replicas or pauses the balancer. Hold the guard from the checks until the
    /// command is applied, so that a plan never overrides a user's request.
    pub async fn lock_changes(&self) -> MutexGuard<'_, ()> {
        self.changing.lock().await
    }

    /// Notes a move that the metadata has accepted.
    pub fn note_move(&self, at: TopicIdPartition, change: Move) {
        if let Cause::Planned(reason) = change.cause {
            *self.started.lock().entry(reason.name()).or_default() += 1;
        }
        self.memory.lock().moves.start(at, change);
    }

    /// Notes that a user has chosen the replicas of these partitions.
    pub fn note_assigned(&self, partitions: impl IntoIterator<Item = TopicIdPartition>) {
        let now = Instant::now().into_std();
        self.memory.lock().assigned.extend(partitions.into_iter().map(|at| (at, now)));
    }

    /// Brings the metadata's list of users' choices up to date, so that the next leading controller keeps them too.
    /// After a failure, the background task tries again.
    pub async fn record_choices<F>(&self, propose: impl Fn(Command) -> F)
    where
        F: Future<Output = ProposeResult>,
    {
        while let Some(command) = self.changed_choices() {
            if let Err(error) = propose(command).await {
                tracing::warn!(%error, "could not record users' choices of replicas; retrying");
                return;
            }
        }
    }

    fn changed_choices(&self) -> Option<Command> {
        let memory = self.memory.lock();
        let image = self.published.image();
        if image.feature_level() < BALANCER_LEVEL {
            return None;
        }
        memory.changed_choices(&image, &self.limits, Instant::now().into_std()).map(Command::Balancer)
    }

    /// The obstacles of the latest plan, except for those of drains that have been cancelled since.
    pub fn obstacles(&self) -> Vec<v1::BalancerObstacle> {
        let image = self.published.image();
        let problems = self.problems.lock();
        let is_cancelled = |id: BrokerId| {
            problems.draining.contains(&id) && !image.broker(id).is_some_and(|broker| broker.draining)
        };
        // A stalled move names its destination, and does not end with that broker's drain.
        let still_holds = |one: &v1::BalancerObstacle| {
            one.kind() == v1::ObstacleKind::StalledMove
                || !one.broker_id.map(BrokerId).is_some_and(is_cancelled)
        };
        problems.obstacles.iter().filter(|one| still_holds(one)).cloned().collect()
    }

    /// Why the move of a partition cannot complete at the moment; empty if nothing blocks it.
    pub fn obstacle_of(&self, image: &MetadataImage, at: &TopicPartition) -> String {
        let Some(partition) = image.partition(at) else { return String::new() };
        let stall = || {
            let broker =
                self.problems.lock().stalled.get(at).copied().filter(|id| partition.adding.contains(id))?;
            Some(format!(
                "the copy on broker {broker} makes no progress; check that broker's disk and network"
            ))
        };
        obstacle(image, partition).or_else(stall).unwrap_or_default()
    }

    /// The first moves in progress, ordered by topic and partition.
    pub fn running_moves(&self) -> Vec<v1::BalancerMove> {
        let image = self.published.image();
        let memory = self.memory.lock();
        let mut running: Vec<&Move> = memory.moves.running().map(|(_, change)| change).collect();
        running.sort_unstable_by(|one, other| one.partition.cmp(&other.partition));
        let listed = running.into_iter().take(MAX_LISTED_MOVES).map(|change| v1::BalancerMove {
            obstacle: self.obstacle_of(&image, &change.partition),
            ..describe::one_move(change)
        });
        listed.collect()
    }

    /// The latest moves that have ended, the newest one first.
    pub fn ended_moves(&self) -> Vec<v1::BalancerMove> {
        self.memory.lock().moves.ended().map(describe::one_move).collect()
    }

    /// The number of planned moves that have started in this process, by the name of their reason.
    pub fn started_moves(&self) -> BTreeMap<&'static str, u64> {
        self.started.lock().clone()
    }

    /// Starts the brokers' down times again. A request of an earlier leadership may have noted them.
    pub fn restart_down_times(&self) {
        self.memory.lock().down_since.clear();
    }

    /// Forgets everything but the counters, because this controller does not lead.
    pub fn clear(&self) {
        *self.memory.lock() = Memory::default();
        self.reports.lock().clear();
        *self.problems.lock() = Problems::default();
    }
}
