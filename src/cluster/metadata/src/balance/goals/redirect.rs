//! Gives a move that cannot finish another destination, or cancels it.

use super::destination::{self, Lack};
use crate::balance::disk::Need;
use crate::balance::model::Model;
use crate::balance::partition::Partition;
use crate::balance::{Obstacle, Reason};
use std::collections::BTreeMap;

/// The number of stalled moves that one plan names.
const MAX_NAMED: usize = 20;

/// Returns the partitions whose move has no possible destination.
pub(super) fn redirect(model: &mut Model<'_>, obstacles: &mut Vec<Obstacle>) -> BTreeMap<usize, Lack> {
    let mut blocked = BTreeMap::new();
    let mut stalled = Vec::new();
    for index in 0..model.partitions.len() {
        let image = model.partitions[index].image;
        // A new replica that is eligible may be the only one with some records, so it always stays.
        for id in image.adding.iter().filter(|id| image.is_online() && !image.is_eligible(**id)) {
            let Some(broker) = model.broker_index(*id) else { continue };
            if !is_hopeless(model, &model.partitions[index], broker) || replace(model, index, broker) {
                continue;
            }
            if let Some(lack) = destination::lack(model, index, Need::Evacuation) {
                blocked.insert(index, lack);
            }
            let partition = &model.partitions[index];
            if partition.is_stalled && stalled.len() < MAX_NAMED {
                stalled.push(Obstacle::Stalled { partition: partition.name(), broker: *id });
            }
        }
    }
    obstacles.append(&mut stalled);
    blocked
}

/// Whether the new replica on this broker should be given up. A broker that is down may only be restarting,
/// so only drains and repairs do not wait for it.
fn is_hopeless(model: &Model<'_>, partition: &Partition<'_>, index: usize) -> bool {
    let broker = &model.brokers[index];
    let mut replicas = partition.image.replicas.iter().filter_map(|id| model.broker_index(*id));
    let is_evacuated = replicas.any(|replica| model.brokers[replica].must_leave().is_some());
    partition.is_stalled
        || (is_evacuated && !broker.takes_replicas())
        || (lacks_room(model, index) && !partition.is_pinned)
}

fn lacks_room(model: &Model<'_>, broker: usize) -> bool {
    let broker = &model.brokers[broker];
    broker.has_full_disk || broker.disks.as_ref().is_some_and(|disks| disks.is_exhausted())
}

/// Replaces the new replica on `failed`, or waits for a turn to do so. Returns `false` if that is impossible.
fn replace(model: &mut Model<'_>, index: usize, failed: usize) -> bool {
    let partition = &model.partitions[index];
    let reason = Reason::Redirect(model.brokers[failed].id);
    let mut removing = partition.image.removing.iter().filter_map(|id| model.broker_index(*id));
    let source = removing.find(|broker| !partition.target.contains(broker));
    let is_forced = source.is_none_or(|source| model.brokers[source].must_leave().is_some());
    let need = if is_forced { Need::Evacuation } else { Need::Safety };
    let other = destination::best(model, index, failed, need).filter(|to| {
        !model.brokers[*to].has_stalled && (is_forced || model.keeps_racks(partition, failed, *to))
    });
    if let Some(to) = other {
        if model.may_copy_partition(partition) && !model.is_busy(to) {
            destination::move_replica(model, index, failed, to, reason);
        }
        return true;
    }
    if model.awaits_reports {
        return true;
    }
    let must_end = lacks_room(model, failed) || model.brokers[failed].is_draining;
    let may_cancel = must_end || (!is_forced && !partition.is_pinned);
    match source {
        Some(source) if may_cancel && model.may_change() => {
            destination::move_replica(model, index, failed, source, reason);
            true
        }
        _ => false,
    }
}
