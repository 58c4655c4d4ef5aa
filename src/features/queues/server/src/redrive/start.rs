//! The first call of a redrive: checks the rights, and finds the range of letters.

use super::{Redrive, partition_of, unless_complete};
use crate::batches::partition_ref;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::errors::unknown_topic;
use thalweg_cluster_logs::logs::{Deadlines, Isolation, MAX_PARTITIONS, OffsetQuery, OffsetsRequest};
use thalweg_coordinator_client::unexpected_reply;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{FinishLetters, FinishedLetters, QueuedPartition};
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::queue::settings::DEAD_LETTER_TOPIC;

impl Redrive {
    /// Writes no letter. So a client that repeats this call does not retry a record that has died again.
    pub(super) async fn start(&self) -> Result<v1::RedriveDeadLettersResponse, ApiError> {
        let access = &self.caller.access;
        let queue = self.describe(&self.request.group_id).await?;
        let name = dead_letter_topic(&queue)?;
        access.check(Operation::Read, Resource::topic(name))?;
        let sources = Vec::from_iter(queue.partitions.iter().filter(|source| self.is_selected(source)));
        access.check_topics(Operation::Write, sources.iter().map(|source| &source.topic))?;
        if sources.is_empty() && self.request.topic.is_empty() {
            self.check_hidden_topics(&queue)?;
        }

        let topic = self.queues.context.metadata.image().topic(name).cloned();
        let topic = topic.ok_or_else(|| unknown_topic(name))?;
        let partitions = Vec::from_iter((0..topic.partitions.len()).map(|index| partition_of(&topic, index)));
        let redrive_id = rand::random();
        let position = v1::RedrivePosition {
            redrive_id,
            topic_id: topic.id.0.to_vec().into(),
            end_offsets: self.end_offsets(&partitions).await?,
            next_offsets: self.start_offsets(redrive_id, partitions).await?,
        };
        Ok(v1::RedriveDeadLettersResponse {
            resume: unless_complete(position),
            uncopied: sources.iter().map(|source| source.uncopied).sum(),
            ..Default::default()
        })
    }

    /// Whether the request selects a partition of the queue, and the caller may know of it.
    fn is_selected(&self, source: &v1::QueuePartition) -> bool {
        (self.request.topic.is_empty() || self.request.topic == source.topic)
            && self.request.partition.is_none_or(|index| index == source.partition)
            && self.caller.access.may(Operation::Describe, Resource::topic(&source.topic))
    }

    /// Refuses a caller who sees none of the queue's topics, and may write none of them.
    fn check_hidden_topics(&self, queue: &v1::DescribeQueueResponse) -> Result<(), ApiError> {
        let access = &self.caller.access;
        let may_write =
            |source: &&v1::QueuePartition| access.may(Operation::Write, Resource::topic(&source.topic));
        let Some(source) = queue.partitions.iter().find(may_write).or(queue.partitions.first()) else {
            return Ok(());
        };
        access.check(Operation::Write, Resource::topic(&source.topic)).map_err(|error| {
            let message = format!("you may not write any topic that the queue {} reads", queue.group_id);
            ApiError::new(error.code, message)
        })
    }

    pub(super) async fn describe(&self, queue: &str) -> Result<v1::DescribeQueueResponse, ApiError> {
        let broker = Caller::of_broker(self.caller.until());
        let (reply, _) = self.queues.ask(&broker, queue, Step::Describe(Default::default())).await?;
        reply.description.ok_or_else(unexpected_reply)
    }

    async fn end_offsets(&self, partitions: &[QueuedPartition]) -> Result<Vec<i64>, ApiError> {
        let mut ends = Vec::new();
        for some in partitions.chunks(MAX_PARTITIONS) {
            let request = OffsetsRequest {
                partitions: some.iter().map(partition_ref).collect::<Result<_, _>>()?,
                query: OffsetQuery::Latest,
                // An open transaction must not hide the letters after it.
                isolation: Isolation::ReadUncommitted,
                deadlines: Deadlines::at(self.caller.until()),
            };
            for found in self.queues.logs.offsets(request).await? {
                ends.push(found?.required()?.get());
            }
        }
        Ok(ends)
    }

    /// Asks the queue where earlier redrives have ended.
    async fn start_offsets(
        &self,
        redrive_id: u64,
        partitions: Vec<QueuedPartition>,
    ) -> Result<Vec<i64>, ApiError> {
        let finished =
            |partition: QueuedPartition| FinishedLetters { partition: Some(partition), ..Default::default() };
        let finish = FinishLetters { redrive_id, partitions: partitions.into_iter().map(finished).collect() };
        Ok(self.ask(&self.caller, Step::FinishLetters(finish)).await?.start_offsets)
    }

    /// Until 0.10, the command line read the letters through the queue `NAME.retry`. Returns that queue's
    /// offset in a partition, or 0.
    pub(super) async fn sent_by_older_versions(&self, letters: &QueuedPartition) -> Result<i64, ApiError> {
        use ErrorCode::{InvalidRequest, UnknownGroup, WrongGroupKind};
        let partitions = match self.describe(&format!("{}.retry", self.request.group_id)).await {
            Ok(queue) => queue.partitions,
            Err(error) if matches!(error.code, UnknownGroup | WrongGroupKind | InvalidRequest) => Vec::new(),
            Err(error) => return Err(error),
        };
        let found =
            partitions.iter().find(|one| one.topic == letters.topic && one.partition == letters.partition);
        Ok(found.and_then(|one| one.start_offset).unwrap_or(0))
    }
}

fn dead_letter_topic(queue: &v1::DescribeQueueResponse) -> Result<&str, ApiError> {
    let setting = queue.settings.iter().find(|one| one.name == DEAD_LETTER_TOPIC && !one.value.is_empty());
    let message = format!("the queue {} has no dead-letter topic", queue.group_id);
    setting.map(|one| one.value.as_str()).ok_or_else(|| ApiError::new(ErrorCode::InvalidConfig, message))
}
