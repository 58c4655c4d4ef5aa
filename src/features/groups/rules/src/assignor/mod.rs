//! Decides which member of a group gets which partitions. All assignors are deterministic functions of the
//! members, the topics and the current assignment.
//!
//! ```text
//!   members (topics, rack, held)           ─┬─► Assignment { member -> partitions }
//!   topics (partitions, racks of replicas) ─┘
//! ```
//! Every partition of a topic with subscribers goes to exactly one subscriber of the topic.

mod range;
mod round_robin;
mod same_topics;
#[cfg(test)]
mod tests;
mod uniform;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use thalweg_types::TopicIdPartition;
use thalweg_types::group::Assignor;
use thalweg_types::{PartitionId, TopicId};

/// The input for one member.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Subscriber {
    /// The subscribed topics that exist. Shared by members with the same subscription.
    pub topics: Arc<BTreeSet<TopicId>>,
    /// The member's rack or zone, if known.
    pub rack: Option<Arc<str>>,
    /// The partitions of the member in the previous assignment.
    pub held: BTreeSet<TopicIdPartition>,
}

/// The input for one topic.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TopicSpec {
    /// The topic's name. Topics are processed in the order of their names.
    pub name: Arc<str>,
    /// For each partition, the racks that have a replica; empty if not known.
    pub racks: Vec<BTreeSet<Arc<str>>>,
}

/// The members, ordered by id.
pub type Subscribers = BTreeMap<Arc<str>, Subscriber>;
/// Topics by their id.
pub type Topics = BTreeMap<TopicId, TopicSpec>;
/// The partitions of each member. A member without partitions has an empty set.
pub type Assignment = BTreeMap<Arc<str>, BTreeSet<TopicIdPartition>>;

/// An assignment in which no member has partitions.
/// Assigns every partition of every subscribed topic.
pub fn assign(assignor: Assignor, members: &Subscribers, topics: &Topics) -> Assignment {
    match assignor {
        Assignor::Range => range::assign(members, topics),
        Assignor::RoundRobin => round_robin::assign(members, topics),
        Assignor::Uniform => {
            same_topics::assign(members, topics).unwrap_or_else(|| uniform::assign(members, topics))
        }
    }
}

fn empty_assignment(members: &Subscribers) -> Assignment {
    members.keys().map(|id| (Arc::clone(id), BTreeSet::new())).collect()
}

/// The subscribed topics, ordered by name, each with its subscribers, ordered by id.
fn subscribed_topics<'a>(
    members: &'a Subscribers,
    topics: &'a Topics,
) -> Vec<(TopicId, &'a TopicSpec, Vec<&'a Arc<str>>)> {
    let mut subscribers: BTreeMap<TopicId, Vec<&Arc<str>>> = BTreeMap::new();
    for (id, member) in members {
        for topic in member.topics.iter() {
            subscribers.entry(*topic).or_default().push(id);
        }
    }
    let mut subscribed: Vec<_> = subscribers
        .into_iter()
        .filter_map(|(topic, subscribers)| Some((topic, topics.get(&topic)?, subscribers)))
        .collect();
    subscribed.sort_by(|a, b| (&a.1.name, a.0).cmp(&(&b.1.name, b.0)));
    subscribed
}

fn partitions(topic: TopicId, spec: &TopicSpec) -> impl Iterator<Item = TopicIdPartition> {
    // Topics have at most MAX_PARTITIONS_PER_TOPIC partitions, so the index fits.
    (0..spec.racks.len() as i32).map(move |index| TopicIdPartition { topic, partition: PartitionId(index) })
}
