//! [`LogEnds`]: where the logs at the origin ended, and whether this cluster's logs have reached that.

use crate::OffsetImporter;
use std::collections::BTreeMap;
use thalweg_cluster_logs::logs::{Isolation, PartitionRef, find_ends};
use thalweg_types::{Offset, PartitionId, TopicId};

/// The ends of partitions at the origin, by the name of the topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogEnds(pub BTreeMap<String, TopicEnds>);

/// The ends of one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicEnds {
    /// The topic's id in this cluster.
    pub id: TopicId,
    /// The end of each partition at the origin.
    pub offsets: Vec<Offset>,
}

/// The proof that this cluster has the records that groups wrote before their commits. Every import needs one.
#[derive(Debug, Clone, Copy)]
pub struct OutputPresent(());

impl OutputPresent {
    /// For a caller that has made sure of it in another way than with [`OffsetImporter::output_present`].
    pub const CHECKED_BY_CALLER: OutputPresent = OutputPresent(());
}

impl LogEnds {
    /// Whether these ends have all topics of earlier ones.
    pub fn has_topics_of(&self, earlier: &LogEnds) -> bool {
        earlier.0.iter().all(|(name, topic)| self.0.get(name).is_some_and(|own| own.id == topic.id))
    }

    /// The first topic of `other` in which one of these ends is lower or missing.
    pub fn first_below<'a>(&self, other: &'a LogEnds) -> Option<&'a str> {
        let is_reached = |name: &str, wanted: &TopicEnds| {
            let own = self.0.get(name).map_or(&[][..], |topic| &topic.offsets);
            own.len() >= wanted.offsets.len() && own.iter().zip(&wanted.offsets).all(|(own, end)| own >= end)
        };
        other.0.iter().find(|(name, topic)| !is_reached(name, topic)).map(|(name, _)| name.as_str())
    }
}

impl OffsetImporter {
    /// Returns the proof if all logs have reached `ends`, and have no open transaction before them. `ends` must
    /// have been read after the offsets, and must have every topic to which the groups can have written.
    pub async fn output_present(&self, ends: &LogEnds) -> Option<OutputPresent> {
        self.behind(ends, Isolation::ReadCommitted).await.is_empty().then_some(OutputPresent(()))
    }

    /// The topics that have not reached their ends, each with the offsets that it lacks, as far as that is known.
    pub async fn behind<'a>(&self, ends: &'a LogEnds, isolation: Isolation) -> BTreeMap<&'a str, i64> {
        let mut wanted = Vec::new();
        let mut partitions = Vec::new();
        for (name, topic) in &ends.0 {
            for (index, end) in (0..).map(PartitionId).zip(&topic.offsets) {
                wanted.push((name.as_str(), *end));
                partitions.push(PartitionRef { topic: name.clone(), topic_id: Some(topic.id), index });
            }
        }
        let found = find_ends(&*self.logs, &partitions, isolation).await;
        let mut behind: BTreeMap<&str, i64> = BTreeMap::new();
        for ((name, end), found) in wanted.into_iter().zip(found) {
            let own = found.and_then(|found| found.offset);
            if own.is_none_or(|own| own < end) {
                let lag = behind.entry(name).or_default();
                *lag = lag.saturating_add(own.map_or(0, |own| end.get() - own.get()));
            }
        }
        behind
    }
}
