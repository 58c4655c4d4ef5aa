//! Transactions in partitions that this broker leads, for administrators: the producers that a partition
//! remembers, and the abort of a transaction that hangs in one partition.

use std::sync::Arc;
use thalweg_cluster_logs::LocalBroker;
use thalweg_cluster_logs::api::check_routing;
use thalweg_cluster_logs::transaction::check_producer;
use thalweg_partition::append::Write;
use thalweg_partition::replicas::{Partition, Role};
use thalweg_partition::transaction::{ProducerSummary, end_open, producers, producers_from};
use thalweg_proto::{ApiError, v1};
use thalweg_types::transaction::Outcome;
use thalweg_types::{Moment, Offset, ProducerId};
use tokio::time::Instant;

/// The most partitions in one request for producers.
pub const MAX_PARTITIONS: usize = 1_000;
/// The most producers that are returned for one partition.
const MAX_PRODUCERS: usize = 10_000;
/// The most producers in one answer.
const MAX_PRODUCERS_IN_ALL: usize = 100_000;

/// Serves DescribeProducers for partitions that this broker leads.
pub fn describe_producers(
    local: &LocalBroker,
    request: v1::DescribeProducersRequest,
) -> Result<v1::DescribeProducersResponse, ApiError> {
    if !(1..=MAX_PARTITIONS).contains(&request.partitions.len()) {
        return Err(ApiError::invalid("partitions", format!("name 1 to {MAX_PARTITIONS} partitions")));
    }
    check_routing(request.routing)?;
    let is_single = request.partitions.len() == 1;
    let mut left = MAX_PRODUCERS_IN_ALL;
    let describe = |wanted: v1::ProducersPartition| {
        let described = local.partitions.led(&wanted.topic, wanted.partition).and_then(|partition| {
            if left == 0 && wanted.from_producer_id.is_none() {
                let message =
                    format!("the answer has {MAX_PRODUCERS_IN_ALL} producers already; name fewer partitions");
                return Err(ApiError::invalid("partitions", message));
            }
            let limit = MAX_PRODUCERS.min(left);
            let only_open = request.only_open_transactions;
            let found = match wanted.from_producer_id {
                Some(from) => producers_from(&partition, only_open, ProducerId(from), limit),
                None => producers(&partition, only_open, limit),
            };
            let page: Vec<_> = found.into_iter().map(producer_state).collect();
            left -= page.len();
            Ok((page.len() == limit, page))
        });
        let (truncated, producers, error) = match described {
            Ok((truncated, producers)) => (truncated, producers, None),
            Err(error) if is_single => return Err(error),
            Err(error) => (false, Vec::new(), Some(error.to_proto())),
        };
        let v1::ProducersPartition { topic, partition, .. } = wanted;
        Ok(v1::PartitionProducers { topic, partition, producers, error, truncated })
    };
    let partitions = request.partitions.into_iter().map(describe).collect::<Result<_, _>>()?;
    Ok(v1::DescribeProducersResponse { partitions })
}

/// Converts a producer to the message of the API.
pub fn producer_state(producer: ProducerSummary) -> v1::ProducerState {
    v1::ProducerState {
        producer_id: producer.producer_id.get(),
        producer_epoch: producer.producer_epoch.get().into(),
        last_sequence: producer.last_sequence.get(),
        last_timestamp_ms: producer.last_timestamp.as_millis(),
        coordinator_epoch: producer.coordinator_epoch,
        transaction_first_offset: producer.transaction_first_offset.map(Offset::get),
    }
}

/// Aborts a transaction in a partition that this broker leads, without its coordinator. Returns when all
/// replicas in the ISR know it.
pub async fn abort(
    local: &LocalBroker,
    wanted: &v1::PartitionTransaction,
    until: Instant,
) -> Result<(), ApiError> {
    let (producer_id, _) = check_producer(wanted.producer_id, 0)?;
    let first_offset = Offset(wanted.first_offset);
    end(local, &wanted.topic, wanted.partition, until, |partition, role, now| {
        end_open(partition, role, producer_id, first_offset, Outcome::Abort, now)
    })
    .await
}

/// Ends a transaction in a partition that this broker leads, with the marker that `append` writes. Returns
/// when all replicas in the ISR know it.
pub async fn end(
    local: &LocalBroker,
    topic: &str,
    number: i32,
    until: Instant,
    append: impl FnOnce(&Arc<Partition>, &Role, Moment) -> Result<Write, ApiError>,
) -> Result<(), ApiError> {
    let partition = local.partitions.led(topic, number)?;
    let role = partition.leading().ok_or_else(|| local.partitions.not_led(topic, number))?.clone();
    let now = local.context.clock.moment();
    let write = append(&partition, &role, now)?;
    local.partitions.acknowledged(&write, until).await
}
