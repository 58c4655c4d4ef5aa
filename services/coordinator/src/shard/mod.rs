//! One shard: all groups of one partition of `__consumer_offsets`. A pure state machine without network, log
//! or clock.
//!
//! ```text
//!   log ──► replay* ──► start ──┐
//!                               ▼
//!   call ──► handle ──► changes: applied in memory ──► Output.writes ──► written with acks=all ──► durable
//!   time ──► tick ──────►  │                                                                       │
//!   image ─► topics_changed│                                                                       ▼
//!                          └──► replies, each after the last write of its group ─────────► Output.replies
//! ```
//! - **Replies report only durable changes.** A reply is sent when the last write of its group is durable. So
//!   the next owner of the shard knows at least as much as any member or reader.
//! - **A group can be loaded from any prefix of the log.** The records of a write are ordered for this.
//! - **Partitions move within milliseconds.** A heartbeat with `max_wait_ms` is held until there is news.
//!   When a partition of a member's target becomes free, or the target changes, members with a held heartbeat
//!   advance at once. Other members advance with their next heartbeat.
//! - **Several changes need only one assignment.** A group is assigned shortly after its epoch has changed
//!   (`assignment_delay`).
//! - **A session counts from the last response.** It does not run while a heartbeat is held or its response waits
//!   for a write. The next owner of the shard gives every member a whole session.

mod apply;
mod call;
mod classic;
mod deleted_topics;
mod describe;
mod filter;
mod group_entry;
mod heartbeat;
mod held_reads;
mod mirrored_offsets;
mod missing_epochs;
mod mixed;
mod offsets;
mod pending_replies;
mod queues;
mod saved_offsets;
mod size;
#[cfg(test)]
mod tests;
mod tick;
mod timers;
mod topics;
mod transactions;
mod usage;
mod wire;

pub use call::{
    CallId, ClientOfCall, Now, Output, QueueOrder, QueueResult, Rules, ShardCall, ShardId, ShardRecord,
    WriteId,
};
pub use queues::QueueBudget;
pub use size::record_bytes;
pub use topics::{ClusterTopics, ImageTopics, Patterns};

use crate::config::GroupConfig;
use group_entry::GroupEntry;
use held_reads::HeldReads;
use pending_replies::{PendingReplies, PendingReply};
use queues::Queues;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use thalweg_group_rules::{Group, GroupRecord, TRANSACTION_END, decode_transaction_end};
use thalweg_metadata::MetadataImage;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_queue_rules::QueueRecord;
use thalweg_types::group::{GroupId, MemberId};
use thalweg_types::shard::RecordError;
use thalweg_types::{ErrorCode, PartitionId, Refusal, TopicName};
use timers::Timers;
use transactions::Transactions;

/// The groups of one partition. See the [module documentation](self).
#[derive(Debug)]
pub struct Shard {
    at: PartitionId,
    config: GroupConfig,
    groups: BTreeMap<GroupId, GroupEntry>,
    queues: Queues,
    timers: Timers,
    replies: PendingReplies,
    /// The member of each held heartbeat.
    held: HashMap<CallId, (GroupId, MemberId)>,
    /// Reads that wait for offsets of open transactions.
    reads: HeldReads,
    /// The producers that commit offsets in transactions.
    transactions: Transactions,
    /// The number of members in all groups.
    members: usize,
    /// The bytes of the protocols and assignments of all classic groups.
    classic_bytes: usize,
    /// The number of committed and pending offsets in all groups.
    offsets: usize,
    /// The image with which the groups were last compared.
    image: Option<Arc<MetadataImage>>,
    /// The topics whose deletion the shard has seen, as long as groups may have offsets of them.
    deleted_topics: BTreeSet<TopicName>,
    /// When the shard began to serve.
    started: Duration,
}

impl Shard {
    /// An empty shard. Fill it with [`replay`](Shard::replay).
    pub fn new(at: PartitionId, config: GroupConfig) -> Shard {
        Shard {
            at,
            config,
            groups: BTreeMap::new(),
            queues: Queues::default(),
            timers: Timers::default(),
            replies: PendingReplies::default(),
            held: HashMap::new(),
            reads: HeldReads::default(),
            transactions: Transactions::default(),
            members: 0,
            classic_bytes: 0,
            offsets: 0,
            image: None,
            deleted_topics: BTreeSet::new(),
            started: Duration::ZERO,
        }
    }

    /// The partition.
    pub fn at(&self) -> PartitionId {
        self.at
    }

    /// The groups in memory, ordered by id. Their latest changes may not be durable yet.
    pub fn groups(&self) -> impl ExactSizeIterator<Item = (&GroupId, &Group)> {
        self.groups.iter().map(|(id, entry)| (id, &entry.group))
    }

    /// The number of members in all groups.
    pub fn member_count(&self) -> usize {
        self.members
    }

    /// The number of offsets in all groups, including those that are part of open transactions.
    pub fn offset_count(&self) -> usize {
        self.offsets
    }

    /// The approximate bytes of offsets and descriptions in replies that wait for a write.
    pub fn waiting_bytes(&self) -> usize {
        self.replies.waiting_bytes()
    }

    /// The last write that was output.
    pub fn written(&self) -> WriteId {
        self.replies.written()
    }

    /// Applies one record of the log while the shard is loaded. Ignores records of unknown kinds.
    ///
    /// Errors: the record is damaged.
    pub fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), RecordError> {
        let record = match GroupRecord::decode(key, value) {
            Ok(record) => record,
            Err(RecordError::UnknownKind(TRANSACTION_END)) => {
                if let Some((id, end)) = decode_transaction_end(key, value)? {
                    self.transactions.set_end(id, end);
                }
                return Ok(());
            }
            Err(RecordError::UnknownKind(_)) => {
                return match QueueRecord::decode(key, value).map(|record| self.queues.replay(record)) {
                    Err(RecordError::UnknownKind(_)) => Ok(()),
                    result => result,
                };
            }
            Err(error) => return Err(error),
        };
        let entry = self.groups.entry(record.group.clone()).or_default();
        entry.group.replay(&record.change);
        if entry.group.is_empty() {
            self.groups.remove(&record.group);
        }
        Ok(())
    }

    /// Handles a call. The reply may be in this output or in a later one.
    pub fn handle(
        &mut self,
        id: CallId,
        call: ShardCall,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        self.handle_by(Rules::Own, id, call, topics, now, out);
    }

    fn handle_by(
        &mut self,
        rules: Rules,
        id: CallId,
        call: ShardCall,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        if let Some(group) = call.consumer_group().filter(|group| self.queues.has(group)) {
            let message = format!(
                "{group} is a queue, and not a consumer group; use another id, or the calls for queues"
            );
            return out
                .replies
                .push((id, Err(Refusal::field(ErrorCode::WrongGroupKind, "group_id", message))));
        }
        match call {
            ShardCall::Queue { id: queue, request, client } => {
                self.queue_call(id, (queue, request, client), topics, now, out)
            }
            ShardCall::QueueResult(queue, result) => self.queue_result(&queue, result, topics, now, out),
            ShardCall::DeleteOffsets(request) if self.queues.has(&request.group_id) => {
                self.delete_queue_offsets(id, &request, topics, now, out)
            }
            ShardCall::OfKafka(call) => self.handle_by(Rules::Kafka, id, *call, topics, now, out),
            ShardCall::Heartbeat { request, client } => self.heartbeat(id, request, client, topics, now, out),
            ShardCall::Classic { request, client } => self.classic(id, request, client, topics, now, out),
            ShardCall::CommitOffsets(request) => {
                self.commit_offsets(id, request, (rules, None), topics, now, out)
            }
            ShardCall::CommitTransactionOffsets(request) => {
                self.commit_transaction_offsets(id, request, rules, topics, now, out)
            }
            ShardCall::RestoreOffsets(request) if request.is_queue => {
                let message = "a broker of 0.11 cannot restore this queue; finish the upgrade";
                out.replies.push((id, Err(Refusal::new(ErrorCode::CoordinatorNotAvailable, message))));
            }
            ShardCall::RestoreOffsets(request) if request.mirrored != 0 => {
                self.mirror_offsets(id, request, topics, now, out)
            }
            ShardCall::RestoreOffsets(request) => self.restore_offsets(id, request, topics, now, out),
            ShardCall::ForMember { group, member, caller, commit } => {
                match self.check_owner(&group, &caller, &member, None) {
                    Ok(()) => self.handle_by(rules, id, *commit, topics, now, out),
                    Err(refusal) => self.respond(&group, id, Err(refusal), out),
                }
            }
            ShardCall::EndOffsetTransactions(markers) => {
                self.end_offset_transactions(id, &markers, topics, now, out)
            }
            ShardCall::FetchOffsets { request, until } => {
                self.fetch_offsets(id, (request, rules), until, topics, now, out)
            }
            ShardCall::ListOffsetTransactions => self.list_offset_transactions(id, out),
            ShardCall::ListGroups(request) => self.list_groups(id, &request, topics, now, out),
            ShardCall::DescribeGroup(request) => self.describe_group(id, &request, topics, out),
            ShardCall::DescribeOffsets(group) => self.describe_offsets(id, &group, topics, out),
            ShardCall::DeleteGroup(request) => self.delete_group(id, &request, topics, now, out),
            ShardCall::DeleteOffsets(request) => self.delete_offsets(id, &request, rules, topics, now, out),
            ShardCall::ConfigureGroup(request) => self.configure_group(id, request, topics, now, out),
            ShardCall::Cancel => {
                self.cancel(id, now);
                self.take_read(id);
                if self.forget_waiter(id) {
                    out.replies.push((id, Ok(Reply::Queue(Box::default()))));
                }
            }
        }
    }

    /// When [`tick`](Shard::tick) must be called next, as [`Now::mono`]. `None`: no timer is set.
    pub fn next_wake(&self) -> Option<Duration> {
        self.timers.next().into_iter().chain(self.queues.next_wake()).min()
    }

    /// The records for the changes of queues. They belong to the last write that was output.
    pub fn take_queue_records(&mut self) -> Vec<QueueRecord> {
        self.queues.take_records()
    }

    /// Extends all sessions by the time for which the caller stood still. Members could not be heard then.
    pub fn postpone(&mut self, by: Duration) {
        self.queues.postpone(by);
        self.groups.values_mut().for_each(|entry| entry.classic.postpone(by));
        let of = |(group, entry): (&GroupId, &GroupEntry)| {
            let group = group.clone();
            entry.sessions.keys().map(move |member| (group.clone(), member.clone())).collect::<Vec<_>>()
        };
        let all: Vec<(GroupId, MemberId)> = self.groups.iter().flat_map(of).collect();
        for (group, member) in all {
            self.with_session(&group, &member, |session, _| {
                session.expires_at = session.expires_at.saturating_add(by);
                session.revoke_at = session.revoke_at.map(|at| at.saturating_add(by));
            });
        }
    }

    /// All writes up to and including `upto` are durable. Outputs the replies that waited for them. The
    /// sessions of these members begin now.
    pub fn durable(&mut self, upto: WriteId, now: Now, out: &mut Output) {
        self.queues.durable(upto, now, out);
        for response in self.replies.durable(upto) {
            if let Some((group, member)) = &response.member {
                self.with_session(group, member, |session, member| {
                    session.pending_replies = session.pending_replies.saturating_sub(1);
                    session.expires_at = now.mono.saturating_add(member.session_timeout);
                    if session.revoked_by.take_if(|by| *by <= upto).is_some() {
                        session.revoke_at = Some(now.mono.saturating_add(member.rebalance_timeout));
                    }
                });
            }
            out.replies.push((response.call, response.reply));
        }
    }

    /// Replies to a call about a group once the group's last write is durable.
    fn respond(&mut self, group: &GroupId, call: CallId, reply: Result<Reply, Refusal>, out: &mut Output) {
        let after = self.last_write(group);
        self.replies.add(after, PendingReply { call, reply, member: None }, out);
    }

    /// The write for which a reply about a group must wait. If the group does not exist, wait for the shard's
    /// last write: it may have deleted the group.
    fn last_write(&self, group: &GroupId) -> WriteId {
        self.groups.get(group).map_or(self.replies.written(), |entry| entry.last_write)
    }

    /// The group, or an empty one if it does not exist.
    fn group(&self, id: &GroupId) -> &Group {
        static NOTHING: std::sync::LazyLock<Group> = std::sync::LazyLock::new(Group::default);
        self.groups.get(id).map_or(&NOTHING, |entry| &entry.group)
    }
}
