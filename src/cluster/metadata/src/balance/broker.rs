//! A broker in the planner's model.

use super::disk::{Disks, Need};
use super::measure::Measure;
use super::model::Model;
use super::{BrokerLoad, Reason};
use crate::image::BrokerRegistration;
use thalweg_types::BrokerId;

/// One broker.
#[derive(Debug, Clone)]
pub(super) struct Broker {
    pub(super) id: BrokerId,
    /// The number of its rack. Brokers without a rack count as one rack, as in the placement of new partitions.
    pub(super) rack: usize,
    pub(super) is_active: bool,
    pub(super) is_draining: bool,
    /// Whether the broker has been down for so long that its replicas should be rebuilt.
    pub(super) is_dead: bool,
    pub(super) is_slow: bool,
    pub(super) has_full_disk: bool,
    /// Whether a move to the broker has stalled recently.
    pub(super) has_stalled: bool,
    /// `None` if the broker has no report.
    pub(super) disks: Option<Disks>,
    /// The partitions of which the broker has or gets a replica, including those that it gives up.
    pub(super) partitions: Vec<usize>,
    /// The number of replicas that the broker is copying.
    pub(super) incoming: usize,
    /// The sums of its weights, by measure.
    pub(super) totals: [f64; Measure::ALL.len()],
}

impl Broker {
    pub(super) fn new(model: &Model<'_>, registration: &BrokerRegistration, rack: usize) -> Broker {
        let unknown = BrokerLoad::default();
        let load = model.loads.brokers.get(&registration.id).unwrap_or(&unknown);
        let is_overdue =
            model.limits.repair_after.is_some_and(|time| model.has_passed(load.down_since, time));
        Broker {
            id: registration.id,
            rack,
            is_active: registration.is_active(),
            is_draining: registration.draining,
            is_dead: registration.fenced && is_overdue,
            is_slow: load.slow,
            has_full_disk: load.has_full_disk,
            has_stalled: model.loads.history.has_stalled(registration.id),
            disks: Disks::new(load),
            partitions: Vec::new(),
            incoming: 0,
            totals: Default::default(),
        }
    }

    pub(super) fn total(&self, measure: Measure) -> f64 {
        self.totals[measure as usize]
    }

    /// Whether the broker may get replicas, if it has the room.
    pub(super) fn takes_replicas(&self) -> bool {
        self.is_active && !self.is_draining && !self.is_slow
    }

    /// Whether the broker should have an even share of the load.
    pub(super) fn is_peer(&self) -> bool {
        self.takes_replicas() && !self.has_full_disk && self.disks.is_some()
    }

    /// The reason for which all replicas must leave the broker.
    pub(super) fn must_leave(&self) -> Option<Reason> {
        if self.is_draining {
            return Some(Reason::Drain(self.id));
        }
        self.is_dead.then_some(Reason::Repair(self.id))
    }

    /// The bytes of new replicas that fit. Negative if the broker takes none.
    pub(super) fn room(&self, need: Need) -> f64 {
        match &self.disks {
            _ if !self.takes_replicas() || self.has_full_disk => -1.0,
            Some(disks) => disks.room(need),
            None if need == Need::Evacuation => f64::MAX,
            None => -1.0,
        }
    }
}
