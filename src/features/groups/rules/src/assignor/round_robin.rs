//! The `roundrobin` assignor: distributes the partitions in turn, topic by topic. Members that do not
//! subscribe to a topic are skipped.

use super::{Assignment, Subscribers, Topics, empty_assignment, partitions, subscribed_topics};
use std::ops::Bound;
use std::sync::Arc;

pub(super) fn assign(members: &Subscribers, topics: &Topics) -> Assignment {
    let mut assignment = empty_assignment(members);
    let mut last: Option<Arc<str>> = None;
    for (topic, spec, _) in subscribed_topics(members, topics) {
        for partition in partitions(topic, spec) {
            let Some(next) = next_subscriber(members, last.as_deref(), topic) else { break };
            if let Some(got) = assignment.get_mut(&next) {
                got.insert(partition);
            }
            last = Some(next);
        }
    }
    assignment
}

/// The next member after `last`, in circular order, that subscribes to the topic.
fn next_subscriber(
    members: &Subscribers,
    last: Option<&str>,
    topic: thalweg_types::TopicId,
) -> Option<Arc<str>> {
    let behind = last.map_or(Bound::Unbounded, Bound::Excluded);
    let after = members.range::<str, _>((behind, Bound::Unbounded));
    let mut circle = after.chain(members.iter());
    circle.find(|(_, member)| member.topics.contains(&topic)).map(|(id, _)| Arc::clone(id))
}
