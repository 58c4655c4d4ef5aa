//! How a poll waits for data and reads it.

use super::{PollLimits, Polling, ReadResult, partition_error};
use crate::access::{COORDINATOR_WAIT, Caller};
use crate::byte_budget::Charge;
use crate::forward::{self, skipped_records};
use crate::group::Groups;
use crate::group::check;
use crate::group::cursor::{NO_OFFSET, UNRESOLVED};
use crate::group::options::{Reset, millis};
use crate::group::start_offsets::{self, LEADER_TIMEOUT, NamedPartition};
use crate::group::watches::Watch;
use crate::read::decode;
use crate::read::fetch::MAX_PARTITIONS;
use futures_util::FutureExt;
use futures_util::future::OptionFuture;
use std::time::Duration;
use thalweg_core::group::assignor::TopicIdPartition;
use thalweg_core::{ErrorCode, Offset, PartitionId, Retriable};
use thalweg_proto::v1::partition_data::Data;
use thalweg_proto::{ApiError, Detail, v1};
use tokio::time::Instant;

const MAX_WAIT_MS: u32 = crate::read::fetch::MAX_WAIT_MS;
/// The bytes to fetch for each requested record. Records beyond the requested number are fetched for nothing.
const BYTES_A_RECORD: usize = 2048;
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
        let (partitions, unresolved) = (Vec::new(), Vec::new());
        let mut found = ReadResult { partitions, unresolved, charge: self.groups.answers.charge(0) };
        // If any record is enough, first read what is there. A busy member then needs no held heartbeat.
        let mut waits = wanted.min_bytes > 1;
        // News reaches a watch a moment late. A poll that does not wait would miss it.
        let may_watch = wanted.min_bytes == 1
            && wanted.until > Instant::now()
            && self.cursor.partitions.len() >= self.groups.config.limits.min_watched_partitions;
        let owner = (self.group.clone(), self.member.clone(), self.cursor.isolation);
        let mut watch = may_watch.then(|| self.groups.watches.find(&owner)).flatten();
        // Only once, so that a partition that cannot be watched is fetched instead.
        let mut to_watch = may_watch.then_some(owner);
        // Only once, or steady news would keep a slow fetch from ending.
        let mut may_begin_again = true;
        loop {
            self.resolve(wanted, &mut found).await?;
            let at_once =
                !waits || self.has_changes() || wanted.min_bytes == 0 || Instant::now() >= wanted.until;
            if let Some(owner) = to_watch.take_if(|_| !at_once) {
                watch = self.groups.watches.find_or_begin(&self.groups.forwarder, self.caller, owner);
                watch.as_deref().inspect(|watch| watch.add(self.to_fetch(Some(watch)).into_iter()));
            }
            let news = watch.as_deref().map(Watch::news);
            let request = self.fetch_request(wanted, at_once, watch.as_deref());
            let fetched = match (request, at_once) {
                (Some(request), true) => tokio::select! {
                    fetched = self.fetch(request) => Some(fetched),
                    // The fetch may be waiting for a leader or a disk.
                    Some(()) = tokio::time::sleep(SLOW_FETCH).then(|()| OptionFuture::from(news)), if may_begin_again => {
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
        let image = self.groups.engine.metadata.snapshot();
        let open =
            self.cursor.partitions.iter().filter(|(_, state)| state.next == UNRESOLVED && !state.is_revoking);
        let named: Vec<NamedPartition> =
            open.filter_map(|(at, _)| Some((*at, image.topic_by_id(at.topic)?.name.clone()))).collect();
        if named.is_empty() {
            return Ok(());
        }
        let query = self.start_query();
        let find = |caller: Caller| {
            let (groups, query, named) = (self.groups, &query, named.clone());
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
    fn to_fetch(&self, watch: Option<&Watch>) -> Vec<(TopicIdPartition, v1::FetchPartition)> {
        let all = self.cursor.partitions.iter().map(|(at, state)| (*at, state));
        let readable =
            all.filter(|(at, state)| state.next >= 0 && !state.is_revoking && !self.paused.contains(at));
        let readable = match watch {
            Some(watch) => watch.not_quiet(readable, |state| state.next),
            None => readable.collect(),
        };
        let image = self.groups.engine.metadata.image();
        let named = readable.into_iter().filter_map(|(at, state)| {
            let wanted = v1::FetchPartition {
                topic: image.topic_by_id(at.topic)?.name.to_string(),
                partition: at.partition.get(),
                offset: state.next,
                last_leader_epoch: state.last_leader_epoch(),
                topic_id: at.topic.0.to_vec().into(),
                ..Default::default()
            };
            Some((at, wanted))
        });
        named.collect()
    }

    /// The request for the partitions that may have records. The first partition changes with each poll.
    fn fetch_request(
        &self,
        wanted: &PollLimits,
        at_once: bool,
        watch: Option<&Watch>,
    ) -> Option<v1::FetchRequest> {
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
        let bytes = records.saturating_mul(BYTES_A_RECORD).max(MIN_BYTES).min(wanted.bytes);
        Some(v1::FetchRequest {
            partitions,
            min_bytes: Some(wanted.min_bytes.min(u32::try_from(bytes).unwrap_or(u32::MAX))),
            max_wait_ms: Some(if at_once { 0 } else { millis(left).min(MAX_WAIT_MS) }),
            max_bytes: u32::try_from(bytes).ok(),
            isolation_level: self.cursor.isolation,
            // Fetch batches, whatever format the client wants: only the records that go into the answer are
            // decoded.
            format: v1::RecordFormat::Batches as i32,
            routing: v1::Routing::AnyBroker as i32,
            rack: String::new(),
        })
    }

    async fn fetch(&self, request: v1::FetchRequest) -> Result<(v1::FetchResponse, Charge), ApiError> {
        fetch(self.groups, self.caller, request).await
    }

    /// Waits for data, and sends heartbeats meanwhile.
    async fn wait(
        &self,
        request: Option<v1::FetchRequest>,
        news: Option<impl Future<Output = ()>>,
        wanted: &PollLimits,
    ) -> Result<Waited, ApiError> {
        let fetching = async {
            match request {
                Some(request) => fetch(self.groups, self.caller, request).await,
                None => std::future::pending().await,
            }
        };
        let end = tokio::time::sleep_until(wanted.until);
        tokio::pin!(fetching, end);
        tokio::select! {
            biased;
            // Check this first. When the broker stops, a fetch returns at once without data, and the loop
            // would repeat it again and again.
            () = self.groups.engine.shutdown.triggered() => Err(thalweg_partition::errors::shutting_down()),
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
        fetched: (v1::FetchResponse, Charge),
        wanted: &PollLimits,
        found: &mut ReadResult,
    ) -> Result<bool, ApiError> {
        let (response, charge) = fetched;
        found.charge.grow(charge.bytes());
        let image = self.groups.engine.metadata.snapshot();
        let (mut records, mut bytes) = (wanted.records, wanted.bytes);
        let mut out_of_range: Vec<NamedPartition> = Vec::new();
        let mut has_new_position = false;
        let mut scratch = Vec::new();
        for mut data in response.partitions {
            let Some(topic) = image.topic(&data.topic) else { continue };
            let at = TopicIdPartition { topic: topic.id, partition: PartitionId(data.partition) };
            let Some(state) = self.cursor.partitions.get_mut(&at) else { continue };
            if let Some(error) = data.error.as_ref().map(ApiError::from_proto) {
                match error.code {
                    ErrorCode::OffsetOutOfRange if self.cursor.reset != Reset::None => {
                        if let Some(skipped) = error.deleted_records() {
                            (state.next, state.leader_epoch, state.committed) = (skipped.next.get(), -1, -1);
                            self.skipped.push(skipped_records(&data.topic, data.partition, skipped));
                            has_new_position = true;
                            continue;
                        }
                        // Records that the member has read are lost, and other records have their offsets.
                        // The member reads the new ones too.
                        if let Some(Detail::OffsetRange { parted_at: Some(at), .. }) = error.detail {
                            tracing::warn!(group = %self.group, topic = data.topic, partition = data.partition, offset = %at, "records that were read are lost; reading on from there");
                            (state.next, state.leader_epoch, state.committed) = (at.get(), -1, -1);
                            has_new_position = true;
                            continue;
                        }
                        out_of_range.push((at, topic.name.clone()));
                    }
                    ErrorCode::OffsetOutOfRange => state.next = NO_OFFSET,
                    _ => found.partitions.push(data),
                }
                continue;
            }
            if records == 0 || bytes == 0 {
                continue;
            }
            let Some(Data::RecordBatches(batches)) = data.data.take() else { continue };
            let size = batches.len();
            // A client that commits by itself must learn that its position has moved, also without records.
            let from = state.next;
            let is_news = |next: i64| next > from && self.cursor.auto_commit.is_none();
            if Format::is_plain(self.cursor.format) {
                let terms = decode::RecordSelection {
                    from: Offset(state.next),
                    until: None,
                    max_bytes: bytes,
                    max_records: records,
                    max_inflated_bytes: self.groups.config.limits.max_inflated_bytes,
                };
                let decoded = match decode::decode(&batches, terms, &mut scratch) {
                    Ok(decoded) => decoded,
                    Err(error) => {
                        let message = format!("a stored batch cannot be read: {error}");
                        let error = ApiError::new(ErrorCode::StorageError, message);
                        found.partitions.push(partition_error(&topic.name, at, &error));
                        continue;
                    }
                };
                // Offsets can have gaps after the last record, for example for the marker of a transaction.
                state.next = if decoded.is_complete { data.next_offset } else { decoded.next_offset.get() };
                state.leader_epoch = data.last_leader_epoch.unwrap_or(-1);
                if decoded.records.is_empty() && !is_news(state.next) {
                    continue;
                }
                // Decompressed records take memory in addition to the fetched data.
                found.charge.grow(decoded.bytes.saturating_sub(size));
                records = records.saturating_sub(decoded.records.len() as u64);
                bytes = bytes.saturating_sub(decoded.bytes);
                data.data = Some(Data::Records(v1::RecordSet { records: decoded.records }));
            } else {
                (state.next, state.leader_epoch) = (data.next_offset, data.last_leader_epoch.unwrap_or(-1));
                if batches.is_empty() && !is_news(state.next) {
                    continue;
                }
                records = records.saturating_sub(decode::count_records(&batches));
                bytes = bytes.saturating_sub(size);
                data.data = Some(Data::RecordBatches(batches));
            }
            data.next_offset = state.next;
            self.cursor.rotation = self.cursor.rotation.wrapping_add(1);
            found.partitions.push(data);
        }
        let starts = start_offsets::reset(self.groups, self.caller, &self.start_query(), &out_of_range).await;
        for ((at, topic), next) in out_of_range.iter().zip(starts) {
            match (next, self.cursor.partitions.get_mut(at)) {
                (Ok(Some(next)), Some(state)) => {
                    has_new_position |= state.next != next;
                    (state.next, state.leader_epoch) = (next, -1);
                }
                (Err(error), _) => found.partitions.push(partition_error(topic, *at, &error)),
                _ => {}
            }
        }
        Ok(has_new_position && found.partitions.is_empty())
    }
}

enum Waited {
    Fetched(Result<(v1::FetchResponse, Charge), ApiError>),
    Changed(v1::HeartbeatResponse),
    /// A watched partition may have records.
    News,
    TimeIsOver,
}

struct Format;

impl Format {
    fn is_plain(number: i32) -> bool {
        number != v1::RecordFormat::Batches as i32
    }
}

async fn fetch(
    groups: &Groups,
    caller: &Caller,
    request: v1::FetchRequest,
) -> Result<(v1::FetchResponse, Charge), ApiError> {
    // If there is no leader, a long poll looks for one during its whole wait, and a little longer.
    let single = match request.partitions.as_slice() {
        [only] => Some((only.topic.clone(), only.partition)),
        _ => None,
    };
    let deadline = caller.deadline.unwrap_or_else(|| {
        Instant::now() + Duration::from_millis(request.max_wait_ms().into()) + COORDINATOR_WAIT
    });
    match forward::fetch::fetch(&groups.forwarder, request, Some(deadline)).await {
        // If the request has a single partition, its error is the error of the call.
        Err(error) if error.code != ErrorCode::Throttled && single.is_some() => {
            let (topic, partition) = single.unwrap_or_default();
            let data = crate::read::partition_error(topic, partition, 0, &error);
            Ok((v1::FetchResponse { partitions: vec![data] }, groups.answers.charge(0)))
        }
        outcome => outcome,
    }
}
