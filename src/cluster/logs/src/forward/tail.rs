//! Tail: a topic's plain records from a given start on, whichever brokers lead its partitions. HTTP/2 flow
//! control is the only credit.
//!
//! The stream follows the topic. It reads new partitions from their beginning, and also a topic that is
//! deleted and created again. A call with `until_end` is different: it reads up to the end that each
//! partition has when the call starts, and ends if the topic is deleted.

use super::offsets;
use super::relay::{Relay, Skips};
use super::skip_notices::SkipNotices;
use crate::ClusterLogs;
use crate::logs::Deadlines;
use crate::logs::MAX_PARTITIONS;
use crate::read::lost::join_notices;
use crate::stream::Stopping;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use thalweg_core::topic_changes::KnownTopic;
use thalweg_core::{ErrorCode, MetadataVersion, Offset};
use thalweg_partition::errors;
use thalweg_partition::errors::unknown_topic;
use thalweg_proto::v1::partition_data::Data;
use thalweg_proto::{ApiError, v1};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::Status;

/// Bytes of one message. The value is small, because plain clients have small message limits.
const CHUNK_BYTES: u32 = 256 * 1024;
/// How long to look for leaders at the start.
const LEADER_WAIT: Duration = Duration::from_secs(10);

/// Opens the stream. Errors are the same as for Fetch, and they end the call.
pub async fn tail(
    logs: Arc<ClusterLogs>,
    request: v1::TailRequest,
    deadline: Option<Instant>,
) -> Result<impl Stream<Item = Result<v1::TailResponse, Status>> + use<>, ApiError> {
    crate::read::read_bound(request.isolation_level)?;
    // Subscribe to metadata changes before the lookup, so that no later change is missed.
    let versions = logs.local.engine.metadata.watch();
    let (topic, partitions) = partitions(&logs, &request)?;
    let until = Instant::now() + LEADER_WAIT;
    let until = deadline.map_or(until, |deadline| until.min(deadline));
    let offsets = OffsetBounds { logs: &logs, request: &request, partitions: &partitions, until };
    let (mut starts, ends) = offsets.find().await?;
    if let Some(position) = &request.position {
        offsets.start_at(position, topic, &mut starts).await?;
    }
    let position = request.report_position.then(|| v1::TailPosition {
        offsets: partitions.iter().copied().zip(starts.iter().copied()).collect(),
        topic_id: topic.id.0.to_vec().into(),
    });

    let mut open = HashMap::new();
    let mut assigned = Vec::with_capacity(partitions.len());
    // End offsets and positions do not apply to another topic with the same name.
    let is_bound = request.until_end || request.report_position;
    let topic_id = if is_bound { topic.id.0.to_vec().into() } else { Bytes::new() };
    for ((partition, start), end) in partitions.iter().zip(starts).zip(ends) {
        if request.until_end {
            if start >= end {
                continue;
            }
            open.insert(*partition, end);
        }
        assigned.push(partition_at(&request.topic, &topic_id, *partition, start));
    }
    let start = v1::FetchStreamStart {
        report_failures: false,
        offsets_only: false,
        format: v1::RecordFormat::Records as i32,
        isolation_level: request.isolation_level,
        max_chunk_bytes: Some(CHUNK_BYTES),
        routing: v1::Routing::AnyBroker as i32,
    };
    let stopping = Stopping::of(&logs.local.engine);
    let mut relay = Relay::new(Arc::clone(&logs), start, Skips::Always);
    relay.allow(v1::FetchStreamCredit { bytes: u64::MAX, records: None });
    relay.assign(assigned);
    let tail = Tail {
        logs,
        relay,
        skip_notices: SkipNotices::default(),
        followed: (request.partitions.is_empty() && !request.until_end).then_some(topic),
        topic: request.topic,
        topic_id,
        versions,
        ends: request.until_end.then_some(open),
        records_left: if request.max_records == 0 { u64::MAX } else { request.max_records },
        done: false,
        stopping,
    };
    let first =
        position.map(|position| Ok(v1::TailResponse { position: Some(position), ..Default::default() }));
    Ok(stream::iter(first).chain(stream::unfold(tail, |mut tail| async move {
        let message = tail.next().await?;
        Some((message.map_err(Status::from), tail))
    })))
}

fn partition_at(topic: &str, topic_id: &Bytes, partition: i32, offset: i64) -> v1::FetchStreamPartition {
    let topic = topic.to_owned();
    let topic_id = topic_id.clone();
    v1::FetchStreamPartition { topic, topic_id, partition, offset, ..Default::default() }
}

/// The current topic, and the partitions of it that the request wants.
fn partitions(logs: &ClusterLogs, request: &v1::TailRequest) -> Result<(KnownTopic, Vec<i32>), ApiError> {
    if request.topic.is_empty() {
        return Err(ApiError::invalid("topic", "name the topic to read"));
    }
    if request.partitions.len() > MAX_PARTITIONS {
        return Err(ApiError::invalid("partitions", format!("name at most {MAX_PARTITIONS} partitions")));
    }
    let topic = logs.local.engine.known_topic(&request.topic).ok_or_else(|| unknown_topic(&request.topic))?;
    // Remove duplicates and sort.
    let wanted: BTreeSet<i32> = request.partitions.iter().copied().collect();
    let wanted =
        if wanted.is_empty() { (0..topic.partitions).collect() } else { wanted.into_iter().collect() };
    Ok((topic, wanted))
}

/// Finds the start and end offsets for this request.
struct OffsetBounds<'a> {
    logs: &'a Arc<ClusterLogs>,
    request: &'a v1::TailRequest,
    partitions: &'a [i32],
    until: Instant,
}

impl OffsetBounds<'_> {
    /// The start offset and the current end offset of each partition. Looks up the end only if it is needed.
    async fn find(&self) -> Result<(Vec<i64>, Vec<i64>), ApiError> {
        let start = v1::TailStart::try_from(self.request.start).map_err(|_| {
            ApiError::invalid("start", format!("{} is not a valid start", self.request.start))
        })?;
        if start == v1::TailStart::Offset && self.request.offset < 0 {
            return Err(ApiError::invalid(
                "offset",
                "an offset is not negative; start at earliest or latest instead",
            ));
        }
        // `until_end` covers every acknowledged record, so an open transaction must not lower the offsets.
        let isolation = if self.request.until_end {
            v1::IsolationLevel::ReadUncommitted as i32
        } else {
            self.request.isolation_level
        };
        let ends = match start {
            v1::TailStart::Earliest if !self.request.until_end => vec![i64::MAX; self.partitions.len()],
            _ => self.offsets(v1::OffsetSpec::Latest, isolation).await?,
        };
        let starts = match start {
            v1::TailStart::Unspecified | v1::TailStart::Latest => ends.clone(),
            v1::TailStart::Earliest => self.offsets(v1::OffsetSpec::Earliest, isolation).await?,
            v1::TailStart::Offset => {
                let offset = self.request.offset;
                let first = self.offsets(v1::OffsetSpec::Earliest, isolation).await?;
                // A reader of committed records may also start in a transaction that is still open.
                let last = if isolation == v1::IsolationLevel::ReadCommitted as i32 {
                    self.offsets(v1::OffsetSpec::Latest, 0).await?
                } else {
                    ends.clone()
                };
                for (first, last) in first.into_iter().zip(last) {
                    if offset < first || offset > last {
                        return Err(errors::offset_out_of_range(Offset(offset), Offset(first), Offset(last)));
                    }
                }
                vec![offset; self.partitions.len()]
            }
            v1::TailStart::Timestamp => {
                let found = self.offsets(v1::OffsetSpec::Timestamp, isolation).await?;
                found.into_iter().zip(&ends).map(|(at, end)| if at < 0 { *end } else { at }).collect()
            }
        };
        Ok((starts, ends))
    }

    /// Replaces the `starts` of the partitions that the position names.
    async fn start_at(
        &self,
        position: &v1::TailPosition,
        topic: KnownTopic,
        starts: &mut [i64],
    ) -> Result<(), ApiError> {
        if !matches!(position.topic_id.len(), 0 | 16) {
            return Err(ApiError::invalid("position.topic_id", "a topic's id has 16 bytes"));
        }
        let first = self.offsets(v1::OffsetSpec::Earliest, 0).await?;
        if !position.topic_id.is_empty() && *position.topic_id != topic.id.0 {
            starts.copy_from_slice(&first);
            return Ok(());
        }
        let last = self.offsets(v1::OffsetSpec::Latest, 0).await?;
        for (partition, offset) in &position.offsets {
            let Ok(at) = self.partitions.binary_search(partition) else {
                let message =
                    format!("partition {partition} has a start offset, and is not among those to read");
                return Err(ApiError::invalid("position.offsets", message));
            };
            if !(0..=last[at]).contains(offset) {
                return Err(errors::offset_out_of_range(
                    Offset(*offset),
                    Offset(first[at]),
                    Offset(last[at]),
                ));
            }
            starts[at] = *offset;
        }
        Ok(())
    }

    async fn offsets(&self, spec: v1::OffsetSpec, isolation_level: i32) -> Result<Vec<i64>, ApiError> {
        let wanted = |partition: &i32| v1::ListOffsetsPartition {
            topic: self.request.topic.clone(),
            partition: *partition,
            spec: spec as i32,
            timestamp_ms: self.request.timestamp_ms,
            ..Default::default()
        };
        let request = v1::ListOffsetsRequest {
            partitions: self.partitions.iter().map(wanted).collect(),
            isolation_level,
            routing: v1::Routing::AnyBroker as i32,
        };
        let answer = offsets::list_offsets(&self.logs.local, request, Deadlines::at(self.until)).await?;
        let offset = |result: v1::ListOffsetsResult| match &result.error {
            Some(error) => Err(ApiError::from_proto(error)),
            None => Ok(result.offset),
        };
        answer.results.into_iter().map(offset).collect()
    }
}

struct Tail {
    logs: Arc<ClusterLogs>,
    topic: String,
    // Empty if the stream follows the name.
    topic_id: Bytes,
    relay: Relay,
    skip_notices: SkipNotices,
    // The topic at the last lookup, if the request reads all of its partitions.
    followed: Option<KnownTopic>,
    versions: watch::Receiver<MetadataVersion>,
    // With `until_end`: the end offset of each partition that is still being read.
    ends: Option<HashMap<i32, i64>>,
    records_left: u64,
    done: bool,
    stopping: Stopping,
}

impl Tail {
    async fn next(&mut self) -> Option<Result<v1::TailResponse, ApiError>> {
        loop {
            let finished = self.ends.as_ref().is_some_and(HashMap::is_empty);
            if self.done || finished || self.records_left == 0 {
                return None;
            }
            let data = tokio::select! {
                biased;
                () = self.stopping.wait() => {
                    self.done = true;
                    return Some(Err(errors::shutting_down()));
                }
                Ok(()) = self.versions.changed(), if self.followed.is_some() => {
                    self.read_new_partitions();
                    continue;
                }
                data = self.relay.next() => data,
            };
            if let Some(error) = data.error.as_ref().map(ApiError::from_proto) {
                // The topic was created again with fewer partitions.
                if self.followed.is_some() && error.code == ErrorCode::UnknownPartition {
                    continue;
                }
                self.done = true;
                return Some(Err(error));
            }
            if let Some(answer) = self.answer(data) {
                return Some(Ok(answer));
            }
        }
    }

    fn read_new_partitions(&mut self) {
        let Some(now) = self.logs.local.engine.known_topic(&self.topic) else { return };
        let new = now.new_since(self.followed.replace(now));
        // The relay itself restarts the partitions that the previous topic also had.
        let new = new.filter(|partition| !self.relay.has(&self.topic, *partition));
        let new: Vec<_> =
            new.map(|partition| partition_at(&self.topic, &self.topic_id, partition, 0)).collect();
        if !new.is_empty() {
            self.relay.assign(new);
        }
    }

    fn answer(&mut self, data: v1::PartitionData) -> Option<v1::TailResponse> {
        let partition = data.partition;
        let next_offset = data.next_offset;
        let end = self.ends.as_ref().map(|ends| ends.get(&partition).copied().unwrap_or(0));
        if end.is_some_and(|end| next_offset >= end) {
            self.ends.as_mut().map(|ends| ends.remove(&partition));
            self.relay.unassign([(self.topic.clone(), partition)]);
        }
        let data = self.skip_notices.pass(data)?;
        let mut records = match data.data {
            Some(Data::Records(set)) => set.records,
            _ => Vec::new(),
        };
        records.retain(|record| end.is_none_or(|end| record.offset < end));
        records.truncate(usize::try_from(self.records_left).unwrap_or(usize::MAX));
        self.records_left -= records.len() as u64;
        let high_watermark = data.high_watermark;
        let has_news = !records.is_empty() || !data.lost.is_empty();
        let skipped = join_notices(data.skipped.into_iter().chain(data.lost));
        has_news.then_some(v1::TailResponse { partition, records, high_watermark, skipped, position: None })
    }
}
