//! [`ShardStatistics`]: what the metrics report about a shard.

use super::inspect;
use std::collections::BTreeMap;
use thalweg_delay_rules::{MAX_SHARD_MEMORY, Shard};
use thalweg_metadata::MetadataImage;
use thalweg_proto::v1;
use thalweg_types::TopicName;
use thalweg_types::delay::TimeRange;

/// A summary of a shard's state, which a scrape reads without waiting for the shard.
#[derive(Default)]
pub struct ShardStatistics {
    /// The waiting records of each topic.
    pub counts: Vec<v1::TopicDelays>,
    /// For each topic, the used share of the limit that is closest to refusing its writes.
    pub limit_ratios: BTreeMap<TopicName, f64>,
}

impl ShardStatistics {
    pub fn new(state: &Shard, image: &MetadataImage, now: TimeRange) -> ShardStatistics {
        let of_index = ratio(state.memory() as u64, MAX_SHARD_MEMORY as u64);
        let ratios = state.partitions().filter_map(|(target, waiting)| {
            let config = &inspect::topic_of(image, target)?.config;
            let of_records = ratio(waiting.records(), config.delay_max_records);
            let of_bytes = ratio(waiting.bytes(), config.delay_max_bytes);
            Some((waiting.topic.clone(), of_index.max(of_records).max(of_bytes)))
        });
        ShardStatistics { counts: inspect::count(state, image, now, ""), limit_ratios: highest(ratios) }
    }
}

/// The highest ratio of each topic.
pub fn highest(ratios: impl Iterator<Item = (TopicName, f64)>) -> BTreeMap<TopicName, f64> {
    let mut by_topic = BTreeMap::new();
    for (topic, ratio) in ratios {
        let highest = by_topic.entry(topic).or_insert(ratio);
        *highest = ratio.max(*highest);
    }
    by_topic
}

/// The used share of a limit. It is at most 1, also if the limit is 0 or was lowered.
fn ratio(used: u64, limit: u64) -> f64 {
    if used >= limit { 1.0 } else { used as f64 / limit as f64 }
}
