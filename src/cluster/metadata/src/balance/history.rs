//! The planner's memory between two plans. It only delays or prevents moves, so a new controller can start
//! without it.

use super::model::Model;
use super::partition::Partition;
use super::{Reason, Usage};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use thalweg_types::{BrokerId, TopicIdPartition};

/// The time for which all copies wait for the report of an active broker. A broker that is silent for longer
/// runs a version without reports.
const REPORT_WAIT: Duration = Duration::from_secs(10);
/// The time after a move until the reports and their smoothed rates describe the partition again.
const REPORT_LAG: Duration = Duration::from_secs(90);

/// The planner's memory between two plans.
#[derive(Debug, Clone, Default)]
pub struct History {
    /// The brokers that have been balanced before. A restart does not make a broker new.
    pub(super) members: BTreeSet<BrokerId>,
    pub(super) phase: Phase,
    /// The active brokers without a report, and the time since when.
    silent: BTreeMap<BrokerId, Instant>,
    /// The time at which a move to each broker last stalled.
    stalling: BTreeMap<BrokerId, Instant>,
    /// The partitions that the planner has moved recently.
    moved: BTreeMap<TopicIdPartition, Moved>,
}

/// Whether the planner evens out the load.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Phase {
    /// The controller has just been elected.
    #[default]
    Unknown,
    /// No move is worthwhile.
    Even,
    /// The load has been uneven since this time.
    Drifting(Instant),
    /// Balancing began at this time.
    Balancing(Instant),
}

/// A recent move.
#[derive(Debug, Clone)]
pub(super) struct Moved {
    /// The last time at which the move was in progress.
    at: Instant,
    /// The partition's load at that time.
    pub(super) usage: Usage,
    /// The brokers that got a replica.
    pub(super) destinations: Vec<BrokerId>,
}

impl Moved {
    /// Whether the reports may still describe the time before the move.
    pub(super) fn is_ahead_of_reports(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.at) < REPORT_LAG
    }
}

impl History {
    pub(super) fn moved(&self, partition: TopicIdPartition) -> Option<&Moved> {
        self.moved.get(&partition)
    }

    /// Whether a move to the broker has stalled recently.
    pub(super) fn has_stalled(&self, broker: BrokerId) -> bool {
        self.stalling.contains_key(&broker)
    }

    /// Whether the missing report of an active broker may still arrive.
    pub(super) fn expects_report(&self, broker: BrokerId, now: Instant) -> bool {
        self.silent.get(&broker).is_none_or(|since| now.saturating_duration_since(*since) < REPORT_WAIT)
    }

    /// The history after the plan in `model`.
    pub(super) fn after(&self, model: &Model<'_>, phase: Phase) -> History {
        let mut next = History { phase, ..self.clone() };
        next.note_brokers(model);
        next.note_moves(model);
        next
    }

    fn note_brokers(&mut self, model: &Model<'_>) {
        let now = model.now;
        let silent = std::mem::take(&mut self.silent);
        let members = std::mem::take(&mut self.members);
        for broker in &model.brokers {
            if broker.is_active && broker.disks.is_none() {
                self.silent.insert(broker.id, silent.get(&broker.id).copied().unwrap_or(now));
            }
            let joins = broker.is_peer() && !model.awaits_reports;
            if broker.must_leave().is_none() && (joins || members.contains(&broker.id)) {
                self.members.insert(broker.id);
            }
        }
        // Long enough that two brokers cannot pass a stalled move back and forth.
        let remembered = model.limits.stalled_after.saturating_mul(2);
        self.stalling.retain(|_, at| now.saturating_duration_since(*at) < remembered);
        for partition in model.changed() {
            if let Some(Reason::Redirect(broker)) = partition.reason
                && partition.is_stalled
            {
                self.stalling.insert(broker, now);
            }
        }
    }

    fn note_moves(&mut self, model: &Model<'_>) {
        let now = model.now;
        for partition in model.partitions.iter().filter(|partition| partition.image.is_reassigning()) {
            if let Some(moved) = self.moved.get_mut(&partition.key()) {
                moved.at = now;
                moved.usage = partition.reported;
            }
        }
        self.moved.retain(|_, moved| now.saturating_duration_since(moved.at) < model.limits.rest);
        for partition in model.changed() {
            self.note_move(model, partition);
        }
    }

    fn note_move(&mut self, model: &Model<'_>, partition: &Partition<'_>) {
        let fresh = Moved { at: model.now, usage: partition.reported, destinations: Vec::new() };
        let moved = self.moved.entry(partition.key()).or_insert(fresh);
        if !moved.is_ahead_of_reports(model.now) {
            moved.at = model.now;
            moved.usage = partition.reported;
        }
        let target = model.ids(&partition.target);
        moved.destinations.retain(|id| target.contains(id) && partition.image.replicas.contains(id));
        moved.destinations.extend(target.iter().filter(|id| !partition.image.replicas.contains(id)));
    }
}
