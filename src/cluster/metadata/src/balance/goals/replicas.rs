//! Evens out the traffic, the bytes or the number of replicas by copying replicas to other brokers.

use super::destination;
use crate::balance::disk::Need;
use crate::balance::measure::Measure;
use crate::balance::model::Model;
use crate::balance::partition::Partition;

/// For one source, this many of the emptiest brokers are tried, and as many in the source's own rack.
const DESTINATIONS_TRIED: usize = 4;
/// The weight of the traffic's imbalance against that of the bytes. With a strict ranking, a large and busy
/// partition could never move, although the traffic can be evened out again with others.
pub(super) const TRAFFIC_WEIGHT: f64 = 8.0;
/// A copy for traffic must not be larger than the difference in traffic during this many seconds.
const PAYBACK_SECONDS: f64 = 24.0 * 3600.0;

/// A possible move.
struct Candidate {
    index: usize,
    target: Vec<usize>,
    rank: Rank,
}

/// The drawbacks of a move, the most serious one first. The move with the lowest rank is chosen.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// The destination would have too much, so something would have to move again.
    overshoots: bool,
    /// The traffic or the bytes would be less even.
    harms_load: bool,
    /// Records would be copied only for the number of replicas.
    copies_needlessly: bool,
    /// The destination has at least as many replicas of the topic as the source.
    concentrates_topic: bool,
    /// The distance from the best weight.
    misfit: u64,
    /// The destination's replicas of the topic, minus those of the source.
    topic_difference: i64,
}

/// Moves replicas from the fullest brokers to the emptiest.
pub(super) fn even_out(model: &mut Model<'_>, measure: Measure) {
    let mut sources: Vec<usize> = model.peers().collect();
    while model.may_copy()
        && let Some(from) = sources.iter().copied().max_by_key(|broker| model.total(*broker, measure) as u64)
    {
        let mut tried = destinations(model, measure, from).into_iter();
        match tried.find_map(|to| best_between(model, measure, from, to)) {
            Some(best) => {
                let reason = measure.reason(model.brokers[from].id);
                model.assign(best.index, best.target, reason);
            }
            None => sources.retain(|broker| *broker != from),
        }
    }
}

/// The brokers to try, the emptiest one first.
fn destinations(model: &Model<'_>, measure: Measure, from: usize) -> Vec<usize> {
    let band = model.band(measure);
    let is_useful = |to: &usize| {
        let broker = &model.brokers[*to];
        band.helps(model.total(from, measure), broker.total(measure), 1.0)
            && broker.room(Need::Balance) >= 0.0
            && !broker.has_stalled
    };
    let mut brokers: Vec<usize> = model.peers().filter(is_useful).collect();
    brokers.sort_by_key(|to| model.total(*to, measure) as u64);
    if let Some(first_busy) = brokers.iter().position(|to| model.is_busy(*to)) {
        // A broker that has enough must not get what the busy one needs: the replica would move twice.
        let enough = band.low.max(model.total(brokers[first_busy], measure));
        brokers.retain(|to| !model.is_busy(*to) && model.total(*to, measure) < enough);
    }
    let others = brokers.split_off(brokers.len().min(DESTINATIONS_TRIED));
    let in_own_rack = others.into_iter().filter(|to| model.brokers[*to].rack == model.brokers[from].rack);
    brokers.extend(in_own_rack.take(DESTINATIONS_TRIED));
    brokers
}

fn best_between(model: &Model<'_>, measure: Measure, from: usize, to: usize) -> Option<Candidate> {
    let indexes = model.brokers[from].partitions.iter();
    indexes.filter_map(|index| candidate(model, measure, *index, from, to)).min_by(|a, b| a.rank.cmp(&b.rank))
}

/// The move of one partition's weight between two brokers, if it is allowed and worthwhile.
fn candidate(model: &Model<'_>, measure: Measure, index: usize, from: usize, to: usize) -> Option<Candidate> {
    let partition = &model.partitions[index];
    if !helps(model, measure, partition, from, to) || !may_copy_to(model, partition, to) {
        return None;
    }
    let (removed, target) = if measure == Measure::Traffic {
        with_new_leader(model, partition, to, Measure::Bytes)?
    } else if model.keeps_racks(partition, from, to) {
        (from, destination::replaced(model, partition, from, to))
    } else {
        return None;
    };
    let traffic_harm = model.harm(Measure::Traffic, partition, partition.leader(), target[0]);
    let bytes_harm = model.harm(Measure::Bytes, partition, removed, to);
    let harms_load = traffic_harm > 0.0 || bytes_harm > 0.0;
    let is_allowed = match measure {
        Measure::Traffic | Measure::Bytes => TRAFFIC_WEIGHT * traffic_harm + bytes_harm < 0.0,
        Measure::Replicas | Measure::Leaders => {
            model.keeps_even(Measure::Traffic, partition, partition.leader(), target[0])
                && model.keeps_even(Measure::Bytes, partition, removed, to)
                && model.topic_harm(partition, target[0]) <= 0.0
        }
    };
    if !is_allowed || !model.can_finish(partition, &target) {
        return None;
    }
    let topic = &model.topics[partition.topic];
    let topic_difference = (topic.share(to).replicas - topic.share(from).replicas) as i64;
    let rank = Rank {
        overshoots: model.total(to, measure) + partition.weight(measure) > model.band(measure).high,
        harms_load,
        copies_needlessly: measure == Measure::Replicas && partition.bytes > 0.0,
        concentrates_topic: topic_difference >= 0,
        misfit: misfit(model, measure, partition, from, to) as u64,
        topic_difference,
    };
    Some(Candidate { index, target, rank })
}

fn helps(model: &Model<'_>, measure: Measure, partition: &Partition<'_>, from: usize, to: usize) -> bool {
    let has_just_arrived = partition.has_just_arrived(model.brokers[from].id);
    let band = if has_just_arrived { model.band(measure).coarse() } else { model.band(measure) };
    let source = model.total(from, measure);
    let destination = model.total(to, measure);
    if !band.helps(source, destination, partition.weight(measure)) {
        return false;
    }
    match measure {
        Measure::Traffic => partition.leader() == from && pays_back(partition, source - destination),
        _ => partition.target.contains(&from),
    }
}

/// Whether a difference in traffic between two brokers justifies a copy of the partition.
pub(super) fn pays_back(partition: &Partition<'_>, difference: f64) -> bool {
    partition.size <= difference * PAYBACK_SECONDS
}

/// The best weight takes one of the two brokers to the mean. For the number of replicas, the smallest
/// partition is the best.
fn misfit(model: &Model<'_>, measure: Measure, partition: &Partition<'_>, from: usize, to: usize) -> f64 {
    if measure == Measure::Replicas {
        return partition.bytes;
    }
    let mean = model.band(measure).mean;
    let surplus = model.total(from, measure) - mean;
    let deficit = mean - model.total(to, measure);
    let best = if surplus > 0.0 && deficit > 0.0 { surplus.min(deficit) } else { (surplus + deficit) / 2.0 };
    (partition.weight(measure) - best).abs()
}

/// Whether the broker may get a replica of the partition for an even load.
pub(super) fn may_copy_to(model: &Model<'_>, partition: &Partition<'_>, to: usize) -> bool {
    partition.is_movable()
        && !model.holds(to, partition)
        && model.brokers[to].room(Need::Balance) >= partition.needed_space()
}

/// The target in which a new replica on `to` leads, and the broker whose replica it replaces: the one with the
/// most of `measure` among those that the racks allow.
pub(super) fn with_new_leader(
    model: &Model<'_>,
    partition: &Partition<'_>,
    to: usize,
    measure: Measure,
) -> Option<(usize, Vec<usize>)> {
    let may_go =
        |broker: &usize| model.brokers[*broker].is_peer() && model.keeps_racks(partition, *broker, to);
    let replicas = partition.target.iter().copied();
    let removed = replicas.filter(may_go).max_by_key(|broker| model.total(*broker, measure) as u64)?;
    let mut target = partition.replaced(removed, to);
    target.sort_by_key(|broker| *broker != to);
    Some((removed, target))
}
