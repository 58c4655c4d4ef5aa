//! Converts the balancer's moves, obstacles and reports to the messages of the API.

use super::loads::LoadReport;
use super::moves::{Cause, Move};
use std::collections::BTreeMap;
use thalweg_metadata::balance::{Obstacle, Plan, Reason, StuckDrain};
use thalweg_proto::v1::{self, MoveReason, ObstacleKind};
use thalweg_types::BrokerId;

/// One move.
pub fn one_move(change: &Move) -> v1::BalancerMove {
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.get()).collect();
    let reason = match change.cause {
        Cause::Planned(reason) => goal(reason),
        Cause::Manual => MoveReason::Manual,
        Cause::MoreReplicas => MoveReason::Repair,
        Cause::Unknown => MoveReason::Unspecified,
    };
    v1::BalancerMove {
        topic: change.partition.topic.to_string(),
        partition: change.partition.partition.get(),
        from_replicas: ids(&change.from),
        to_replicas: ids(&change.to),
        reason: reason.into(),
        message: change.cause.to_string(),
        size_bytes: change.size,
        copied_bytes: change.copied,
        obstacle: String::new(),
    }
}

fn goal(reason: Reason) -> MoveReason {
    match reason {
        Reason::Redirect(_) => MoveReason::Redirect,
        Reason::Drain(_) => MoveReason::Drain,
        Reason::Repair(_) => MoveReason::Repair,
        Reason::DiskSpace(_) | Reason::Bytes(_) => MoveReason::Disk,
        Reason::Racks => MoveReason::Racks,
        Reason::Traffic(_) => MoveReason::Traffic,
        Reason::ReplicaCount(_) | Reason::LeaderCount(_) => MoveReason::Counts,
    }
}

/// The load of one broker.
pub fn broker(id: BrokerId, report: Option<&LoadReport>) -> v1::BrokerLoad {
    let Some(report) = report else { return v1::BrokerLoad { broker_id: id.get(), ..Default::default() } };
    let total = report.total();
    let directories = report.directories.iter();
    v1::BrokerLoad {
        broker_id: id.get(),
        has_report: true,
        capacity_bytes: directories.clone().map(|one| one.capacity).fold(0, u64::saturating_add),
        free_bytes: directories.map(|one| one.free).fold(0, u64::saturating_add),
        log_bytes: total.bytes,
        bytes_in_per_second: total.write_rate,
        bytes_out_per_second: total.read_rate,
        ..Default::default()
    }
}

/// The obstacles of a plan: a few for each broker at most. They name no topic, because every caller can read them.
pub fn obstacles(plan: &Plan, is_paused: bool) -> Vec<v1::BalancerObstacle> {
    let mut found = Vec::new();
    for (id, stuck) in &plan.stuck_drains {
        found.extend(stuck_replicas(*id, "is being drained", stuck));
    }
    let mut stalled: BTreeMap<BrokerId, usize> = BTreeMap::new();
    for one in &plan.obstacles {
        match one {
            Obstacle::RepairPaused { .. } => {
                found.push(obstacle(ObstacleKind::RepairPaused, None, one.to_string(), 0));
            }
            Obstacle::RepairStuck { broker, replicas } => {
                found.extend(stuck_replicas(*broker, "is down", replicas));
            }
            Obstacle::NoRoom(id) => found.push(obstacle(ObstacleKind::NoRoom, Some(*id), one.to_string(), 0)),
            Obstacle::Stalled { broker, .. } => *stalled.entry(*broker).or_default() += 1,
        }
    }
    for (id, count) in stalled {
        let message = format!(
            "moves to broker {id} make no progress; check that broker's disk and network, or cancel them with \
             `thalweg topic reassign`"
        );
        found.push(obstacle(ObstacleKind::StalledMove, Some(id), message, count));
    }
    if is_paused {
        found.extend(held_by_pause(plan));
    }
    found
}

/// One obstacle for each broker whose drain or repair waits for the end of the pause.
fn held_by_pause(plan: &Plan) -> impl Iterator<Item = v1::BalancerObstacle> + use<> {
    let held = plan.moves.iter().filter_map(|planned| match planned.reason {
        Reason::Drain(id) | Reason::Repair(id) => Some((id, planned.reason)),
        _ => None,
    });
    let held: BTreeMap<BrokerId, Reason> = held.collect();
    held.into_iter().map(|(id, reason)| {
        let message = format!("{reason}, but the balancer is paused; run `thalweg cluster balancer resume`");
        obstacle(ObstacleKind::Paused, Some(id), message, 0)
    })
}

/// One obstacle for each cause that keeps replicas on a broker.
fn stuck_replicas(id: BrokerId, state: &str, stuck: &StuckDrain) -> Vec<v1::BalancerObstacle> {
    let none = StuckDrain::default();
    let causes = [
        (ObstacleKind::NoBroker, StuckDrain { nowhere_to_go: stuck.nowhere_to_go, ..none }),
        (ObstacleKind::NoRoom, StuckDrain { no_room: stuck.no_room, ..none }),
        (ObstacleKind::Offline, StuckDrain { offline: stuck.offline, ..none }),
        (ObstacleKind::ReplicaDown, StuckDrain { waiting: stuck.waiting, ..none }),
    ];
    let describe = |(kind, cause): (ObstacleKind, StuckDrain)| {
        let message = format!("broker {id} {state}, and {}", cause.obstacles().pop()?);
        Some(obstacle(kind, Some(id), message, cause.replicas()))
    };
    causes.into_iter().filter_map(describe).collect()
}

fn obstacle(
    kind: ObstacleKind,
    broker: Option<BrokerId>,
    message: String,
    replicas: usize,
) -> v1::BalancerObstacle {
    v1::BalancerObstacle {
        kind: kind.into(),
        broker_id: broker.map(BrokerId::get),
        message,
        replica_count: u32::try_from(replicas).unwrap_or(u32::MAX),
    }
}
