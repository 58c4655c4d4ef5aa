//! Follows the moves in progress: their causes, their progress, and their end. The metadata only says which replicas
//! are being added and removed.

use super::loads::{LoadReports, replica};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::{Duration, Instant};
use thalweg_metadata::balance::Reason;
use thalweg_metadata::{MetadataImage, PartitionImage, TopicImage};
use thalweg_types::{BrokerId, PartitionId, TopicIdPartition, TopicPartition};

/// The number of ended moves that are kept.
const MAX_ENDED: usize = 100;
/// A report lists at least this many of the replicas that catch up.
const REPORTED_MOVES: usize = 1_000;

/// The cause of a move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The planner has chosen the move.
    Planned(Reason),
    /// A user has asked for the move.
    Manual,
    /// The partition only gets more replicas.
    MoreReplicas,
    /// The move has started under another leading controller.
    Unknown,
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Cause::Planned(reason) => write!(f, "{reason}"),
            Cause::Manual => write!(f, "a user has asked for it"),
            Cause::MoreReplicas => write!(f, "the partition needs more replicas"),
            Cause::Unknown => write!(f, "it started under another leading controller"),
        }
    }
}

/// A change of one partition's replicas, or of their order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    /// The partition.
    pub partition: TopicPartition,
    /// The replicas before the move.
    pub from: Vec<BrokerId>,
    /// The replicas after the move.
    pub to: Vec<BrokerId>,
    /// The cause.
    pub cause: Cause,
    /// The size of the largest replica; 0 if it is not known.
    pub size: u64,
    /// The size of the smallest new replica.
    pub copied: u64,
}

impl Move {
    /// A move of a partition from its current replicas to `to`. `None` if the partition does not exist.
    pub fn of(
        image: &MetadataImage,
        reports: &LoadReports,
        partition: &TopicPartition,
        to: &[BrokerId],
        cause: Cause,
    ) -> Option<(TopicIdPartition, Move)> {
        let topic = image.topic(partition.topic.as_str())?;
        let at = TopicIdPartition { topic: topic.id, partition: partition.partition };
        let from = topic.partition(partition.partition)?.settled_replicas().collect();
        let mut new = Move { partition: partition.clone(), from, to: to.to_vec(), cause, size: 0, copied: 0 };
        new.measure(at, reports);
        Some((at, new))
    }

    /// The brokers that get a replica.
    fn added(&self) -> impl Iterator<Item = BrokerId> {
        self.to.iter().copied().filter(|id| !self.from.contains(id))
    }

    fn measure(&mut self, at: TopicIdPartition, reports: &LoadReports) {
        let bytes = |id: BrokerId| Some(replica(reports, id, at)?.usage.bytes);
        self.size = self.from.iter().copied().filter_map(bytes).max().unwrap_or(self.size);
        self.copied = self.added().map(|id| bytes(id).unwrap_or(0)).min().unwrap_or(0);
    }

    fn has_target_of(&self, partition: &PartitionImage) -> bool {
        partition.target_replicas().eq(self.to.iter().copied())
    }
}

/// A move in progress.
#[derive(Debug)]
struct Running {
    change: Move,
    /// The new replicas that are not in sync yet.
    copies: BTreeMap<BrokerId, Progress>,
}

/// The progress of one new replica.
#[derive(Debug, Clone, Copy)]
struct Progress {
    /// The latest end of its log that a report has shown.
    log_end: Option<i64>,
    /// The time at which the end last changed.
    advanced: Instant,
    has_no_room: bool,
}

/// The moves in progress, and the latest ones that have ended.
#[derive(Debug, Default)]
pub struct Moves {
    running: BTreeMap<TopicIdPartition, Running>,
    /// The newest one comes first.
    ended: VecDeque<Move>,
}

impl Moves {
    /// Notes a move that the metadata has accepted. It replaces an earlier move of the partition.
    pub fn start(&mut self, at: TopicIdPartition, change: Move) {
        self.running.insert(at, Running { change, copies: BTreeMap::new() });
    }

    /// Compares the moves with the metadata and the reports.
    pub fn update(&mut self, image: &MetadataImage, reports: &LoadReports, now: Instant) {
        let mut before = std::mem::take(&mut self.running);
        for (topic, id, partition) in image.reassignments() {
            let at = TopicIdPartition { topic: topic.id, partition: id };
            let known = before.remove(&at).filter(|running| running.change.has_target_of(partition));
            let mut running = known.unwrap_or_else(|| Running::found(topic, id, partition));
            running.change.measure(at, reports);
            running.copies = running.progress(at, partition, image, reports, now);
            self.running.insert(at, running);
        }
        for (at, Running { change, .. }) in before {
            let partition = image.topic_by_id(at.topic).and_then(|topic| topic.partition(at.partition));
            // Otherwise the move was cancelled, or its topic was deleted.
            if partition.is_some_and(|partition| change.has_target_of(partition)) {
                self.ended.push_front(Move { copied: 0, ..change });
                self.ended.truncate(MAX_ENDED);
            }
        }
    }

    /// For each move that copies records, the time at which its slowest new replica last made progress. A replica
    /// without room counts as stalled at once.
    pub fn progressed(&self, stalled_after: Duration) -> BTreeMap<TopicIdPartition, Instant> {
        let time = |copy: &Progress| match copy.has_no_room {
            true => copy.advanced.checked_sub(stalled_after).unwrap_or(copy.advanced),
            false => copy.advanced,
        };
        let slowest = |running: &Running| running.copies.values().map(time).min();
        self.running.iter().filter_map(|(at, running)| Some((*at, slowest(running)?))).collect()
    }

    /// The moves in progress.
    pub fn running(&self) -> impl Iterator<Item = (TopicIdPartition, &Move)> {
        self.running.iter().map(|(at, running)| (*at, &running.change))
    }

    /// The latest moves that have ended, the newest one first.
    pub fn ended(&self) -> impl Iterator<Item = &Move> {
        self.ended.iter()
    }
}

impl Running {
    /// A move that neither the planner nor a user has started under this leading controller.
    fn found(topic: &TopicImage, id: PartitionId, partition: &PartitionImage) -> Running {
        let change = Move {
            partition: TopicPartition::new(topic.name.clone(), id),
            from: partition.settled_replicas().collect(),
            to: partition.target_replicas().collect(),
            cause: if partition.removing.is_empty() { Cause::MoreReplicas } else { Cause::Unknown },
            size: 0,
            copied: 0,
        };
        Running { change, copies: BTreeMap::new() }
    }

    fn progress(
        &self,
        at: TopicIdPartition,
        partition: &PartitionImage,
        image: &MetadataImage,
        reports: &LoadReports,
        now: Instant,
    ) -> BTreeMap<BrokerId, Progress> {
        let progress_of = |id: BrokerId| {
            let reported = replica(reports, id, at);
            let before = self.copies.get(&id);
            let log_end = reported.map(|replica| replica.log_end).or(before.and_then(|copy| copy.log_end));
            let is_down = image.broker(id).is_none_or(|broker| broker.fenced);
            let lists_all = reports.contains_key(&id) && image.counts().reassigning <= REPORTED_MOVES;
            // The time without progress only counts if progress is possible, and would be visible.
            let counts = partition.is_online() && (is_down || lists_all || reported.is_some());
            let advanced = match before {
                Some(before) if counts && before.log_end == log_end => before.advanced,
                _ => now,
            };
            Progress { log_end, advanced, has_no_room: reported.is_some_and(|replica| replica.has_no_room) }
        };
        let copying = partition.adding.iter().filter(|id| !partition.isr.contains(id));
        copying.map(|id| (*id, progress_of(*id))).collect()
    }
}
