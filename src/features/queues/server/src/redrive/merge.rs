//! Chooses the letters for the next call of a redrive.
//!
//! When a dead-letter topic grows, the letters from one partition move on to another of its partitions. For a
//! queue with order by key, they are merged by their timestamps.

use super::read::Chunk;
use super::{Redrive, partition_of, remaining};
use crate::letter::Letter;
use std::collections::BTreeMap;
use std::ops::Range;
use thalweg_metadata::TopicImage;
use thalweg_proto::{ApiError, v1};
use thalweg_types::queue::settings::ORDER_BY_KEY;

/// The topic and the partition of a letter's record.
type SourcePartition = (String, Option<i32>);

/// The times of the next letters in one partition of the dead-letter topic.
struct Preview {
    index: usize,
    remaining: Range<i64>,
    /// The time of the first record.
    first: Option<i64>,
    /// The time of the first letter from each source.
    first_by_source: BTreeMap<SourcePartition, i64>,
    /// The letters that were not read are not older than this.
    horizon: i64,
}

impl Redrive {
    /// Reads the next letters, and returns them with their partition's index. `None` if none are left.
    pub(super) async fn next_chunk(
        &self,
        topic: &TopicImage,
        position: &v1::RedrivePosition,
    ) -> Result<Option<(usize, Chunk)>, ApiError> {
        let partitions = remaining(position);
        let Some((index, offsets)) = partitions.first().cloned() else { return Ok(None) };
        if partitions.len() == 1 || !self.is_ordered().await? {
            return Ok(Some((index, self.read(partition_of(topic, index), offsets).await?)));
        }
        let mut previews = Vec::new();
        for (index, offsets) in partitions {
            previews.push(self.preview(topic, index, offsets).await?);
        }
        previews.sort_by_key(|preview| preview.first);
        let oldest = previews.remove(0);
        let mut chunk = self.read(partition_of(topic, oldest.index), oldest.remaining).await?;
        let overtaking = chunk.records.iter().skip(1).find(|record| self.may_overtake(record, &previews));
        if let Some(end) = overtaking.map(|record| record.offset) {
            chunk.offsets.end = end;
            chunk.records.retain(|record| record.offset < end);
        }
        Ok(Some((oldest.index, chunk)))
    }

    async fn is_ordered(&self) -> Result<bool, ApiError> {
        let queue = self.describe(&self.request.group_id).await?;
        Ok(queue.settings.iter().any(|setting| setting.name == ORDER_BY_KEY && setting.value == "true"))
    }

    async fn preview(
        &self,
        topic: &TopicImage,
        index: usize,
        remaining: Range<i64>,
    ) -> Result<Preview, ApiError> {
        let chunk = self.read(partition_of(topic, index), remaining.clone()).await?;
        let mut first_by_source = BTreeMap::new();
        for record in &chunk.records {
            if let Some(source) = self.source(record) {
                first_by_source.entry(source).or_insert(record.timestamp_ms());
            }
        }
        let first = chunk.records.first().map(v1::Record::timestamp_ms);
        let last = chunk.records.last().map_or(i64::MIN, v1::Record::timestamp_ms);
        let horizon = if chunk.offsets.end < remaining.end { last } else { i64::MAX };
        Ok(Preview { index, remaining, first, first_by_source, horizon })
    }

    /// Whether another partition may have an older letter from the same source.
    fn may_overtake(&self, record: &v1::Record, others: &[Preview]) -> bool {
        let Some(source) = self.source(record) else { return false };
        others.iter().any(|other| {
            *other.first_by_source.get(&source).unwrap_or(&other.horizon) < record.timestamp_ms()
        })
    }

    fn source(&self, record: &v1::Record) -> Option<SourcePartition> {
        let headers = v1::Record { headers: record.headers.clone(), ..Default::default() };
        Letter::parse(headers, &self.request.group_id).map(|letter| (letter.topic, letter.partition))
    }
}
