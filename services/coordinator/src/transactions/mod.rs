//! One shard: all transactional ids of one partition of `__transaction_state`. A pure state machine without
//! network, log or clock. The rules for one id are in `thalweg_transaction_rules`. `tick` aborts transactions
//! that have timed out, and removes expired ids.
//!
//! ```text
//!   log ──► replay* ──► start ──┐
//!                               ▼
//!   call ──► handle ──► state: changed in memory ──► record ──► written with acks=all ──► durable
//!   time ──► tick ─────────►  │                                                             │
//!   marker written ───────────┘                          replies, and markers for partitions ◄──┘
//! ```
//! - **Replies and markers report only durable states.** So the next owner of the shard knows at least as
//!   much as any producer or partition.
//! - **The next transaction can begin at once** in partitions of the previous one. The coordinator does not
//!   write this down: a new owner of the shard assumes it as soon as the producer or a leader shows that
//!   the transaction has begun.
//! - **Other calls of the next transaction wait** until every partition has the marker of the previous one.
//!   They are then handled in the order of their arrival.
//! - **Each record has the whole state of an id.** If a state changes several times
//!   before a write, only the last state is written.

mod call;
mod describe;
mod entry;
mod id;
mod leader_markers;
mod marker_order;
pub mod metrics;
mod outcomes;
#[cfg(test)]
mod tests;
mod trace;
mod usage;

pub use call::{IdCall, Marked, TransactionCall, parse, parse_open};
pub use describe::MAX_LISTED;
pub use marker_order::{MarkerOrder, to_message};
pub use metrics::TransactionMetrics;

use crate::config::TransactionConfig;
use crate::machine::{CallResult, Encoded, ShardMachine};
use crate::shard::{CallId, ClusterTopics, ImageTopics, Now, WriteId};
use entry::{TransactionEntry, timeout};
use metrics::{ShardGauges, TransactionCounts};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use thalweg_metadata::MetadataImage;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_trace::Tracing;
use thalweg_transaction_rules::TransactionRecord;
use thalweg_transaction_rules::records::encode;
use thalweg_types::internal_topics::TRANSACTIONS_TOPIC;
use thalweg_types::shard::{MAX_VALUE_BYTES, RecordError, decode_lease_marker};
use thalweg_types::transaction::TransactionalId;
use thalweg_types::{CoordinatorId, ErrorCode, LeaseEpoch, PartitionId, ProducerId, Refusal, Timestamp};
use trace::TracedStep;

/// The maximum size of a record without the partitions, and of the batch around it, in bytes.
const RECORD_SLACK: usize = 2048;
/// The approximate size of a reply that waits for a write, in bytes.
const WAITING_REPLY_BYTES: usize = 256;
/// By how much the epoch of a lease is raised if a partition knows a newer one. More than the number of
/// owners that a shard had in a history of the metadata that was lost.
const LEASE_EPOCH_STEP: i32 = 1 << 20;
/// From this lease epoch on, a partition that still refuses markers counts as told.
const LAST_RAISED_EPOCH: LeaseEpoch = LeaseEpoch(1 << 30);

/// The transactional ids of one partition. See the [module documentation](self).
#[derive(Debug)]
pub struct TransactionShard {
    at: PartitionId,
    lease: LeaseEpoch,
    coordinator: CoordinatorId,
    config: TransactionConfig,
    ids: BTreeMap<TransactionalId, TransactionEntry>,
    /// The newest metadata.
    image: Arc<MetadataImage>,
    /// The ids whose state changed since the last write.
    changed: BTreeSet<TransactionalId>,
    /// The last write that was taken.
    written: WriteId,
    /// The last durable write.
    durable: WriteId,
    /// What waits for a write.
    waiting: BTreeMap<WriteId, Vec<AfterWrite>>,
    waiting_bytes: usize,
    replies: Vec<CallResult>,
    orders: Vec<MarkerOrder>,
    /// The id of each held call.
    held: HashMap<CallId, TransactionalId>,
    /// When open transactions time out.
    timeouts: BTreeSet<(Duration, TransactionalId)>,
    /// When open transactions began, as it is stored.
    open: BTreeSet<(Timestamp, TransactionalId)>,
    /// When completed states are written.
    unwritten: BTreeSet<(Duration, TransactionalId)>,
    /// When markers are sent that wait for the next transaction.
    delayed_markers: BTreeSet<(Duration, TransactionalId)>,
    /// The maximum size of a transaction's partitions in a record, in bytes.
    max_record_partitions: usize,
    /// The size of all transactions' partitions, in bytes of their records.
    partition_bytes: usize,
    /// The number of partitions that do not have their marker yet.
    unmarked: usize,
    next_expiration: Duration,
    /// The newest lease that the log knows.
    newest_lease: LeaseEpoch,
    /// Markers that partitions refused, because they know a newer lease.
    refused: Vec<Marked>,
    /// The write that proves that this process still owns the shard.
    proof: Option<WriteId>,
    /// The shard needs a lease above this epoch.
    needs_lease_above: Option<LeaseEpoch>,
    /// Steps of traced transactions that are over.
    traced: Vec<TracedStep>,
    counts: TransactionCounts,
    gauges: Arc<ShardGauges>,
}

/// What to do when a write is durable.
#[derive(Debug)]
enum AfterWrite {
    Reply(CallId, Result<Reply, Refusal>),
    /// Send the markers of the id's decided transaction.
    SendMarkers(TransactionalId),
    /// Remove an id that has expired.
    Forget(TransactionalId),
    /// The decision about a traced transaction is over.
    Traced(TracedStep),
}

impl TransactionShard {
    /// An empty shard of the coordinator `coordinator`, which owns it under `lease`.
    pub fn new(
        at: PartitionId,
        lease: LeaseEpoch,
        coordinator: CoordinatorId,
        config: TransactionConfig,
    ) -> TransactionShard {
        TransactionShard {
            at,
            lease,
            coordinator,
            config,
            ids: BTreeMap::new(),
            image: Arc::new(MetadataImage::new()),
            changed: BTreeSet::new(),
            written: WriteId(0),
            durable: WriteId(0),
            waiting: BTreeMap::new(),
            waiting_bytes: 0,
            replies: Vec::new(),
            orders: Vec::new(),
            held: HashMap::new(),
            timeouts: BTreeSet::new(),
            open: BTreeSet::new(),
            unwritten: BTreeSet::new(),
            delayed_markers: BTreeSet::new(),
            max_record_partitions: MAX_VALUE_BYTES,
            partition_bytes: 0,
            unmarked: 0,
            next_expiration: Duration::ZERO,
            newest_lease: LeaseEpoch(0),
            refused: Vec::new(),
            proof: None,
            needs_lease_above: None,
            traced: Vec::new(),
            counts: TransactionCounts::default(),
            gauges: Arc::default(),
        }
    }

    /// Shows the shard's open transactions in these gauges.
    pub fn with_gauges(self, gauges: Arc<ShardGauges>) -> TransactionShard {
        TransactionShard { gauges, ..self }
    }

    /// Reports what has happened since the last call.
    pub fn report(&mut self, metrics: &TransactionMetrics, tracing: &Tracing) {
        metrics.count(&mut self.counts);
        self.traced.drain(..).for_each(|step| step.export(tracing));
        let oldest = self.open.first().map(|(since, _)| *since);
        self.gauges.set(self.open.len(), oldest, self.unmarked);
    }

    /// Removes and returns the markers to send.
    pub fn take_orders(&mut self) -> Vec<MarkerOrder> {
        std::mem::take(&mut self.orders)
    }

    /// The write that the next record will be part of.
    fn next_write(&self) -> WriteId {
        WriteId(self.written.0.saturating_add(1))
    }

    /// Does something when a write is durable, or now if it is.
    fn after(&mut self, write: WriteId, what: AfterWrite, now: Now) {
        if write <= self.durable {
            return self.run(what, now);
        }
        self.waiting_bytes += waiting_bytes(&what);
        self.waiting.entry(write).or_default().push(what);
    }

    fn run(&mut self, what: AfterWrite, now: Now) {
        match what {
            AfterWrite::Reply(call, reply) => self.replies.push((call, reply)),
            AfterWrite::SendMarkers(id) => self.send_or_delay_markers(&id, now),
            AfterWrite::Traced(step) => self.traced.push(step.ended(now.mono)),
            AfterWrite::Forget(id) => {
                let is_gone =
                    |entry: &TransactionEntry| entry.state.is_none() && entry.last_write <= self.durable;
                if self.ids.get(&id).is_some_and(is_gone) {
                    self.ids.remove(&id);
                }
            }
        }
    }

    /// Replies to a call about an id once the id's last write is durable.
    fn reply(&mut self, id: &TransactionalId, call: CallId, reply: Result<Reply, Refusal>, now: Now) {
        let after = self.ids.get(id).map_or(WriteId(0), |entry| entry.last_write);
        self.after(after, AfterWrite::Reply(call, reply), now);
    }

    /// Searches expired ids and writes their tombstones.
    fn expire_ids(&mut self, now: Now) {
        let retention = i64::try_from(self.config.id_expiration.as_millis()).unwrap_or(i64::MAX);
        let is_expired = |entry: &TransactionEntry| {
            let state = entry.state.as_ref();
            entry.held.is_empty()
                && entry.write_at.is_none()
                && state.is_some_and(|state| state.is_expired(retention, now.steady))
        };
        let expired = self.ids.iter().filter(|(_, entry)| is_expired(entry)).map(|(id, _)| id.clone());
        for id in expired.collect::<Vec<_>>() {
            self.remove_id(&id, now);
        }
    }

    /// Writes the tombstone of an id without an open transaction.
    fn remove_id(&mut self, id: &TransactionalId, now: Now) {
        let write = self.write_state(id);
        if let Some(entry) = self.ids.get_mut(id) {
            self.partition_bytes -= entry.partition_bytes();
            entry.state = None;
        }
        self.after(write, AfterWrite::Forget(id.clone()), now);
    }

    /// This process still owns the shard, although partitions refused its markers.
    fn proved_owner(&mut self, now: Now) {
        let refused = std::mem::take(&mut self.refused);
        if !refused.is_empty() && self.lease < LAST_RAISED_EPOCH {
            let above = self.lease.get().saturating_add(LEASE_EPOCH_STEP);
            self.needs_lease_above = Some(LeaseEpoch(above));
            return;
        }
        for marked in refused {
            tracing::error!(
                id = %marked.id, partition = %marked.at, producer = %marked.producer,
                "a partition refuses the end of a transaction; if the transaction stays open there, abort it in this partition"
            );
            self.marked(Marked { is_refused: false, ..marked }, now);
        }
    }
}

fn waiting_bytes(what: &AfterWrite) -> usize {
    let AfterWrite::Reply(_, Ok(reply)) = what else { return 0 };
    WAITING_REPLY_BYTES + if reply.is_read_only() { reply.held_bytes() } else { 0 }
}

impl ShardMachine for TransactionShard {
    type Call = TransactionCall;

    const TOPIC: &'static str = TRANSACTIONS_TOPIC;
    const COMPRESSES: bool = false;

    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), RecordError> {
        let record = match TransactionRecord::decode(key, value) {
            Ok(record) => record,
            Err(RecordError::UnknownKind(_)) => {
                if let Some(marker) = decode_lease_marker(key, value)? {
                    self.newest_lease = self.newest_lease.max(marker.epoch);
                }
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        match record.metadata {
            Some(state) => self.ids.entry(record.id).or_default().state = Some(state),
            None => drop(self.ids.remove(&record.id)),
        }
        Ok(())
    }

    /// Goes on timing open transactions from their stored start. Sends the markers of all decided ones again:
    /// a partition takes the same marker twice.
    fn start(&mut self, now: Now) {
        let mut decided = Vec::new();
        for (id, entry) in &mut self.ids {
            self.partition_bytes += entry.partition_bytes();
            let Some(state) = &entry.state else { continue };
            if state.state.decided().is_some() {
                decided.push(id.clone());
                // The last owner may have let the same partitions join the next transaction.
                entry.may_have_begun = state.next_producer_id == ProducerId::NONE
                    && state.current().is_some()
                    && !state.keeps_epoch();
            }
            let Some(since) = entry.open_since() else { continue };
            // A clock that was wrong at the start of the transaction must not abort it early, and must not
            // keep it open for longer than one more timeout.
            let passed = u64::try_from(now.steady.millis_since(since)).unwrap_or(0);
            let left = timeout(state).saturating_sub(Duration::from_millis(passed));
            let times_out_at = now.mono.saturating_add(left);
            entry.times_out_at = Some(times_out_at);
            self.timeouts.insert((times_out_at, id.clone()));
            self.open.insert((since, id.clone()));
        }
        for id in decided {
            self.await_markers(&id, now);
            self.send_markers(&id, now);
        }
        self.next_expiration = now.mono.saturating_add(self.config.expiration_interval);
    }

    fn needs_lease_above(&self) -> Option<LeaseEpoch> {
        let outdated = Some(self.newest_lease).filter(|newest| *newest > self.lease);
        self.needs_lease_above.or(outdated)
    }

    fn handle(&mut self, id: CallId, call: TransactionCall, _: &ClusterTopics, now: Now) {
        match call {
            TransactionCall::OfId(of, call) => self.handle_id(&of, id, call, now),
            TransactionCall::List(request) => self.list(id, &request, now),
            TransactionCall::FindOutcomes(open) => self.find_outcomes(id, &open, now),
            TransactionCall::Marked(marked) => marked.into_iter().for_each(|marked| self.marked(marked, now)),
        }
    }

    fn cancel(&mut self, id: CallId, _: &ClusterTopics, _: Now) {
        if let Some(refusal) = self.expire(id) {
            self.replies.push((id, Err(refusal)));
        }
    }

    fn expire(&mut self, call: CallId) -> Option<Refusal> {
        let id = self.held.remove(&call)?;
        if let Some(entry) = self.ids.get_mut(&id) {
            entry.held.retain(|(held, _)| *held != call);
        }
        Some(concurrent())
    }

    fn topics_changed(&mut self, topics: &Arc<ClusterTopics>, _: Now) {
        self.image = Arc::clone(topics.image());
        let topic = topics.image().topic(TRANSACTIONS_TOPIC);
        let batch = topic.map_or(MAX_VALUE_BYTES, |topic| topic.config.max_message_bytes);
        self.max_record_partitions = batch.min(MAX_VALUE_BYTES).saturating_sub(RECORD_SLACK);
    }

    fn next_wake(&self) -> Option<Duration> {
        let first = [self.timeouts.first(), self.unwritten.first(), self.delayed_markers.first()];
        first.into_iter().flatten().map(|(at, _)| *at).chain([self.next_expiration]).min()
    }

    fn tick(&mut self, _: &ClusterTopics, now: Now) {
        self.send_due_markers(now);
        while let Some((_, id)) = self.timeouts.first().filter(|(at, _)| *at <= now.mono) {
            let id = id.clone();
            let state = self.ids.get(&id).and_then(|entry| entry.state.as_ref());
            match state.and_then(|state| state.time_out(now.wall)) {
                Some(next) => {
                    tracing::info!(%id, producer = %next.last, "a transaction was open for too long and is aborted");
                    self.store(&id, next, now);
                }
                None => drop(self.timeouts.pop_first()),
            }
        }
        while self.unwritten.first().is_some_and(|(at, _)| *at <= now.mono) {
            if let Some((_, id)) = self.unwritten.pop_first() {
                self.write_state(&id);
            }
        }
        if self.next_expiration <= now.mono {
            self.next_expiration = now.mono.saturating_add(self.config.expiration_interval);
            self.expire_ids(now);
        }
    }

    fn take_replies(&mut self) -> Vec<CallResult> {
        std::mem::take(&mut self.replies)
    }

    fn take_writes(&mut self) -> Option<(WriteId, Vec<Encoded>)> {
        if !self.has_writes() {
            return None;
        }
        self.written = self.next_write();
        let state = |id: &TransactionalId| self.ids.get(id).and_then(|entry| entry.state.as_ref());
        let records = self.changed.iter().map(|id| encode(id, state(id))).collect();
        self.changed.clear();
        Some((self.written, records))
    }

    fn has_writes(&self) -> bool {
        !self.changed.is_empty() || self.proof.is_some_and(|proof| proof > self.written)
    }

    fn backlog_bytes(&self) -> usize {
        self.waiting_bytes
    }

    fn durable(&mut self, upto: WriteId, now: Now) {
        self.durable = self.durable.max(upto.min(self.written));
        while let Some(first) = self.waiting.first_entry().filter(|first| *first.key() <= self.durable) {
            for what in first.remove() {
                self.waiting_bytes -= waiting_bytes(&what);
                self.run(what, now);
            }
        }
        if self.proof.take_if(|proof| *proof <= self.durable).is_some() {
            self.proved_owner(now);
        }
    }
}

/// The error while partitions still get the markers of the previous transaction.
fn concurrent() -> Refusal {
    let message = "the producer's previous transaction is still being completed; retry";
    Refusal::new(ErrorCode::ConcurrentTransactions, message)
}
