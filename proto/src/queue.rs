//! Converts between the messages about queues and the types of `thalweg_queue_rules`.

use crate::internal::v1 as internal;
use crate::internal::v1::queue_call::Step;
use crate::v1;
use std::collections::BTreeMap;
use thalweg_types::queue::settings::{FILTER, PRIORITY};
use thalweg_types::queue::{Holder, Priority};
use thalweg_types::{TopicIdPartition, TopicName};

impl internal::QueuedPartition {
    /// A partition of the topic with this name.
    pub fn new(topic: &TopicName, at: TopicIdPartition) -> Self {
        Self { topic: topic.to_string(), topic_id: at.topic.0.to_vec().into(), partition: at.partition.get() }
    }
}

impl internal::QueueCall {
    /// Whether the call changes nothing, and is answered without waiting for the shard's log.
    pub fn is_read(&self) -> bool {
        matches!(self.step, Some(Step::Describe(_) | Step::ListDead(_) | Step::PreviewLocks(_)))
    }
}

impl From<Holder> for internal::LockHolder {
    fn from(Holder { worker, session }: Holder) -> Self {
        Self { worker, session }
    }
}

impl v1::ConfigureQueueRequest {
    /// Whether the request sets or unsets the filter.
    pub fn names_filter(&self) -> bool {
        self.set.contains_key(FILTER) || self.unset.iter().any(|name| name == FILTER)
    }

    /// The topics that the queue reads from now on: those of `topics`, and those of a valid priority. They can repeat.
    pub fn added_topics(&self) -> Vec<String> {
        let priority =
            self.set.get(PRIORITY).and_then(|text| Priority::parse(text.trim())).unwrap_or_default();
        let mut topics = self.topics.clone();
        topics.extend(priority.topics().iter().map(TopicName::to_string));
        topics
    }
}

impl v1::QueuePartition {
    /// The sums of the counts of partitions, with the first topic and its priority, the greatest age and the first problem.
    /// A count or an offset is absent if that of a partition is.
    pub fn sum(partitions: &[Self]) -> Self {
        let sum = |count: fn(&Self) -> i64| partitions.iter().map(count).fold(0, i64::saturating_add);
        let sum_if_known = |count: fn(&Self) -> Option<i64>| {
            partitions.iter().try_fold(0_i64, |sum, one| Some(sum.saturating_add(count(one)?)))
        };
        let problem = partitions.iter().map(|one| &one.problem).find(|text| !text.is_empty());
        Self {
            topic: partitions.first().map(|one| one.topic.clone()).unwrap_or_default(),
            waiting: sum(|one| one.waiting),
            locked: sum(|one| one.locked),
            retrying: sum(|one| one.retrying),
            dead: sum(|one| one.dead),
            uncopied: sum(|one| one.uncopied),
            dead_total: sum(|one| one.dead_total),
            accepted_total: sum_if_known(|one| one.accepted_total),
            retried_total: sum_if_known(|one| one.retried_total),
            expired_total: sum_if_known(|one| one.expired_total),
            skipped_total: sum_if_known(|one| one.skipped_total),
            priority: partitions.first().map_or(0, |one| one.priority),
            is_lookahead_full: partitions.iter().any(|one| one.is_lookahead_full),
            oldest_age_ms: partitions.iter().filter_map(|one| one.oldest_age_ms).max(),
            problem: problem.cloned().unwrap_or_default(),
            start_offset: sum_if_known(|one| one.start_offset),
            log_end_offset: sum_if_known(|one| one.log_end_offset),
            ..Self::default()
        }
    }

    /// The number of waiting records. `None` if there may be more than the field `waiting` says.
    pub fn known_waiting(&self) -> Option<i64> {
        (self.start_offset.is_some() && self.log_end_offset.is_some()).then_some(self.waiting)
    }

    /// The waiting and locked records of these partitions, if their number is known. A queue without
    /// partitions does not know its topics yet, and these may have records.
    pub fn backlog(partitions: &[Self]) -> Option<i64> {
        if partitions.is_empty() {
            return None;
        }
        let sum = Self::sum(partitions);
        Some(sum.known_waiting()?.saturating_add(sum.locked))
    }

    /// The counts and the age, with the names that they have in JSON.
    pub fn figures(&self) -> [(&'static str, Option<i64>); 11] {
        [
            ("waiting", self.known_waiting()),
            ("locked", Some(self.locked)),
            ("retrying", Some(self.retrying)),
            ("dead", Some(self.dead)),
            ("uncopied", Some(self.uncopied)),
            ("dead_total", Some(self.dead_total)),
            ("accepted_total", self.accepted_total),
            ("retried_total", self.retried_total),
            ("expired_total", self.expired_total),
            ("skipped_total", self.skipped_total),
            ("oldest_age_ms", self.oldest_age_ms),
        ]
    }
}

/// The topics of a queue that have one priority.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PriorityBacklog<'a> {
    /// Their rank. 1 is the highest.
    pub priority: u32,
    /// Their names, in order.
    pub topics: Vec<&'a str>,
    /// Their waiting and locked records. `None` if the queue's whole backlog is unknown or hidden.
    pub backlog: Option<i64>,
}

impl v1::DescribeQueueResponse {
    /// The sums of the partitions. If the backlog is unknown, so is the number of waiting records: the queue may
    /// have more partitions than the caller sees.
    pub fn sum(&self) -> v1::QueuePartition {
        let sum = v1::QueuePartition::sum(&self.partitions);
        v1::QueuePartition { log_end_offset: self.backlog.and(sum.log_end_offset), ..sum }
    }

    /// The backlog of each priority, the highest first. Empty if the queue has no priorities.
    pub fn priorities(&self) -> Vec<PriorityBacklog<'_>> {
        let mut all = BTreeMap::new();
        for one in self.partitions.iter().filter(|one| one.priority > 0) {
            let empty = PriorityBacklog {
                priority: one.priority,
                topics: Vec::new(),
                backlog: self.backlog.map(|_| 0),
            };
            let level = all.entry(one.priority).or_insert(empty);
            if level.topics.last() != Some(&one.topic.as_str()) {
                level.topics.push(&one.topic);
            }
            level.backlog =
                level.backlog.map(|sum| sum.saturating_add(one.waiting).saturating_add(one.locked));
        }
        all.into_values().collect()
    }

    /// The names of the topics that the queue reads, in order.
    pub fn topics(&self) -> Vec<&str> {
        let mut topics = Vec::from_iter(self.partitions.iter().map(|one| one.topic.as_str()));
        topics.dedup();
        topics
    }
}

impl v1::RedriveDeadLettersResponse {
    /// Adds the result of one call to this total. Returns the `resume` for the next call.
    pub fn add_step(&mut self, step: Self) -> Option<v1::RedrivePosition> {
        self.records += step.records;
        self.unverified += step.unverified;
        self.skipped += step.skipped;
        self.uncopied += step.uncopied;
        self.refused.extend(step.refused);
        step.resume
    }
}

impl v1::ListGroupsRequest {
    /// Whether the request asks for groups of this kind.
    pub fn wants(&self, kind: v1::GroupKind) -> bool {
        let is_queue = |kind: i32| kind == v1::GroupKind::Queue as i32;
        let wanted = if self.kinds.is_empty() { &[0][..] } else { &self.kinds };
        wanted.iter().any(|wanted| is_queue(*wanted) == is_queue(kind as i32))
    }
}

#[cfg(test)]
mod tests {
    use crate::v1::{DescribeQueueResponse, QueuePartition};

    #[test]
    fn the_waiting_records_of_a_queue_are_known_only_with_its_backlog() {
        let visible = QueuePartition { start_offset: Some(0), log_end_offset: Some(0), ..Default::default() };
        let waiting = |partitions, backlog| {
            DescribeQueueResponse { partitions, backlog, ..Default::default() }.sum().known_waiting()
        };
        assert_eq!(waiting(vec![visible.clone()], Some(0)), Some(0));
        assert_eq!(waiting(vec![visible], None), None);
        assert_eq!(waiting(Vec::new(), None), None);
    }

    #[test]
    fn the_backlog_includes_locked_records_and_is_absent_if_any_part_is_unknown() {
        let known = QueuePartition {
            start_offset: Some(0),
            log_end_offset: Some(9),
            waiting: 2,
            locked: 3,
            retrying: 4,
            ..Default::default()
        };
        assert_eq!(QueuePartition::backlog(&[known.clone(), known.clone()]), Some(10));
        assert_eq!(QueuePartition::backlog(&[]), None);
        let without_leader = QueuePartition { log_end_offset: None, ..known.clone() };
        let without_start = QueuePartition { start_offset: None, ..known.clone() };
        for unknown in [without_leader, without_start] {
            assert_eq!(QueuePartition::backlog(&[known.clone(), unknown]), None);
        }
    }
}
