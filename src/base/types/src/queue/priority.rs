//! [`Priority`]: the order of a queue's topics.

use crate::TopicName;
use std::ops::RangeInclusive;

/// The most topics that the setting names.
const MAX_TOPICS: usize = 16;
/// The weights that a topic can have.
const WEIGHTS: RangeInclusive<u32> = 1..=1_000;

/// The value of the setting `share.priority`.
///
/// Each named topic is a level, from 0 on. All other topics form the last level.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Priority {
    topics: Vec<TopicName>,
    /// One for each topic, or none.
    weights: Vec<u32>,
}

impl Priority {
    /// Parses a list such as `urgent,bulk` or `urgent:9,bulk:1`. It may be empty.
    pub fn parse(text: &str) -> Option<Priority> {
        let mut priority = Priority::default();
        if text.is_empty() {
            return Some(priority);
        }
        for item in text.split(',') {
            let (name, weight) =
                item.split_once(':').map_or((item, None), |(name, weight)| (name, Some(weight)));
            let topic = TopicName::new(name.trim()).ok().filter(|topic| !priority.topics.contains(topic))?;
            priority.topics.push(topic);
            if let Some(weight) = weight {
                priority
                    .weights
                    .push(weight.trim().parse::<u32>().ok().filter(|weight| WEIGHTS.contains(weight))?);
            }
        }
        let has_all_weights_or_none = [0, priority.topics.len()].contains(&priority.weights.len());
        (has_all_weights_or_none && priority.topics.len() <= MAX_TOPICS).then_some(priority)
    }

    /// The named topics, the most urgent first.
    pub fn topics(&self) -> &[TopicName] {
        &self.topics
    }

    /// The level of a topic.
    pub fn level_of(&self, topic: &TopicName) -> usize {
        self.topics.iter().position(|named| named == topic).unwrap_or(self.topics.len())
    }

    /// The weight of a level. `None` if the order is strict.
    pub fn weight(&self, level: usize) -> Option<u32> {
        (!self.weights.is_empty()).then(|| self.weights.get(level).copied().unwrap_or(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_topics_come_last() {
        let priority = Priority::parse("urgent:9, bulk:2").unwrap();
        let levels =
            ["urgent", "bulk", "other"].map(|name| priority.level_of(&TopicName::new(name).unwrap()));
        assert_eq!(levels, [0, 1, 2]);
        assert_eq!(levels.map(|level| priority.weight(level)), [Some(9), Some(2), Some(1)]);
        assert_eq!(Priority::parse("urgent,bulk").unwrap().weight(0), None);
    }

    #[test]
    fn unclear_lists_are_refused() {
        let too_long = Vec::from_iter((0..=MAX_TOPICS).map(|index| format!("t{index}"))).join(",");
        for text in ["a,a", "a,", "a:2,b", "a:0", "a:1001", "a:x", "a b", &too_long] {
            assert_eq!(Priority::parse(text), None, "{text}");
        }
    }
}
