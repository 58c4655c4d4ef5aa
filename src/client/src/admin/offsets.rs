//! Offsets of partitions, and the deletion of records.

use super::{Admin, admin};
use crate::client::MAX_CONTROL_MESSAGE;
use crate::proto::consumer_service_client::ConsumerServiceClient;
use crate::{Client, ClientError, Isolation, Start, proto};
use bytes::Bytes;
use std::future::Future;
use std::ops::Range;
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_types::backoff::Backoff;
use thalweg_types::units::check_epoch_millis;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionId, TopicId};
use tokio::time::Instant;

/// How often to check whether acknowledged records are replicated.
const REPLICATION_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The offsets and the size of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionOffsets {
    /// The topic's name.
    pub topic: String,
    /// The partition.
    pub partition: PartitionId,
    /// The first offset that still exists.
    pub log_start: Offset,
    /// The high watermark: the offset after the last record that consumers can read.
    pub high_watermark: Offset,
    /// The size of the partition's files on its leader, in bytes. `None` if the broker does not report it.
    pub log_bytes: Option<u64>,
}

impl Admin {
    /// Returns the offsets and sizes of partitions, at most 10,000 in one call. Fails if one of the partitions
    /// cannot be read.
    ///
    /// ```no_run
    /// # async fn example(client: thalweg_client::Client) -> Result<(), thalweg_client::ClientError> {
    /// use thalweg_types::PartitionId;
    ///
    /// for found in client.admin().partition_offsets(&[("orders".to_owned(), PartitionId(0))]).await? {
    ///     println!("{}-{}: {} to {}", found.topic, found.partition, found.log_start, found.high_watermark);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn partition_offsets(
        &self,
        partitions: &[(String, PartitionId)],
    ) -> Result<Vec<PartitionOffsets>, ClientError> {
        self.partition_offset_results(partitions).await?.into_iter().collect()
    }

    /// Like [`partition_offsets`](Self::partition_offsets), but each partition succeeds or fails on its own. The
    /// results are in the order of `partitions`.
    pub async fn partition_offset_results(
        &self,
        partitions: &[(String, PartitionId)],
    ) -> Result<Vec<Result<PartitionOffsets, ClientError>>, ClientError> {
        if partitions.is_empty() {
            return Ok(Vec::new());
        }
        let asked = partitions.iter().map(|(topic, partition)| proto::ListOffsetsPartition {
            topic: topic.clone(),
            partition: partition.get(),
            spec: proto::OffsetSpec::Latest.into(),
            ..Default::default()
        });
        let request = proto::ListOffsetsRequest {
            partitions: asked.collect(),
            isolation_level: proto::IsolationLevel::ReadUncommitted.into(),
            routing: proto::Routing::AnyBroker.into(),
        };
        let answer = self
            .client
            .call(|channel| {
                let request = request.clone();
                let mut service =
                    ConsumerServiceClient::new(channel).max_decoding_message_size(MAX_CONTROL_MESSAGE);
                async move { service.list_offsets(request).await }
            })
            .await?;
        let offsets = |result: proto::ListOffsetsResult| match &result.error {
            Some(error) => Err(ApiError::from_proto(error).into()),
            None => Ok(PartitionOffsets {
                topic: result.topic,
                partition: PartitionId(result.partition),
                log_start: Offset(result.log_start_offset.unwrap_or(0)),
                high_watermark: Offset(result.offset),
                log_bytes: result.log_bytes.and_then(|bytes| u64::try_from(bytes).ok()),
            }),
        };
        Ok(answer.results.into_iter().map(offsets).collect())
    }

    /// Returns the offset after the last record that was acknowledged before this call, committed or not.
    ///
    /// Records that were written with [`Acks::Leader`](crate::Acks::Leader) can be read only when they are replicated.
    /// The call waits for that, and fails with `OFFSET_NOT_AVAILABLE` after `limit`.
    pub async fn acknowledged_end(
        &self,
        topic: &str,
        partition: PartitionId,
        limit: Duration,
    ) -> Result<Offset, ClientError> {
        let begun = Instant::now();
        let mut end = i64::MAX;
        loop {
            let latest = self.list_offset(topic, partition, proto::OffsetSpec::Latest, 0).await?;
            // A new leader may lack the records that only the previous one had.
            end = end.min(latest.acknowledged_end_offset.unwrap_or(latest.offset));
            if latest.offset >= end {
                return Ok(Offset(end));
            }
            if begun.elapsed() >= limit {
                let message = format!(
                    "records of {topic}-{partition} that were written with acks=1 are not replicated yet; retry"
                );
                return Err(ApiError::new(ErrorCode::OffsetNotAvailable, message).into());
            }
            tokio::time::sleep(REPLICATION_CHECK_INTERVAL).await;
        }
    }

    /// Fails with `OFFSET_OUT_OF_RANGE` if the offset is beyond the end of the partition.
    pub(crate) async fn check_not_beyond_end(
        &self,
        topic: &str,
        partition: PartitionId,
        offset: Offset,
    ) -> Result<(), ClientError> {
        let latest = self.list_offset(topic, partition, proto::OffsetSpec::Latest, 0).await?;
        let end = Offset(latest.acknowledged_end_offset.unwrap_or(latest.offset));
        if offset > end {
            let message = format!("offset {offset} is out of range: {topic}-{partition} ends at {end}");
            return Err(ApiError::new(ErrorCode::OffsetOutOfRange, message).into());
        }
        Ok(())
    }

    /// Returns the offset of a position among all records, committed or not. [`Start::Latest`] gives the high
    /// watermark. So does a timestamp later than that of every record.
    pub async fn offset_of(
        &self,
        topic: &str,
        partition: PartitionId,
        at: Start,
    ) -> Result<Offset, ClientError> {
        if let Start::Offset(offset) = at {
            return Ok(offset);
        }
        let isolation = Isolation::ReadUncommitted;
        let ask = |id| resolve(&self.client, topic, id, partition, at, isolation);
        Ok(in_present_topic(&self.client, topic, ask).await?.0)
    }

    /// Like [`offset_of`](Self::offset_of), for a reader with this isolation. With
    /// [`Isolation::ReadCommitted`], [`Start::Latest`] gives the last stable offset.
    pub async fn offset_with(
        &self,
        topic: &str,
        partition: PartitionId,
        at: Start,
        isolation: Isolation,
    ) -> Result<Offset, ClientError> {
        let ask = |id| resolve(&self.client, topic, id, partition, at, isolation);
        Ok(in_present_topic(&self.client, topic, ask).await?.0)
    }

    /// Returns the unchanged answer of `ListOffsets`. The offset is -1 if no record matches.
    pub async fn list_offset(
        &self,
        topic: &str,
        partition: PartitionId,
        spec: proto::OffsetSpec,
        timestamp_ms: i64,
    ) -> Result<proto::ListOffsetsResult, ClientError> {
        let isolation = Isolation::ReadUncommitted;
        let ask = |id| list_offset(&self.client, topic, id, partition, spec, timestamp_ms, isolation);
        Ok(in_present_topic(&self.client, topic, ask).await?.0)
    }

    /// Deletes the records below offset `before`. [`Offset::NONE`] stands for the high watermark. Returns the
    /// first remaining offset. Fails with `INVALID_TRANSACTION_STATE` if an open transaction has some of the records.
    pub async fn delete_records(
        &self,
        topic: &str,
        partition: PartitionId,
        before: Offset,
    ) -> Result<Offset, ClientError> {
        self.trim(topic, partition, before, false).await
    }

    /// Like [`delete_records`](Self::delete_records), also for records of an open transaction. It may then be
    /// committed without them.
    pub async fn force_delete_records(
        &self,
        topic: &str,
        partition: PartitionId,
        before: Offset,
    ) -> Result<Offset, ClientError> {
        self.trim(topic, partition, before, true).await
    }

    /// Gives up the records of the segment with this offset, whose object is damaged or missing in the object
    /// store. Returns their offsets. Fails with `INVALID_REQUEST` unless the records are certainly lost.
    pub async fn skip_lost_segment(
        &self,
        topic: &str,
        partition: PartitionId,
        offset: Offset,
    ) -> Result<Range<Offset>, ClientError> {
        let call = |channel| {
            let request = proto::SkipLostSegmentRequest {
                topic: topic.to_owned(),
                partition: partition.get(),
                offset: offset.get(),
            };
            async move { admin(channel).skip_lost_segment(request).await }
        };
        let gap = self.client.call(call).await?;
        Ok(Offset(gap.first_offset)..Offset(gap.next_offset))
    }

    async fn trim(
        &self,
        topic: &str,
        partition: PartitionId,
        before: Offset,
        force: bool,
    ) -> Result<Offset, ClientError> {
        let request = proto::DeleteRecordsRequest {
            partitions: vec![proto::DeleteRecordsPartition {
                topic: topic.to_owned(),
                partition: partition.get(),
                before_offset: before.get(),
            }],
            routing: proto::Routing::AnyBroker.into(),
            force,
        };
        let answer = self
            .client
            .call(|channel| {
                let request = request.clone();
                async move { admin(channel).delete_records(request).await }
            })
            .await?;
        let result = answer.results.into_iter().next();
        let result = result.ok_or(ClientError::Protocol("an answer has no result"))?;
        match result.error {
            Some(error) => Err(ApiError::from_proto(&error).into()),
            None => Ok(Offset(result.log_start_offset)),
        }
    }
}

/// Makes a call about the topic that has this name at present. `ask` gets the topic's id, if it is known.
/// Also returns that id.
pub(crate) async fn in_present_topic<T, F>(
    client: &Client,
    topic: &str,
    ask: impl Fn(Option<TopicId>) -> F,
) -> Result<(T, Option<TopicId>), ClientError>
where
    F: Future<Output = Result<T, ClientError>>,
{
    let config = client.config();
    let until = Instant::now() + config.request_timeout;
    let mut backoff = Backoff::new(config.retry_backoff, config.retry_backoff_max);
    // If the topic cannot be described, the call fails too, with the reason.
    let mut id = client.metadata(topic).await.ok().and_then(|known| known.known_id());
    loop {
        let error = match ask(id).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopic) && id.is_some() => error,
            outcome => return outcome.map(|found| (found, id)),
        };
        // The topic was deleted and created again, or the broker lags behind.
        let now = client.refresh(topic).await?.known_id();
        if now == id {
            let pause = backoff.next_pause(rand::random());
            if Instant::now() + pause >= until {
                return Err(error);
            }
            client.rotate_endpoints();
            tokio::time::sleep(pause).await;
        }
        id = now;
    }
}

/// Converts a [`Start`] to an offset of the topic with this id. Without an id, only the name counts.
pub(crate) async fn resolve(
    client: &Client,
    topic: &str,
    topic_id: Option<TopicId>,
    partition: PartitionId,
    at: Start,
    isolation: Isolation,
) -> Result<Offset, ClientError> {
    let ask = |spec, time| list_offset(client, topic, topic_id, partition, spec, time, isolation);
    let found = match at {
        Start::Offset(offset) => return Ok(offset),
        Start::Earliest => ask(proto::OffsetSpec::Earliest, 0).await?.offset,
        Start::Latest => ask(proto::OffsetSpec::Latest, 0).await?.offset,
        Start::Timestamp(time) => match ask(proto::OffsetSpec::Timestamp, time.as_millis()).await?.offset {
            -1 => ask(proto::OffsetSpec::Latest, 0).await?.offset,
            found => found,
        },
    };
    if found < 0 {
        Err(ClientError::Protocol("a partition has no first or latest offset"))
    } else {
        Ok(Offset(found))
    }
}

async fn list_offset(
    client: &Client,
    topic: &str,
    topic_id: Option<TopicId>,
    partition: PartitionId,
    spec: proto::OffsetSpec,
    timestamp_ms: i64,
    isolation: Isolation,
) -> Result<proto::ListOffsetsResult, ClientError> {
    if spec == proto::OffsetSpec::Timestamp {
        check_epoch_millis(timestamp_ms).map_err(|why| ApiError::invalid("timestamp_ms", why.to_string()))?;
    }
    let min_leader_epoch = client.cache().leader_epoch(topic, partition).map(LeaderEpoch::get);
    let request = proto::ListOffsetsRequest {
        partitions: vec![proto::ListOffsetsPartition {
            topic: topic.to_owned(),
            partition: partition.get(),
            spec: spec.into(),
            timestamp_ms,
            min_leader_epoch,
            topic_id: topic_id.map(|id| Bytes::copy_from_slice(&id.0)).unwrap_or_default(),
            from_offset: 0,
        }],
        isolation_level: proto::IsolationLevel::from(isolation).into(),
        routing: proto::Routing::AnyBroker.into(),
    };
    let answer = client
        .call(|channel| {
            let request = request.clone();
            async move {
                let service = ConsumerServiceClient::new(channel);
                service.max_decoding_message_size(MAX_CONTROL_MESSAGE).list_offsets(request).await
            }
        })
        .await?;
    let result = answer.results.into_iter().next();
    let result = result.ok_or(ClientError::Protocol("an answer has no result"))?;
    match &result.error {
        Some(error) => Err(ApiError::from_proto(error).into()),
        None => {
            client.cache().observe_epoch(topic, partition, LeaderEpoch(result.leader_epoch));
            Ok(result)
        }
    }
}
