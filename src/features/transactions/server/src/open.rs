//! The transactions that are open in the partitions that this broker leads: finds them, asks the coordinators
//! about them, and ends them. For a partition of `__consumer_offsets`, these are the transactions with
//! offsets in its groups.

use super::{call, partition, shards};
use crate::Transactions;
use futures_util::future::join_all;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::transaction::check_producer;
use thalweg_coordinator_client::unexpected_reply;
use thalweg_partition::tier::uploaded_outcome;
use thalweg_partition::transaction::{append_missing_marker, end_open};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_transaction_rules::ProducerIdentity;
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::transaction::{EndMarker, Outcome, UNKNOWN_MARKER};
use thalweg_types::{Offset, TopicPartition};

/// The most transactions in one call to a coordinator.
pub const MAX_ASKED: usize = 1_000;

/// A transaction that is open in one partition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Open {
    pub who: ProducerIdentity,
    pub at: TopicPartition,
    /// The coordinator epoch of the producer's last marker in the partition.
    last_marker: i32,
    /// The number of the producer's last marker before the transaction, or [`UNKNOWN_MARKER`].
    began_after: i32,
    /// The first offset of its records. `None` if it has offsets of groups there.
    first_offset: Option<Offset>,
}

impl Open {
    /// The message that asks a coordinator about this transaction.
    pub fn query(&self) -> internal::OpenTransaction {
        query(self.who, &self.at, self.began_after)
    }
}

/// The message that asks a coordinator about a producer's transaction in one partition.
pub fn query(who: ProducerIdentity, at: &TopicPartition, began_after: i32) -> internal::OpenTransaction {
    internal::OpenTransaction {
        topic: at.topic.to_string(),
        partition: at.partition.get(),
        producer_id: who.id.get(),
        producer_epoch: who.epoch.get().into(),
        last_marker: began_after,
    }
}

/// The open transactions. Also returns an error if some groups could not be asked.
pub async fn list(transactions: &Transactions, caller: &Caller) -> (Vec<Open>, Option<ApiError>) {
    let mut open = Vec::new();
    let partitions = &transactions.local.partitions;
    let shards = transactions.context.known_topic(OFFSETS_TOPIC).map_or(0, |topic| topic.partitions);
    let shards = (0..shards).filter_map(|shard| partitions.led(OFFSETS_TOPIC, shard).ok());
    let groups = Vec::from_iter(shards.map(|led| led.topic_partition().clone()));
    for led in partitions.led_with_transactions() {
        let log = led.log();
        let at = log.topic_partition();
        // The transactions of a mirror belong to the coordinators of its source.
        if !led.role().settings.is_mirror
            && at.topic.as_str() != OFFSETS_TOPIC
            && (log.last_stable_offset() < log.high_watermark()
                || log.high_watermark() == log.log_start_offset())
        {
            open.extend(log.open_transactions().into_iter().filter_map(|producer| {
                let who = ProducerIdentity { id: producer.producer_id, epoch: producer.producer_epoch };
                let first_offset = Some(producer.current_txn_first_offset?);
                let last_marker = producer.coordinator_epoch;
                let began_after = if producer.may_lack_marker { UNKNOWN_MARKER } else { last_marker };
                Some(Open { who, at: at.clone(), last_marker, began_after, first_offset })
            }));
        }
    }
    let mut failed = None;
    let listed =
        join_all(groups.iter().map(|shard| call::list_offset_transactions(transactions, caller, shard)))
            .await;
    for (at, markers) in groups.iter().zip(listed) {
        let markers = markers.map_err(|error| failed = Some(error)).unwrap_or_default();
        open.extend(markers.iter().filter_map(|marker| {
            // A marker has the epoch after its transaction.
            let (id, epoch) =
                check_producer(marker.producer_id, marker.producer_epoch.saturating_sub(1)).ok()?;
            let who = ProducerIdentity { id, epoch };
            let last_marker = marker.coordinator_epoch;
            let began_after = marker.began_after.unwrap_or(UNKNOWN_MARKER);
            Some(Open { who, at: at.clone(), last_marker, began_after, first_offset: None })
        }));
    }
    (open, failed)
}

/// Asks the coordinators about at most [`MAX_ASKED`] transactions, and returns one entry for each. Also
/// returns an error if some shards did not answer. Without an error, `None` means that no coordinator knows
/// the transaction.
pub async fn ask(
    transactions: &Transactions,
    caller: &Caller,
    asked: Vec<internal::OpenTransaction>,
) -> (Vec<Option<internal::FoundOutcome>>, Option<ApiError>) {
    let ask_shard = |shard| call::find_outcomes(transactions, caller, shard, asked.clone());
    let mut known = vec![None; asked.len()];
    let mut failed = shards::exists(transactions).await.err();
    for answer in join_all(shards::all(transactions).into_iter().map(ask_shard)).await {
        for found in answer.map_err(|error| failed = Some(error)).unwrap_or_default() {
            if let Some(slot) = known.get_mut(found.index as usize) {
                *slot = Some(found);
            }
        }
    }
    (known, failed)
}

/// The outcome of a transaction, if the object store knows it.
pub async fn ask_store(transactions: &Transactions, open: &Open) -> Result<Option<Outcome>, ApiError> {
    let Some(first_offset) = open.first_offset else { return Ok(None) };
    let partition = transactions.local.partitions.led(open.at.topic.as_str(), open.at.partition.get())?;
    uploaded_outcome(&partition, open.who.id, first_offset).await
}

/// Ends a transaction in one partition. Returns when that is durable. With a `number`, the marker keeps the
/// epoch.
pub async fn end(
    transactions: &Transactions,
    caller: &Caller,
    open: &Open,
    outcome: Outcome,
    number: Option<i32>,
) -> Result<(), ApiError> {
    let Open { who, ref at, last_marker, first_offset, .. } = *open;
    let coordinator_epoch = number.unwrap_or(last_marker).max(last_marker);
    let keeps_epoch = number.is_some();
    let Some(first_offset) = first_offset else {
        let marker = internal::TransactionMarker {
            producer_id: who.id.get(),
            producer_epoch: i32::from(who.epoch.get()) + i32::from(!keeps_epoch),
            commit: outcome == Outcome::Commit,
            coordinator_epoch,
            topics: Vec::new(),
            keeps_epoch,
            began_after: None,
        };
        let mut results = call::end_offset_transactions(transactions, caller, at, vec![marker]).await?;
        return results.pop().unwrap_or_else(|| Err(unexpected_reply()));
    };
    let kept = EndMarker {
        producer_id: who.id,
        producer_epoch: who.epoch,
        outcome,
        coordinator_epoch,
        keeps_epoch,
        began_after: None,
    };
    let topic = at.topic.as_str();
    let index = at.partition.get();
    let ended = partition::end(&transactions.local, topic, index, caller.until(), |partition, role, now| {
        if keeps_epoch {
            append_missing_marker(partition, role, &kept, first_offset, now)
        } else {
            end_open(partition, role, who.id, first_offset, outcome, now)
        }
    });
    ended.await
}
