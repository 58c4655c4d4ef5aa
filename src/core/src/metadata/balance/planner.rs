//! Computes one plan: it empties draining brokers, balances the number of replicas, and balances the
//! preferred leaders.

use super::load::Load;
use super::{BalanceLimits, StuckDrain};
use crate::metadata::command::PartitionMove;
use crate::metadata::image::{MetadataImage, PartitionImage, TopicImage};
use crate::metadata::limits::MAX_PLANNED_MOVES;
use crate::{BrokerId, PartitionId, TopicPartition};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// How many of the brokers with the most, and with the fewest, replicas are considered for one move. The
/// racks may not allow the best pair.
const PAIRS_LOOKED_AT: usize = 8;

pub(super) struct Planner<'a> {
    image: &'a MetadataImage,
    limits: &'a BalanceLimits,
    load: Load<'a>,
    moves: Vec<PartitionMove>,
    /// The partitions in `moves`, for quick lookup.
    planned: BTreeSet<(usize, PartitionId)>,
}

impl<'a> Planner<'a> {
    pub(super) fn new(image: &'a MetadataImage, limits: &'a BalanceLimits) -> Planner<'a> {
        let load = Load::new(image);
        Planner { image, limits, load, moves: Vec::new(), planned: BTreeSet::new() }
    }

    pub(super) fn plan(mut self) -> Vec<PartitionMove> {
        if self.load.brokers.values().any(|broker| broker.draining) {
            self.drain();
        }
        if self.limits.automatic && !self.lacks_replicas() {
            while self.load.under_way < self.limits.max_moves
                && self.moves.len() < MAX_PLANNED_MOVES
                && self.plan_balancing_move()
            {}
            // Moves in progress change the preferred leaders by themselves.
            if self.moves.is_empty() && self.load.under_way == 0 {
                self.balance_preferred_leaders();
            }
        }
        self.moves
    }

    /// Whether a partition lacks a replica on a broker that will keep it. This replica must be restored
    /// first.
    fn lacks_replicas(&self) -> bool {
        let mut partitions = self.image.topics().flat_map(|topic| topic.partitions.iter());
        self.image.counts().under_replicated > 0
            && partitions.any(|partition| self.lacks_a_replica(partition))
    }

    fn lacks_a_replica(&self, partition: &PartitionImage) -> bool {
        let kept = |id: &BrokerId| self.load.get(*id).is_some_and(|broker| !broker.draining);
        partition.settled_replicas().filter(kept).any(|id| !partition.isr.contains(&id))
    }

    fn is_draining(&self, id: BrokerId) -> bool {
        self.load.get(id).is_some_and(|broker| broker.draining)
    }

    /// Moves replicas off the draining brokers.
    fn drain(&mut self) {
        let image = self.image;
        for (number, topic) in image.topics().enumerate() {
            for (id, partition) in topic.partitions() {
                if self.load.under_way >= self.limits.max_moves || self.moves.len() >= MAX_PLANNED_MOVES {
                    return;
                }
                if let Some(target) = self.target_without_draining(partition) {
                    let before: Vec<BrokerId> = partition.target_replicas().collect();
                    self.push((number, topic), id, &before, target);
                }
            }
        }
    }

    /// Whether a drain must find another broker for a replica: its broker is draining, or the replica is
    /// being added on a broker that accepts none. A dead broker may never come back, and the draining broker
    /// would keep its replica.
    fn must_move(&self, partition: &PartitionImage, id: BrokerId) -> bool {
        self.is_draining(id) || self.is_misplaced(partition, id)
    }

    /// Whether a replica is being added on a broker that accepts no replicas.
    fn is_misplaced(&self, partition: &PartitionImage, id: BrokerId) -> bool {
        let takes = self.load.get(id).is_some_and(|broker| broker.takes);
        partition.adding.contains(&id) && !takes
    }

    /// Whether a draining broker has or gets a replica. A replica that is being removed still counts.
    fn has_draining(&self, partition: &PartitionImage) -> bool {
        partition.replicas.iter().any(|id| self.is_draining(*id))
    }

    /// The new replicas of a partition that has a replica on a draining broker. `None` if the partition has
    /// none, is already moving, cannot move at the moment, or has no possible destination.
    fn target_without_draining(&self, partition: &PartitionImage) -> Option<Vec<BrokerId>> {
        // A reassignment in progress may continue, unless a new replica cannot stay on its broker.
        let may_end = !partition.adding.iter().any(|id| self.is_misplaced(partition, *id));
        if !self.has_draining(partition)
            || !partition.is_online()
            || (partition.is_reassigning() && may_end)
            || self.lacks_a_replica(partition)
        {
            return None;
        }
        let mut target: Vec<BrokerId> = partition.target_replicas().collect();
        let mut moved = false;
        for place in 0..target.len() {
            if self.must_move(partition, target[place])
                && let Some(replacement) = self.replacement(&target, place)
            {
                target[place] = replacement;
                moved = true;
            }
        }
        moved.then_some(target)
    }

    /// For each draining broker, the replicas that cannot leave it at the moment; see
    /// [`super::stuck_drains`].
    pub(super) fn stuck(&self) -> BTreeMap<BrokerId, StuckDrain> {
        let mut stuck: BTreeMap<BrokerId, StuckDrain> = BTreeMap::new();
        if !self.load.brokers.values().any(|broker| broker.draining) {
            return stuck;
        }
        for partition in self.image.topics().flat_map(|topic| &topic.partitions) {
            let target: Vec<BrokerId> = partition.target_replicas().collect();
            let nobody = || {
                target.iter().any(|id| self.must_move(partition, *id))
                    && self.load.receivers().all(|broker| target.contains(&broker.id))
            };
            for id in partition.replicas.iter().filter(|id| self.is_draining(**id)) {
                if !partition.is_online() {
                    stuck.entry(*id).or_default().offline += 1;
                } else if nobody() {
                    stuck.entry(*id).or_default().nowhere_to_go += 1;
                } else if self.waits_for_dead_broker(partition) {
                    stuck.entry(*id).or_default().waiting += 1;
                }
            }
        }
        stuck
    }

    /// Whether no replica can leave a draining broker before another broker is back, because the partition
    /// lacks its replica there.
    fn waits_for_dead_broker(&self, partition: &PartitionImage) -> bool {
        let on_its_way = partition.is_reassigning()
            && !partition.adding.iter().any(|id| self.is_misplaced(partition, *id));
        let is_gone =
            |id: &BrokerId| self.load.get(*id).is_some_and(|broker| !broker.draining && !broker.active);
        !on_its_way && partition.settled_replicas().filter(is_gone).any(|id| !partition.isr.contains(&id))
    }

    /// The broker that replaces one replica of `target`: the one that gives the most racks, then the one with
    /// the fewest replicas. `None` if there is none, or if the best broker is already getting its maximum of
    /// replicas: waiting for the best broker is better than moving twice.
    fn replacement(&self, target: &[BrokerId], place: usize) -> Option<BrokerId> {
        let mut with = target.to_vec();
        let mut racks = |id: BrokerId| {
            with[place] = id;
            self.load.racks(&with)
        };
        let candidates = self.load.receivers().filter(|broker| !target.contains(&broker.id));
        let best = candidates.min_by_key(|broker| (Reverse(racks(broker.id)), broker.replicas, broker.id))?;
        (best.incoming < self.limits.max_moves_per_broker).then_some(best.id)
    }

    /// Plans one move from a broker with many replicas to one with few. Returns whether a move was found.
    fn plan_balancing_move(&mut self) -> bool {
        let share = self.load.share(|broker| broker.replicas, self.limits.tolerance_percent);
        let mut brokers: Vec<(usize, BrokerId)> =
            self.load.receivers().map(|broker| (broker.replicas, broker.id)).collect();
        brokers.sort_unstable();
        let room =
            |id| self.load.get(id).is_some_and(|broker| broker.incoming < self.limits.max_moves_per_broker);
        let empty: Vec<_> =
            brokers.iter().copied().filter(|(_, id)| room(*id)).take(PAIRS_LOOKED_AT).collect();
        for &(from_has, from) in brokers.iter().rev().take(PAIRS_LOOKED_AT) {
            for &(to_has, to) in &empty {
                let uneven = from_has > share.high || to_has < share.low;
                if uneven && from_has >= to_has + 2 && self.move_one(from, to) {
                    return true;
                }
            }
        }
        false
    }

    /// Plans one move between two brokers. Chooses the topic of which `from` has the most replicas compared
    /// to `to`.
    fn move_one(&mut self, from: BrokerId, to: BrokerId) -> bool {
        let mut best: Option<(isize, usize, &'a TopicImage, PartitionId, Vec<BrokerId>)> = None;
        for (number, topic) in self.image.topics().enumerate() {
            let mut excess = 0isize;
            for partition in &topic.partitions {
                let has = |id| partition.target_replicas().any(|replica| replica == id);
                excess += isize::from(has(from)) - isize::from(has(to));
            }
            if best.as_ref().is_some_and(|(most, ..)| excess <= *most) {
                continue;
            }
            let mut partitions = topic.partitions();
            let movable = partitions.find_map(|(id, partition)| {
                let free = !self.planned.contains(&(number, id));
                let target = if free { self.with_replica_moved(partition, from, to) } else { None };
                target.map(|target| (id, target))
            });
            if let Some((id, target)) = movable {
                best = Some((excess, number, topic, id, target));
            }
        }
        let Some((_, number, topic, id, target)) = best else { return false };
        let before: Vec<BrokerId> =
            topic.partition(id).map_or_else(Vec::new, |partition| partition.target_replicas().collect());
        self.push((number, topic), id, &before, target);
        true
    }

    /// The replicas after one of them has moved from `from` to `to`; `None` if it cannot move, or would
    /// reduce the number of racks.
    fn with_replica_moved(
        &self,
        partition: &PartitionImage,
        from: BrokerId,
        to: BrokerId,
    ) -> Option<Vec<BrokerId>> {
        let at = partition.replicas.iter().position(|id| *id == from)?;
        if partition.replicas.contains(&to) || partition.is_reassigning() || !partition.is_online() {
            return None;
        }
        let mut target = partition.replicas.clone();
        target[at] = to;
        (self.load.racks(&target) >= self.load.racks(&partition.replicas)).then_some(target)
    }

    /// Changes the order of replicas until all brokers are the preferred leader of about the same number of
    /// partitions.
    fn balance_preferred_leaders(&mut self) {
        let share = self.load.share(|broker| broker.preferred, self.limits.tolerance_percent);
        if self.load.receivers().all(|broker| (share.low..=share.high).contains(&broker.preferred)) {
            return;
        }
        let firsts =
            |load: &Load<'_>, id| load.get(id).filter(|broker| broker.takes).map(|broker| broker.preferred);
        let image = self.image;
        for (number, topic) in image.topics().enumerate() {
            for (id, partition) in topic.partitions() {
                if self.moves.len() >= MAX_PLANNED_MOVES {
                    return;
                }
                // The list still contains replicas that will be removed, and a reassignment that waits for a
                // dead broker may take long.
                if partition.is_reassigning() {
                    continue;
                }
                let Some(has) = firsts(&self.load, partition.preferred_leader()) else { continue };
                let others = partition.replicas.iter().enumerate().skip(1);
                let counted =
                    others.filter_map(|(at, id)| firsts(&self.load, *id).map(|others| (others, at)));
                let Some((least, at)) = counted.min() else { continue };
                if has >= least + 2 && (has > share.high || least < share.low) {
                    let mut target = partition.replicas.clone();
                    target.swap(0, at);
                    self.push((number, topic), id, &partition.replicas, target);
                }
            }
        }
    }

    fn push(
        &mut self,
        (number, topic): (usize, &TopicImage),
        id: PartitionId,
        before: &[BrokerId],
        mut target: Vec<BrokerId>,
    ) {
        self.load.shift(before, -1);
        self.load.choose_preferred_leader(&mut target);
        self.load.shift(&target, 1);
        self.load.begin(before, &target);
        self.planned.insert((number, id));
        let partition = TopicPartition::new(topic.name.clone(), id);
        self.moves.push(PartitionMove { partition, replicas: Some(target) });
    }
}
