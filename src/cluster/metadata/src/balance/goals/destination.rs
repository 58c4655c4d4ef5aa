//! Chooses the broker for a replica that has to move, and the partition's leader afterwards.

use crate::balance::Reason;
use crate::balance::disk::Need;
use crate::balance::measure::Measure;
use crate::balance::model::Model;
use crate::balance::partition::Partition;

/// The reason why a replica has no destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lack {
    Brokers,
    Room,
}

/// The brokers that could get a replica of the partition.
fn candidates(model: &Model<'_>, index: usize, need: Need) -> impl Iterator<Item = usize> {
    let partition = &model.partitions[index];
    let needed = partition.needed_space();
    (0..model.brokers.len())
        .filter(move |broker| model.brokers[*broker].room(need) >= needed && !model.holds(*broker, partition))
}

/// `None` if a broker could get a replica of the partition.
pub(super) fn lack(model: &Model<'_>, index: usize, need: Need) -> Option<Lack> {
    if candidates(model, index, need).next().is_some() {
        return None;
    }
    let partition = &model.partitions[index];
    let could_take =
        |broker: usize| model.brokers[broker].takes_replicas() && !model.holds(broker, partition);
    Some(if (0..model.brokers.len()).any(could_take) { Lack::Room } else { Lack::Brokers })
}

/// The best broker for the replica on `from`. It may be busy: waiting for it is better than moving twice.
pub(super) fn best(model: &Model<'_>, index: usize, from: usize, need: Need) -> Option<usize> {
    let partition = &model.partitions[index];
    let rank = |to: usize| {
        let broker = &model.brokers[to];
        let is_crowded = broker.disks.as_ref().is_none_or(|disks| disks.would_be_crowded(partition.size));
        (broker.has_stalled, is_crowded, model.in_rack(partition, broker.rack, from))
    };
    let ranked = candidates(model, index, need).map(|to| (rank(to), burden(model, partition, to), to));
    ranked.min_by(|a, b| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1))).map(|(_, _, to)| to)
}

/// The broker's load in the measures to which the partition adds. Bytes decide for a large partition, and the
/// number of replicas for an empty one.
pub(super) fn burden(model: &Model<'_>, partition: &Partition<'_>, broker: usize) -> f64 {
    let part = |measure: Measure| {
        let unit = model.band(measure).unit();
        (partition.weight(measure) / unit) * (model.total(broker, measure) / unit)
    };
    part(Measure::Bytes) + part(Measure::Replicas)
}

/// The target in which `to` replaces `from`. If `from` was the preferred leader, the replica with the least
/// load succeeds it.
pub(super) fn replaced(model: &Model<'_>, partition: &Partition<'_>, from: usize, to: usize) -> Vec<usize> {
    let mut target = partition.replaced(from, to);
    if from != partition.leader() {
        return target;
    }
    let may_lead = |place: &usize| {
        let broker = &model.brokers[target[*place]];
        broker.takes_replicas() && !broker.has_full_disk && model.will_be_in_sync(partition, target[*place])
    };
    let rank = |place: usize| {
        let leader = target[place];
        let traffic = model.harm(Measure::Traffic, partition, from, leader);
        (traffic, model.topic_harm(partition, leader), model.total(leader, Measure::Leaders))
    };
    let ranked = (0..target.len()).filter(may_lead).map(|place| (rank(place), place));
    let best = ranked.reduce(|best, other| if other.0 < best.0 { other } else { best });
    if let Some((_, place)) = best {
        target.swap(0, place);
    }
    target
}

/// Plans the move of one replica.
pub(super) fn move_replica(model: &mut Model<'_>, index: usize, from: usize, to: usize, reason: Reason) {
    let target = replaced(model, &model.partitions[index], from, to);
    model.assign(index, target, reason);
}
