//! The load of each broker. Computed once for a plan, and updated while the plan grows.

use crate::BrokerId;
use crate::metadata::image::{BrokerRegistration, MetadataImage, PartitionImage};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The load of one broker.
#[derive(Debug)]
pub(super) struct Broker<'a> {
    pub(super) id: BrokerId,
    pub(super) rack: Option<&'a str>,
    pub(super) active: bool,
    /// Whether the broker may get replicas.
    pub(super) takes: bool,
    pub(super) draining: bool,
    /// The number of replicas after all moves in progress and all planned moves.
    pub(super) replicas: usize,
    /// The number of these replicas that are the preferred leader of their partition.
    pub(super) preferred: usize,
    /// The number of replicas that the broker is getting at the moment.
    pub(super) incoming: usize,
}

/// The load of all brokers.
#[derive(Debug)]
pub(super) struct Load<'a> {
    pub(super) brokers: BTreeMap<BrokerId, Broker<'a>>,
    /// The number of partitions that are getting replicas at the moment. Partitions that wait for a fenced
    /// broker do not count: they cost nothing, and would block all other moves while the broker is down.
    pub(super) under_way: usize,
}

/// The range of replicas that a broker should have.
#[derive(Debug, Clone, Copy)]
pub(super) struct Share {
    /// A broker with fewer has too few.
    pub(super) low: usize,
    /// A broker with more has too many.
    pub(super) high: usize,
}

impl<'a> Load<'a> {
    pub(super) fn new(image: &'a MetadataImage) -> Load<'a> {
        let broker = |broker: &'a Arc<BrokerRegistration>| Broker {
            id: broker.id,
            rack: broker.rack.as_deref(),
            active: broker.is_active(),
            takes: broker.takes_replicas(),
            draining: broker.draining,
            replicas: image.counts().of(broker.id).target_replicas,
            preferred: image.counts().of(broker.id).target_preferred,
            incoming: 0,
        };
        let brokers = image.brokers().map(|registration| (registration.id, broker(registration))).collect();
        let mut load = Load { brokers, under_way: 0 };
        for (_, _, partition) in image.reassignments() {
            load.count_incoming(partition);
        }
        load
    }

    fn count_incoming(&mut self, partition: &PartitionImage) {
        let mut moving = false;
        for id in partition.adding.iter().filter(|id| !partition.isr.contains(id)) {
            if let Some(broker) = self.brokers.get_mut(id) {
                broker.incoming += 1;
                moving |= broker.active;
            }
        }
        self.under_way += usize::from(moving);
    }

    /// Adds a partition's target replicas to the load (`sign` 1), or removes them (-1).
    pub(super) fn shift(&mut self, target: &[BrokerId], sign: isize) {
        for (place, id) in target.iter().enumerate() {
            if let Some(broker) = self.brokers.get_mut(id) {
                broker.replicas = broker.replicas.saturating_add_signed(sign);
                let first = if place == 0 { sign } else { 0 };
                broker.preferred = broker.preferred.saturating_add_signed(first);
            }
        }
    }

    /// Records the replicas that a partition gets when it changes from `before` to `after`.
    pub(super) fn begin(&mut self, before: &[BrokerId], after: &[BrokerId]) {
        let mut moving = false;
        for id in after.iter().filter(|id| !before.contains(id)) {
            if let Some(broker) = self.brokers.get_mut(id) {
                broker.incoming += 1;
                moving = true;
            }
        }
        self.under_way += usize::from(moving);
    }

    pub(super) fn get(&self, id: BrokerId) -> Option<&Broker<'a>> {
        self.brokers.get(&id)
    }

    /// The brokers that may get replicas, ordered by id.
    pub(super) fn receivers(&self) -> impl Iterator<Item = &Broker<'a>> {
        self.brokers.values().filter(|broker| broker.takes)
    }

    /// The range of `counted` that each broker that accepts replicas should have.
    pub(super) fn share(&self, counted: impl Fn(&Broker<'a>) -> usize, tolerance_percent: u32) -> Share {
        let (mut all, mut brokers) = (0usize, 0usize);
        for broker in self.receivers() {
            all += counted(broker);
            brokers += 1;
        }
        let parts = brokers.max(1) * 100;
        let tolerance = tolerance_percent.min(100) as usize;
        Share { low: all * (100 - tolerance) / parts, high: (all * (100 + tolerance)).div_ceil(parts) }
    }

    /// The number of racks of these replicas. Brokers without a rack count as one rack, as in the placement
    /// of new partitions.
    pub(super) fn racks(&self, replicas: &[BrokerId]) -> usize {
        let racks = replicas.iter().filter_map(|id| self.get(*id)).map(|broker| broker.rack);
        racks.collect::<BTreeSet<_>>().len()
    }

    /// Makes the replica the preferred leader whose broker is the preferred leader of the fewest partitions.
    /// Nothing changes if the current one is as good. `target` itself is not part of the load.
    pub(super) fn choose_preferred_leader(&self, target: &mut [BrokerId]) {
        let firsts = |id: BrokerId| {
            // A broker that accepts no replicas is the last choice.
            self.get(id).filter(|broker| broker.takes).map_or(usize::MAX, |broker| broker.preferred)
        };
        let Some(&first) = target.first() else { return };
        // Among equals the first one, to avoid needless changes.
        let best = (0..target.len()).min_by_key(|at| (firsts(target[*at]), *at)).unwrap_or(0);
        if firsts(target[best]) < firsts(first) {
            target.swap(0, best);
        }
    }
}
