//! How a poll waits for data and reads it.

use super::{PollLimits, Polling, ReadResult, partition_error};
use crate::check;
use crate::cursor::{NO_OFFSET, UNRESOLVED};
use crate::filter::decode_matching;
use crate::options::Reset;
use crate::start_offsets::{self, LEADER_TIMEOUT, NamedPartition};
use crate::watches::{Owner, Watch};
use futures_util::FutureExt;
use futures_util::future::OptionFuture;
use std::time::Duration;
use thalweg_cluster_logs::api::{MAX_WAIT_MS, millis, skipped_records};
use thalweg_cluster_logs::caller::{COORDINATOR_WAIT, Caller};
use thalweg_cluster_logs::logs::{
    Isolation, MAX_PARTITIONS, PartitionRead, PartitionRef, ReadPosition, ReadRequest, ReadResponse,
    ReadSource,
};
use thalweg_cluster_logs::{Logs, decode};
use thalweg_proto::v1::partition_data::Data;
use thalweg_proto::{ApiError, Detail, v1};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, Retriable, TopicIdPartition};
use tokio::time::Instant;

/// The bytes to fetch for each requested record. Records beyond the requested number are fetched for nothing.
const BYTES_PER_RECORD: usize = 2048;
/// The fewest bytes to fetch.
const MIN_BYTES: usize = 64 << 10;
/// How long to wait for offsets that are part of an open transaction, if other partitions can be read.
const SHORT_OFFSETS_WAIT: Duration = Duration::from_millis(100);
/// After this time, a fetch without a wait begins again if a watched partition has news.
const SLOW_FETCH: Duration = Duration::from_millis(300);
/// The pause between two heartbeats of a waiting poll if the first one brought no news.
const HEARTBEAT_PAUSE: Duration = Duration::from_millis(500);

impl Polling<'_> {
    /// Reads until there is data or a change of the assignment, or the time is over.
    pub(super) async fn read(&mut self, wanted: &PollLimits) -> Result<ReadResult, ApiError> {
        let isolation = Isolation::from_field(self.cursor.isolation)?;
        let mut found = ReadResult {
            partitions: Vec::new(),
            unresolved: Vec::new(),
            charge: self.groups.context.answers.charge(0),
        };
        // If any record is enough, first read what is there. A busy member then needs no held heartbeat.
        let mut waits = wanted.min_bytes > 1;
        // News reaches a watch a moment late. A poll that does not wait would miss it.
        let may_watch = wanted.min_bytes == 1
            && wanted.until > Instant::now()
            && self.cursor.partitions.len() >= self.groups.context.config.limits.min_watched_partitions;
        let owner = Owner {
            group: self.group.clone(),
            member: self.member.clone(),
            isolation_level: self.cursor.isolation,
        };
        let mut watch = if may_watch { self.groups.watches.find(&owner) } else { None };
        // Only once, so that a partition that cannot be watched is fetched instead.
        let mut to_watch = may_watch.then_some(owner);
        // Only once, or steady news would keep a slow fetch from ending.
        let mut may_begin_again = true;
        loop {
            self.resolve(wanted, &mut found).await?;
            let at_once =
                !waits || self.has_changes() || wanted.min_bytes == 0 || Instant::now() >= wanted.until;
            if !at_once && let Some(owner) = to_watch.take() {
                watch = self.groups.watches.find_or_begin(self.caller, owner);
                if let Some(watch) = watch.as_deref() {
                    watch.add(self.to_fetch(Some(watch)));
                }
            }
            let news = watch.as_deref().map(Watch::news);
            let request = self.read_request(wanted, isolation, at_once, watch.as_deref());
            let fetched = match (request, at_once) {
                (Some(request), true) => tokio::select! {
                    fetched = self.groups.logs.read(request) => Some(fetched),
                    // The fetch may be waiting for a leader or a disk.
                    Some(()) = tokio::time::sleep(SLOW_FETCH).then(|()| OptionFuture::from(news)),
                        if may_begin_again => {
                        may_begin_again = false;
                        continue;
                    }
                },
                (None, true) => None,
                (request, false) => match self.wait(request, news, wanted).await? {
                    Waited::News => {
                        waits = false;
                        continue;
                    }
                    Waited::Fetched(fetched) => Some(fetched),
                    Waited::Changed(answer) => {
                        self.apply_answer(&answer)?;
                        // If the assignment of the client changes, answer at once, because the client may
                        // have to commit.
                        if !self.has_changes() {
                            self.update_assignment().await?;
                        }
                        continue;
                    }
                    // The fetch may have found less than `min_bytes`.
                    Waited::TimeIsOver if wanted.min_bytes > 1 => continue,
                    Waited::TimeIsOver => None,
                },
            };
            let read_again = match fetched {
                Some(fetched) => self.add_fetched(fetched?, wanted, &mut found).await?,
                None => false,
            };
            let is_over = self.has_changes() || wanted.min_bytes == 0 || Instant::now() >= wanted.until;
            if !read_again && (!found.partitions.is_empty() || is_over) {
                if found.partitions.is_empty() && self.cursor.partitions.len() > MAX_PARTITIONS {
                    // The next poll starts with the partitions that this one did not ask for.
                    self.cursor.rotation = self.cursor.rotation.wrapping_add(MAX_PARTITIONS as u32);
                }
                found.partitions.append(&mut found.unresolved);
                return Ok(found);
            }
            waits = !read_again;
        }
    }

    /// Finds the start offsets of new partitions. If that fails for a partition, the next poll tries again.
    async fn resolve(&mut self, wanted: &PollLimits, found: &mut ReadResult) -> Result<(), ApiError> {
        found.unresolved.clear();
        let image = self.groups.context.metadata.snapshot();
        let open =
            self.cursor.partitions.iter().filter(|(_, state)| state.next == UNRESOLVED && !state.is_revoking);
        let named: Vec<NamedPartition> =
            open.filter_map(|(at, _)| Some((*at, image.topic_by_id(at.topic)?.name.clone()))).collect();
        if named.is_empty() {
            return Ok(());
        }
        let query = self.start_query();
        let find = |caller: Caller| {
            let groups = self.groups;
            let query = &query;
            let named = named.clone();
            async move { start_offsets::find(groups, &caller, query, named).await }
        };
        // The coordinator holds the call while offsets are part of an open transaction. Other partitions
        // should not wait for that.
        let left = wanted.until.saturating_duration_since(Instant::now());
        let wait = if self.has_readable() { SHORT_OFFSETS_WAIT } else { left.max(LEADER_TIMEOUT) };
        let mut starts = find(self.caller.within(wait)).await;
        if starts.as_ref().is_err_and(|error| error.code == ErrorCode::CoordinatorNotAvailable) {
            starts = find(self.caller.clone()).await;
        }
        let starts = match starts {
            Err(error) if error.code == ErrorCode::UnstableOffsets => {
                let unresolved = named.iter().map(|(at, topic)| partition_error(topic, *at, &error));
                found.unresolved.extend(unresolved);
                return Ok(());
            }
            starts => starts?,
        };
        for start in starts {
            let Some(state) = self.cursor.partitions.get_mut(&start.at) else { continue };
            state.committed = start.committed.unwrap_or(-1);
            state.leader_epoch = start.epoch.unwrap_or(-1);
            match start.next {
                Ok(next) => state.next = next.unwrap_or(NO_OFFSET),
                Err(error) => found.unresolved.push(partition_error(&start.topic, start.at, &error)),
            }
        }
        Ok(())
    }

    /// The partitions that can be read, without those that `watch` knows to have no records.
    fn to_fetch(&self, watch: Option<&Watch>) -> Vec<(TopicIdPartition, ReadPosition)> {
        let all = self.cursor.partitions.iter().map(|(at, state)| (*at, state));
        let readable =
            all.filter(|(at, state)| state.next >= 0 && !state.is_revoking && !self.paused.contains(at));
        let readable = match watch {
            Some(watch) => watch.not_quiet(readable, |state| state.next),
            None => readable.collect(),
        };
        let image = self.groups.context.metadata.image();
        let named = readable.into_iter().filter_map(|(at, state)| {
            let topic = image.topic_by_id(at.topic)?.name.to_string();
            let position = ReadPosition {
                partition: PartitionRef { topic, topic_id: Some(at.topic), index: at.partition },
                offset: Offset(state.next),
                last_epoch: state.last_leader_epoch().map(LeaderEpoch),
                max_bytes: None,
            };
            Some((at, position))
        });
        named.collect()
    }

    /// The request for the partitions that may have records. The first partition changes with each poll.
    fn read_request(
        &self,
        wanted: &PollLimits,
        isolation: Isolation,
        at_once: bool,
        watch: Option<&Watch>,
    ) -> Option<ReadRequest> {
        // A poll is never refused, because it keeps the member in its group.
        if self.caller.access.is_over_read_quota() {
            return None;
        }
        let mut partitions = Vec::from_iter(self.to_fetch(watch).into_iter().map(|(_, wanted)| wanted));
        if partitions.is_empty() {
            return None;
        }
        let rotation = self.cursor.rotation as usize % partitions.len();
        partitions.rotate_left(rotation);
        partitions.truncate(MAX_PARTITIONS);
        let left = wanted.until.saturating_duration_since(Instant::now());
        let records = usize::try_from(wanted.records).unwrap_or(usize::MAX);
        let bytes = records.saturating_mul(BYTES_PER_RECORD).max(MIN_BYTES).min(wanted.bytes);
        let wait_ms = if at_once { 0 } else { millis(left).min(MAX_WAIT_MS) };
        let max_wait = Duration::from_millis(wait_ms.into());
        // If there is no leader, a long poll looks for one during its whole wait, and a little longer.
        let deadline = self.caller.deadline.unwrap_or_else(|| Instant::now() + max_wait + COORDINATOR_WAIT);
        Some(ReadRequest {
            partitions,
            isolation,
            source: ReadSource::Nearest,
            with_redriven_jobs: false,
            min_bytes: bytes.min(wanted.min_bytes as usize),
            max_bytes: bytes,
            max_wait,
            deadline: Some(deadline),
        })
    }

    /// Waits for data, and sends heartbeats meanwhile.
    async fn wait(
        &self,
        request: Option<ReadRequest>,
        news: Option<impl Future<Output = ()>>,
        wanted: &PollLimits,
    ) -> Result<Waited, ApiError> {
        let fetching = async {
            match request {
                Some(request) => self.groups.logs.read(request).await,
                None => std::future::pending().await,
            }
        };
        let end = tokio::time::sleep_until(wanted.until);
        tokio::pin!(fetching, end);
        tokio::select! {
            biased;
            // Check this first. When the broker stops, a fetch returns at once without data, and the loop
            // would repeat it again and again.
            () = self.groups.context.shutdown.triggered() => Err(thalweg_cluster_logs::errors::shutting_down()),
            fetched = &mut fetching => Ok(Waited::Fetched(fetched)),
            changed = self.hold_heartbeats(wanted.until) => changed.map(Waited::Changed),
            Some(()) = OptionFuture::from(news) => Ok(Waited::News),
            () = &mut end => Ok(Waited::TimeIsOver),
        }
    }

    /// Sends held heartbeats until an answer has a change. Returns an error if the member is not in the group
    /// any more.
    async fn hold_heartbeats(&self, until: Instant) -> Result<v1::HeartbeatResponse, ApiError> {
        loop {
            let started = Instant::now();
            let left = until.saturating_duration_since(started);
            let wait = left.min(check::longest_wait(self.cursor.session)).min(self.cursor.session / 3);
            let request = v1::HeartbeatRequest { max_wait_ms: Some(millis(wait)), ..self.request() };
            match self.heartbeat(request).await {
                Ok(answer) if answer.member_epoch != self.cursor.epoch.0 || answer.assignment.is_some() => {
                    return Ok(answer);
                }
                Ok(_) => {}
                // Records can be read while there is no coordinator.
                Err(error) if error.retriable() != Retriable::No => {
                    tracing::debug!(%error, group = %self.group, "a waiting poll's heartbeat failed");
                }
                Err(error) => return Err(error),
            }
            // If an answer without news comes early, another request of the same member is probably under
            // way.
            if started.elapsed() < wait / 2 || wait < HEARTBEAT_PAUSE {
                tokio::time::sleep(HEARTBEAT_PAUSE.min(left)).await;
            }
        }
    }

    /// Adds the fetched data to the answer. Returns `true` if the poll should read again at once from other
    /// offsets.
    async fn add_fetched(
        &mut self,
        fetched: ReadResponse,
        wanted: &PollLimits,
        found: &mut ReadResult,
    ) -> Result<bool, ApiError> {
        let ReadResponse { partitions, charge } = fetched;
        found.charge.grow(charge.bytes());
        let image = self.groups.context.metadata.snapshot();
        let mut records = wanted.records;
        let mut bytes = wanted.bytes;
        let mut out_of_range: Vec<NamedPartition> = Vec::new();
        let mut has_new_position = false;
        let mut scratch = Vec::new();
        for PartitionRead { topic: name, index, result } in partitions {
            let Some(topic) = image.topic(&name) else { continue };
            let at = TopicIdPartition { topic: topic.id, partition: index };
            let Some(state) = self.cursor.partitions.get_mut(&at) else { continue };
            let read = match result {
                Ok(read) => read,
                Err(error) => {
                    if error.code != ErrorCode::OffsetOutOfRange {
                        found.partitions.push(partition_error(&topic.name, at, &error));
                    } else if self.cursor.reset == Reset::None {
                        state.next = NO_OFFSET;
                    } else if let Some(skipped) = error.deleted_records() {
                        state.move_to(skipped.next.get());
                        self.skipped.push(skipped_records(&name, index.get(), skipped));
                        has_new_position = true;
                    } else if let Some(Detail::OffsetRange { parted_at: Some(offset), .. }) = error.detail {
                        // Records that the member has read are lost, and other records have their offsets.
                        // The member reads the new ones too.
                        tracing::warn!(
                            group = %self.group, topic = name, partition = index.get(), %offset,
                            "records that were read are lost; reading on from there"
                        );
                        state.move_to(offset.get());
                        has_new_position = true;
                    } else {
                        out_of_range.push((at, topic.name.clone()));
                    }
                    continue;
                }
            };
            if records == 0 || bytes == 0 {
                continue;
            }
            let batches = read.bytes;
            let last_leader_epoch = read.last_epoch.map(LeaderEpoch::get);
            let size = batches.len();
            let from = state.next;
            let wants_plain_records = self.cursor.format != v1::RecordFormat::Batches as i32;
            let (is_empty, data) = if wants_plain_records {
                let selection = decode::RecordSelection {
                    from: Offset(state.next),
                    until: None,
                    max_bytes: bytes,
                    max_records: records,
                    max_inflated_bytes: self.groups.context.config.limits.max_inflated_bytes,
                };
                let decoded = match decode_matching(
                    self.filter.as_ref(),
                    topic.name.as_str(),
                    &batches,
                    selection,
                    &mut scratch,
                )
                .await
                {
                    Ok(decoded) => decoded,
                    Err(error) => {
                        found.partitions.push(partition_error(&topic.name, at, &error));
                        continue;
                    }
                };
                // Offsets can have gaps after the last record, for example for the marker of a transaction.
                state.next =
                    if decoded.is_complete { read.next_offset.get() } else { decoded.next_offset.get() };
                state.leader_epoch = last_leader_epoch.unwrap_or(-1);
                self.skipped.extend(read.lost.into_iter().filter(|gap| gap.next_offset <= state.next));
                // Decompressed records take memory in addition to the fetched data.
                found.charge.grow(decoded.bytes.saturating_sub(size));
                records = records.saturating_sub(decoded.records.len() as u64);
                bytes = bytes.saturating_sub(decoded.bytes);
                (decoded.records.is_empty(), Data::Records(v1::RecordSet { records: decoded.records }))
            } else {
                state.next = read.next_offset.get();
                state.leader_epoch = last_leader_epoch.unwrap_or(-1);
                self.skipped.extend(read.lost);
                records = records.saturating_sub(decode::count_records(&batches));
                bytes = bytes.saturating_sub(size);
                (batches.is_empty(), Data::RecordBatches(batches))
            };
            let has_moved = state.next > from;
            // Skipped records count too, or a long run of them would keep the other partitions waiting.
            if has_moved || !is_empty {
                self.cursor.rotation = self.cursor.rotation.wrapping_add(1);
            }
            // A client that commits by itself must learn that its position has moved, also without records.
            let is_news = has_moved && self.cursor.auto_commit.is_none();
            if is_empty && !is_news {
                continue;
            }
            found.partitions.push(v1::PartitionData {
                topic: name,
                partition: index.get(),
                next_offset: state.next,
                high_watermark: read.ends.high_watermark.get(),
                last_stable_offset: read.ends.last_stable_offset.get(),
                log_start_offset: read.ends.log_start_offset.get(),
                last_leader_epoch,
                data: Some(data),
                ..Default::default()
            });
        }
        let starts = start_offsets::reset(self.groups, self.caller, &self.start_query(), &out_of_range).await;
        for ((at, topic), next) in out_of_range.iter().zip(starts) {
            match (next, self.cursor.partitions.get_mut(at)) {
                (Ok(Some(next)), Some(state)) => {
                    has_new_position |= state.next != next.offset.get();
                    state.next = next.offset.get();
                    state.leader_epoch = next.leader_epoch.get();
                }
                (Err(error), _) => found.partitions.push(partition_error(topic, *at, &error)),
                _ => {}
            }
        }
        Ok(has_new_position && found.partitions.is_empty())
    }
}

enum Waited {
    Fetched(Result<ReadResponse, ApiError>),
    Changed(v1::HeartbeatResponse),
    /// A watched partition may have records.
    News,
    TimeIsOver,
}
