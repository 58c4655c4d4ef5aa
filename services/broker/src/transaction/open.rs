//! The transactions that are open in the partitions that this broker leads: finds them, asks the coordinators
//! about them, and ends them. For a partition of `__consumer_offsets`, these are the transactions with offsets
//! in its groups.

use super::{call, check, partition, shards};
use crate::caller::Caller;
use crate::coordinator::unexpected_reply;
use crate::transaction::Transactions;
use futures_util::future::join_all;
use thalweg_core::group::OFFSETS_TOPIC;
use thalweg_core::metadata::features::TRANSACTIONS_LEVEL;
use thalweg_core::transaction::{Outcome, ProducerIdentity};
use thalweg_core::{Offset, TopicPartition};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;

/// The most transactions in one call to a coordinator.
pub(super) const MAX_ASKED: usize = 1_000;

/// A transaction that is open in one partition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Open {
    pub who: ProducerIdentity,
    pub at: TopicPartition,
    place: Place,
}

/// What of a transaction is open, with what its marker needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    Records { first_offset: Offset },
    Offsets { coordinator_epoch: i32 },
}

/// The open transactions. Also returns an error if some groups could not be asked.
pub(super) async fn list(transactions: &Transactions, caller: &Caller) -> (Vec<Open>, Option<ApiError>) {
    let (mut open, mut groups) = (Vec::new(), Vec::new());
    if transactions.engine.metadata.image().feature_level() < TRANSACTIONS_LEVEL {
        return (open, None);
    }
    for led in transactions.engine.replicas.led_partitions() {
        let (at, log) = (led.topic_partition(), led.log());
        if at.topic.as_str() == OFFSETS_TOPIC {
            groups.push(at.clone());
        } else if log.last_stable_offset() < log.high_watermark()
            || log.high_watermark() == log.log_start_offset()
        {
            open.extend(log.open_transactions().into_iter().filter_map(|producer| {
                let who = ProducerIdentity { id: producer.producer_id, epoch: producer.producer_epoch };
                let place = Place::Records { first_offset: producer.current_txn_first_offset? };
                Some(Open { who, at: at.clone(), place })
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
                check::producer(marker.producer_id, marker.producer_epoch.saturating_sub(1)).ok()?;
            let place = Place::Offsets { coordinator_epoch: marker.coordinator_epoch };
            Some(Open { who: ProducerIdentity { id, epoch }, at: at.clone(), place })
        }));
    }
    (open, failed)
}

/// What the coordinators know of at most [`MAX_ASKED`] transactions, one entry for each. Also returns an error if
/// some shards did not answer. Without an error, nobody knows the transactions that have no entry.
pub(super) async fn ask<'a>(
    transactions: &Transactions,
    caller: &Caller,
    open: impl Iterator<Item = (ProducerIdentity, &'a TopicPartition)>,
) -> (Vec<Option<internal::FoundOutcome>>, Option<ApiError>) {
    let message = |(who, at): (ProducerIdentity, &TopicPartition)| internal::OpenTransaction {
        topic: at.topic.to_string(),
        partition: at.partition.get(),
        producer_id: who.id.get(),
        producer_epoch: who.epoch.get().into(),
    };
    let asked: Vec<_> = open.map(message).collect();
    let ask_shard = |shard| call::find_outcomes(transactions, caller, shard, asked.clone());
    let (mut known, mut failed) = (vec![None; asked.len()], None);
    for answer in join_all(shards::all(transactions).into_iter().map(ask_shard)).await {
        for found in answer.map_err(|error| failed = Some(error)).unwrap_or_default() {
            if let Some(slot) = known.get_mut(found.index as usize) {
                *slot = Some(found);
            }
        }
    }
    (known, failed)
}

/// Ends a transaction in one partition. Returns when that is durable.
pub(super) async fn end(
    transactions: &Transactions,
    caller: &Caller,
    open: &Open,
    outcome: Outcome,
) -> Result<(), ApiError> {
    let Open { who, at, place } = open;
    match *place {
        Place::Records { first_offset } => {
            let at = (at.topic.as_str(), at.partition.get());
            partition::end(transactions, at, who.id, first_offset, outcome, caller.until()).await
        }
        Place::Offsets { coordinator_epoch } => {
            let marker = internal::TransactionMarker {
                producer_id: who.id.get(),
                producer_epoch: i32::from(who.epoch.get()) + 1,
                commit: outcome == Outcome::Commit,
                coordinator_epoch,
                topics: Vec::new(),
            };
            let mut results = call::end_offset_transactions(transactions, caller, at, vec![marker]).await?;
            results.pop().unwrap_or_else(|| Err(unexpected_reply()))
        }
    }
}
