//! Spreads the replicas of each partition over the racks, for example after a zone has returned.

use super::destination;
use crate::balance::Reason;
use crate::balance::disk::Need;
use crate::balance::model::Model;
use crate::balance::partition::Partition;
use std::collections::BTreeMap;

pub(super) fn spread(model: &mut Model<'_>) {
    let mut open = open_brokers_by_rack(model);
    for index in 0..model.partitions.len() {
        while model.may_copy()
            && let Some((from, to)) = improvement(model, &model.partitions[index], &open)
        {
            destination::move_replica(model, index, from, to, Reason::Racks);
            open = open_brokers_by_rack(model);
        }
    }
}

/// The brokers that can start a copy now.
fn open_brokers_by_rack(model: &Model<'_>) -> BTreeMap<usize, Vec<usize>> {
    let mut open: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (index, broker) in model.brokers.iter().enumerate() {
        if broker.room(Need::Safety) >= 0.0 && !broker.has_stalled && !model.is_busy(index) {
            open.entry(broker.rack).or_default().push(index);
        }
    }
    open
}

/// A move from the rack with the most replicas of the partition to a rack with at least two fewer.
fn improvement(
    model: &Model<'_>,
    partition: &Partition<'_>,
    open: &BTreeMap<usize, Vec<usize>>,
) -> Option<(usize, usize)> {
    let neighbours = |broker: usize| model.in_rack(partition, model.brokers[broker].rack, broker);
    let burden = |broker: usize| destination::burden(model, partition, broker);
    let rank = |broker: usize| (neighbours(broker), !model.will_be_in_sync(partition, broker));
    if !partition.is_movable() || partition.target.iter().all(|broker| neighbours(*broker) == 0) {
        return None;
    }
    let sources = partition.target.iter().copied();
    let from = sources.max_by(|a, b| rank(*a).cmp(&rank(*b)).then(burden(*a).total_cmp(&burden(*b))))?;
    let emptier = open.iter().filter(|(rack, _)| model.in_rack(partition, **rack, from) < neighbours(from));
    let candidates = emptier.flat_map(|(_, brokers)| brokers).copied().filter(|to| {
        model.brokers[*to].room(Need::Safety) >= partition.needed_space() && !model.holds(*to, partition)
    });
    let in_rack = |to: usize| model.in_rack(partition, model.brokers[to].rack, from);
    let to =
        candidates.min_by(|a, b| in_rack(*a).cmp(&in_rack(*b)).then(burden(*a).total_cmp(&burden(*b))))?;
    model.can_finish(partition, &partition.replaced(from, to)).then_some((from, to))
}
