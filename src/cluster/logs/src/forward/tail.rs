//! Tail: a topic's plain records from a given start on, whichever brokers lead its partitions. HTTP/2 flow
//! control is the only credit.
//!
//! The stream follows the topic. It reads new partitions from their beginning, and also a topic that is
//! deleted and created again. A call with `until_end` is different: it reads up to the end that each
//! partition has when the call starts, and ends if the topic is deleted.

use super::by_key::{Event, KeyReader};
use super::offsets;
use super::relay::{Relay, Skips};
use super::skip_notices::SkipNotices;
use crate::ClusterLogs;
use crate::caller::Caller;
use crate::logs::Deadlines;
use crate::logs::MAX_PARTITIONS;
use crate::read::lost::join_notices;
use crate::read::partition_error;
use crate::selection::{Decoding, ReaderFilter};
use crate::stream::Stopping;
use bytes::Bytes;
use futures_util::future::OptionFuture;
use futures_util::{Stream, StreamExt, stream};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use thalweg_partition::errors;
use thalweg_proto::v1::partition_data::Data;
use thalweg_proto::{ApiError, v1};
use thalweg_types::topic_changes::KnownTopic;
use thalweg_types::{ErrorCode, MetadataVersion, Offset};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::Status;

/// Bytes of one message. The value is small, because plain clients have small message limits.
const CHUNK_BYTES: u32 = 256 * 1024;
/// How long to look for leaders at the start, and to wait for the replication of acknowledged records.
const LEADER_WAIT: Duration = Duration::from_secs(10);
/// How often to check whether acknowledged records are replicated.
const REPLICATION_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// The time that the last such check has for its call to the leaders.
const LAST_CHECK_TIME: Duration = Duration::from_millis(250);

/// Opens the stream. Errors are the same as for Fetch, and they end the call.
pub async fn tail(
    logs: Arc<ClusterLogs>,
    caller: &Caller,
    request: v1::TailRequest,
) -> Result<impl Stream<Item = Result<v1::TailResponse, Status>> + use<>, ApiError> {
    let is_committed = crate::read::read_bound(request.isolation_level)?.is_stable();
    let decoding = if request.decode { Decoding::On { iso_times: request.iso_times } } else { Decoding::Off };
    let filter =
        logs.selector().for_reader(&logs.local.context.metadata, caller, &request.filter, decoding)?;
    // Subscribe to metadata changes before the lookup, so that no later change is missed.
    let versions = logs.local.engine.metadata.watch();
    let (topic, partitions) = partitions(&logs, &request)?;
    let until = caller.cap(Instant::now() + LEADER_WAIT);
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
    let stopping = Stopping::of(&logs.local.engine);
    let mut relay = plain_relay(Arc::clone(&logs), request.isolation_level, Skips::Always);
    relay.set_filter(filter.clone());
    relay.assign(assigned);
    let only_key = if request.until_end { None } else { filter.as_ref().and_then(ReaderFilter::only_key) };
    let shared = only_key.map(|key| {
        let name = (request.topic.as_str(), topic.id);
        KeyReader::new(&logs, name, request.isolation_level, key, caller.access.clone())
    });
    let tail = Tail {
        logs,
        relay,
        filter,
        shared,
        is_committed,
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

/// A relay for plain records, with unlimited credit.
pub(super) fn plain_relay(logs: Arc<ClusterLogs>, isolation_level: i32, skips: Skips) -> Relay {
    let start = v1::FetchStreamStart {
        report_failures: false,
        offsets_only: false,
        format: v1::RecordFormat::Records as i32,
        isolation_level,
        max_chunk_bytes: Some(CHUNK_BYTES),
        routing: v1::Routing::AnyBroker as i32,
    };
    let mut relay = Relay::new(logs, start, skips);
    relay.allow(v1::FetchStreamCredit { bytes: u64::MAX, records: None });
    relay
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
    let engine = &logs.local.engine;
    let topic = engine.known_topic(&request.topic).ok_or_else(|| engine.unknown_topic(&request.topic))?;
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
        let start = match start {
            v1::TailStart::Unspecified if self.request.until_end => v1::TailStart::Earliest,
            start => start,
        };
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
            _ if self.request.until_end => self.acknowledged_ends().await?,
            v1::TailStart::Earliest => vec![i64::MAX; self.partitions.len()],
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

    /// The end of the acknowledged records of each partition. Waits until the high watermarks have reached them.
    async fn acknowledged_ends(&self) -> Result<Vec<i64>, ApiError> {
        let mut ends = vec![i64::MAX; self.partitions.len()];
        loop {
            let results =
                self.list(v1::OffsetSpec::Latest, v1::IsolationLevel::ReadUncommitted as i32).await?;
            let mut behind = None;
            for (end, result) in ends.iter_mut().zip(results) {
                // A new leader may lack the records that only the previous one had.
                *end = result.acknowledged_end_offset.unwrap_or(result.offset).min(*end);
                if result.offset < *end {
                    behind = Some(result.partition);
                }
            }
            let Some(partition) = behind else { return Ok(ends) };
            if Instant::now() + REPLICATION_CHECK_INTERVAL + LAST_CHECK_TIME >= self.until {
                let topic = &self.request.topic;
                let message = format!(
                    "records of {topic}-{partition} that were written with acks=1 are not replicated yet; retry"
                );
                return Err(ApiError::new(ErrorCode::OffsetNotAvailable, message));
            }
            tokio::time::sleep(REPLICATION_CHECK_INTERVAL).await;
        }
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
        let results = self.list(spec, isolation_level).await?;
        Ok(results.into_iter().map(|result| result.offset).collect())
    }

    /// The result for each partition. Fails if one of them has an error.
    async fn list(
        &self,
        spec: v1::OffsetSpec,
        isolation_level: i32,
    ) -> Result<Vec<v1::ListOffsetsResult>, ApiError> {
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
        match answer.results.iter().find_map(|result| result.error.as_ref()) {
            Some(error) => Err(ApiError::from_proto(error)),
            None => Ok(answer.results),
        }
    }
}

struct Tail {
    logs: Arc<ClusterLogs>,
    topic: String,
    // Empty if the stream follows the name.
    topic_id: Bytes,
    relay: Relay,
    filter: Option<ReaderFilter>,
    // With a filter for one key: takes over the partitions that the relay has read to their end.
    shared: Option<KeyReader>,
    is_committed: bool,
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
                Some(event) = OptionFuture::from(self.shared.as_mut().map(KeyReader::next)) => {
                    match self.handle_shared(event).await {
                        Some(data) => data,
                        None => continue,
                    }
                }
                data = self.relay.next() => {
                    self.share_if_at_end(&data);
                    data
                }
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

    /// Moves a partition to the shared read if this message has its newest records.
    fn share_if_at_end(&mut self, data: &v1::PartitionData) {
        let end = if self.is_committed { data.last_stable_offset } else { data.high_watermark };
        if let Some(shared) = &mut self.shared
            && data.data.is_some()
            && data.next_offset >= end
            && let Some(place) = self.relay.place(&self.topic, data.partition)
            && shared.join(data.partition, place)
        {
            self.relay.unassign([(self.topic.clone(), data.partition)]);
        }
    }

    /// Turns an event of the shared read into a message like those of the relay.
    async fn handle_shared(&mut self, event: Event) -> Option<v1::PartitionData> {
        match event {
            Event::Left { partition, place } => {
                self.relay.resume(&self.topic, partition, place, !self.topic_id.is_empty());
                None
            }
            Event::Records { partition, mut records, next_offset, high_watermark } => {
                let topic = self.topic.clone();
                let filter = self.filter.as_ref()?;
                if let Err(error) = filter.select(&topic, &mut records).await {
                    return Some(partition_error(topic, partition, 0, &error));
                }
                let data = Some(Data::Records(v1::RecordSet { records }));
                Some(v1::PartitionData {
                    topic,
                    partition,
                    next_offset,
                    high_watermark,
                    data,
                    ..Default::default()
                })
            }
        }
    }

    fn read_new_partitions(&mut self) {
        let Some(now) = self.logs.local.engine.known_topic(&self.topic) else { return };
        let new = now.new_since(self.followed.replace(now));
        // The relay itself restarts the partitions that the previous topic also had.
        let is_shared = |partition| self.shared.as_ref().is_some_and(|shared| shared.has(partition));
        let new = new.filter(|partition| !self.relay.has(&self.topic, *partition) && !is_shared(*partition));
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
        let reached = match records.last() {
            Some(last) if self.records_left == 0 => last.offset + 1,
            _ => end.map_or(next_offset, |end| end.min(next_offset)),
        };
        let next_offset = self.filter.is_some().then_some(reached);
        let has_news = !records.is_empty() || !data.lost.is_empty() || next_offset.is_some();
        let skipped = join_notices(data.skipped.into_iter().chain(data.lost));
        has_news.then_some(v1::TailResponse {
            partition,
            records,
            high_watermark,
            skipped,
            position: None,
            next_offset,
        })
    }
}
