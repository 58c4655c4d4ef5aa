//! Describes the balancer, and changes its settings. Runs on the leader.

use crate::balancer::{Balancer, MAX_LISTED_MOVES, View, describe};
use crate::config::ControllerConfig;
use crate::quorum::Quorum;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_metadata::balance::{BalanceLimits, drain_obstacles};
use thalweg_metadata::balancer_state::{BalancerChange, Throttle};
use thalweg_metadata::{Command, MetadataImage};
use thalweg_proto::{ApiError, v1};
use thalweg_types::feature_level::BALANCER_LEVEL;
use thalweg_types::internal_topics::{DELAYED_TOPIC, OFFSETS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC};
use thalweg_types::{BrokerId, ErrorCode};
use tokio::time::Instant;

/// The lowest rate of the throttle, in bytes per second. A lower one was probably meant in another unit.
const MIN_THROTTLE: u64 = 1024;
/// How long a dry run waits for missing reports. This is shorter than the time limit of a broker's call to the
/// controllers.
const REPORT_WAIT: Duration = Duration::from_secs(3);
/// The pause between two attempts of such a dry run.
const REPORT_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The configured replication factors of the internal topics. A drain never goes below them.
#[derive(Debug, Clone, Copy)]
pub struct InternalReplicas {
    transactions: usize,
    others: usize,
}

impl InternalReplicas {
    /// The factors in a controller's settings.
    pub fn of(config: &ControllerConfig) -> InternalReplicas {
        InternalReplicas {
            transactions: config.transactions_topic_replication_factor.unsigned_abs() as usize,
            others: config.offsets_topic_replication_factor.unsigned_abs() as usize,
        }
    }

    /// Why the internal topics cannot do without a broker; `None` if they can.
    fn drain_obstacle(self, image: &MetadataImage, drained: BrokerId) -> Option<String> {
        let staying = image.brokers().filter(|broker| !broker.draining && broker.id != drained).count();
        [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SCHEMAS_TOPIC, DELAYED_TOPIC].into_iter().find_map(|name| {
            let configured = if name == TRANSACTIONS_TOPIC { self.transactions } else { self.others };
            let needed = configured.min(image.topic(name)?.replication_factor());
            (staying < needed)
                .then(|| format!("too few brokers would remain for the {needed} replicas of {name}"))
        })
    }
}

/// Describes the balancer. Changes nothing.
pub async fn describe(
    quorum: &Quorum,
    balancer: &Arc<Balancer>,
    internal: InternalReplicas,
    request: v1::DescribeBalancerRequest,
) -> Result<v1::DescribeBalancerResponse, ApiError> {
    let image = quorum.current_image().await?;
    let planned_moves = if request.dry_run { dry_run(balancer).await? } else { Vec::new() };
    let brokers = balancer
        .with_view(move |view| {
            let obstacles =
                if request.check_drains { obstacles_to_drains(&view, internal) } else { BTreeMap::new() };
            brokers(&view, obstacles)
        })
        .await?;
    let obstacles = balancer.obstacles();
    let moves = balancer.running_moves();
    let state = if image.balancer().paused {
        v1::BalancerState::Paused
    } else if !obstacles.is_empty() {
        v1::BalancerState::Stalled
    } else if !moves.is_empty() {
        v1::BalancerState::Moving
    } else {
        v1::BalancerState::Idle
    };
    Ok(v1::DescribeBalancerResponse {
        state: state.into(),
        throttle_bytes_per_second: throttle_of(&image),
        moves,
        planned_moves,
        recent_moves: balancer.ended_moves(),
        obstacles,
        brokers,
    })
}

/// The reason for each broker that could not be drained now.
fn obstacles_to_drains(view: &View, internal: InternalReplicas) -> BTreeMap<BrokerId, String> {
    let mut obstacles = drain_obstacles(&view.image, &view.loads, view.now);
    let needed =
        view.image.brokers().filter_map(|one| Some((one.id, internal.drain_obstacle(&view.image, one.id)?)));
    obstacles.extend(needed);
    obstacles
}

fn brokers(view: &View, mut obstacles: BTreeMap<BrokerId, String>) -> Vec<v1::BrokerLoad> {
    let brokers = view.image.brokers().map(|broker| v1::BrokerLoad {
        drain_obstacle: obstacles.remove(&broker.id).unwrap_or_default(),
        slow: broker.slow,
        ..describe::broker(broker.id, view.reports.get(&broker.id).map(Arc::as_ref))
    });
    brokers.collect()
}

/// The moves of the whole rebalance. Waits a moment for the report of a broker that has just started.
async fn dry_run(balancer: &Arc<Balancer>) -> Result<Vec<v1::BalancerMove>, ApiError> {
    let begun = Instant::now();
    while begun.elapsed() < REPORT_WAIT {
        if let Some(moves) = balancer.with_view(all_moves).await? {
            return Ok(moves);
        }
        tokio::time::sleep(REPORT_CHECK_INTERVAL).await;
    }
    Err(ApiError::new(ErrorCode::RequestTimedOut, "a broker has not reported its load yet; retry"))
}

/// Plans without the limits on concurrent moves, and without the wait for an imbalance to last. `None` while a
/// broker's report is awaited.
fn all_moves(view: View) -> Option<Vec<v1::BalancerMove>> {
    let limits = BalanceLimits {
        max_moves: MAX_LISTED_MOVES,
        max_moves_per_broker: MAX_LISTED_MOVES,
        drift_after: Duration::ZERO,
        ..view.limits
    };
    let view = View { limits, ..view };
    let plan = view.plan();
    if plan.awaits_reports {
        return None;
    }
    let moves = view.moves_of(&plan);
    Some(moves.iter().take(MAX_LISTED_MOVES).map(|(_, change)| describe::one_move(change)).collect())
}

/// Pauses or resumes the balancer, or changes the throttle.
pub async fn alter(
    quorum: &Quorum,
    balancer: &Balancer,
    request: v1::AlterBalancerRequest,
) -> Result<v1::AlterBalancerResponse, ApiError> {
    let invalid = |message: String| Err(ApiError::invalid("throttle_bytes_per_second", message));
    let throttle = match (request.throttle_bytes_per_second, request.reset_throttle) {
        (None, false) => None,
        (None, true) => Some(Throttle::OfBroker),
        (Some(_), true) => return invalid("give either a rate or reset_throttle, not both".to_owned()),
        (Some(0), false) => Some(Throttle::Unlimited),
        (Some(rate @ ..MIN_THROTTLE), false) => {
            return invalid(format!("the rate is at least {MIN_THROTTLE} bytes per second, not {rate}"));
        }
        (Some(rate), false) => Some(Throttle::BytesPerSecond(rate)),
    };
    let level = quorum.current_image().await?.feature_level();
    if level < BALANCER_LEVEL {
        let message = format!(
            "the balancer's settings need feature level {BALANCER_LEVEL}, and the cluster is at level {level}; \
             upgrade all servers, then run `thalweg cluster features upgrade`"
        );
        return Err(ApiError::new(ErrorCode::IncompatibleFeatureLevel, message));
    }
    // No planned move starts after the response to a pause.
    let _changing = balancer.lock_changes().await;
    let change = BalancerChange::Settings { paused: request.paused, throttle };
    let (version, _) = quorum.propose(&Command::Balancer(change)).await?;
    let image = quorum.published().image();
    let state = image.balancer();
    tracing::info!(paused = state.paused, throttle = ?state.throttle, "the balancer's settings have changed");
    Ok(v1::AlterBalancerResponse {
        paused: state.paused,
        throttle_bytes_per_second: throttle_of(&image),
        metadata_version: version.get(),
    })
}

fn throttle_of(image: &MetadataImage) -> Option<u64> {
    match image.balancer().throttle {
        Throttle::OfBroker => None,
        Throttle::Unlimited => Some(0),
        Throttle::BytesPerSecond(rate) => Some(rate),
    }
}
