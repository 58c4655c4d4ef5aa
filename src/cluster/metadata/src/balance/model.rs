//! The cluster as it will be after the moves in progress and the planned moves. The goals read and change it.
//! Brokers and partitions are identified by their index in the model.

use super::broker::Broker;
use super::measure::{Band, Measure, NOISE, Tolerance};
use super::partition::{Partition, Topic};
use super::{BalanceLimits, Loads, Move, Reason, Usage, estimates};
use crate::image::{MetadataImage, PartitionImage, TopicImage};
use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};
use thalweg_types::limits::MAX_PLANNED_MOVES;
use thalweg_types::replication::{default_min_insync, effective_min_insync};
use thalweg_types::{BrokerId, PartitionId, TopicIdPartition};

/// The cluster as it will be after all moves.
#[derive(Debug, Clone)]
pub(super) struct Model<'a> {
    pub(super) loads: &'a Loads,
    pub(super) limits: BalanceLimits,
    pub(super) now: Instant,
    /// Ordered by id.
    pub(super) brokers: Vec<Broker>,
    pub(super) topics: Vec<Topic>,
    pub(super) partitions: Vec<Partition<'a>>,
    /// Whether an active broker's report should arrive soon. Nothing is copied until then.
    pub(super) awaits_reports: bool,
    /// The number of partitions that are being copied. Moves that have stalled or wait for a broker that is down
    /// do not count, because they would block all others.
    pub(super) copies: usize,
    /// The number of calls of [`Model::assign`].
    pub(super) assignments: usize,
    by_key: HashMap<TopicIdPartition, usize>,
    /// The partitions with a reason, in the order of their first change.
    changed: Vec<usize>,
    peer_count: f64,
    tolerance: Tolerance,
    bands: [Band; Measure::ALL.len()],
}

impl<'a> Model<'a> {
    pub(super) fn new(
        image: &'a MetadataImage,
        loads: &'a Loads,
        limits: &BalanceLimits,
        now: Instant,
    ) -> Model<'a> {
        let mut model = Model {
            loads,
            limits: *limits,
            now,
            brokers: Vec::new(),
            topics: Vec::new(),
            partitions: Vec::with_capacity(image.partition_count()),
            awaits_reports: false,
            copies: 0,
            assignments: 0,
            by_key: HashMap::with_capacity(image.partition_count()),
            changed: Vec::new(),
            peer_count: 0.0,
            tolerance: Tolerance::Stop,
            bands: Default::default(),
        };
        let mut racks = BTreeMap::new();
        for registration in image.brokers() {
            let next_rack = racks.len();
            let rack = *racks.entry(registration.rack.as_deref()).or_insert(next_rack);
            let broker = Broker::new(&model, registration, rack);
            let is_silent = broker.is_active && broker.disks.is_none();
            model.awaits_reports |= is_silent && loads.history.expects_report(broker.id, now);
            model.brokers.push(broker);
        }
        for topic in image.topics() {
            let first = model.partitions.len();
            for (id, partition) in topic.partitions() {
                model.add_partition(topic, id, partition);
            }
            model.topics.push(Topic { partitions: first..model.partitions.len(), shares: BTreeMap::new() });
        }
        estimates::estimate(&mut model);
        for index in 0..model.partitions.len() {
            model.count(index, 1.0);
        }
        model.compute_bands();
        model
    }

    /// A copy in which only those moves are worthwhile that should start the balancing.
    pub(super) fn with_start_tolerance(&self) -> Model<'a> {
        let mut model = Model { tolerance: Tolerance::Start, ..self.clone() };
        for partition in &mut model.partitions {
            partition.is_pinned |= partition.is_borderline;
        }
        model.compute_bands();
        model
    }

    /// Skips a partition with a replica on a broker that is not registered.
    fn add_partition(&mut self, topic: &'a TopicImage, id: PartitionId, image: &'a PartitionImage) {
        let target: Option<Vec<usize>> = image.target_replicas().map(|id| self.broker_index(id)).collect();
        let Some(target) = target.filter(|target| !target.is_empty()) else { return };
        let loads = self.loads;
        let index = self.partitions.len();
        let key = TopicIdPartition { topic: topic.id, partition: id };
        let assigned = loads.assigned.get(&key).copied();
        let is_stalled = self.has_passed(loads.progressed.get(&key).copied(), self.limits.stalled_after);
        let mut is_copying = false;
        for replica in &image.replicas {
            let Some(broker) = self.broker_index(*replica) else { continue };
            let broker = &mut self.brokers[broker];
            broker.partitions.push(index);
            let is_catching_up = image.adding.contains(replica) && !image.isr.contains(replica);
            if is_catching_up && broker.is_active && image.is_online() && !is_stalled {
                broker.incoming += 1;
                is_copying = true;
            }
        }
        self.copies += usize::from(is_copying);
        self.by_key.insert(key, index);
        let partition = Partition {
            topic: self.topics.len(),
            topic_image: topic,
            id,
            image,
            target,
            reason: None,
            moved: loads.history.moved(key),
            is_pinned: assigned.is_some() && !self.has_passed(assigned, self.limits.rest),
            is_stalled,
            is_measured: false,
            is_copying,
            is_borderline: false,
            reported: Usage::default(),
            size: 0.0,
            bytes: 0.0,
            traffic: 0.0,
        };
        self.partitions.push(partition);
    }

    /// Adds a partition's target to the totals (`sign` 1), or removes it (-1).
    fn count(&mut self, index: usize, sign: f64) {
        let partition = &self.partitions[index];
        for (place, broker) in partition.target.iter().enumerate() {
            for measure in Measure::ALL {
                if place == 0 || !measure.follows_leader() {
                    self.brokers[*broker].totals[measure as usize] += sign * partition.weight(measure);
                }
            }
            let share = self.topics[partition.topic].shares.entry(*broker).or_default();
            share.replicas += sign;
            if place == 0 {
                share.leaders += sign;
            }
        }
    }

    /// Computes the bands. The load of brokers that are being emptied counts, because the peers will get it.
    fn compute_bands(&mut self) {
        self.peer_count = self.peers().count().max(1) as f64;
        for measure in Measure::ALL {
            let counted = self.brokers.iter().filter(|one| one.is_peer() || one.must_leave().is_some());
            let sum: f64 = counted.map(|broker| broker.total(measure)).sum();
            self.bands[measure as usize] = Band::new(measure, sum / self.peer_count, self.tolerance);
        }
    }

    pub(super) fn has_passed(&self, since: Option<Instant>, time: Duration) -> bool {
        since.is_some_and(|since| self.now.saturating_duration_since(since) >= time)
    }

    pub(super) fn find(&self, key: TopicIdPartition) -> Option<usize> {
        self.by_key.get(&key).copied()
    }

    pub(super) fn broker_index(&self, id: BrokerId) -> Option<usize> {
        self.brokers.binary_search_by_key(&id, |broker| broker.id).ok()
    }

    pub(super) fn ids(&self, brokers: &[usize]) -> Vec<BrokerId> {
        brokers.iter().map(|broker| self.brokers[*broker].id).collect()
    }

    /// The brokers that should have an even share of the load.
    pub(super) fn peers(&self) -> impl Iterator<Item = usize> {
        (0..self.brokers.len()).filter(move |broker| self.brokers[*broker].is_peer())
    }

    pub(super) fn total(&self, broker: usize, measure: Measure) -> f64 {
        self.brokers[broker].total(measure)
    }

    pub(super) fn band(&self, measure: Measure) -> Band {
        self.bands[measure as usize]
    }

    /// The range of a topic's partitions that each broker should lead.
    pub(super) fn leader_band(&self, topic: usize) -> Band {
        let mean = self.topics[topic].partitions.len() as f64 / self.peer_count;
        Band::new(Measure::Leaders, mean, self.tolerance)
    }

    /// The change of the imbalance if the partition's weight moves between two brokers. To start the balancing, it
    /// assumes the worst noise. Otherwise noise would allow the moves that the last balancing has refused.
    pub(super) fn harm(&self, measure: Measure, partition: &Partition<'_>, from: usize, to: usize) -> f64 {
        if from == to {
            return 0.0;
        }
        let band = self.band(measure);
        let noise = match self.tolerance {
            Tolerance::Start => band.mean * NOISE,
            Tolerance::Stop => 0.0,
        };
        let source = self.total(from, measure) - noise;
        let destination = self.total(to, measure) + noise;
        band.harm(source, destination, partition.weight(measure))
    }

    /// Whether a move for a goal of lower rank leaves this measure as even as it is.
    pub(super) fn keeps_even(
        &self,
        measure: Measure,
        partition: &Partition<'_>,
        from: usize,
        to: usize,
    ) -> bool {
        self.harm(measure, partition, from, to) <= 0.0
    }

    /// The change of the imbalance of the topic's leaders if the partition gets this leader.
    pub(super) fn topic_harm(&self, partition: &Partition<'_>, leader: usize) -> f64 {
        if leader == partition.leader() {
            return 0.0;
        }
        let topic = &self.topics[partition.topic];
        let from = topic.share(partition.leader()).leaders;
        self.leader_band(partition.topic).harm(from, topic.share(leader).leaders, 1.0)
    }

    /// Whether the broker has a replica of the partition, or will get one.
    pub(super) fn holds(&self, broker: usize, partition: &Partition<'_>) -> bool {
        partition.target.contains(&broker) || partition.image.replicas.contains(&self.brokers[broker].id)
    }

    /// The number of the partition's replicas in a rack, without the one on broker `except`.
    pub(super) fn in_rack(&self, partition: &Partition<'_>, rack: usize, except: usize) -> usize {
        let others = partition.target.iter().filter(|broker| **broker != except);
        others.filter(|broker| self.brokers[**broker].rack == rack).count()
    }

    /// Whether the replicas are at least as spread over the racks if `to` replaces `from`.
    pub(super) fn keeps_racks(&self, partition: &Partition<'_>, from: usize, to: usize) -> bool {
        let neighbours = |broker: usize| self.in_rack(partition, self.brokers[broker].rack, from);
        neighbours(to) <= neighbours(from)
    }

    /// Whether the replica is in sync, or is new and will be in sync when the move finishes.
    pub(super) fn will_be_in_sync(&self, partition: &Partition<'_>, broker: usize) -> bool {
        let broker = &self.brokers[broker];
        let is_new = !partition.image.settled_replicas().any(|id| id == broker.id);
        partition.image.isr.contains(&broker.id) || (is_new && broker.is_active)
    }

    /// Whether a reassignment to `target` finishes without a replica that is out of sync now. A reassignment
    /// never takes the ISR below `min.insync.replicas`.
    pub(super) fn can_finish(&self, partition: &Partition<'_>, target: &[usize]) -> bool {
        let in_sync = target.iter().filter(|broker| self.will_be_in_sync(partition, **broker)).count();
        let is_kept = |id: &BrokerId| target.iter().any(|broker| self.brokers[*broker].id == *id);
        let removed = partition.image.isr.iter().filter(|id| !is_kept(id)).count();
        let setting = partition.topic_image.config.min_insync_replicas;
        let min_insync = setting.unwrap_or(default_min_insync(target.len()));
        removed == 0 || in_sync >= effective_min_insync(min_insync, target.len())
    }

    /// Whether the plan may change another partition.
    pub(super) fn may_change(&self) -> bool {
        self.changed.len() < MAX_PLANNED_MOVES
    }

    /// Whether the plan may change two more partitions.
    pub(super) fn may_change_two(&self) -> bool {
        self.changed.len() + 2 <= MAX_PLANNED_MOVES
    }

    /// Whether the plan may start to copy another partition.
    pub(super) fn may_copy(&self) -> bool {
        self.may_change() && !self.awaits_reports && self.copies < self.limits.max_moves
    }

    /// Whether the plan may give this partition another replica.
    pub(super) fn may_copy_partition(&self, partition: &Partition<'_>) -> bool {
        self.may_copy() || (partition.is_copying && self.may_change() && !self.awaits_reports)
    }

    /// Whether the broker already copies as many replicas as it may.
    pub(super) fn is_busy(&self, broker: usize) -> bool {
        self.brokers[broker].incoming >= self.limits.max_moves_per_broker
    }

    /// Gives a partition a new target.
    pub(super) fn assign(&mut self, index: usize, target: Vec<usize>, reason: Reason) {
        self.count(index, -1.0);
        let partition = &mut self.partitions[index];
        let before = std::mem::replace(&mut partition.target, target);
        let mut starts_copy = false;
        for added in partition.target.iter().filter(|broker| !before.contains(broker)) {
            let broker = &mut self.brokers[*added];
            // A cancelled move returns to a replica that still exists.
            if !partition.image.replicas.contains(&broker.id) {
                broker.partitions.push(index);
                broker.incoming += 1;
                starts_copy |= !partition.is_copying;
                if let Some(disks) = &mut broker.disks {
                    disks.arriving += partition.needed_space();
                }
            }
        }
        for removed in before.iter().filter(|broker| !partition.target.contains(broker)) {
            if let Some(disks) = &mut self.brokers[*removed].disks {
                disks.leaving += partition.size;
            }
        }
        if partition.reason.is_none() {
            self.changed.push(index);
        }
        if partition.reason.is_none() || starts_copy {
            partition.reason = Some(reason);
        }
        partition.is_copying |= starts_copy;
        self.copies += usize::from(starts_copy);
        self.assignments += 1;
        self.count(index, 1.0);
    }

    /// The partitions whose target differs from the one in the metadata.
    pub(super) fn changed(&self) -> impl Iterator<Item = &Partition<'a>> {
        let assigned = self.changed.iter().map(move |index| &self.partitions[*index]);
        assigned.filter(move |partition| !partition.image.target_replicas().eq(self.ids(&partition.target)))
    }

    /// The planned moves, the most important one first.
    pub(super) fn moves(&self) -> Vec<Move> {
        let as_move = |partition: &Partition<'a>| {
            let replicas = self.ids(&partition.target);
            let copies = replicas.iter().filter(|id| !partition.image.replicas.contains(id)).count();
            let bytes = (partition.size * copies as f64) as u64;
            Some(Move { partition: partition.name(), replicas, reason: partition.reason?, bytes })
        };
        self.changed().filter_map(as_move).collect()
    }
}
