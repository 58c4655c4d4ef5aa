//! [`Priorities`]: which of a queue's topics deliver next.

use thalweg_types::queue::Priority;
use thalweg_types::{TopicId, TopicIdPartition, TopicName};

/// The virtual time that one record with the weight 1 takes.
const RECORD_TIME: u128 = 1 << 20;

/// The levels of a queue's topics, the most urgent first. Without priorities, there is one level.
///
/// With weights, the levels take turns by start-time fair queuing: each delivery advances the virtual time of its
/// level, and the level with the earliest time is next. A level without records saves up nothing.
#[derive(Debug, Default)]
pub(super) struct Priorities {
    ranking: Ranking,
    levels: Vec<Level>,
    /// The virtual time at which the last delivery has begun.
    clock: u128,
}

/// The topic of each level but the last, if the topic is served.
#[derive(Debug, Clone, Default)]
pub(super) struct Ranking(Vec<Option<TopicId>>);

impl Ranking {
    pub(super) fn level_of(&self, topic: TopicId) -> usize {
        self.0.iter().position(|named| *named == Some(topic)).unwrap_or(self.0.len())
    }

    /// Whether the setting names this topic, so that it may have to overtake others.
    pub(super) fn has(&self, topic: TopicId) -> bool {
        self.0.contains(&Some(topic))
    }
}

#[derive(Debug)]
struct Level {
    /// `None` if the order is strict.
    weight: Option<u32>,
    /// The virtual time at which the level's last delivery has ended.
    time: u128,
    last_served: Option<TopicIdPartition>,
    /// Whether the lower levels go first when this one next takes turns with them.
    gives_way_next: bool,
}

impl Priorities {
    pub(super) fn new(priority: &Priority, id_of: impl Fn(&TopicName) -> Option<TopicId>) -> Priorities {
        let level = |index| Level {
            weight: priority.weight(index),
            time: 0,
            last_served: None,
            gives_way_next: false,
        };
        Priorities {
            ranking: Ranking(priority.topics().iter().map(id_of).collect()),
            levels: (0..=priority.topics().len()).map(level).collect(),
            clock: 0,
        }
    }

    pub(super) fn ranking(&self) -> &Ranking {
        &self.ranking
    }

    pub(super) fn level_count(&self) -> usize {
        self.levels.len()
    }

    /// Whether the levels below this one must wait for all its records.
    pub(super) fn blocks_lower_levels(&self, level: usize) -> bool {
        self.levels[level].weight.is_none() && level + 1 < self.levels.len()
    }

    /// Lets a level take turns with the lower ones. Returns whether this turn is theirs.
    pub(super) fn take_turn(&mut self, level: usize) -> bool {
        let gives_way = self.levels[level].gives_way_next;
        self.levels[level].gives_way_next = !gives_way;
        gives_way
    }

    /// The level among `open` that delivers next, and how many of `wanted` records are its part. Without weights, it
    /// is the first of the list.
    pub(super) fn next(&self, open: &[usize], wanted: i64) -> Option<(usize, i64)> {
        let level = open.iter().copied().min_by_key(|level| self.levels[*level].time.max(self.clock))?;
        let Some(weight) = self.levels[level].weight else { return Some((level, wanted)) };
        let total: u32 = open.iter().filter_map(|level| self.levels[*level].weight).sum();
        Some((level, (wanted.saturating_mul(weight.into()) / i64::from(total)).max(1)))
    }

    /// Notes that a level has delivered so many records.
    pub(super) fn count(&mut self, level: usize, records: i64) {
        let level = &mut self.levels[level];
        if let Some(weight) = level.weight.filter(|_| records > 0) {
            self.clock = self.clock.max(level.time);
            level.time = self.clock + u128::from(records.unsigned_abs()) * RECORD_TIME / u128::from(weight);
        }
    }

    /// The partition of a level that has had the last turn.
    pub(super) fn last_served(&self, level: usize) -> Option<TopicIdPartition> {
        self.levels[level].last_served
    }

    pub(super) fn serve(&mut self, level: usize, at: TopicIdPartition) {
        self.levels[level].last_served = Some(at);
    }
}
