//! Implements [`Logs`]. Brokers call each other with the messages of the public API, so this converts to
//! them.

use super::ClusterLogs;
use crate::api::millis;
use crate::logs::{
    AppendRequest, FoundOffset, Logs, NewRecords, OffsetQuery, OffsetsRequest, PartitionRead, PartitionRef,
    ReadBatches, ReadPosition, ReadRequest, ReadResponse, ReadSource,
};
use crate::{BrokerContext, CallFuture, forward, read};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use std::ops::Range;
use thalweg_partition::errors;
use thalweg_proto::v1::partition_data::Data;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::{ApiError, v1};
use thalweg_types::stored_read::Ends;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionId};

impl Logs for ClusterLogs {
    fn context(&self) -> &BrokerContext {
        &self.context
    }

    fn append(&self, request: AppendRequest) -> CallFuture<'_, Range<Offset>> {
        Box::pin(append(self, request))
    }

    fn read(&self, request: ReadRequest) -> CallFuture<'_, ReadResponse> {
        Box::pin(read_batches(self, request))
    }

    fn offsets(&self, request: OffsetsRequest) -> CallFuture<'_, Vec<Result<FoundOffset, ApiError>>> {
        Box::pin(offsets(self, request))
    }

    fn may_be_set_aside<'a>(&'a self, topic: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            self.local.all_set_aside_topics().await.is_none_or(|topics| topics.contains_key(topic))
        })
    }

    fn local_log_start(&self, partition: &PartitionRef) -> Option<Offset> {
        let led = self.local.engine.led_here_of(
            &partition.topic,
            &partition.topic_id_field(),
            partition.index.get(),
        );
        led.ok().map(|replica| replica.log_start())
    }
}

async fn append(logs: &ClusterLogs, request: AppendRequest) -> Result<Range<Offset>, ApiError> {
    let AppendRequest { partition, records, deadline } = request;
    let payload = match records {
        NewRecords::Plain(records) => Payload::Records(v1::RecordSet { records }),
        NewRecords::Batch(batch) => Payload::RecordBatch(batch),
    };
    let request = v1::ProduceRequest {
        topic_id: partition.topic_id_field(),
        topic: partition.topic,
        partition: Some(partition.index.get()),
        payload: Some(payload),
        acks: v1::Acks::All.into(),
        ..Default::default()
    };
    let mut response = forward::produce::produce(logs, request, deadline).await?;
    let result = response.results.pop().ok_or_else(missing_result)?;
    match &result.error {
        Some(error) => Err(ApiError::from_proto(error)),
        None => Ok(Offset(result.base_offset)..Offset(result.last_offset).advance(1)),
    }
}

async fn read_batches(logs: &ClusterLogs, request: ReadRequest) -> Result<ReadResponse, ApiError> {
    let ReadRequest { source, deadline, .. } = request;
    let single = match request.partitions.as_slice() {
        [only] => Some(only.partition.clone()),
        _ => None,
    };
    let request = fetch_request(request, logs.local.config.limits.max_fetch_bytes);
    let fetched = match source {
        ReadSource::Nearest => forward::fetch::fetch(logs, request, deadline).await,
        ReadSource::Leader => forward::fetch::fetch_with(logs, request, deadline, false).await,
        ReadSource::LocalLeader => {
            read::fetch::fetch_with(&logs.local, &logs.local.answers_internal, request, deadline, true).await
        }
    };
    match (fetched, single) {
        (Ok((response, charge)), _) => Ok(ReadResponse {
            partitions: response.partitions.into_iter().map(partition_read).collect(),
            charge,
        }),
        // Fetch reports the error of a single partition as that of the call.
        (Err(error), Some(PartitionRef { topic, index, .. })) if error.code != ErrorCode::Throttled => {
            let failed = PartitionRead { topic, index, result: Err(error) };
            Ok(ReadResponse { partitions: vec![failed], charge: logs.local.answers.charge(0) })
        }
        (Err(error), _) => Err(error),
    }
}

/// The Fetch for a read. No size in it is above `max_fetch_bytes`.
fn fetch_request(request: ReadRequest, max_fetch_bytes: usize) -> v1::FetchRequest {
    let size = |bytes: usize| u32::try_from(bytes.min(max_fetch_bytes)).unwrap_or(u32::MAX);
    let partition = |position: ReadPosition| v1::FetchPartition {
        topic_id: position.partition.topic_id_field(),
        topic: position.partition.topic,
        partition: position.partition.index.get(),
        offset: position.offset.get(),
        last_leader_epoch: position.last_epoch.map(LeaderEpoch::get),
        max_bytes: position.max_bytes.map(size),
        ..Default::default()
    };
    let routing = match request.source {
        ReadSource::Nearest | ReadSource::Leader => v1::Routing::AnyBroker,
        ReadSource::LocalLeader => v1::Routing::LeaderOnly,
    };
    v1::FetchRequest {
        partitions: request.partitions.into_iter().map(partition).collect(),
        min_bytes: Some(size(request.min_bytes)),
        max_bytes: Some(size(request.max_bytes)),
        max_wait_ms: Some(millis(request.max_wait).min(read::fetch::MAX_WAIT_MS)),
        isolation_level: request.isolation.to_field(),
        format: v1::RecordFormat::Batches.into(),
        routing: routing.into(),
        rack: String::new(),
        with_redriven_jobs: request.with_redriven_jobs,
        filter: String::new(),
        decoding: None,
    }
}

fn partition_read(data: v1::PartitionData) -> PartitionRead {
    let bytes = match data.data {
        Some(Data::RecordBatches(bytes)) => bytes,
        _ => Bytes::new(),
    };
    let result = match &data.error {
        Some(error) => Err(ApiError::from_proto(error)),
        None => Ok(ReadBatches {
            bytes,
            next_offset: Offset(data.next_offset),
            last_epoch: data.last_leader_epoch.map(LeaderEpoch),
            lost: data.lost,
            ends: Ends {
                high_watermark: Offset(data.high_watermark),
                last_stable_offset: Offset(data.last_stable_offset),
                log_start_offset: Offset(data.log_start_offset),
            },
        }),
    };
    PartitionRead { topic: data.topic, index: PartitionId(data.partition), result }
}

async fn offsets(
    logs: &ClusterLogs,
    request: OffsetsRequest,
) -> Result<Vec<Result<FoundOffset, ApiError>>, ApiError> {
    let OffsetsRequest { partitions, query, isolation, deadlines } = request;
    let count = partitions.len();
    let (spec, timestamp_ms) = match query {
        OffsetQuery::Earliest => (v1::OffsetSpec::Earliest, 0),
        OffsetQuery::Latest => (v1::OffsetSpec::Latest, 0),
        OffsetQuery::AtTime(time) => (v1::OffsetSpec::Timestamp, time.as_millis()),
        OffsetQuery::MaxTimestamp => (v1::OffsetSpec::MaxTimestamp, 0),
    };
    let wanted = |partition: PartitionRef| v1::ListOffsetsPartition {
        topic_id: partition.topic_id_field(),
        topic: partition.topic,
        partition: partition.index.get(),
        spec: spec.into(),
        timestamp_ms,
        ..Default::default()
    };
    let request = v1::ListOffsetsRequest {
        partitions: partitions.into_iter().map(wanted).collect(),
        isolation_level: isolation.to_field(),
        routing: v1::Routing::AnyBroker.into(),
    };
    match forward::offsets::list_offsets(&logs.local, request, deadlines).await {
        Ok(response) => Ok(response.results.iter().map(found_offset).collect()),
        // ListOffsets reports the error of a single partition as that of the call.
        Err(error) if count == 1 => Ok(vec![Err(error)]),
        Err(error) => Err(error),
    }
}

fn found_offset(result: &v1::ListOffsetsResult) -> Result<FoundOffset, ApiError> {
    if let Some(error) = &result.error {
        return Err(ApiError::from_proto(error));
    }
    let offset = (result.offset >= 0).then_some(Offset(result.offset));
    Ok(FoundOffset {
        offset,
        acknowledged_end: result.acknowledged_end_offset.map(Offset),
        log_start: result.log_start_offset.map(Offset),
        leader_epoch: LeaderEpoch(result.leader_epoch),
    })
}

fn missing_result() -> ApiError {
    errors::internal("a write has no result", "the leader has sent an empty response")
}
