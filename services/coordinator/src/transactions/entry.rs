//! A transactional id in the shard: its state from the log, and the state that only this coordinator has.

use super::call::IdCall;
use super::trace::TracedStep;
use crate::shard::{CallId, WriteId};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;
use thalweg_transaction_rules::records::partitions_bytes;
use thalweg_transaction_rules::{TransactionMetadata, TransactionPartitions, TransactionState};
use thalweg_types::{Timestamp, TopicPartition};

/// A transactional id.
#[derive(Debug, Default)]
pub(super) struct TransactionEntry {
    /// The state. `None`: the id has expired, and its tombstone is not durable yet.
    pub(super) state: Option<TransactionMetadata>,
    /// The last write of the id. Responses about the id wait until it is durable.
    pub(super) last_write: WriteId,
    /// The partitions that do not have the marker of the decided transaction yet.
    pub(super) unmarked: BTreeSet<TopicPartition>,
    /// How long the markers wait after the decision is durable.
    pub(super) marker_delay: Duration,
    /// When the markers are sent, while they wait.
    pub(super) send_markers_at: Option<Duration>,
    /// The calls that wait until every partition has its marker, in the order of their arrival.
    pub(super) held: VecDeque<(CallId, IdCall)>,
    /// When the open transaction times out, as [`Now::mono`](crate::shard::Now::mono).
    pub(super) times_out_at: Option<Duration>,
    /// The next transaction, if it has begun while partitions still wait for their marker.
    pub(super) early: Option<EarlyTransaction>,
    /// The partitions of the last transaction, while its decision is the log's last record of the id. A new
    /// owner of the shard then assumes that the next transaction has begun in all of them. So these
    /// partitions join the next transaction without a write.
    pub(super) inherited: Option<TransactionPartitions>,
    /// Whether the previous owner of the shard may have let the inherited partitions join the next transaction,
    /// and nothing has shown yet that it has begun.
    pub(super) may_have_begun: bool,
    /// When the completed state is written, if no transaction begins before.
    pub(super) write_at: Option<Duration>,
    /// When the outcome of the transaction was decided, on the same clock.
    pub(super) decided_at: Duration,
    /// The span of its markers, if the transaction is traced.
    pub(super) traced: Option<TracedStep>,
}

/// A transaction that has begun while partitions still wait for the marker of the previous one.
#[derive(Debug, Clone)]
pub(super) struct EarlyTransaction {
    pub(super) partitions: TransactionPartitions,
    pub(super) started_at: Timestamp,
}

impl TransactionEntry {
    /// When the open transaction began.
    pub(super) fn open_since(&self) -> Option<Timestamp> {
        let state = self.state.as_ref().filter(|state| state.state == TransactionState::Ongoing)?;
        Some(state.started_at)
    }

    /// The size of the partitions and refused writes in the id's record, in bytes.
    pub(super) fn partition_bytes(&self) -> usize {
        let stored = self.state.as_ref().map_or(0, TransactionMetadata::partition_bytes);
        stored + self.inherited.as_ref().map_or(0, partitions_bytes)
    }
}

/// How long a transaction of this id may be open.
pub(super) fn timeout(state: &TransactionMetadata) -> Duration {
    Duration::from_millis(u64::try_from(state.timeout_ms).unwrap_or(0))
}
