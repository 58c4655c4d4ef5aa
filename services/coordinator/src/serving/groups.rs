//! Implements [`ShardMachine`] for the groups of a shard.

use super::hosted::HostedShard;
use crate::machine::{CallResult, Encoded, ShardMachine, ShardRequest};
use crate::mailboxes::Mailboxes;
use crate::node::Node;
use crate::queues::orders::carry_out;
use crate::shard::{CallId, ClusterTopics, Now, Output, Shard, ShardCall, WriteId, record_bytes};
use crate::usage::ScarceLimit;
use std::sync::Arc;
use std::time::Duration;
use thalweg_queue_rules::QueueRecord;
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::shard::RecordError;
use thalweg_types::{LeaseEpoch, PartitionId, Refusal};
use tokio::task::JoinSet;

/// The bytes that a write of a queue counts for. Its records are made later.
const QUEUE_WRITE_BYTES: usize = 256;

/// The groups of one partition of `__consumer_offsets`.
#[derive(Debug)]
pub struct Groups {
    shard: Shard,
    out: Output,
    /// The approximate bytes of the records in `out`.
    backlog: usize,
    /// The orders of queues that are under way. They end with the shard.
    orders: JoinSet<()>,
}

impl ShardRequest for ShardCall {
    fn bytes(&self) -> usize {
        ShardCall::bytes(self)
    }

    fn needs_write(&self) -> bool {
        ShardCall::needs_write(self)
    }

    fn is_kept(&self) -> bool {
        !matches!(self, ShardCall::Heartbeat { .. } | ShardCall::Classic { .. })
    }
}

impl Groups {
    /// Runs one step of the shard and counts the bytes of its records.
    fn step(&mut self, step: impl FnOnce(&mut Shard, &mut Output)) {
        let before = self.out.writes.len();
        step(&mut self.shard, &mut self.out);
        for (_, records) in &self.out.writes[before..] {
            self.backlog +=
                if records.is_empty() { QUEUE_WRITE_BYTES } else { records.iter().map(record_bytes).sum() };
        }
    }
}

impl ShardMachine for Groups {
    type Call = ShardCall;

    const TOPIC: &'static str = OFFSETS_TOPIC;
    const COMPRESSES: bool = true;

    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), RecordError> {
        self.shard.replay(key, value)
    }

    fn start(&mut self, now: Now) {
        self.shard.start(now);
    }

    fn handle(&mut self, id: CallId, call: ShardCall, topics: &ClusterTopics, now: Now) {
        self.step(|shard, out| shard.handle(id, call, topics, now, out));
    }

    fn cancel(&mut self, id: CallId, topics: &ClusterTopics, now: Now) {
        self.handle(id, ShardCall::Cancel, topics, now);
    }

    fn expire(&mut self, id: CallId) -> Option<Refusal> {
        self.shard.forget_waiter(id);
        None
    }

    fn topics_changed(&mut self, topics: &Arc<ClusterTopics>, now: Now) {
        self.step(|shard, out| shard.topics_changed(&**topics, now, out));
    }

    fn next_wake(&self) -> Option<Duration> {
        self.shard.next_wake()
    }

    fn tick(&mut self, topics: &ClusterTopics, now: Now) {
        self.step(|shard, out| shard.tick(topics, now, out));
    }

    fn postpone(&mut self, time: Duration) {
        self.shard.postpone(time);
    }

    fn take_replies(&mut self) -> Vec<CallResult> {
        std::mem::take(&mut self.out.replies)
    }

    fn take_writes(&mut self) -> Option<(WriteId, Vec<Encoded>)> {
        self.backlog = 0;
        let writes = std::mem::take(&mut self.out.writes);
        let upto = writes.last().map(|(id, _)| *id)?;
        let records = writes.into_iter().flat_map(|(_, records)| records);
        let of_queues = self.shard.take_queue_records().into_iter().map(QueueRecord::encode);
        Some((upto, records.map(|record| record.encode()).chain(of_queues).collect()))
    }

    fn has_writes(&self) -> bool {
        !self.out.writes.is_empty()
    }

    fn backlog_bytes(&self) -> usize {
        self.backlog + self.shard.waiting_bytes()
    }

    fn durable(&mut self, upto: WriteId, now: Now) {
        self.step(|shard, out| shard.durable(upto, now, out));
    }
}

impl HostedShard for Groups {
    fn new(at: PartitionId, _: LeaseEpoch, node: &Node) -> Groups {
        let shard = Shard::new(at, node.config.groups.clone()).sharing(Arc::clone(&node.queue_budget));
        Groups { shard, out: Output::default(), backlog: 0, orders: JoinSet::new() }
    }

    fn mailboxes(node: &Node) -> &Mailboxes<ShardCall> {
        &node.groups
    }

    fn scarce_limits(&self) -> Vec<ScarceLimit> {
        self.shard.scarce_limits()
    }

    fn pass_on(&mut self, node: &Arc<Node>) {
        while self.orders.try_join_next().is_some() {}
        for order in self.out.orders.drain(..) {
            self.orders.spawn(carry_out(Arc::clone(node), self.shard.at(), order));
        }
        node.counters.count(std::mem::take(&mut self.out.counts));
    }
}
