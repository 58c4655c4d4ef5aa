//! A standby can be the source of another one. It then tells that one how far it is behind itself.

use crate::{Mirrors, describe};
use std::collections::BTreeSet;
use thalweg_metadata::MetadataImage;
use thalweg_proto::v1;
use thalweg_state_transfer::TopicCopy;

/// The start of each note about an earlier mirror.
const NOTE_START: &str = "the source is a standby itself, so add this lag:";
/// The most earlier mirrors that are named. Mirrors of different topics can form a circle.
pub const MAX_NOTES: usize = 16;

/// The notes about the mirrors through which these topics have come to this cluster, the nearest first.
pub async fn earlier_lags(mirrors: &Mirrors, image: &MetadataImage, topics: &[TopicCopy]) -> Vec<String> {
    let cluster = image.cluster_id().map(|id| id.0.to_string()).unwrap_or_default();
    let mut own = Vec::new();
    let mut earlier = Vec::new();
    for (name, mirror) in image.mirrors() {
        let is_copied = |topic: &&TopicCopy| {
            let origin = image.topic_by_id(topic.id).and_then(|topic| topic.unpromoted_mirror());
            origin.is_some_and(|origin| origin.mirror == *name)
        };
        let copied = BTreeSet::from_iter(topics.iter().filter(is_copied).map(|topic| topic.name.as_str()));
        if copied.is_empty() {
            continue;
        }
        let mut description = describe::describe_one(mirrors, image, name, mirror).await;
        description.topics.retain(|topic| copied.contains(topic.name.as_str()));
        own.push(note(&cluster, &description));
        earlier.extend(description.notes.into_iter().filter(|note| is_note(note)));
    }
    own.into_iter().chain(earlier).take(MAX_NOTES).collect()
}

/// Whether a note is one of [`earlier_lags`].
pub fn is_note(note: &str) -> bool {
    note.starts_with(NOTE_START)
}

fn note(cluster: &str, mirror: &v1::MirrorDescription) -> String {
    let topics = || mirror.topics.iter();
    let lag = topics().try_fold(0_i64, |sum, topic| Some(sum.saturating_add(topic.lag?)));
    let behind_ms = topics().try_fold(0_i64, |longest, topic| Some(longest.max(topic.lag_ms?)));
    let unknown = || "not known".to_owned();
    let seconds = |ms: Option<i64>| ms.map_or_else(unknown, |ms| format!("{:.1} s", ms as f64 / 1e3));
    let has_problems = !mirror.problems.is_empty() || topics().any(|topic| !topic.problem.is_empty());
    let trouble = match mirror.state() {
        v1::MirrorState::Paused => "; it is paused",
        _ if has_problems => "; it has problems",
        _ => "",
    };
    format!(
        "{NOTE_START} the mirror in cluster {cluster} has last reported: missing offsets {}, records behind {}, \
         age of groups, queues and delayed records {}{trouble}",
        lag.map_or_else(unknown, |lag| lag.to_string()),
        seconds(behind_ms),
        seconds(mirror.offsets_age_ms),
    )
}
