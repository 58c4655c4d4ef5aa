//! Moves replicas off the brokers whose disks are nearly full.

use super::destination;
use crate::balance::disk::Need;
use crate::balance::model::Model;
use crate::balance::{Obstacle, Reason};

pub(super) fn relieve(model: &mut Model<'_>, obstacles: &mut Vec<Obstacle>) {
    let is_crowded = |index: &usize| {
        let broker = &model.brokers[*index];
        !broker.is_draining && broker.disks.as_ref().is_some_and(|disks| disks.is_crowded())
    };
    let mut crowded: Vec<usize> = (0..model.brokers.len()).filter(is_crowded).collect();
    crowded.sort_by_key(|broker| need(model, *broker) != Need::Emergency);
    for from in crowded {
        let is_relieved = shed(model, from, Racks::Keep) || shed(model, from, Racks::Ignore);
        let broker = &model.brokers[from];
        if !is_relieved && broker.disks.as_ref().is_some_and(|disks| disks.leaving == 0.0) {
            obstacles.push(Obstacle::NoRoom(broker.id));
        }
    }
}

/// Whether a move may put more replicas of a partition into one rack.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Racks {
    Keep,
    Ignore,
}

fn excess(model: &Model<'_>, broker: usize, need: Need) -> f64 {
    model.brokers[broker].disks.as_ref().map_or(0.0, |disks| disks.excess(need))
}

fn need(model: &Model<'_>, broker: usize) -> Need {
    if excess(model, broker, Need::Emergency) > 0.0 { Need::Emergency } else { Need::Safety }
}

/// Plans moves until the broker has room again. Returns `false` if too few replicas can move.
fn shed(model: &mut Model<'_>, from: usize, racks: Racks) -> bool {
    let wanted = excess(model, from, Need::Safety);
    let first_need = need(model, from);
    let most_room = model.brokers.iter().map(|broker| broker.room(first_need)).fold(0.0, f64::max);
    let mut indexes = model.brokers[from].partitions.clone();
    indexes.retain(|index| {
        let partition = &model.partitions[*index];
        let may_move = partition.image.is_online() && !partition.image.is_reassigning();
        may_move && partition.target.contains(&from) && partition.size > 0.0 && partition.size <= most_room
    });
    if !indexes.is_empty() && !model.may_copy() {
        return true;
    }
    // Few moves, but not a huge one for a small excess.
    indexes.sort_by_key(|index| (model.partitions[*index].size - wanted).abs() as u64);
    for index in indexes {
        if excess(model, from, Need::Safety) <= 0.0 {
            return true;
        }
        let partition = &model.partitions[index];
        let Some(to) = destination::best(model, index, from, need(model, from)) else { continue };
        let suits_racks = racks == Racks::Ignore || model.keeps_racks(partition, from, to);
        if !suits_racks || !model.can_finish(partition, &partition.replaced(from, to)) {
            continue;
        }
        if !model.may_copy() || model.is_busy(to) {
            return true;
        }
        let reason = Reason::DiskSpace(model.brokers[from].id);
        destination::move_replica(model, index, from, to, reason);
    }
    excess(model, from, Need::Safety) <= 0.0
}
