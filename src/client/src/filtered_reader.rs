//! [`FilteredReader`]: reads the records of a partition that match a filter, with long polls.

use crate::admin::{in_present_topic, resolve};
use crate::client::MAX_CONTROL_MESSAGE;
use crate::proto::consumer_service_client::ConsumerServiceClient;
use crate::proto::partition_data::Data;
use crate::trace::Traced;
use crate::{Client, ClientError, Isolation, Start, proto};
use bytes::Bytes;
use thalweg_proto::ApiError;
use thalweg_types::{ErrorCode, Offset, PartitionId};

/// Reads the committed records of one partition that match a filter, without a group. The broker applies the filter.
/// It also returns the records on which the filter cannot decide.
///
/// ```no_run
/// # async fn example(client: thalweg_client::Client) -> Result<(), thalweg_client::ClientError> {
/// use thalweg_client::{PartitionId, Start};
///
/// let mut reader = client.filtered_reader("orders", PartitionId(0), Start::Earliest, "key=order-7").await?;
/// loop {
///     for record in reader.poll().await? {
///         println!("{}: {:?}", record.offset, record.value);
///     }
/// }
/// # }
/// ```
pub struct FilteredReader {
    client: Client,
    filter: String,
    position: proto::FetchPartition,
}

impl Client {
    /// Creates a [`FilteredReader`]. Its first poll fails if the filter is not valid.
    pub async fn filtered_reader(
        &self,
        topic: &str,
        partition: PartitionId,
        start: Start,
        filter: &str,
    ) -> Result<FilteredReader, ClientError> {
        let find = |id| resolve(self, topic, id, partition, start, Isolation::ReadCommitted);
        let (offset, topic_id) = in_present_topic(self, topic, find).await?;
        let position = proto::FetchPartition {
            topic: topic.to_owned(),
            topic_id: topic_id.map(|id| Bytes::copy_from_slice(&id.0)).unwrap_or_default(),
            partition: partition.get(),
            offset: offset.get(),
            ..Default::default()
        };
        Ok(FilteredReader { client: self.clone(), filter: filter.to_owned(), position })
    }
}

impl FilteredReader {
    /// The next offset to read. It also moves past the skipped records.
    pub fn position(&self) -> Offset {
        Offset(self.position.offset)
    }

    /// Returns the next matching records. The list is empty if the broker has only skipped records, or has waited half
    /// a second for new ones. The call can be cancelled without losing records.
    ///
    /// Fails with `OFFSET_OUT_OF_RANGE` if retention has deleted records that were not read yet.
    pub async fn poll(&mut self) -> Result<Vec<proto::Record>, ClientError> {
        let request = &proto::FetchRequest {
            partitions: vec![self.position.clone()],
            isolation_level: proto::IsolationLevel::ReadCommitted.into(),
            filter: self.filter.clone(),
            ..Default::default()
        };
        let fetch = |channel| async move { consumers(channel).fetch(request.clone()).await };
        let answer = self.client.call(fetch).await?;
        if !self.filter.is_empty() && !answer.is_filtered {
            let message = "the broker is too old to filter a read; upgrade it";
            return Err(ApiError::new(ErrorCode::Unsupported, message).into());
        }
        let Some(found) = answer.partitions.into_iter().next() else { return Ok(Vec::new()) };
        if let Some(error) = &found.error {
            return Err(ApiError::from_proto(error).into());
        }
        for gap in &found.lost {
            tracing::warn!(
                topic = %found.topic,
                partition = found.partition,
                first_offset = gap.first_offset,
                next_offset = gap.next_offset,
                "records were lost before they were read"
            );
        }
        self.position.offset = found.next_offset;
        self.position.last_leader_epoch = found.last_leader_epoch.or(self.position.last_leader_epoch);
        match found.data {
            Some(Data::Records(set)) => Ok(set.records),
            _ => Ok(Vec::new()),
        }
    }
}

fn consumers(channel: Traced) -> ConsumerServiceClient<Traced> {
    ConsumerServiceClient::new(channel).max_decoding_message_size(MAX_CONTROL_MESSAGE)
}
