//! ListOffsets and DeleteRecords for partitions on any broker.

use crate::local::LocalBroker;
use crate::logs::{Deadlines, MAX_PARTITIONS};
use crate::peers::failure::PeerError;
use crate::read::list_offsets;
use crate::retry::{Leader, PartitionRequest, is_forwarded, scatter};
use futures_util::FutureExt;
use std::sync::Arc;
use thalweg_proto::v1::admin_service_client::AdminServiceClient;
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
use thalweg_proto::{ApiError, v1};
use thalweg_types::{Offset, Timestamp};
use tokio::time::Instant;

/// Serves ListOffsets. Retries temporary errors within the deadlines.
pub async fn list_offsets(
    local: &Arc<LocalBroker>,
    request: v1::ListOffsetsRequest,
    deadlines: Deadlines,
) -> Result<v1::ListOffsetsResponse, ApiError> {
    if !is_forwarded(request.routing, request.partitions.len(), MAX_PARTITIONS) {
        return list_offsets::list_offsets(Arc::clone(local), request).await;
    }
    let isolation_level = request.isolation_level;
    let ask = |leader, partitions| {
        let local = Arc::clone(local);
        let routing = v1::Routing::LeaderOnly as i32;
        let request = v1::ListOffsetsRequest { partitions, isolation_level, routing };
        async move {
            let response = match leader {
                Leader::Local => {
                    list_offsets::list_offsets(local, request).await.map_err(PeerError::of_error)?
                }
                Leader::Remote(leader) => {
                    let call = |channel, request| async move {
                        ConsumerServiceClient::new(channel).list_offsets(request).await
                    };
                    local.peers.call(leader, deadlines.respond, request, call).await?
                }
            };
            Ok(response.results)
        }
        .boxed()
    };
    let results = scatter(local, request.partitions, deadlines.find_leaders, ask).await?;
    Ok(v1::ListOffsetsResponse { results })
}

/// Serves DeleteRecords. Retries temporary errors until `until`.
pub async fn delete_records(
    local: &Arc<LocalBroker>,
    request: v1::DeleteRecordsRequest,
    until: Instant,
) -> Result<v1::DeleteRecordsResponse, ApiError> {
    if !is_forwarded(request.routing, request.partitions.len(), MAX_PARTITIONS) {
        return list_offsets::delete_records(Arc::clone(local), request).await;
    }
    let force = request.force;
    let ask = |leader, partitions| {
        let local = Arc::clone(local);
        let routing = v1::Routing::LeaderOnly as i32;
        let request = v1::DeleteRecordsRequest { partitions, force, routing };
        async move {
            let response = match leader {
                Leader::Local => {
                    list_offsets::delete_records(local, request).await.map_err(PeerError::of_error)?
                }
                Leader::Remote(leader) => {
                    let call = |channel, request| async move {
                        AdminServiceClient::new(channel).delete_records(request).await
                    };
                    local.peers.call(leader, until, request, call).await?
                }
            };
            Ok(response.results)
        }
        .boxed()
    };
    let results = scatter(local, request.partitions, until, ask).await?;
    Ok(v1::DeleteRecordsResponse { results })
}

impl PartitionRequest for v1::ListOffsetsPartition {
    type Result = v1::ListOffsetsResult;

    fn partition(&self) -> (&str, i32) {
        (&self.topic, self.partition)
    }

    fn topic_id(&self) -> &[u8] {
        &self.topic_id
    }

    fn failed(&self, error: &ApiError) -> v1::ListOffsetsResult {
        v1::ListOffsetsResult {
            topic: self.topic.clone(),
            partition: self.partition,
            offset: Offset::NONE.get(),
            timestamp_ms: Timestamp::NONE.as_millis(),
            leader_epoch: -1,
            error: Some(error.to_proto()),
            log_start_offset: None,
            ..Default::default()
        }
    }

    fn error(result: &v1::ListOffsetsResult) -> Option<&v1::Error> {
        result.error.as_ref()
    }
}

impl PartitionRequest for v1::DeleteRecordsPartition {
    type Result = v1::DeleteRecordsResult;

    fn partition(&self) -> (&str, i32) {
        (&self.topic, self.partition)
    }

    fn failed(&self, error: &ApiError) -> v1::DeleteRecordsResult {
        v1::DeleteRecordsResult {
            topic: self.topic.clone(),
            partition: self.partition,
            log_start_offset: Offset::NONE.get(),
            error: Some(error.to_proto()),
        }
    }

    fn error(result: &v1::DeleteRecordsResult) -> Option<&v1::Error> {
        result.error.as_ref()
    }
}
