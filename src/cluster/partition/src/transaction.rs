//! Transactions in one partition: whether a batch may begin one, and how one ends.

use crate::append::{Acks, Write, check_isr};
use crate::errors;
use crate::replicas::{Partition, Role};
use std::sync::Arc;
use thalweg_log::producer_state::ProducerEntry;
use thalweg_log::{AppendError, Appended, Log};
use thalweg_proto::ApiError;
use thalweg_types::batch::BatchHeader;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::transaction::{EndMarker, Outcome};
use thalweg_types::{ErrorCode, Moment, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

/// What a partition remembers of one producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerSummary {
    /// The producer.
    pub producer_id: ProducerId,
    /// Its newest epoch.
    pub producer_epoch: ProducerEpoch,
    /// The sequence of its last record. [`Sequence::NONE`]: none in this epoch.
    pub last_sequence: Sequence,
    /// The timestamp of its last batch.
    pub last_timestamp: Timestamp,
    /// The epoch of the coordinator that ended its last transaction; -1: none.
    pub coordinator_epoch: i32,
    /// The first offset of its open transaction.
    pub transaction_first_offset: Option<Offset>,
}

/// Starts the sync and the replication of a marker when it is dropped. Any other append starts them too.
#[derive(Debug)]
pub struct MarkerHold(Arc<Partition>);

impl Drop for MarkerHold {
    fn drop(&mut self) {
        self.0.appended();
    }
}

/// Whether the coordinator must add the partition to the producer's transaction before a batch of that epoch
/// is appended. `false` if the partition has an open transaction of that epoch.
///
/// If a marker comes between this call and the append, the log refuses the batch: by its epoch, or by its
/// [`SharedEpochRules`](crate::append::SharedEpochRules).
pub fn must_join(partition: &Partition, id: ProducerId, epoch: ProducerEpoch) -> bool {
    if planted(Bug::WriteWithoutJoining) || (planted(Bug::WriteAfterEnd) && has_ended(partition, id, epoch)) {
        return false;
    }
    !partition.log().has_open_transaction(id, epoch)
}

/// Like [`must_join`], for a producer that may have several transactions in one epoch. Also `true` if the open
/// transaction has no batch from this leadership: it may be an earlier one whose marker was lost.
pub fn must_confirm(partition: &Partition, id: ProducerId, epoch: ProducerEpoch) -> bool {
    must_join(partition, id, epoch) || partition.log().has_inherited_transaction(id)
}

/// Whether the partition knows a newer epoch of the producer. Only for planted bugs.
fn has_ended(partition: &Partition, id: ProducerId, epoch: ProducerEpoch) -> bool {
    let newer = |entry: &ProducerEntry| entry.producer_id == id && entry.producer_epoch > epoch;
    partition.log().producers(false, usize::MAX).iter().any(newer)
}

/// Checks a batch of a transaction before it is appended. Records that are not replicated could be lost while
/// the transaction is committed, so `acks=all` is required.
pub(crate) fn check(
    partition: &Partition,
    header: &BatchHeader,
    acks: Acks,
    joined: bool,
) -> Result<(), ApiError> {
    if acks != Acks::All {
        return Err(ApiError::invalid("acks", "records of a transaction need ACKS_ALL"));
    }
    if !joined && must_join(partition, header.producer_id, header.producer_epoch) {
        let message = format!(
            "partition {} is not part of the transaction of producer {} yet; retry",
            partition.topic_partition(),
            header.producer_id
        );
        return Err(ApiError::new(ErrorCode::ConcurrentTransactions, message));
    }
    Ok(())
}

/// Appends the marker that ends a transaction. Repeating a marker is safe. The transaction has ended for
/// readers when [`Write::progress`] is `Done` with `Acks::All`.
///
/// Errors: `STALE_COORDINATOR_EPOCH`, `INVALID_PRODUCER_EPOCH` (the transaction is newer than the marker),
/// `NOT_ENOUGH_REPLICAS`, `STORAGE_ERROR`.
pub fn append_marker(
    partition: &Arc<Partition>,
    role: &Role,
    marker: &EndMarker,
    now: Moment,
) -> Result<Write, ApiError> {
    if is_needless(partition, role, marker) {
        return Ok(Write::newest(partition, role));
    }
    let ended = end(partition, role, |log| log.append_marker(marker, role.leader_epoch, now));
    ended.map(|(write, _)| write)
}

/// Like [`append_marker`], for a marker that records follow at once. It is synced and replicated together
/// with them, or when the [`MarkerHold`] is dropped. If it were synced alone, the records would wait for that
/// sync before theirs begins.
pub fn append_marker_before_records(
    partition: &Arc<Partition>,
    role: &Role,
    marker: &EndMarker,
    now: Moment,
) -> Result<(Write, MarkerHold), ApiError> {
    if is_needless(partition, role, marker) {
        return Ok((Write::newest(partition, role), MarkerHold(Arc::clone(partition))));
    }
    end(partition, role, |log| log.append_marker_before_records(marker, role.leader_epoch, now))
}

/// Whether a coordinator's marker counts as written without an append. A mirror has only the markers of its
/// source, and the log of a fenced source must stop growing when its transactions have ended.
fn is_needless(partition: &Partition, role: &Role, marker: &EndMarker) -> bool {
    let is_open = |producer: &ProducerEntry| producer.producer_id == marker.producer_id;
    role.settings.is_mirror
        || (role.settings.read_only.is_some() && !partition.log().open_transactions().iter().any(is_open))
}

/// Ends the transaction that `id` has had open in this partition since `first_offset`, without its
/// coordinator's marker.
///
/// Errors: `INVALID_TRANSACTION_STATE` if there is no such transaction, and as [`append_marker`].
pub fn end_open(
    partition: &Arc<Partition>,
    role: &Role,
    id: ProducerId,
    first_offset: Offset,
    outcome: Outcome,
    now: Moment,
) -> Result<Write, ApiError> {
    let ended =
        end(partition, role, |log| log.end_transaction(id, first_offset, outcome, role.leader_epoch, now));
    ended.map(|(write, _)| write)
}

/// Like [`end_open`], with a marker that the coordinator has described.
pub fn append_missing_marker(
    partition: &Arc<Partition>,
    role: &Role,
    marker: &EndMarker,
    first_offset: Offset,
    now: Moment,
) -> Result<Write, ApiError> {
    let ended =
        end(partition, role, |log| log.append_missing_marker(marker, first_offset, role.leader_epoch, now));
    ended.map(|(write, _)| write)
}

fn end(
    partition: &Arc<Partition>,
    role: &Role,
    append: impl FnOnce(&Log) -> Result<Appended, AppendError>,
) -> Result<(Write, MarkerHold), ApiError> {
    if role.settings.is_mirror {
        role.settings.check_not_read_only()?;
    }
    check_isr(partition, role)?;
    let log = partition.log();
    let appended = append(log).map_err(|error| errors::of_append_on(&error, role.leader, &log.data_dir()))?;
    Ok((Write::new(partition, role, &appended), MarkerHold(Arc::clone(partition))))
}

/// Checks that no open transaction loses records if the records below `before` are deleted.
///
/// Errors: `INVALID_TRANSACTION_STATE`.
pub fn check_trim(partition: &Partition, before: Offset) -> Result<(), ApiError> {
    let log = partition.log();
    let Some(first) = log.first_open_offset().filter(|first| before > log.log_start_offset().max(*first))
    else {
        return Ok(());
    };
    let message = format!(
        "a transaction is open in {} since offset {first}, and would be committed without its records below {before}; \
         wait for its end, or force the deletion",
        partition.topic_partition()
    );
    Err(ApiError::new(ErrorCode::InvalidTransactionState, message).with_field("before_offset"))
}

/// The producers that the partition remembers, ordered by id. At most `limit`; those with an open transaction
/// come first if there are more.
pub fn producers(partition: &Partition, only_open: bool, limit: usize) -> Vec<ProducerSummary> {
    partition.log().producers(only_open, limit).into_iter().map(summary).collect()
}

/// The first `limit` producers from the id `from` on, ordered by id.
pub fn producers_from(
    partition: &Partition,
    only_open: bool,
    from: ProducerId,
    limit: usize,
) -> Vec<ProducerSummary> {
    partition.log().producers_from(only_open, from, limit).into_iter().map(summary).collect()
}

fn summary(entry: ProducerEntry) -> ProducerSummary {
    ProducerSummary {
        producer_id: entry.producer_id,
        producer_epoch: entry.producer_epoch,
        last_sequence: entry.last_sequence().unwrap_or(Sequence::NONE),
        last_timestamp: entry.last_timestamp,
        coordinator_epoch: entry.coordinator_epoch,
        transaction_first_offset: entry.current_txn_first_offset,
    }
}
