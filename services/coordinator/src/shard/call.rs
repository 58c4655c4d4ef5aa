//! The input and output of a shard.

use crate::counters::GroupCounts;
use std::sync::Arc;
use std::time::Duration;
use thalweg_group_rules::{GroupRecord, TransactionEnd, encode_transaction_end};
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::v1;
use thalweg_queue_rules::{CopyOrder, Order, ScanOrder, ScanResult};
use thalweg_types::access::Reader;
use thalweg_types::group::{GroupId, MemberEpoch};
use thalweg_types::{PartitionId, ProducerId, Refusal, Timestamp};
use tonic_prost::prost::Message;

/// The time of one call to the shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Monotonic time since some start. Used for sessions and timeouts.
    pub mono: Duration,
    /// The wall clock, for timestamps in records. The latest of several clocks.
    pub wall: Timestamp,
    /// The clock for the expiration of offsets. It runs evenly and is not ahead.
    pub steady: Timestamp,
}

/// The id of a call, unique in the process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);

/// A shard of one of the internal topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ShardId {
    /// A partition of `__consumer_offsets`.
    Groups(PartitionId),
    /// A partition of `__transaction_state`.
    Transactions(PartitionId),
    /// The partition of `__schemas`.
    Schemas,
}

/// The number of a shard's write, starting at 1. 0 means before the first write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct WriteId(pub u64);

/// Whose rules apply to a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rules {
    /// Those of Thalweg's own API.
    Own,
    /// Kafka's. They allow more commits, and show the offsets of topics that the metadata lacks. The broker knows
    /// whether such a topic is set aside.
    Kafka,
}

/// The client that makes a call.
#[derive(Debug, Clone, PartialEq)]
pub struct ClientOfCall {
    /// Its host, for descriptions.
    pub host: Arc<str>,
    /// Whose access rules limit the topics that it reads. `None`: it may read all topics.
    pub reader: Option<Reader>,
    /// The rules of its protocol.
    pub rules: Rules,
}

impl From<&str> for ClientOfCall {
    /// A client without limits.
    fn from(host: &str) -> ClientOfCall {
        ClientOfCall { host: host.into(), reader: None, rules: Rules::Own }
    }
}

/// A call to a shard. The requests are unchecked; the shard checks them.
#[derive(Debug, Clone, PartialEq)]
pub enum ShardCall {
    /// `GroupService.Heartbeat`.
    Heartbeat {
        /// The request.
        request: v1::HeartbeatRequest,
        /// The client.
        client: ClientOfCall,
    },
    /// A step of a member with Kafka's classic protocol.
    Classic {
        /// The step.
        request: internal::ClassicCall,
        /// The client.
        client: ClientOfCall,
    },
    /// A call about offsets to which [`Rules::Kafka`] apply.
    OfKafka(Box<ShardCall>),
    /// `GroupService.CommitOffsets`. Its cursor is ignored.
    CommitOffsets(v1::CommitOffsetsRequest),
    /// Commits offsets of a group as a part of a transaction.
    CommitTransactionOffsets(internal::CommitTransactionOffsets),
    /// Gives a group its offsets from the object store.
    RestoreOffsets(internal::RestoreOffsets),
    /// A commit for a member. It is refused if the member belongs to another principal.
    ForMember {
        /// The member's group.
        group: GroupId,
        /// The member's id.
        member: String,
        /// Who commits.
        caller: Reader,
        /// The commit.
        commit: Box<ShardCall>,
    },
    /// Ends transactions in this shard.
    EndOffsetTransactions(Vec<internal::TransactionMarker>),
    /// Lists the transactions that have offsets in this shard.
    ListOffsetTransactions,
    /// `GroupService.FetchOffsets`.
    FetchOffsets {
        /// The request.
        request: v1::FetchOffsetsRequest,
        /// When the caller gives up, as [`Now::mono`]. The call waits until then for offsets that are part of
        /// an open transaction. `None`: the caller sets no limit.
        until: Option<Duration>,
    },
    /// `GroupService.ListGroups`, for this shard.
    ListGroups(v1::ListGroupsRequest),
    /// `GroupService.DescribeGroups`, for exactly one group. The response has one entry. The caller adds the
    /// coordinator, log ends and lag.
    DescribeGroup(v1::DescribeGroupsRequest),
    /// The committed offsets of a group, without its members. The response has the same type as for
    /// `DescribeGroup`.
    DescribeOffsets(GroupId),
    /// `GroupService.DeleteGroups`, for exactly one group. The response has one entry.
    DeleteGroup(v1::DeleteGroupsRequest),
    /// `GroupService.DeleteOffsets`.
    DeleteOffsets(v1::DeleteOffsetsRequest),
    /// `GroupService.ConfigureGroup`.
    ConfigureGroup(v1::ConfigureGroupRequest),
    /// A call about a queue.
    Queue {
        /// The queue.
        id: GroupId,
        /// The call.
        request: internal::QueueCall,
        /// The client.
        client: ClientOfCall,
    },
    /// The result of an order of this queue. It has no response.
    QueueResult(GroupId, QueueResult),
    /// The caller of the heartbeat or `FetchOffsets` with this call id is gone. If the call is held, it is
    /// dropped without a response, and the member's session counts from now. `Cancel` itself has no response.
    /// A call whose response waits for a write still gets it.
    Cancel,
}

/// An order of a queue, for the leader of a partition.
#[derive(Debug, Clone, PartialEq)]
pub struct QueueOrder {
    /// The queue.
    pub group: GroupId,
    /// The order.
    pub order: Order,
    /// The caller whose rights a copy needs. `None`: it needs none.
    pub owner: Option<Reader>,
}

/// An order of a queue with its result, or with the reason why it has failed.
#[derive(Debug, Clone, PartialEq)]
pub enum QueueResult {
    /// A scan.
    Scan(Box<ScanOrder>, Result<ScanResult, String>),
    /// A copy, and the offset up to which it has come.
    Copy(CopyOrder, Result<i64, String>),
}

impl ShardCall {
    /// The id of the group, if the call is only for consumer groups.
    pub(super) fn consumer_group(&self) -> Option<&str> {
        match self {
            ShardCall::Heartbeat { request, .. } => Some(&request.group_id),
            ShardCall::Classic { request, .. } => Some(&request.group_id),
            ShardCall::CommitOffsets(request) => Some(&request.group_id),
            ShardCall::ConfigureGroup(request) => Some(&request.group_id),
            ShardCall::RestoreOffsets(request) if !request.is_queue => Some(&request.group_id),
            ShardCall::CommitTransactionOffsets(request) => Some(&request.commit.as_ref()?.group_id),
            ShardCall::DescribeGroup(request) => request.group_ids.first().map(String::as_str),
            _ => None,
        }
    }

    /// The approximate size of the call in bytes.
    pub fn bytes(&self) -> usize {
        let own = std::mem::size_of::<ShardCall>();
        own + match self {
            ShardCall::Heartbeat { request, client } => request.encoded_len() + client.host.len(),
            ShardCall::Classic { request, client } => request.encoded_len() + client.host.len(),
            ShardCall::OfKafka(call) => call.bytes(),
            ShardCall::CommitOffsets(request) => request.encoded_len(),
            ShardCall::RestoreOffsets(request) => request.encoded_len(),
            ShardCall::CommitTransactionOffsets(request) => request.encoded_len(),
            ShardCall::ForMember { commit, .. } => commit.bytes(),
            ShardCall::EndOffsetTransactions(markers) => {
                markers.iter().map(|marker| size_of_val(marker) + marker.encoded_len()).sum()
            }
            ShardCall::FetchOffsets { request, .. } => request.encoded_len(),
            ShardCall::ListGroups(request) => request.encoded_len(),
            ShardCall::DescribeGroup(request) => request.encoded_len(),
            ShardCall::Queue { request, client, .. } => request.encoded_len() + client.host.len(),
            ShardCall::DescribeOffsets(_)
            | ShardCall::ListOffsetTransactions
            | ShardCall::QueueResult(..)
            | ShardCall::Cancel => 0,
            ShardCall::ConfigureGroup(request) => request.encoded_len(),
            ShardCall::DeleteGroup(request) => request.encoded_len(),
            ShardCall::DeleteOffsets(request) => request.encoded_len(),
        }
    }

    /// Whether the call causes a write, or waits for one. A heartbeat of a member that only stays does not.
    pub fn needs_write(&self) -> bool {
        match self {
            ShardCall::Heartbeat { request, .. } => {
                request.member_epoch <= MemberEpoch::JOIN.0 || request.subscription.is_some()
            }
            ShardCall::Classic { request, .. } => {
                !matches!(request.step, Some(internal::classic_call::Step::Heartbeat(_)))
            }
            ShardCall::CommitOffsets(_)
            | ShardCall::RestoreOffsets(_)
            | ShardCall::OfKafka(_)
            | ShardCall::CommitTransactionOffsets(_)
            | ShardCall::ForMember { .. }
            | ShardCall::EndOffsetTransactions(_)
            | ShardCall::FetchOffsets { .. }
            | ShardCall::DescribeGroup(_)
            | ShardCall::DescribeOffsets(_)
            | ShardCall::ConfigureGroup(_)
            | ShardCall::DeleteGroup(_)
            | ShardCall::DeleteOffsets(_) => true,
            ShardCall::Queue { request, .. } => !request.is_read(),
            ShardCall::ListGroups(_)
            | ShardCall::ListOffsetTransactions
            | ShardCall::QueueResult(..)
            | ShardCall::Cancel => false,
        }
    }
}

/// A record of the shard's log.
#[derive(Debug, Clone, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "nearly all records are changes of groups")]
pub enum ShardRecord {
    /// A change of a group.
    Group(GroupRecord),
    /// The last transaction of a producer that has ended here. `None`: forgotten.
    TransactionEnd(ProducerId, Option<TransactionEnd>),
}

impl ShardRecord {
    /// Encodes the key and the value.
    pub fn encode(&self) -> (Vec<u8>, Option<Vec<u8>>) {
        match self {
            ShardRecord::Group(record) => record.encode(),
            ShardRecord::TransactionEnd(id, end) => encode_transaction_end(*id, end.as_ref()),
        }
    }
}

/// The result of a call to the shard. The caller writes the records in order and then calls
/// [`durable`](super::Shard::durable). It can send the replies at once.
#[derive(Debug, Default)]
pub struct Output {
    /// Records to write. The records of one write belong together, but a group can be loaded from any prefix
    /// of all records. The caller adds those of [`take_queue_records`](super::Shard::take_queue_records).
    pub writes: Vec<(WriteId, Vec<ShardRecord>)>,
    /// Replies to send.
    pub replies: Vec<(CallId, Result<Reply, Refusal>)>,
    /// Orders to carry out. Each needs a [`ShardCall::QueueResult`].
    pub orders: Vec<QueueOrder>,
    /// Counts for metrics. The caller takes them.
    pub counts: GroupCounts,
}
