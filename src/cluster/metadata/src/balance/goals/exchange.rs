//! Exchanges the leaders of two partitions, if a broker has too much traffic and each of its partitions is too
//! busy for the other brokers.

use super::replicas;
use crate::balance::Reason;
use crate::balance::measure::Measure;
use crate::balance::model::Model;
use crate::balance::partition::Partition;

/// The number of each broker's busiest partitions that are tried.
const PARTITIONS_TRIED: usize = 16;

/// A new leader for one partition.
struct HandOver {
    index: usize,
    target: Vec<usize>,
    /// The broker that loses its replica, if the new leader needs a copy.
    removed: Option<usize>,
}

struct Exchange {
    hand_overs: [HandOver; 2],
    copies: bool,
    harm: f64,
}

pub(super) fn even_out(model: &mut Model<'_>) {
    let high = model.band(Measure::Traffic).high;
    let sources: Vec<usize> =
        model.peers().filter(|one| model.total(*one, Measure::Traffic) > high).collect();
    if sources.is_empty() {
        return;
    }
    let busiest = busiest_partitions(model);
    for from in sources {
        // Single moves come first, and partitions that are being copied are not available for them.
        while model.copies == 0
            && model.may_change_two()
            && model.total(from, Measure::Traffic) > high
            && let Some(best) = best_exchange(model, &busiest, from)
        {
            let reason = Reason::Traffic(model.brokers[from].id);
            for hand_over in best.hand_overs {
                model.assign(hand_over.index, hand_over.target, reason);
            }
        }
    }
}

/// For each broker, the busiest partitions that it leads.
fn busiest_partitions(model: &Model<'_>) -> Vec<Vec<usize>> {
    let mut busiest: Vec<Vec<usize>> = vec![Vec::new(); model.brokers.len()];
    for (index, partition) in model.partitions.iter().enumerate() {
        if partition.traffic > 0.0 && partition.is_movable() {
            busiest[partition.leader()].push(index);
        }
    }
    for indexes in &mut busiest {
        indexes.sort_by(|a, b| model.partitions[*b].traffic.total_cmp(&model.partitions[*a].traffic));
        indexes.truncate(PARTITIONS_TRIED);
    }
    busiest
}

/// Prefers an exchange that copies nothing.
fn best_exchange(model: &Model<'_>, busiest: &[Vec<usize>], from: usize) -> Option<Exchange> {
    let mut found = Vec::new();
    for to in model.peers().filter(|to| *to != from) {
        for given in &busiest[from] {
            found.extend(busiest[to].iter().filter_map(|taken| exchange(model, from, to, *given, *taken)));
        }
    }
    found.into_iter().min_by(|a, b| a.copies.cmp(&b.copies).then(a.harm.total_cmp(&b.harm)))
}

/// The exchange of two leaderships, if it is allowed and worthwhile. At most one partition is copied.
fn exchange(model: &Model<'_>, from: usize, to: usize, given: usize, taken: usize) -> Option<Exchange> {
    let band = model.band(Measure::Traffic);
    let source = model.total(from, Measure::Traffic);
    let destination = model.total(to, Measure::Traffic);
    let weight = model.partitions[given].traffic - model.partitions[taken].traffic;
    let are_leaders = model.partitions[given].leader() == from && model.partitions[taken].leader() == to;
    if !are_leaders || !band.helps(source, destination, weight) {
        return None;
    }
    let hand_overs = [hand_over(model, given, to)?, hand_over(model, taken, from)?];
    let mut harm = replicas::TRAFFIC_WEIGHT * band.harm(source, destination, weight);
    let mut copies = false;
    for one in &hand_overs {
        let Some(removed) = one.removed else { continue };
        let partition = &model.partitions[one.index];
        let has_just_arrived = partition.has_just_arrived(model.brokers[removed].id);
        if copies
            || !replicas::pays_back(partition, source - destination)
            || (has_just_arrived && !band.coarse().helps(source, destination, weight))
        {
            return None;
        }
        copies = true;
        harm += model.harm(Measure::Bytes, partition, removed, one.target[0]);
    }
    (harm < 0.0).then_some(Exchange { hand_overs, copies, harm })
}

fn hand_over(model: &Model<'_>, index: usize, leader: usize) -> Option<HandOver> {
    let partition = &model.partitions[index];
    if partition.target.contains(&leader) {
        let target = partition.led_by(leader);
        return model.will_be_in_sync(partition, leader).then_some(HandOver { index, target, removed: None });
    }
    if !may_copy(model, partition, leader) {
        return None;
    }
    let (removed, target) = replicas::with_new_leader(model, partition, leader, Measure::Bytes)?;
    model.can_finish(partition, &target).then_some(HandOver { index, target, removed: Some(removed) })
}

fn may_copy(model: &Model<'_>, partition: &Partition<'_>, to: usize) -> bool {
    model.may_copy()
        && !model.is_busy(to)
        && !model.brokers[to].has_stalled
        && replicas::may_copy_to(model, partition, to)
}
