//! Looks up the offsets and settings of a table's topic.

use super::progress::Offsets;
use crate::client::MAX_CONTROL_MESSAGE;
use crate::proto::cluster_service_client::ClusterServiceClient;
use crate::proto::consumer_service_client::ConsumerServiceClient;
use crate::{Client, ClientError, proto};
use bytes::Bytes;
use std::time::{Duration, SystemTime};
use thalweg_proto::ApiError;
use thalweg_types::partitioner::FORMER_COUNTS;
use thalweg_types::{ErrorCode, Offset, PartitionId, TopicId};

const DEFAULT_TOMBSTONE_LIFE: Duration = Duration::from_hours(24);

/// The state of a topic, from after the time `at`. The wall clock counts a suspension of the machine too.
#[derive(Debug, Clone)]
pub(super) struct Bounds {
    pub(super) at: SystemTime,
    pub(super) topic_id: TopicId,
    pub(super) tombstone_life: Duration,
    /// The numbers of partitions that the topic has had, with the present one last.
    pub(super) counts: Vec<u32>,
    pub(super) has_broker_times: bool,
    pub(super) starts: Offsets,
    /// The ends of the acknowledged records.
    pub(super) ends: Offsets,
}

/// Describes the topic that has this name now. The client's cache has no settings.
pub(super) async fn describe(client: &Client, topic: &str) -> Result<(TopicId, proto::Topic), ClientError> {
    let request = &proto::MetadataRequest { topics: vec![topic.to_owned()] };
    let call = |channel| async move {
        let service = ClusterServiceClient::new(channel);
        service.max_decoding_message_size(MAX_CONTROL_MESSAGE).metadata(request.clone()).await
    };
    let answer = client.call_quick(call).await?;
    if answer.maybe_outdated {
        client.rotate_endpoints();
    }
    let result = answer.topics.into_iter().next().unwrap_or_default();
    if let Some(error) = &result.error {
        return Err(ApiError::from_proto(error).into());
    }
    let found = result.topic.ok_or(ClientError::Protocol("a topic has neither metadata nor an error"))?;
    let id = found.topic_id.parse().map_err(|_| ClientError::Protocol("a topic has no id"))?;
    Ok((id, found))
}

/// Refuses a topic whose retention deletes the latest records of keys. With `compact,delete`, the user has chosen that.
fn check_retention(topic: &proto::Topic) -> Result<(), ApiError> {
    // The metadata has only the settings that are set on the topic.
    let setting = |key: &str| topic.configs.get(key).map(String::as_str);
    let has_limit = setting("retention.ms") != Some("-1")
        || setting("retention.bytes").is_some_and(|bytes| !bytes.starts_with('-'));
    if has_limit && setting("cleanup.policy").is_none_or(|policy| policy == "delete") {
        let message = format!(
            "a table of {} would lack the keys that retention deletes; set cleanup.policy=compact on the topic, or \
             keep its records for ever with retention.ms=-1 and retention.bytes=-1",
            topic.name
        );
        return Err(ApiError::new(ErrorCode::InvalidConfig, message));
    }
    Ok(())
}

/// Returns the bounds of the topic that has this name now.
pub(super) async fn look_up(client: &Client, topic: &str) -> Result<Bounds, ClientError> {
    let at = SystemTime::now();
    let (topic_id, described) = describe(client, topic).await?;
    check_retention(&described)?;
    let asked = described.partitions.iter().map(|one| proto::ListOffsetsPartition {
        topic: topic.to_owned(),
        topic_id: Bytes::copy_from_slice(&topic_id.0),
        partition: one.partition,
        ..Default::default()
    });
    let request = &proto::ListOffsetsRequest {
        partitions: asked.collect(),
        isolation_level: proto::IsolationLevel::ReadUncommitted.into(),
        routing: proto::Routing::AnyBroker.into(),
    };
    let call = |channel| async move {
        let service = ConsumerServiceClient::new(channel);
        service.max_decoding_message_size(MAX_CONTROL_MESSAGE).list_offsets(request.clone()).await
    };
    let mut starts = Offsets::new();
    let mut ends = Offsets::new();
    for result in client.call(call).await?.results {
        if let Some(error) = &result.error {
            return Err(ApiError::from_proto(error).into());
        }
        let partition = PartitionId(result.partition);
        starts.insert(partition, Offset(result.log_start_offset.unwrap_or(0)));
        ends.insert(partition, Offset(result.acknowledged_end_offset.unwrap_or(result.offset)));
    }
    let setting = described.configs.get("delete.retention.ms").and_then(|ms| ms.parse().ok());
    let tombstone_life = setting.map_or(DEFAULT_TOMBSTONE_LIFE, Duration::from_millis);
    let former_counts = described.configs.get(FORMER_COUNTS).map_or("", String::as_str);
    let mut counts = Vec::from_iter(former_counts.split(',').filter_map(|count| count.parse().ok()));
    counts.push(described.partitions.len() as u32);
    let has_broker_times =
        described.configs.get("message.timestamp.type").is_some_and(|kind| kind == "LogAppendTime");
    Ok(Bounds { at, topic_id, tombstone_life, counts, has_broker_times, starts, ends })
}
