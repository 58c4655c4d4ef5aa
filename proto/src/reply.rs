//! What the calls to coordinators and their answers cost, for callers that limit it.

use crate::internal::v1::classic_call::Step;
use crate::internal::v1::group_call::Call;
use crate::internal::v1::group_reply::Reply;
use crate::internal::v1::{QueueCall, queue_call};
use crate::v1;
use std::mem::size_of_val;

impl Call {
    /// Whether the coordinator may hold the call on purpose, until something happens in the group.
    pub fn is_held(&self) -> bool {
        match self {
            Call::Heartbeat(heartbeat) => heartbeat.max_wait_ms() > 0,
            Call::Classic(call) => matches!(call.step, Some(Step::Join(_) | Step::Sync(_))),
            Call::Queue(call) => matches!(call.step, Some(queue_call::Step::Lock(_))),
            _ => false,
        }
    }

    /// How long the caller lets the coordinator wait for news, in milliseconds. `None` if the call has no such field.
    pub fn max_wait_ms(&mut self) -> Option<&mut u32> {
        match self {
            Call::Heartbeat(heartbeat) => heartbeat.max_wait_ms.as_mut(),
            Call::Queue(QueueCall { step: Some(queue_call::Step::Lock(lock)), .. }) => {
                Some(&mut lock.max_wait_ms)
            }
            _ => None,
        }
    }
}

impl Reply {
    /// Whether the answer only returns state. Dropping such an answer is harmless, because the caller can ask
    /// again.
    pub fn is_read_only(&self) -> bool {
        if let Reply::Queue(answer) = self {
            return answer.dead.is_some()
                || answer.description.as_ref().is_some_and(|queue| !queue.partitions.is_empty());
        }
        matches!(self, Reply::SchemaLog(answer) if !answer.is_written)
            || matches!(
                self,
                Reply::FetchOffsets(_)
                    | Reply::ListGroups(_)
                    | Reply::DescribeGroup(_)
                    | Reply::ListTransactions(_)
                    | Reply::DescribeTransaction(_)
                    | Reply::FindOutcomes(_)
                    | Reply::ListOffsetTransactions(_)
                    | Reply::RefusedWrites(_)
            )
    }

    /// The approximate size in memory, in bytes. Short entries need much more memory than space in the
    /// encoded message.
    pub fn held_bytes(&self) -> usize {
        let entries = match self {
            Reply::Heartbeat(_) => 0,
            Reply::Classic(answer) => size_of_val(answer.members.as_slice()),
            Reply::Queue(answer) => {
                let partitions =
                    answer.description.as_ref().map_or(0, |queue| size_of_val(queue.partitions.as_slice()));
                partitions + answer.dead.as_ref().map_or(0, |dead| size_of_val(dead.ranges.as_slice()))
            }
            Reply::SchemaLog(answer) => size_of_val(answer.records.as_slice()),
            Reply::CommitOffsets(answer) => size_of_val(answer.results.as_slice()),
            Reply::FetchOffsets(answer) => size_of_val(answer.offsets.as_slice()),
            Reply::ConfigureGroup(answer) => size_of_val(answer.offsets.as_slice()),
            Reply::ListGroups(answer) => size_of_val(answer.groups.as_slice()),
            Reply::DescribeGroup(answer) => {
                answer.groups.iter().filter_map(|result| result.group.as_ref()).map(entries_of).sum::<usize>()
            }
            Reply::DeleteGroup(answer) => size_of_val(answer.results.as_slice()),
            Reply::DeleteOffsets(answer) => size_of_val(answer.results.as_slice()),
            Reply::CommitTransactionOffsets(answer) => size_of_val(answer.results.as_slice()),
            Reply::EndOffsetTransactions(answer) => size_of_val(answer.results.as_slice()),
            Reply::FindOutcomes(answer) => size_of_val(answer.found.as_slice()),
            Reply::ListOffsetTransactions(answer) => size_of_val(answer.markers.as_slice()),
            Reply::ListTransactions(answer) => size_of_val(answer.transactions.as_slice()),
            Reply::DescribeTransaction(answer) => {
                let partitions = answer.transactions.iter().flat_map(|one| &one.partitions);
                partitions.map(|topic| size_of_val(topic) + size_of_val(topic.partitions.as_slice())).sum()
            }
            Reply::InitProducer(_)
            | Reply::RefusedWrites(_)
            | Reply::ReportWrites(_)
            | Reply::JoinTransaction(_)
            | Reply::EndTransaction(_)
            | Reply::AbortTransaction(_) => 0,
        };
        self.encoded_len() + entries
    }
}

fn entries_of(group: &v1::GroupDescription) -> usize {
    let member = |member: &v1::GroupMember| {
        size_of_val(member) + size_of_val(member.assigned.as_slice()) + size_of_val(member.target.as_slice())
    };
    size_of_val(group.partitions.as_slice()) + group.members.iter().map(member).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_entries_count_with_their_memory() {
        let place = v1::GroupPartition { topic: "t".into(), partition: 1, ..Default::default() };
        let group = v1::GroupDescription { partitions: vec![place; 1_000], ..Default::default() };
        let result = v1::GroupResult { group: Some(group), ..Default::default() };
        let reply = Reply::DescribeGroup(v1::DescribeGroupsResponse { groups: vec![result] });
        assert!(reply.encoded_len() < 10_000);
        assert!(reply.held_bytes() > 100_000, "{}", reply.held_bytes());
    }
}
