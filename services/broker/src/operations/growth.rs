//! Finds what would break if a topic got more partitions. Keys and message ids then select other partitions.

use crate::access::Caller;
use std::collections::BTreeSet;
use std::sync::Arc;
use thalweg_cluster_logs::logs::{
    Deadlines, Isolation, OffsetQuery, OffsetsRequest, PartitionRef, ReadRequest, ReadSource,
};
use thalweg_cluster_logs::{ClusterLogs, Logs};
use thalweg_delays::Delays;
use thalweg_metadata::TopicImage;
use thalweg_proto::{ApiError, v1};
use thalweg_types::batch::{BatchError, BatchIter, Limits, Records};
use thalweg_types::{ErrorCode, Offset, Timestamp, message_id};
use tokio::time::Instant;

/// The most bytes of a topic that are searched for keys and message ids.
const MAX_SEARCHED_BYTES: usize = 64 << 20;
/// The size of one read.
const READ_BYTES: usize = 1 << 20;

/// A reason why the records of a topic may depend on the number of partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Dependency {
    Keys,
    MessageIds,
    /// Message ids outlive their records until the end of `dedup.window.ms`.
    RecentlyDeletedRecords,
    DelayedRecords,
    /// Some records could not be searched.
    Unknown,
}

impl Dependency {
    fn consequence(self, topic: &TopicImage) -> String {
        let of_keys = "a new record can overtake an earlier one with its key, also in an ordered queue, and a \
                       conditional write no longer sees the earlier records of its key";
        let of_ids = "a repeat of an earlier message id can be stored again";
        match self {
            Dependency::Keys if topic.config.cleanup_policy.compact => format!(
                "the topic has records with keys: a new value or a tombstone no longer removes the earlier value of \
                 its key, tombstones no longer expire, {of_keys}"
            ),
            Dependency::Keys => format!("the topic has records with keys: {of_keys}"),
            Dependency::MessageIds => format!("the topic has records with message ids: {of_ids}"),
            Dependency::RecentlyDeletedRecords => {
                format!("the topic may remember the message ids of deleted records: {of_ids}")
            }
            Dependency::DelayedRecords => {
                "the topic has delayed records, which keep their partitions: their keys and message ids may \
                 then select other partitions, where a write with replace does not find them"
                    .to_owned()
            }
            Dependency::Unknown => format!(
                "the topic is too large to search, or a partition cannot be read. If it has keys, {of_keys}. If it \
                 has message ids, {of_ids}"
            ),
        }
    }
}

/// Checks topics before they get more partitions.
pub struct Growth {
    pub(super) logs: Arc<ClusterLogs>,
    pub(super) delays: Arc<Delays>,
}

impl Growth {
    /// One sentence for each guarantee that more partitions would break.
    pub async fn consequences(&self, topic: &TopicImage, now: Timestamp, until: Instant) -> Vec<String> {
        let mut found = BTreeSet::new();
        let searched = tokio::time::timeout_at(until, self.search(topic, now, until, &mut found)).await;
        if found.is_empty() && !matches!(searched, Ok(Ok(()))) {
            found.insert(Dependency::Unknown);
        }
        found.into_iter().map(|dependency| dependency.consequence(topic)).collect()
    }

    /// Adds the dependencies of the topic to `found`. Fails if it cannot search all records.
    async fn search(
        &self,
        topic: &TopicImage,
        now: Timestamp,
        until: Instant,
        found: &mut BTreeSet<Dependency>,
    ) -> Result<(), ApiError> {
        let request = v1::DescribeDelaysRequest { topic: topic.name.to_string() };
        let delays = self.delays.describe_delays(&Caller::server(None, None, Some(until)), request).await?;
        if delays.topics.iter().any(|waiting| waiting.records > 0) {
            found.insert(Dependency::DelayedRecords);
        }

        let partitions = Vec::from_iter(
            topic.partitions().map(|(index, _)| PartitionRef::named(topic.name.as_str(), index)),
        );
        let starts = self.offsets(&partitions, OffsetQuery::Earliest, until).await?;
        let ends = self.offsets(&partitions, OffsetQuery::Latest, until).await?;
        let mut searched_bytes = 0;
        let window_ms = topic.config.dedup_window_ms;
        let window_start = now.saturating_add_millis(-window_ms);
        for ((partition, start), end) in partitions.into_iter().zip(starts).zip(ends) {
            let may_remember_ids = window_ms > 0 && start > Offset(0);
            if may_remember_ids && start == end {
                found.insert(Dependency::RecentlyDeletedRecords);
            }
            let mut offset = start;
            while offset < end {
                let request = ReadRequest {
                    source: ReadSource::Leader,
                    deadline: Some(until),
                    ..ReadRequest::one(partition.clone(), offset, READ_BYTES)
                };
                let mut response = self.logs.read(request).await?;
                let batches = response.take_one()?.ok_or_else(incomplete_search)?;
                // The deleted records are older than the first one that remains.
                if may_remember_ids && offset == start && !begins_before(&batches.bytes, window_start) {
                    found.insert(Dependency::RecentlyDeletedRecords);
                }
                add_dependencies(&batches.bytes, found).map_err(|_| incomplete_search())?;
                searched_bytes += batches.bytes.len();
                if searched_bytes > MAX_SEARCHED_BYTES {
                    return Err(incomplete_search());
                }
                offset = batches.next_offset;
            }
        }
        Ok(())
    }

    async fn offsets(
        &self,
        partitions: &[PartitionRef],
        query: OffsetQuery,
        until: Instant,
    ) -> Result<Vec<Offset>, ApiError> {
        let request = OffsetsRequest {
            partitions: partitions.to_vec(),
            query,
            isolation: Isolation::ReadUncommitted,
            deadlines: Deadlines::at(until),
        };
        self.logs.offsets(request).await?.into_iter().map(|found| found?.required()).collect()
    }
}

/// The refusal of a change that has these consequences.
pub fn refusal(topic: &str, consequences: &[String]) -> ApiError {
    let message = format!(
        "with more partitions, the keys and message ids of \"{topic}\" select other partitions; {}. Copy the records \
         to a new topic instead, or accept this with force",
        consequences.join("; ")
    );
    ApiError::new(ErrorCode::ForceRequired, message).with_field("force")
}

fn incomplete_search() -> ApiError {
    ApiError::new(ErrorCode::ForceRequired, "not all records were searched")
}

fn begins_before(batches: &[u8], time: Timestamp) -> bool {
    matches!(BatchIter::new(batches).next(), Some(Ok(first)) if first.header.max_timestamp < time)
}

fn add_dependencies(batches: &[u8], found: &mut BTreeSet<Dependency>) -> Result<(), BatchError> {
    let mut scratch = Vec::new();
    for batch in BatchIter::new(batches) {
        batch?.walk_with_permit(
            &mut scratch,
            Limits::default().max_inflated_bytes,
            |records: Records<'_>| {
                for record in records {
                    let record = record?;
                    if record.key.is_some() {
                        found.insert(Dependency::Keys);
                    }
                    if message_id::stored(&record).is_some() {
                        found.insert(Dependency::MessageIds);
                    }
                }
                Ok(())
            },
        )?;
    }
    Ok(())
}
