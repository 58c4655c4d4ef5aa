//! The times and the moves that the leading controller remembers for the planner. The time is a parameter.

use super::loads::LoadReports;
use super::moves::{Cause, Moves};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use thalweg_metadata::MetadataImage;
use thalweg_metadata::balance::{BalanceLimits, BrokerLoad, History, Loads};
use thalweg_metadata::balancer_state::BalancerChange;
use thalweg_metadata::successors::BrokerReports;
use thalweg_types::limits::MAX_PARTITION_CHANGES;
use thalweg_types::{BrokerId, TopicIdPartition};

/// The default is a controller that has just been elected. All waiting times then start again.
#[derive(Debug, Default)]
pub struct Memory {
    /// See [`BrokerLoad::down_since`].
    pub down_since: BTreeMap<BrokerId, Instant>,
    /// See [`Loads::assigned`].
    pub assigned: BTreeMap<TopicIdPartition, Instant>,
    /// The moves in progress, and the latest ones that have ended.
    pub moves: Moves,
    /// See [`Loads::history`].
    pub history: History,
}

impl Memory {
    /// Notes what has changed in the metadata and in the current `reports`.
    pub fn update(
        &mut self,
        image: &MetadataImage,
        reports: &LoadReports,
        limits: &BalanceLimits,
        now: Instant,
    ) {
        let since = |id: BrokerId| (id, self.down_since.get(&id).copied().unwrap_or(now));
        let down = image.brokers().filter(|broker| broker.fenced).map(|broker| since(broker.id));
        self.down_since = down.collect();

        // A user's choice is held from the end of its move on. A move of unknown cause may be a user's.
        let manual =
            self.moves.running().filter(|(_, change)| matches!(change.cause, Cause::Manual | Cause::Unknown));
        self.assigned.extend(manual.map(|(at, _)| (at, now)));
        for &(topic, partition) in &image.balancer().chosen {
            self.assigned.entry(TopicIdPartition { topic, partition }).or_insert(now);
        }
        // A choice that has ended stays until the metadata drops it. Otherwise its time would start again.
        self.assigned.retain(|at, time| {
            is_recorded(image, *at) || is_kept(image, *at, now.saturating_duration_since(*time), limits)
        });
        self.moves.update(image, reports, now);
    }

    /// The next change that brings the metadata's list of users' choices up to date; `None` if it is up to date.
    pub fn changed_choices(
        &self,
        image: &MetadataImage,
        limits: &BalanceLimits,
        now: Instant,
    ) -> Option<BalancerChange> {
        let mut added = Vec::new();
        let mut removed = Vec::new();
        for (at, time) in &self.assigned {
            let age = now.saturating_duration_since(*time);
            match (is_kept(image, *at, age, limits), is_recorded(image, *at)) {
                (true, false) => added.push((at.topic, at.partition)),
                (false, true) => removed.push((at.topic, at.partition)),
                (true, true) | (false, false) => {}
            }
        }
        if added.is_empty() && removed.is_empty() {
            return None;
        }
        added.truncate(MAX_PARTITION_CHANGES);
        removed.truncate(MAX_PARTITION_CHANGES);
        Some(BalancerChange::Chosen { added, removed })
    }

    /// The planner's input.
    pub fn loads(
        &self,
        image: &MetadataImage,
        reports: &LoadReports,
        health: &BrokerReports,
        limits: &BalanceLimits,
    ) -> Loads {
        let brokers = image.brokers().map(|broker| {
            let load = BrokerLoad {
                down_since: self.down_since.get(&broker.id).copied(),
                slow: broker.slow,
                has_full_disk: health.has_full_disk(broker.id),
                usage: reports.get(&broker.id).map(|report| report.usage()),
            };
            (broker.id, load)
        });
        Loads {
            brokers: brokers.collect(),
            assigned: self.assigned.clone(),
            progressed: self.moves.progressed(limits.stalled_after),
            history: self.history.clone(),
        }
    }
}

/// Whether a user's choice of this age still holds.
fn is_kept(image: &MetadataImage, at: TopicIdPartition, age: Duration, limits: &BalanceLimits) -> bool {
    image.topic_by_id(at.topic).is_some() && age < limits.rest
}

fn is_recorded(image: &MetadataImage, at: TopicIdPartition) -> bool {
    image.balancer().chosen.contains(&(at.topic, at.partition))
}
