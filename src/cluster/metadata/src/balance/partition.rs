//! A partition and a topic in the planner's model.

use super::history::Moved;
use super::measure::Measure;
use super::{Reason, Usage};
use crate::image::{PartitionImage, TopicImage};
use std::collections::BTreeMap;
use std::ops::Range;
use thalweg_types::{BrokerId, PartitionId, TopicIdPartition, TopicPartition};

/// A new replica needs room for the writes of this many seconds.
const GROWTH_SECONDS: f64 = 60.0;

/// One partition.
#[derive(Debug, Clone)]
pub(super) struct Partition<'a> {
    /// The index of its topic.
    pub(super) topic: usize,
    pub(super) topic_image: &'a TopicImage,
    pub(super) id: PartitionId,
    pub(super) image: &'a PartitionImage,
    /// The brokers that will have the replicas. The preferred leader comes first.
    pub(super) target: Vec<usize>,
    /// The reason for the change in this plan.
    pub(super) reason: Option<Reason>,
    /// The planner's recent move of the partition.
    pub(super) moved: Option<&'a Moved>,
    /// Whether a user has chosen the replicas recently.
    pub(super) is_pinned: bool,
    /// Whether a reassignment has made no progress for too long.
    pub(super) is_stalled: bool,
    /// Whether the leader has sent a report.
    pub(super) is_measured: bool,
    /// Whether the partition counts against the limit on concurrent moves.
    pub(super) is_copying: bool,
    /// Whether noise decides if the partition counts as empty or idle. It then never starts the balancing.
    pub(super) is_borderline: bool,
    /// The load according to the reports.
    pub(super) reported: Usage,
    /// The estimated size of a replica.
    pub(super) size: f64,
    /// The weight for [`Measure::Bytes`]: the size, or 0 if it is negligible.
    pub(super) bytes: f64,
    /// The weight for [`Measure::Traffic`].
    pub(super) traffic: f64,
}

impl Partition<'_> {
    pub(super) fn key(&self) -> TopicIdPartition {
        TopicIdPartition { topic: self.topic_image.id, partition: self.id }
    }

    pub(super) fn name(&self) -> TopicPartition {
        TopicPartition::new(self.topic_image.name.clone(), self.id)
    }

    pub(super) fn leader(&self) -> usize {
        self.target[0]
    }

    pub(super) fn weight(&self, measure: Measure) -> f64 {
        match measure {
            Measure::Traffic => self.traffic,
            Measure::Bytes => self.bytes,
            Measure::Replicas | Measure::Leaders => 1.0,
        }
    }

    /// The disk space for a new replica. Retention may limit the growth, so the estimate at most doubles the
    /// size.
    pub(super) fn needed_space(&self) -> f64 {
        self.size + self.size.min(self.reported.write_rate as f64 * GROWTH_SECONDS)
    }

    /// Whether the partition may change although nothing forces it to.
    pub(super) fn is_movable(&self) -> bool {
        self.is_measured && !self.is_pinned && !self.image.is_reassigning()
    }

    /// Whether the planner has recently moved a replica to the broker.
    pub(super) fn has_just_arrived(&self, broker: BrokerId) -> bool {
        self.moved.is_some_and(|moved| moved.destinations.contains(&broker))
    }

    /// The target with one of its replicas as the preferred leader.
    pub(super) fn led_by(&self, leader: usize) -> Vec<usize> {
        let mut target = self.target.clone();
        target.sort_by_key(|broker| *broker != leader);
        target
    }

    /// The target with `to` in the place of `from`.
    pub(super) fn replaced(&self, from: usize, to: usize) -> Vec<usize> {
        self.target.iter().map(|broker| if *broker == from { to } else { *broker }).collect()
    }
}

/// One topic.
#[derive(Debug, Clone)]
pub(super) struct Topic {
    pub(super) partitions: Range<usize>,
    pub(super) shares: BTreeMap<usize, Share>,
}

/// A broker's part of a topic.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Share {
    pub(super) replicas: f64,
    pub(super) leaders: f64,
}

impl Topic {
    pub(super) fn share(&self, broker: usize) -> Share {
        self.shares.get(&broker).copied().unwrap_or_default()
    }
}
