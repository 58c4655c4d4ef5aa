//! Evens out the preferred leaders. A new order of the replicas copies nothing, so it is tried first.

use super::replicas;
use crate::balance::Reason;
use crate::balance::disk::Need;
use crate::balance::measure::{MIB, Measure};
use crate::balance::model::Model;
use crate::balance::partition::Partition;
use std::cmp::Reverse;

/// The number of passes over all partitions in one plan. A change can make an earlier partition worth changing.
const MAX_PASSES: usize = 4;

/// Evens out the traffic or the number of leaderships.
pub(super) fn even_out(model: &mut Model<'_>, measure: Measure) {
    let band = model.band(measure);
    if model.peers().all(|broker| (band.low..=band.high).contains(&model.total(broker, measure))) {
        return;
    }
    let mut indexes: Vec<usize> = (0..model.partitions.len()).collect();
    indexes.sort_by_cached_key(|index| Reverse(model.partitions[*index].weight(measure) as u64));
    for _ in 0..MAX_PASSES {
        let before = model.assignments;
        for index in &indexes {
            let partition = &model.partitions[*index];
            let from = model.total(partition.leader(), measure);
            let is_useful = |to: &usize| {
                band.helps(from, model.total(*to, measure), partition.weight(measure))
                    && (measure == Measure::Traffic
                        || (keeps_traffic(model, partition, *to) && model.topic_harm(partition, *to) <= 0.0))
            };
            let useful = successors(model, partition).filter(is_useful);
            let best = useful.min_by_key(|to| model.total(*to, measure) as u64);
            if let Some(to) = best {
                let reason = measure.reason(model.brokers[partition.leader()].id);
                promote(model, *index, to, reason);
            }
        }
        if model.assignments == before {
            return;
        }
    }
}

/// Spreads the leaders of each topic, so that a burst on one topic reaches all brokers.
pub(super) fn spread_each_topic(model: &mut Model<'_>) {
    for topic in 0..model.topics.len() {
        let indexes = model.topics[topic].partitions.clone();
        if indexes.len() < 2 {
            continue;
        }
        for index in indexes.clone() {
            promote_within_topic(model, index);
        }
        let mut neediest = neediest_broker(model, topic);
        for index in indexes {
            if let Some(to) = neediest
                && copy_within_topic(model, index, to)
            {
                neediest = neediest_broker(model, topic);
            }
        }
    }
}

fn promote_within_topic(model: &mut Model<'_>, index: usize) {
    let partition = &model.partitions[index];
    let useful = successors(model, partition).filter(|to| helps_topic(model, partition, *to));
    let leaders = |to: &usize| model.topics[partition.topic].share(*to).leaders as u64;
    let best = useful.min_by_key(|to| (leaders(to), model.total(*to, Measure::Leaders) as u64));
    if let Some(to) = best {
        let reason = Reason::LeaderCount(model.brokers[partition.leader()].id);
        promote(model, index, to, reason);
    }
}

/// The broker with room that leads the fewest partitions of the topic.
fn neediest_broker(model: &Model<'_>, topic: usize) -> Option<usize> {
    let has_room = |broker: &usize| {
        let broker = &model.brokers[*broker];
        broker.room(Need::Balance) >= 0.0 && !broker.has_stalled
    };
    model.peers().filter(has_room).min_by_key(|broker| {
        (model.topics[topic].share(*broker).leaders as u64, model.total(*broker, Measure::Replicas) as u64)
    })
}

/// Copies a partition to its new leader, but only if it is nearly empty. Returns whether it did.
fn copy_within_topic(model: &mut Model<'_>, index: usize, to: usize) -> bool {
    let partition = &model.partitions[index];
    let from = partition.leader();
    let is_possible = model.may_copy()
        && !model.is_busy(to)
        && partition.bytes <= MIB
        && model.brokers[from].is_peer()
        && replicas::may_copy_to(model, partition, to);
    if !is_possible || !helps_topic(model, partition, to) {
        return false;
    }
    let Some((removed, target)) = replicas::with_new_leader(model, partition, to, Measure::Replicas) else {
        return false;
    };
    if !model.keeps_even(Measure::Bytes, partition, removed, to) || !model.can_finish(partition, &target) {
        return false;
    }
    let reason = Reason::LeaderCount(model.brokers[from].id);
    model.assign(index, target, reason);
    true
}

fn helps_topic(model: &Model<'_>, partition: &Partition<'_>, to: usize) -> bool {
    let topic = &model.topics[partition.topic];
    let from = topic.share(partition.leader()).leaders;
    model.leader_band(partition.topic).helps(from, topic.share(to).leaders, 1.0)
        && keeps_traffic(model, partition, to)
}

fn keeps_traffic(model: &Model<'_>, partition: &Partition<'_>, to: usize) -> bool {
    model.keeps_even(Measure::Traffic, partition, partition.leader(), to)
}

/// The followers that could become the preferred leader. A broker that is down keeps its preferred
/// leaderships for its return.
fn successors(model: &Model<'_>, partition: &Partition<'_>) -> impl Iterator<Item = usize> {
    let may_change =
        model.may_change() && partition.is_movable() && model.brokers[partition.leader()].is_peer();
    let followers = if may_change { &partition.target[1..] } else { &[] };
    followers
        .iter()
        .copied()
        .filter(move |to| model.brokers[*to].is_peer() && model.will_be_in_sync(partition, *to))
}

fn promote(model: &mut Model<'_>, index: usize, leader: usize, reason: Reason) {
    let target = model.partitions[index].led_by(leader);
    model.assign(index, target, reason);
}
