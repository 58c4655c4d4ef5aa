//! Moves all replicas off the brokers that are draining or dead.
//!
//! A reassignment removes a replica only after its successor is in sync with a leader. Partitions without a
//! leader stay untouched. So a replica that may be the only one with some records is never removed.

use super::destination::{self, Lack};
use crate::balance::broker::Broker;
use crate::balance::disk::Need;
use crate::balance::model::Model;
use crate::balance::{Obstacle, StuckDrain};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use thalweg_types::BrokerId;

/// After this many replicas whose best destination is busy, the others wait too. This bounds the time of a plan.
const MAX_WAITING: usize = 2_000;

/// Regards no broker as dead if at least two are down, and at least a third. A zone or a network has then
/// probably failed, and the other brokers could not bear all copies.
pub(super) fn pause_repair_if_many_are_down(model: &mut Model<'_>, obstacles: &mut Vec<Obstacle>) {
    let counts =
        |broker: &&Broker| !broker.is_draining && (broker.is_active || !broker.partitions.is_empty());
    let brokers: Vec<&Broker> = model.brokers.iter().filter(counts).collect();
    let down: Vec<BrokerId> = brokers.iter().filter(|one| !one.is_active).map(|one| one.id).collect();
    if down.len() < 2 || down.len() * 3 < brokers.len() {
        return;
    }
    if brokers.iter().any(|broker| broker.is_dead) {
        obstacles.push(Obstacle::RepairPaused { down });
    }
    for broker in &mut model.brokers {
        broker.is_dead = false;
    }
}

/// Plans the moves, and returns the stuck drains. `blocked` has the moves in progress that cannot finish.
pub(super) fn evacuate(
    model: &mut Model<'_>,
    blocked: &BTreeMap<usize, Lack>,
    obstacles: &mut Vec<Obstacle>,
) -> BTreeMap<BrokerId, StuckDrain> {
    let replicas = replicas_by_urgency(model);
    let mut waiting = 0;
    for &(index, from) in &replicas {
        if waiting < MAX_WAITING && !start(model, index, from) {
            waiting += 1;
        }
    }
    let mut stuck: BTreeMap<usize, StuckDrain> = BTreeMap::new();
    for &(index, from) in &replicas {
        count_if_stuck(model, blocked, index, from, stuck.entry(from).or_default());
    }
    let mut drains = BTreeMap::new();
    for (from, replicas) in stuck.into_iter().filter(|(_, stuck)| stuck.replicas() > 0) {
        let broker = &model.brokers[from];
        if broker.is_draining {
            drains.insert(broker.id, replicas);
        } else {
            obstacles.push(Obstacle::RepairStuck { broker: broker.id, replicas });
        }
    }
    drains
}

/// The partition and the broker of each replica that must leave. Partitions with few replicas in sync come
/// first. Then large ones, while there is still a choice of disks.
fn replicas_by_urgency(model: &Model<'_>) -> Vec<(usize, usize)> {
    let mut replicas = Vec::new();
    for (from, broker) in model.brokers.iter().enumerate().filter(|(_, one)| one.must_leave().is_some()) {
        replicas.extend(broker.partitions.iter().map(|index| (*index, from)));
    }
    replicas.sort_by_cached_key(|(index, _)| {
        let partition = &model.partitions[*index];
        let missing =
            partition.image.settled_replicas().filter(|id| !partition.image.isr.contains(id)).count();
        Reverse((missing, partition.size as u64))
    });
    replicas
}

/// Starts the move of one replica if that is possible. Returns `false` if the move waits for its turn.
fn start(model: &mut Model<'_>, index: usize, from: usize) -> bool {
    let partition = &model.partitions[index];
    let broker = &model.brokers[from];
    // A replica that is being added is either redirected, or leaves when its move has finished.
    let may_leave = partition.image.is_online()
        && partition.target.contains(&from)
        && !partition.image.adding.contains(&broker.id);
    let Some(reason) = broker.must_leave() else { return true };
    if !may_leave || !model.may_copy_partition(partition) {
        return true;
    }
    match destination::best(model, index, from, Need::Evacuation) {
        Some(to) if model.is_busy(to) => return false,
        Some(to) => destination::move_replica(model, index, from, to, reason),
        None => {}
    }
    true
}

fn count_if_stuck(
    model: &Model<'_>,
    blocked: &BTreeMap<usize, Lack>,
    index: usize,
    from: usize,
    stuck: &mut StuckDrain,
) {
    let partition = &model.partitions[index];
    if !partition.image.is_online() {
        stuck.offline += 1;
        return;
    }
    let stays = partition.target.contains(&from);
    let lack =
        if stays { destination::lack(model, index, Need::Evacuation) } else { blocked.get(&index).copied() };
    let has_broker_down = partition.target.iter().any(|broker| !model.brokers[*broker].is_active);
    match lack {
        Some(Lack::Brokers) => stuck.nowhere_to_go += 1,
        Some(Lack::Room) => stuck.no_room += 1,
        None if !stays && has_broker_down && !model.can_finish(partition, &partition.target) => {
            stuck.waiting += 1
        }
        None => {}
    }
}
