//! DescribeUsage: the sizes and the traffic of topics, from all brokers.

use super::cluster::describe_this_broker;
use crate::access::Caller;
use futures_util::{StreamExt, stream};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::local::LocalBroker;
use thalweg_cluster_logs::local::deliveries::Volume;
use thalweg_partition::errors;
use thalweg_partition::replicas::Partition;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::replication_service_client::ReplicationServiceClient;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::blocking;
use thalweg_types::{BrokerId, Timestamp};
use tokio::time::Instant;

/// The most topics in one request.
const MAX_TOPICS: usize = 1_000;
/// How long the other brokers have for their answers.
const TIME_LIMIT: Duration = Duration::from_secs(2);
/// How many brokers are asked at the same time.
const MAX_CONCURRENT_CALLS: usize = 32;

/// Asks all brokers that are not fenced.
pub async fn of_cluster(
    local: &Arc<LocalBroker>,
    caller: &Caller,
    request: v1::DescribeUsageRequest,
) -> Result<v1::DescribeUsageResponse, ApiError> {
    if request.topics.len() > MAX_TOPICS {
        return Err(ApiError::invalid("topics", format!("name at most {MAX_TOPICS} topics")));
    }
    let until = caller.cap(Instant::now() + TIME_LIMIT);
    let ask = |id: BrokerId| {
        let (local, request) = (Arc::clone(local), request.clone());
        async move {
            let call = |channel, request| async move {
                ReplicationServiceClient::new(channel).describe_own_usage(request).await
            };
            let usage = if id == local.config.node_id {
                of_broker(Arc::clone(&local), request).await
            } else {
                let request = internal::DescribeOwnUsageRequest { request: Some(request) };
                let answer = local.peers.call(id, until, request, call).await;
                answer.map(|answer| answer.usage.unwrap_or_default()).map_err(|failure| failure.into_error())
            };
            let failed =
                |error: ApiError| v1::BrokerUsage { error: Some(error.to_proto()), ..Default::default() };
            v1::BrokerUsage { broker_id: id.get(), ..usage.unwrap_or_else(failed) }
        }
    };
    let image = local.engine.metadata.snapshot();
    let alive = Vec::from_iter(image.brokers().filter(|broker| !broker.fenced).map(|broker| broker.id));
    let brokers = stream::iter(alive).map(ask).buffered(MAX_CONCURRENT_CALLS).collect().await;
    Ok(v1::DescribeUsageResponse { brokers })
}

/// The usage of this broker.
pub async fn of_broker(
    local: Arc<LocalBroker>,
    request: v1::DescribeUsageRequest,
) -> Result<v1::BrokerUsage, ApiError> {
    // It looks at all partitions, and queries the file systems.
    let measured = blocking::run(move || {
        let (topics, total) = count(&local, &request.topics);
        v1::BrokerUsage {
            topics,
            total: request.include_brokers.then_some(total),
            broker: request.include_brokers.then(|| describe_this_broker(&local)),
            ..Default::default()
        }
    });
    measured.await.map_err(|error| errors::internal("the usage could not be measured", error))
}

/// The usage of each of these topics that has a replica or readers here, and that of all topics that are not
/// internal.
fn count(local: &LocalBroker, names: &[String]) -> (Vec<v1::Usage>, v1::Usage) {
    let mut topics: BTreeMap<&str, Option<v1::Usage>> =
        names.iter().map(|name| (name.as_str(), None)).collect();
    let (mut total, image) = (v1::Usage::default(), local.engine.metadata.snapshot());
    let now = local.engine.clock.steady();
    for partition in local.engine.replicas.served() {
        let topic = partition.topic_partition().topic.as_str();
        if let Some(usage) = topics.get_mut(topic) {
            add(
                usage.get_or_insert_with(|| v1::Usage { topic: topic.to_owned(), ..Default::default() }),
                &partition,
                now,
            );
        }
        if image.topic(topic).is_some_and(|topic| !topic.internal) {
            add(&mut total, &partition, now);
        }
    }
    for (id, volume) in local.deliveries.by_topic() {
        let Some(topic) = image.topic_by_id(id) else { continue };
        if let Some(usage) = topics.get_mut(topic.name.as_str()) {
            let usage = usage
                .get_or_insert_with(|| v1::Usage { topic: topic.name.to_string(), ..Default::default() });
            add_delivered(usage, volume);
        }
        if !topic.internal {
            add_delivered(&mut total, volume);
        }
    }
    (topics.into_values().flatten().collect(), total)
}

fn add_delivered(usage: &mut v1::Usage, volume: Volume) {
    usage.records_out += volume.records;
    usage.bytes_out += volume.bytes;
}

fn add(usage: &mut v1::Usage, partition: &Partition, now: Timestamp) {
    let (traffic, log) = (partition.traffic(), partition.log());
    usage.records_in += traffic.records_in();
    usage.bytes_in += traffic.bytes_in();
    if partition.leading().is_some() {
        usage.led_partitions += 1;
        usage.log_bytes += log.size_bytes();
        *usage.total_bytes.get_or_insert(0) += partition.total_bytes();
        usage.offsets += u64::try_from(log.high_watermark().get() - partition.log_start().get()).unwrap_or(0);
        usage.remote_bytes += partition.tier_state().map_or(0, |tier| tier.bytes);
        if let Some(lag) = partition.upload_lag(now) {
            usage.upload_lag_bytes += lag.bytes;
            usage.upload_lag_ms = usage.upload_lag_ms.max(lag.millis);
        }
    }
}
