//! The `range` assignor: for each topic on its own, each member gets consecutive partitions.

use super::{Assignment, Subscribers, Topics, empty_assignment, partitions, subscribed_topics};

pub(super) fn assign(members: &Subscribers, topics: &Topics) -> Assignment {
    let mut assignment = empty_assignment(members);
    for (topic, spec, subscribers) in subscribed_topics(members, topics) {
        let count = spec.racks.len();
        let (share, extra) = (count / subscribers.len(), count % subscribers.len());
        let mut row = partitions(topic, spec);
        for (index, member) in subscribers.into_iter().enumerate() {
            let take = share + usize::from(index < extra);
            if let Some(got) = assignment.get_mut(member) {
                got.extend(row.by_ref().take(take));
            }
        }
    }
    assignment
}
