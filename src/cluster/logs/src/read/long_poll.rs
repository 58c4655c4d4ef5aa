//! The long poll of all calls with one answer: reads until there is enough, or the time is over.

use super::confirm_leader::Refusal;
use super::reader::{Key, Reader};
use futures_util::future::join_all;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_partition::read::{Batches, ReadLimits};
use thalweg_proto::ApiError;
use thalweg_runtime::byte_budget::{ByteBudget, Charge};
use thalweg_types::Offset;
use tokio::time::{Instant, sleep_until};

/// The [`PollOptions::patience`] of a call whose unfinished reads are given up with its answer.
pub const DISK_PATIENCE: Duration = Duration::from_millis(250);
/// How long a storage error waits for records of other partitions. Some clients fetch again without a pause.
const STORAGE_ERROR_WAIT: Duration = Duration::from_millis(500);

/// How much to read, and how long to wait for it.
#[derive(Debug, Clone, Copy)]
pub struct PollOptions {
    pub min_bytes: usize,
    /// The most bytes of all partitions.
    pub max_bytes: usize,
    /// The end of the wait for `min_bytes`.
    pub until: Instant,
    /// When the answer must leave, even if the disk has not answered.
    pub deadline: Option<Instant>,
    /// How long the other partitions wait for one that is read from the disk, so that all keep their order.
    /// They do not wait for the object store.
    pub patience: Duration,
    /// Whether to fill the answer from the next segments, and to wait for `min_bytes` although a partition
    /// has reached its limit. Kafka does neither.
    pub fills: bool,
    /// Whether the wait also ends when a partition has only markers or aborted records.
    pub ends_at_any_offset: bool,
    /// Whether the first batch is returned even if it is larger than `max_bytes`.
    pub whole_first: bool,
}

/// The result for one partition.
#[derive(Debug)]
pub struct Found<E = ApiError> {
    pub key: Key,
    /// The offset at which the read began.
    pub from: Offset,
    pub result: Result<Batches, E>,
}

/// The result of a long poll.
#[derive(Debug)]
pub struct Polled {
    /// The partitions that were read, with or without data, in the order of their turns.
    pub partitions: Vec<Found>,
    /// The bytes of the batches. Keep this as long as they.
    pub held: Charge,
    /// Whether the broker's memory for answers was used up.
    pub is_out_of_memory: bool,
}

/// Reads the partitions that have news, and waits for more. `max_bytes` returns the limit of a partition. The
/// reader's offsets are behind the returned batches afterwards. The batches count against `budget`.
pub async fn long_poll<T>(
    reader: &mut Reader<T>,
    options: PollOptions,
    budget: &Arc<ByteBudget>,
    max_bytes: impl Fn(&T) -> usize,
) -> Polled {
    let local = Arc::clone(reader.local());
    let mut answer = Answer::new(options, reader.len(), budget.charge(0));
    let began = Instant::now();
    let stopping = local.engine.shutdown.triggered();
    tokio::pin!(stopping);
    // Nobody waits again for the reads of an earlier call.
    let mut patient_until = reader.is_reading_locally().then(Instant::now);
    reader.take_notifications();
    loop {
        if let Some((key, result)) = reader.take_finished() {
            if answer.add(reader, key, max_bytes(reader.value(key)), result) {
                // Other tasks of the thread get a turn before the next part of a long aborted transaction.
                tokio::task::yield_now().await;
            }
            if !answer.is_enough() && !reader.is_reading_locally() {
                patient_until = None;
            }
            continue;
        }
        let patience = reader
            .is_reading_locally()
            .then(|| *patient_until.get_or_insert(Instant::now() + options.patience));
        let patience = patience.filter(|until| *until > Instant::now());
        if patience.is_none() && reader.begin_next(|key, value| answer.limits(key, max_bytes(value))) {
            continue;
        }
        let has_advanced =
            |found: &Found<Refusal>| found.result.as_ref().is_ok_and(|read| read.next_offset != found.from);
        let is_over = answer.is_enough()
            || (options.ends_at_any_offset && answer.partitions.iter().any(has_advanced))
            || Instant::now() >= answer.options.until;
        // An answer is not empty only because the disk is slow.
        let is_empty = answer.held.bytes() == 0 && !answer.has_error && !answer.has_storage_error;
        let needs_disk = reader.is_reading() && is_empty;
        if is_over && patience.is_none() && !needs_disk {
            break;
        }
        let until = answer.options.until;
        let timer = async {
            match patience.or((!is_over).then_some(until)).into_iter().chain(options.deadline).min() {
                Some(at) => sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = &mut stopping => break,
            () = reader.changed() => {}
            () = timer => {}
            // The wait for `min_bytes` can take minutes.
            () = budget.reclaim(|| Some(began)), if !is_over && answer.held.bytes() > 0 => {
                answer.is_out_of_memory = true;
            }
        }
        if options.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            break;
        }
        if !is_over || needs_disk {
            reader.take_notifications();
        }
    }
    let Answer { partitions, held, is_out_of_memory, .. } = answer;
    let behind =
        partitions.iter().filter_map(|found| found.result.as_ref().ok()).filter(|read| read.has_more());
    let old_bytes = behind.map(Batches::bytes).sum();
    let pause = if old_bytes > 0 { local.engine.bulk_reads.reserve(old_bytes) } else { Duration::ZERO };
    if !pause.is_zero() {
        let until = Instant::now() + pause;
        sleep_until(options.deadline.map_or(until, |deadline| until.min(deadline))).await;
    }
    let mut confirmed = Vec::with_capacity(partitions.len());
    let mut refused = Vec::new();
    for Found { key, from, result } in partitions {
        match result {
            Ok(batches) => confirmed.push(Found { key, from, result: Ok(batches) }),
            Err(refusal) => {
                let error = refusal.confirmed(Arc::clone(&local), options.deadline);
                refused.push(async move { Found { key, from, result: Err(error.await) } });
            }
        }
    }
    // All checks run at the same time, so they share one call to the controllers.
    confirmed.extend(join_all(refused).await);
    Polled { partitions: confirmed, held, is_out_of_memory }
}

/// The results so far.
struct Answer {
    options: PollOptions,
    partitions: Vec<Found<Refusal>>,
    /// The place of each partition in `partitions`.
    places: HashMap<Key, usize>,
    /// How many partitions have not reached their limit.
    open: usize,
    held: Charge,
    has_records: bool,
    /// Whether a partition has an error that ends the wait.
    has_error: bool,
    has_storage_error: bool,
    /// Whether a limit has kept data out of the answer.
    is_cut: bool,
    is_out_of_memory: bool,
}

impl Answer {
    fn new(options: PollOptions, open: usize, held: Charge) -> Answer {
        Answer {
            options,
            partitions: Vec::new(),
            places: HashMap::new(),
            open,
            held,
            has_records: false,
            has_error: false,
            has_storage_error: false,
            is_cut: false,
            is_out_of_memory: false,
        }
    }

    fn is_enough(&self) -> bool {
        let PollOptions { min_bytes, max_bytes, fills, .. } = self.options;
        // A Kafka client that cannot advance at a batch without records would ask again at once.
        let bytes = if fills || self.has_records || self.is_cut { self.held.bytes() } else { 0 };
        self.has_error
            || self.is_out_of_memory
            || bytes >= min_bytes
            || (bytes > 0 && (bytes >= max_bytes || self.open == 0 || (self.is_cut && !fills)))
    }

    /// How much to read from a partition that may have `max_bytes` in the answer.
    fn limits(&mut self, key: Key, max_bytes: usize) -> ReadLimits {
        self.is_out_of_memory |= !self.held.budget().has_room();
        let found = self.places.get(&key).map(|at| &self.partitions[*at].result);
        let has_ended = found.is_some_and(|found| !found.as_ref().is_ok_and(|read| !read.must_end));
        if self.is_out_of_memory || has_ended {
            return ReadLimits { max_bytes: 0, whole_first: false };
        }
        let own = found.and_then(|found| found.as_ref().ok()).map_or(0, Batches::bytes);
        ReadLimits {
            max_bytes: max_bytes.saturating_sub(own).min(self.left()),
            whole_first: self.options.whole_first && !self.has_records,
        }
    }

    fn left(&self) -> usize {
        self.options.max_bytes.saturating_sub(self.held.bytes())
    }

    /// Adds the result of a read. Returns whether it has only passed batches that the reader must not see.
    fn add<T>(
        &mut self,
        reader: &mut Reader<T>,
        key: Key,
        max_bytes: usize,
        result: Result<Batches, Refusal>,
    ) -> bool {
        let from = reader.offset(key);
        let place = self.places.get(&key).copied();
        let earlier = place.map(|at| &self.partitions[at].result);
        let before = earlier.and_then(|earlier| earlier.as_ref().ok()).map_or(0, Batches::bytes);
        let batches = match (result, earlier) {
            (_, Some(Err(_))) => return false,
            // Other partitions have taken the room while this one waited for the disk.
            (Ok(batches), _) if self.has_records && batches.records > 0 && batches.bytes() > self.left() => {
                reader.read_first(key);
                return false;
            }
            (Ok(batches), _) => batches,
            // The caller gets what came before, and the error with its next request.
            (Err(refusal), _) if before > 0 && !refusal.is_about_leader() => {
                self.is_cut = true;
                return false;
            }
            (Err(refusal), _) => {
                if !refusal.is_about_storage() {
                    self.has_error = true;
                } else if !std::mem::replace(&mut self.has_storage_error, true) {
                    self.options.until = Instant::now() + STORAGE_ERROR_WAIT;
                }
                self.put(key, from, Err(refusal));
                return false;
            }
        };
        let bytes = batches.bytes();
        let has_more = batches.has_more();
        // A read from an earlier call was limited to the room in that call's answer. Repeat it with the new
        // limits.
        let had_no_room = bytes == 0
            && has_more
            && batches.next_offset == from
            && place.is_none()
            && !self.has_records
            && !self.is_out_of_memory;
        let may_go_on = has_more && batches.next_offset > from && !batches.must_end;
        reader.advance(key, batches.next_offset, bytes);
        self.held.grow(bytes);
        if before < max_bytes && before + bytes >= max_bytes {
            self.open = self.open.saturating_sub(1);
        }
        self.has_records |= batches.records > 0 || (self.options.fills && bytes > 0);
        self.put(key, from, Ok(batches));
        // A read stops at the end of a segment.
        let wants_more = match (self.options.fills, bytes) {
            (true, 0) => !self.is_enough() && Instant::now() < self.options.until,
            // The answer would leave before the download has ended.
            (true, _) => !(self.is_enough() && reader.needs_download(key)),
            (false, _) => bytes > 0 && self.held.bytes() < self.options.min_bytes,
        };
        let goes_on = had_no_room || (may_go_on && wants_more);
        match goes_on {
            true if bytes == 0 => reader.read_again(key),
            true => reader.read_first(key),
            false => self.is_cut |= has_more,
        }
        goes_on && bytes == 0
    }

    fn put(&mut self, key: Key, from: Offset, result: Result<Batches, Refusal>) {
        let at = *self.places.entry(key).or_insert(self.partitions.len());
        match (self.partitions.get_mut(at).map(|found| &mut found.result), result) {
            (None, result) => self.partitions.push(Found { key, from, result }),
            (Some(Ok(earlier)), Ok(later)) => earlier.append(later),
            (Some(earlier), later) => *earlier = later,
        }
    }
}
