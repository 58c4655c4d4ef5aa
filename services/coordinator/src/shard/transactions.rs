//! Offsets in transactions. A commit stores them as pending. The marker that ends the transaction makes them
//! current or drops them.
//!
//! ```text
//!   CommitTransactionOffsets ─► Pending, for each partition
//!   EndOffsetTransactions    ─► TransactionEnd ─► Offset (only on commit) and no Pending, for each partition
//! ```
//! The transaction has ended as soon as its `TransactionEnd` is in the log. If the records after it are
//! missing, the next owner of the shard writes them before it handles calls.

use super::call::{CallId, Now, Output, Rules, ShardRecord};
use super::pending_replies::PendingReply;
use super::topics::ImageTopics;
use super::{Shard, wire};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use thalweg_group_rules::{PendingOffset, TransactionEnd};
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_types::group::GroupId;
use thalweg_types::transaction::EndMarker;
use thalweg_types::{ErrorCode, ProducerEpoch, ProducerId, Refusal, Timestamp};

/// How long the end of a producer's last transaction is remembered. A request takes much less time to arrive.
const END_RETENTION: Duration = Duration::from_secs(24 * 3600);
/// Maximum number of markers in one call.
const MAX_MARKERS: usize = 10_000;

/// The transaction of a commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Transaction {
    /// The producer.
    pub(super) producer_id: ProducerId,
    /// The epoch of the producer in this transaction.
    pub(super) producer_epoch: ProducerEpoch,
    /// Set if the transaction may end without a new epoch. Its marker then has a higher number than this.
    pub(super) last_marker: Option<i32>,
    /// The number of the marker before the transaction, if that had the same epoch.
    pub(super) began_after: Option<i32>,
}

/// What a shard knows of the producers that commit offsets in transactions.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Transactions {
    /// The groups in which a producer has pending offsets.
    groups: BTreeMap<ProducerId, BTreeSet<GroupId>>,
    /// The last transaction of each producer that has ended.
    ended: BTreeMap<ProducerId, TransactionEnd>,
    /// The same by age.
    ages: BTreeSet<(Timestamp, ProducerId)>,
}

impl Transactions {
    /// Stores whether a producer has pending offsets in a group.
    pub(super) fn set_group(&mut self, id: ProducerId, group: &GroupId, has_pending: bool) {
        let groups = self.groups.entry(id).or_default();
        if has_pending {
            groups.insert(group.clone());
        } else {
            groups.remove(group);
        }
        if groups.is_empty() {
            self.groups.remove(&id);
        }
    }

    /// Stores the end of a producer's last transaction. `None` forgets it.
    pub(super) fn set_end(&mut self, id: ProducerId, end: Option<TransactionEnd>) {
        if let Some(before) = self.ended.remove(&id) {
            self.ages.remove(&(before.at, id));
        }
        if let Some(end) = end {
            self.ended.insert(id, end);
            self.ages.insert((end.at, id));
        }
    }

    /// Forgets the oldest end if `is_due` says so. Returns the record for the log.
    fn forget_oldest(&mut self, is_due: impl Fn(&Self, Timestamp) -> bool) -> Option<ShardRecord> {
        let (at, id) = self.ages.first().copied()?;
        is_due(self, at).then(|| {
            self.set_end(id, None);
            ShardRecord::TransactionEnd(id, None)
        })
    }

    /// Whether a request of this transaction comes too late.
    ///
    /// Errors: `PRODUCER_FENCED`; `INVALID_TRANSACTION_STATE` if the producer has kept its epoch.
    pub(super) fn check(&self, transaction: Transaction) -> Result<(), Refusal> {
        let Transaction { producer_id, producer_epoch, last_marker, .. } = transaction;
        match self.ended.get(&producer_id) {
            Some(end) if producer_epoch < end.marker.producer_epoch => {
                let message = format!(
                    "the transaction of producer {producer_id} with epoch {producer_epoch} has ended"
                );
                Err(Refusal::field(ErrorCode::ProducerFenced, "producer_epoch", message))
            }
            Some(end) if end.marker.number().zip(last_marker).is_some_and(|(ended, last)| ended > last) => {
                Err(Refusal::new(ErrorCode::InvalidTransactionState, "the transaction has ended"))
            }
            _ => Ok(()),
        }
    }
}

impl Shard {
    pub(super) fn commit_transaction_offsets(
        &mut self,
        call: CallId,
        request: internal::CommitTransactionOffsets,
        rules: Rules,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let internal::CommitTransactionOffsets {
            producer_id,
            producer_epoch,
            commit,
            last_marker,
            began_after,
        } = request;
        let checked =
            wire::producer(producer_id, producer_epoch).and_then(|(producer_id, producer_epoch)| {
                self.refuse_after_lost_marker(Transaction {
                    producer_id,
                    producer_epoch,
                    last_marker,
                    began_after,
                })
            });
        match checked {
            Ok(transaction) => {
                self.commit_offsets(
                    call,
                    commit.unwrap_or_default(),
                    (rules, Some(transaction)),
                    topics,
                    now,
                    out,
                );
            }
            Err(refusal) => out.replies.push((call, Err(refusal))),
        }
    }

    /// The producer's pending offsets in all groups, unless they are superseded.
    fn open_offsets(&self, id: ProducerId) -> impl Iterator<Item = &PendingOffset> {
        let groups = self.transactions.groups.get(&id).into_iter().flatten();
        groups.flat_map(move |group| self.group(group).pending.open_of(id))
    }

    /// Errors: `CONCURRENT_TRANSACTIONS` while offsets of an earlier transaction of the same epoch are pending.
    fn refuse_after_lost_marker(&self, transaction: Transaction) -> Result<Transaction, Refusal> {
        let Transaction { producer_id, producer_epoch, began_after, .. } = transaction;
        let is_earlier = |pending: &PendingOffset| {
            pending.producer_epoch == producer_epoch
                && pending.last_marker.is_some()
                && pending.last_marker < began_after
        };
        if began_after.is_some() && self.open_offsets(producer_id).any(is_earlier) {
            let message = "the producer's previous transaction is still being completed";
            return Err(Refusal::new(ErrorCode::ConcurrentTransactions, message));
        }
        Ok(transaction)
    }

    pub(super) fn end_offset_transactions(
        &mut self,
        call: CallId,
        markers: &[internal::TransactionMarker],
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        if markers.is_empty() || markers.len() > MAX_MARKERS {
            let message = format!("a call has 1 to {MAX_MARKERS} markers");
            return out.replies.push((call, Err(wire::invalid("markers", message))));
        }
        let mut end = |marker| {
            let outcome =
                wire::end_marker(marker).and_then(|marker| self.end_transaction(marker, topics, now, out));
            internal::MarkerResult { error: outcome.err().map(wire::error) }
        };
        let results = markers.iter().map(&mut end).collect();
        let reply = Reply::EndOffsetTransactions(internal::EndOffsetTransactionsReply { results });
        // A repeated marker writes nothing, but waits until the first one is durable.
        let after = self.replies.written();
        self.replies.add(after, PendingReply { call, reply: Ok(reply), member: None }, out);
    }

    /// Responds with the marker that would abort each transaction with pending offsets.
    pub(super) fn list_offset_transactions(&self, call: CallId, out: &mut Output) {
        let of_producer = |id: &ProducerId| {
            let open = self.open_offsets(*id).map(|pending| (pending.producer_epoch, pending.last_marker));
            let epochs = BTreeMap::from_iter(open);
            let coordinator_epoch =
                self.transactions.ended.get(id).map_or(0, |end| end.marker.coordinator_epoch);
            let producer_id = id.get();
            epochs.into_iter().map(move |(epoch, began_after)| internal::TransactionMarker {
                producer_id,
                producer_epoch: i32::from(epoch.get()) + 1,
                coordinator_epoch,
                began_after,
                ..Default::default()
            })
        };
        let markers = self.transactions.groups.keys().flat_map(of_producer).take(MAX_MARKERS).collect();
        out.replies.push((
            call,
            Ok(Reply::ListOffsetTransactions(internal::ListOffsetTransactionsReply { markers })),
        ));
    }

    /// Ends the transaction of one marker in all groups. Writes nothing if the marker has arrived before.
    ///
    /// Errors: `STALE_COORDINATOR_EPOCH`.
    fn end_transaction(
        &mut self,
        marker: EndMarker,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) -> Result<(), Refusal> {
        if let Some(TransactionEnd { marker: last, .. }) = self.transactions.ended.get(&marker.producer_id) {
            if marker.coordinator_epoch < last.coordinator_epoch {
                let message = format!(
                    "the transactional id has a newer coordinator, with epoch {}; this one has epoch {}",
                    last.coordinator_epoch, marker.coordinator_epoch
                );
                return Err(Refusal::field(ErrorCode::StaleCoordinatorEpoch, "coordinator_epoch", message));
            }
            let has_next_number = marker.keeps_epoch && marker.coordinator_epoch > last.coordinator_epoch;
            let is_next_in_epoch = has_next_number && marker.producer_epoch == last.producer_epoch;
            if marker.producer_epoch <= last.producer_epoch && !is_next_in_epoch {
                // Only a marker that was lost and is found again still has offsets to end.
                self.finish_transaction(&marker, topics, now, out);
                return Ok(());
            }
        }
        self.transactions.set_end(marker.producer_id, None);
        let most = self.config.max_ended_transactions;
        let is_full = |transactions: &Transactions, _| transactions.ended.len() >= most;
        let mut records = Vec::new();
        while let Some(record) = self.transactions.forget_oldest(is_full) {
            records.push(record);
        }
        let end = TransactionEnd { marker, at: now.wall };
        self.transactions.set_end(marker.producer_id, Some(end));
        records.push(ShardRecord::TransactionEnd(marker.producer_id, Some(end)));
        out.writes.push((self.replies.next_write(), records));
        self.finish_transaction(&marker, topics, now, out);
        Ok(())
    }

    /// Commits or drops the pending offsets of an ended transaction.
    fn finish_transaction(
        &mut self,
        marker: &EndMarker,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        for group in self.transactions.groups.get(&marker.producer_id).cloned().unwrap_or_default() {
            let changes = self.group(&group).end_transaction(marker);
            self.apply(&group, changes, topics, now, out);
        }
    }

    /// Finishes the transactions that the former owner of the shard has ended without writing all offsets.
    pub(super) fn finish_transactions(&mut self, topics: &dyn ImageTopics, now: Now, out: &mut Output) {
        let ended = |id| self.transactions.ended.get(id).map(|end| end.marker);
        let markers: Vec<EndMarker> = self.transactions.groups.keys().filter_map(ended).collect();
        for marker in markers {
            self.finish_transaction(&marker, topics, now, out);
        }
    }

    /// Forgets transactions that have ended long ago.
    pub(super) fn expire_ended_transactions(&mut self, now: Now, out: &mut Output) {
        let is_old = |_: &Transactions, at| {
            u128::try_from(now.steady.millis_since(at)).is_ok_and(|age| age >= END_RETENTION.as_millis())
        };
        let mut records = Vec::new();
        while let Some(record) = self.transactions.forget_oldest(is_old) {
            records.push(record);
        }
        if !records.is_empty() {
            out.writes.push((self.replies.next_write(), records));
        }
    }
}
