//! The requests about a source's groups and queues.

use super::{Code, MIB, Request};
use kafka_wire::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as WantedQueue;
use kafka_wire::offset_fetch_request::OffsetFetchRequestGroup as WantedGroup;
use kafka_wire::{DescribeShareGroupOffsetsRequest, ListGroupsRequest, OffsetFetchRequest};
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_types::{LeaderEpoch, Offset, PartitionId};

/// The first version of DescribeShareGroupOffsets that has the lag. Kafka serves it from 4.2 on.
const LAG_VERSION: i16 = 1;

/// A group or a queue that the called broker coordinates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedGroup {
    /// Its id.
    pub id: String,
    /// Whether it is a queue, which Kafka calls a share group.
    pub is_queue: bool,
    /// Whether it has members.
    pub has_members: bool,
}

/// The offset at which a group or a queue continues in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupOffset {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: PartitionId,
    /// The offset. It is negative only for a queue that has stored none for this partition.
    pub offset: Offset,
    /// The leader epoch of the record before it; negative if it is not known.
    pub leader_epoch: LeaderEpoch,
    /// The text that was committed with it.
    pub metadata: String,
    /// Whether it is a queue that has settled all records of the partition. Kafka then still reports the offset from
    /// before the last acknowledgement.
    pub is_drained: bool,
}

/// The offsets of each group, by its id.
type Offsets = BTreeMap<String, Result<Vec<GroupOffset>, Code>>;

/// ListGroups.
pub fn list_groups() -> Request<Result<Vec<ListedGroup>, Code>> {
    Request::new(&ListGroupsRequest::default(), 4, 16 * MIB, |response| {
        let groups = response.groups.into_iter().map(|group| ListedGroup {
            is_queue: &*group.protocol_type == "share",
            has_members: !matches!(&*group.group_state, "Empty" | "Dead"),
            id: group.group_id.into_string(),
        });
        Ok(Code::check(response.error_code).map(|()| groups.collect()))
    })
}

/// OffsetFetch: all offsets of these groups. With `require_stable`, a group fails while a transaction has offsets
/// of it.
pub fn group_offsets(groups: &[&str], require_stable: bool) -> Request<Offsets> {
    let groups = groups.iter().map(|id| message!(WantedGroup { group_id: (*id).into(), topics: None }));
    let request = message!(OffsetFetchRequest { groups: groups.collect(), require_stable });
    Request::new(&request, 8, 32 * MIB, |response| {
        let results = response.groups.into_iter().map(|group| {
            let offsets = Code::check(group.error_code).and_then(|()| {
                let mut offsets = Vec::new();
                for topic in group.topics {
                    let name = Arc::<str>::from(&*topic.name);
                    for one in topic.partitions {
                        Code::check(one.error_code)?;
                        offsets.push(GroupOffset {
                            topic: Arc::clone(&name),
                            partition: PartitionId(one.partition_index),
                            offset: Offset(one.committed_offset),
                            leader_epoch: LeaderEpoch(one.committed_leader_epoch),
                            metadata: one.metadata.unwrap_or_default().into_string(),
                            is_drained: false,
                        });
                    }
                }
                offsets.retain(|one| one.offset >= Offset::ZERO);
                Ok(offsets)
            });
            (group.group_id.into_string(), offsets)
        });
        Ok(results.collect())
    })
}

/// DescribeShareGroupOffsets: the first unsettled offsets of these queues.
pub fn queue_offsets(queues: &[&str]) -> Request<Offsets> {
    Request { older: Some(Box::new(queue_offsets_in(0, queues))), ..queue_offsets_in(LAG_VERSION, queues) }
}

fn queue_offsets_in(version: i16, queues: &[&str]) -> Request<Offsets> {
    let groups = queues.iter().map(|id| message!(WantedQueue { group_id: (*id).into(), topics: None }));
    let request = message!(DescribeShareGroupOffsetsRequest { groups: groups.collect() });
    Request::new(&request, version, 32 * MIB, move |response| {
        let results = response.groups.into_iter().map(|queue| {
            let offsets = Code::check(queue.error_code).and_then(|()| {
                let mut offsets = Vec::new();
                for topic in queue.topics {
                    let name = Arc::<str>::from(&*topic.topic_name);
                    for one in topic.partitions {
                        match Code::check(one.error_code) {
                            // The user may not read the topic, so it is not mirrored.
                            Err(code) if code.is_denial() => continue,
                            checked => checked?,
                        }
                        offsets.push(GroupOffset {
                            topic: Arc::clone(&name),
                            partition: PartitionId(one.partition_index),
                            offset: Offset(one.start_offset),
                            leader_epoch: LeaderEpoch::NONE,
                            metadata: String::new(),
                            is_drained: version >= LAG_VERSION && one.lag == 0 && one.start_offset >= 0,
                        });
                    }
                }
                Ok(offsets)
            });
            (queue.group_id.into_string(), offsets)
        });
        Ok(results.collect())
    })
}
