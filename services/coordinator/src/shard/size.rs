//! Limits the size of records. A record that does not fit into a batch could never be written.

use super::call::ShardRecord;
use super::topics::ImageTopics;
use super::{Shard, wire};
use thalweg_group_rules::{Change, GroupRecord};
use thalweg_types::Refusal;
use thalweg_types::group::GroupId;
use thalweg_types::group::ids::MAX_KAFKA_ID_LEN;
use thalweg_types::internal_topics::OFFSETS_TOPIC;

/// Overhead of a batch with one record, including the growth of a batch that does not compress.
const BATCH_SLACK: usize = 8 * 1024;
/// Overhead of an encoded record: its key, numbers and field names.
const RECORD_BYTES: usize = 1024;
/// The most bytes of the ids of a group, a member and an instance.
const ID_BYTES: usize = 3 * MAX_KAFKA_ID_LEN;
/// Overhead of a record in memory.
const HELD_RECORD_BYTES: usize = 256;
/// Maximum bytes of one partition in a value. This is the case where it has its own topic and epoch.
const PARTITION_BYTES: usize = 64;
/// Overhead of a name.
const NAME_BYTES: usize = 8;

/// An upper bound for the encoded size of the change's record. Much cheaper than encoding the record.
pub(super) fn bytes_at_most(change: &Change) -> usize {
    let partitions = |count: usize| count.saturating_mul(PARTITION_BYTES);
    RECORD_BYTES
        + match change {
            Change::Offset(_, _, offset) | Change::Replaced(_, _, offset) => {
                offset.as_ref().map_or(0, |offset| offset.metadata.len())
            }
            Change::Pending(_, _, pending) => {
                pending.as_ref().map_or(0, |pending| pending.offset.metadata.len())
            }
            Change::Group(value) => value.as_ref().map_or(0, |value| value.filter.len()),
            Change::Classic(generation) => generation.as_ref().map_or(0, |generation| generation.bytes()),
            Change::Member(_, None) | Change::Target(_, None) | Change::Current(_, None) => 0,
            Change::Member(_, Some(value)) => {
                let wish = &value.subscription;
                let names = wish.topics.iter().map(|name| name.as_str().len() + NAME_BYTES).sum::<usize>();
                let pattern = wish.pattern.as_ref().map_or(0, String::len);
                let assignor = wish.assignor.as_ref().map_or(0, String::len);
                let rack = wish.rack.as_ref().map_or(0, |rack| rack.len());
                let protocols =
                    value.classic_protocols.iter().map(|name| name.len() + NAME_BYTES).sum::<usize>();
                protocols + names + pattern + assignor + rack + value.client_id.len() + value.host.len()
            }
            Change::Target(_, Some(target)) => partitions(target.len()),
            Change::Current(_, Some(current)) => partitions(current.owned.len() + current.revoking.len()),
        }
}

/// Whether the change's record has at most `most` bytes.
pub(super) fn fits(group: &GroupId, change: &Change, most: usize) -> bool {
    if bytes_at_most(change) + ID_BYTES <= most {
        return true;
    }
    let (key, value) = GroupRecord { group: group.clone(), change: change.clone() }.encode();
    key.len() + value.map_or(0, |value| value.len()) <= most
}

impl Shard {
    /// Maximum size of a record in bytes, according to the settings and the batch limit of
    /// `__consumer_offsets`.
    pub(super) fn most_bytes(&self, topics: &dyn ImageTopics) -> usize {
        let topic = topics.image().topic(OFFSETS_TOPIC);
        let batch = topic.map_or(usize::MAX, |topic| topic.config.max_message_bytes);
        batch.min(self.config.max_record_bytes).saturating_sub(BATCH_SLACK)
    }

    /// Refuses changes whose records are too large. Call it before the changes are applied.
    pub(super) fn check_size(
        &self,
        group: &GroupId,
        changes: &[Change],
        topics: &dyn ImageTopics,
    ) -> Result<(), Refusal> {
        if changes.is_empty() {
            return Ok(());
        }
        let most = self.most_bytes(topics);
        let Some(large) = changes.iter().find(|change| !fits(group, change, most)) else { return Ok(()) };
        let field = match large {
            Change::Member(..) => "subscription",
            _ => "has",
        };
        let message = format!(
            "what is to be remembered of the member takes more than the {most} bytes that the log of groups holds at once"
        );
        Err(wire::invalid(field, message))
    }
}

/// The approximate size of a record in memory. Rather too high than too low.
pub fn record_bytes(record: &ShardRecord) -> usize {
    match record {
        ShardRecord::Group(record) => {
            HELD_RECORD_BYTES + record.group.as_str().len() + bytes_at_most(&record.change) - RECORD_BYTES
        }
        ShardRecord::TransactionEnd(..) => HELD_RECORD_BYTES,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use thalweg_group_rules::Current;
    use thalweg_types::group::{MemberEpoch, MemberId};
    use thalweg_types::{PartitionId, TopicId, TopicIdPartition};

    #[test]
    fn the_cheap_bound_is_never_below_the_encoded_size() {
        let at = |n: i32| {
            let mut id = [0xff; 16];
            id[..4].copy_from_slice(&n.to_be_bytes());
            TopicIdPartition { topic: TopicId(id), partition: PartitionId(i32::MAX) }
        };
        // Each partition has its own topic and epoch, which takes the most space.
        let owned: BTreeMap<_, _> = (0..5_000).map(|n| (at(n), MemberEpoch(i32::MAX - n))).collect();
        let (group, member) = (GroupId::new("g").unwrap(), MemberId::new("m").unwrap());
        let current = Current { owned: owned.clone(), ..Current::default() };
        let target = std::sync::Arc::new(owned.into_keys().collect());
        for change in [Change::Current(member.clone(), Some(current)), Change::Target(member, Some(target))] {
            let bound = bytes_at_most(&change);
            let (key, value) = GroupRecord { group: group.clone(), change: change.clone() }.encode();
            let exact = key.len() + value.unwrap().len();
            assert!(exact <= bound, "{exact} bytes, {bound} expected");
            assert!(fits(&group, &change, exact) && !fits(&group, &change, exact - 1));
        }
    }
}
