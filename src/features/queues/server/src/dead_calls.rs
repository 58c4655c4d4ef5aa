//! The calls that list, show, retry and discard dead records.

use crate::read::{Format, look_up, read};
use crate::{Queues, check};
use std::time::Duration;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::logs::OffsetQuery;
use thalweg_cluster_logs::{BrokerContext, CallFuture};
use thalweg_coordinator_client::unexpected_reply;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{LockedRange, LockedRecords, QueuedPartition};
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::ErrorCode;
use thalweg_types::queue::MAX_RECORDS;
use tokio::time::Instant;

/// How long a retry looks for deleted records at most.
const DELETION_CHECK_TIME: Duration = Duration::from_secs(2);

impl Queues {
    /// Serves ListDeadRecords. Keep the charge as long as the response.
    pub fn list_dead_records<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::ListDeadRecordsRequest,
    ) -> CallFuture<'a, (v1::ListDeadRecordsResponse, Charge)> {
        Box::pin(async move {
            if let Some(page_size) = request.page_size {
                check::number(page_size, 1..=MAX_RECORDS, "page_size")?;
            }
            check::selection(&self.context, &request.topic, None)?;
            let group = request.group_id.clone();
            self.check_not_set_aside(caller, &group, &request.topic).await?;
            let (reply, charge) = self.ask(caller, &group, Step::ListDead(request)).await?;
            Ok((reply.dead.ok_or_else(unexpected_reply)?, charge))
        })
    }

    /// Fails if the queue's jobs in `topic` are set aside with that topic. An empty name stands for all topics.
    async fn check_not_set_aside(&self, caller: &Caller, queue: &str, topic: &str) -> Result<(), ApiError> {
        if !self.context.metadata.image().was_recovered() {
            return Ok(());
        }
        let request = v1::DescribeQueueRequest { group_id: queue.to_owned(), ..Default::default() };
        let (description, _) = self.describe_queue(caller, request).await?;
        let mut selected = description.partitions.iter().filter(|one| topic.is_empty() || one.topic == topic);
        if selected.all(|one| self.context.known_topic(&one.topic).is_some()) {
            return Ok(());
        }
        let message = "a topic of the queue may be set aside, so its dead records are unknown; restore it with \
                       \"thalweg cluster set-aside restore\", or name another topic";
        Err(ApiError::new(ErrorCode::CoordinatorNotAvailable, message))
    }

    /// Serves GetDeadRecord. Keep the charge as long as the response.
    pub fn get_dead_record<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::GetDeadRecordRequest,
    ) -> CallFuture<'a, (v1::GetDeadRecordResponse, Charge)> {
        Box::pin(async move {
            check_selection(&self.context, &request.topic, Some(request.partition), Some(request.offset))?;
            let dead = self.find_dead(caller, &request).await?;
            let v1::GetDeadRecordRequest { topic, partition, offset, .. } = request;
            let wanted = LockedRecords {
                partition: Some(QueuedPartition { topic, partition, ..Default::default() }),
                ranges: vec![LockedRange { offset, end_offset: offset + 1, ..Default::default() }],
                // A random version matches no entry of the cache.
                log_version: rand::random(),
            };
            let mut found = read(self, wanted, Format::Records, 1, self.context.until(caller.deadline)).await;
            if let Some(error) = found.error {
                return Err(error);
            }
            let response = v1::GetDeadRecordResponse { dead: Some(dead), record: found.records.pop() };
            Ok((response, self.context.answers.charge(found.bytes)))
        })
    }

    /// Serves RetryDeadRecords.
    pub fn retry_dead_records<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::RetryDeadRecordsRequest,
    ) -> CallFuture<'a, v1::RetryDeadRecordsResponse> {
        Box::pin(async move {
            check_selection(&self.context, &request.topic, request.partition, request.offset)?;
            let group = request.group_id.clone();
            let deleted = self.count_deleted(caller, &request).await?;
            let (reply, _) = self.ask(caller, &group, Step::RetryDead(request)).await?;
            Ok(v1::RetryDeadRecordsResponse {
                records: (reply.retried - deleted.records).max(0),
                only_in_letters: reply.only_in_letters + deleted.only_in_letters.min(reply.retried),
            })
        })
    }

    /// Counts the selected dead records that are deleted, and those of them with a letter. A queue lists them
    /// until its next scan.
    async fn count_deleted(
        &self,
        caller: &Caller,
        request: &v1::RetryDeadRecordsRequest,
    ) -> Result<v1::RetryDeadRecordsResponse, ApiError> {
        let until = caller.cap(Instant::now() + DELETION_CHECK_TIME);
        let mut deleted = v1::RetryDeadRecordsResponse::default();
        let mut list = v1::ListDeadRecordsRequest {
            group_id: request.group_id.clone(),
            topic: request.topic.clone(),
            ..Default::default()
        };
        while Instant::now() < until {
            let (mut page, _) = self.list_dead_records(caller, list.clone()).await?;
            let Some(first) = page.ranges.first().cloned() else { break };
            page.ranges.retain(|dead| dead.topic == first.topic && dead.partition == first.partition);
            let mut log_start = 0;
            if request.partition.is_none_or(|index| index == first.partition) {
                let partition = QueuedPartition {
                    topic: first.topic.clone(),
                    partition: first.partition,
                    ..Default::default()
                };
                // A partition without a leader must not prevent the retry.
                log_start = look_up(self, &partition, OffsetQuery::Earliest, until).await.unwrap_or(0);
            }
            for dead in &page.ranges {
                let gone = dead.offset..log_start.min(dead.last_offset + 1);
                let count = match request.offset {
                    Some(offset) => i64::from(gone.contains(&offset)),
                    None => (gone.end - gone.start).max(0),
                };
                deleted.records += count;
                deleted.only_in_letters += if dead.is_copied { count } else { 0 };
            }
            let end_of_partition = v1::DeadRecords { last_offset: i64::MAX - 1, ..first };
            list.after =
                page.ranges.pop().filter(|last| last.last_offset < log_start).or(Some(end_of_partition));
        }
        Ok(deleted)
    }

    /// Serves DiscardDeadRecords.
    pub fn discard_dead_records<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::DiscardDeadRecordsRequest,
    ) -> CallFuture<'a, v1::DiscardDeadRecordsResponse> {
        Box::pin(async move {
            if request.all == request.offset.is_some() {
                return Err(ApiError::invalid("all", "set either offset or all"));
            }
            check_selection(&self.context, &request.topic, request.partition, request.offset)?;
            let group = request.group_id.clone();
            let (reply, _) = self.ask(caller, &group, Step::DiscardDead(request)).await?;
            Ok(v1::DiscardDeadRecordsResponse { records: reply.discarded })
        })
    }

    /// The entry of one record in the list of dead records.
    async fn find_dead(
        &self,
        caller: &Caller,
        request: &v1::GetDeadRecordRequest,
    ) -> Result<v1::DeadRecords, ApiError> {
        let v1::GetDeadRecordRequest { group_id, topic, partition, offset } = request.clone();
        let missing = format!("the queue lists no dead record at offset {offset} of {topic}-{partition}");
        let after = v1::DeadRecords {
            topic: topic.clone(),
            partition,
            last_offset: offset - 1,
            ..Default::default()
        };
        let list = v1::ListDeadRecordsRequest { group_id, topic, page_size: Some(1), after: Some(after) };
        let (mut page, _) = self.list_dead_records(caller, list).await?;
        match page.ranges.pop().filter(|dead| dead.partition == partition && dead.offset == offset) {
            Some(dead) => Ok(v1::DeadRecords { last_offset: offset, ..dead }),
            None => Err(ApiError::new(ErrorCode::OffsetOutOfRange, missing).with_field("offset")),
        }
    }
}

/// Checks the fields that select dead records.
pub fn check_selection(
    context: &BrokerContext,
    topic: &str,
    partition: Option<i32>,
    offset: Option<i64>,
) -> Result<(), ApiError> {
    let lacks_topic = partition.is_some() && topic.is_empty();
    let lacks_partition = offset.is_some() && partition.is_none();
    if lacks_topic || lacks_partition {
        return Err(ApiError::invalid(
            "partition",
            "an offset needs its partition, and a partition its topic",
        ));
    }
    if offset.is_some_and(i64::is_negative) {
        return Err(ApiError::invalid("offset", "an offset is 0 or more"));
    }
    check::selection(context, topic, partition)
}
