//! [`Reader`]: the partitions of one stream or call, and their reads. All front ends read through it.
//!
//! ```text
//!   add ──► ready ──(begin_next)──► reading ──(take_finished)──► idle
//!             ▲                                                   │
//!             └───────── a notification, or `read_again` ─────────┘
//! ```
//! A partition without news costs nothing. A read that waits for the disk or the object store holds up no
//! other partition.
//!
//! A follower serves only what its leader would (design/replication.md). In place of any error, it names the
//! leader.

use super::SETTLE_TIMEOUT;
use super::ahead::{Position, ReadAhead};
use super::confirm_leader::Refusal;
use super::contacts::Contacts;
use super::store_turns::StoreTurns;
use crate::local::LocalBroker;
use futures_util::future::{AbortHandle, Abortable, BoxFuture};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use thalweg_partition::ReadBound;
use thalweg_partition::engine::check_epoch;
use thalweg_partition::read::{
    Batches, ReadLimits, divergence, is_local, read, read_ahead, readable_end, source, wait_until_settled,
};
use thalweg_partition::replicas::{LeaderContact, Partition, Registration, Waiter};
use thalweg_proto::ApiError;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset};
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// How many reads of one reader may use the disk at the same time.
const DISK_READS: usize = 2;

/// A partition and an offset, as a request names them.
#[derive(Debug, Clone, Copy)]
pub struct Wanted<'a> {
    pub topic: &'a str,
    /// Empty if any topic with the name is meant.
    pub topic_id: &'a [u8],
    pub partition: i32,
    pub offset: Offset,
    /// The epoch in which the caller believes the partition to be led.
    pub leader_epoch: Option<i32>,
    /// The leader epoch of the last record that the caller has read.
    pub last_epoch: Option<i32>,
    /// Whether this broker may serve the partition as a follower.
    pub accepts_follower: bool,
}

/// The number of a partition in a reader. After [`Reader::remove`], another partition may get it.
pub type Key = u32;

/// The partitions of one stream or call, each with a value `T` of the owner.
pub struct Reader<T> {
    local: Arc<LocalBroker>,
    bound: ReadBound,
    with_redriven_jobs: bool,
    waiter: Arc<Waiter>,
    slots: Vec<Option<Slot<T>>>,
    free: Vec<Key>,
    /// The partitions that may have news, in the order of their turns. It may have keys that are not in use.
    ready: VecDeque<Key>,
    /// For each key, whether it is in `ready`, or waits for a turn at the object store.
    is_ready: Vec<bool>,
    /// The highest [`Slot::turn`].
    last_turn: u64,
    marked: Vec<Key>,
    reading: FuturesUnordered<Abortable<BoxFuture<'static, Done>>>,
    /// A read that has ended during [`Reader::changed`].
    done: Option<Done>,
    disk: Arc<Semaphore>,
    store_turns: StoreTurns,
    /// How many of the reads that have begun are from this broker's own log.
    local_reads: usize,
    ahead: Option<Arc<ReadAhead>>,
    contacts: Contacts,
    /// Whether the caller is known to be in another rack.
    is_in_other_rack: bool,
}

struct Slot<T> {
    value: T,
    registration: Registration,
    /// The leader epoch in which the partition is read.
    epoch: LeaderEpoch,
    /// On a follower: the contact with the leader, and the ping that must be answered before the first read.
    follower: Option<(Arc<LeaderContact>, u64)>,
    next: Offset,
    /// Higher for a partition that was added later, or has returned records later.
    turn: u64,
    /// Whether there was news during the read.
    has_news: bool,
    /// The read that has begun, and whether it is from this broker's own log.
    reading: Option<(AbortHandle, bool)>,
}

/// A replica with its leader epoch, and on a follower the contact with the leader.
type Replica = (Arc<Partition>, LeaderEpoch, Option<Arc<LeaderContact>>);

type Done = (Key, Result<Batches, ApiError>);

impl<T> Reader<T> {
    /// A reader without partitions.
    pub fn new(local: Arc<LocalBroker>, bound: ReadBound) -> Reader<T> {
        Reader {
            local,
            bound,
            with_redriven_jobs: false,
            waiter: Waiter::new(),
            slots: Vec::new(),
            free: Vec::new(),
            ready: VecDeque::new(),
            is_ready: Vec::new(),
            last_turn: 0,
            marked: Vec::new(),
            reading: FuturesUnordered::new(),
            done: None,
            disk: Arc::new(Semaphore::new(DISK_READS)),
            store_turns: StoreTurns::default(),
            local_reads: 0,
            ahead: None,
            contacts: Contacts::default(),
            is_in_other_rack: false,
        }
    }

    /// A reader that takes what `ahead` has read.
    pub fn with_read_ahead(local: Arc<LocalBroker>, bound: ReadBound, ahead: Arc<ReadAhead>) -> Reader<T> {
        Reader { ahead: Some(ahead), ..Reader::new(local, bound) }
    }

    /// Sets whether the caller also gets the batches that are for one queue.
    pub fn set_with_redriven_jobs(&mut self, with_redriven_jobs: bool) {
        self.with_redriven_jobs = with_redriven_jobs;
    }

    /// The broker.
    pub fn local(&self) -> &Arc<LocalBroker> {
        &self.local
    }

    /// Sets the caller's rack, for the count of bytes that cross racks. Empty if it is not known.
    pub fn set_rack(&mut self, rack: &str) {
        self.is_in_other_rack =
            !rack.is_empty() && self.local.config.rack.as_deref().is_some_and(|own| own != rack);
    }

    /// The keys of all partitions.
    pub fn keys(&self) -> impl Iterator<Item = Key> {
        (0..).zip(&self.slots).filter(|(_, slot)| slot.is_some()).map(|(key, _)| key)
    }

    /// The number of partitions.
    pub fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    /// Adds a partition, if this broker serves it and has the records that the caller has read.
    pub fn add(&mut self, wanted: Wanted<'_>, value: T) -> Result<Key, ApiError> {
        // Kafka's clients reset a negative offset when they learn that it is out of range.
        if wanted.offset < Offset::ZERO && self.bound.hides() {
            let message = "an offset must not be negative; ListOffsets finds the first and last offset";
            return Err(ApiError::invalid("offset", message));
        }
        let (partition, epoch, contact) = self.find(wanted)?;
        let follower = contact.map(|contact| {
            self.contacts.add(&contact);
            let ping = contact.ask();
            (contact, ping)
        });
        let key = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.is_ready.push(false);
            Key::try_from(self.slots.len() - 1).expect("a reader has no more partitions than a cluster")
        });
        let registration = partition.register(self.waiter.slot(key));
        // Records that are in the log already send no notification, so look for them after the registration.
        // Kafka's clients also need the log's offsets, and a follower must hear from its leader first.
        let is_quiet = self.bound.hides()
            && follower.is_none()
            && wanted.offset == readable_end(&partition, self.bound)
            && partition.leading().is_some();
        self.last_turn += 1;
        let slot = Slot {
            value,
            registration,
            epoch,
            follower,
            next: wanted.offset,
            turn: self.last_turn,
            has_news: false,
            reading: None,
        };
        self.slots[key as usize] = Some(slot);
        if !is_quiet {
            self.update_source(key);
            self.read_again(key);
        }
        Ok(key)
    }

    fn find(&self, wanted: Wanted<'_>) -> Result<Replica, ApiError> {
        let engine = &self.local.engine;
        let not_leader = match engine.led_here_of(wanted.topic, wanted.topic_id, wanted.partition) {
            Err(error) if wanted.accepts_follower && error.code == ErrorCode::NotLeader => error,
            led => {
                let partition = led?;
                let epoch = partition.role().leader_epoch;
                check_epoch(wanted.leader_epoch, epoch)?;
                divergence::check(&partition, wanted.offset, wanted.last_epoch)?;
                return Ok((partition, epoch, None));
            }
        };
        let is_meant =
            |found: &Arc<Partition>| wanted.topic_id.is_empty() || found.topic_id().0 == *wanted.topic_id;
        let partition = engine.served_as_follower(wanted.topic, wanted.partition).filter(is_meant);
        let serving = partition.and_then(|partition| Some((partition.serving_as_follower()?, partition)));
        let Some(((epoch, contact), partition)) = serving else { return Err(not_leader) };
        check_epoch(wanted.leader_epoch, epoch)?;
        let has_same_records = wanted.last_epoch.is_none_or(|last| last <= epoch.get())
            && divergence::check(&partition, wanted.offset, wanted.last_epoch).is_ok();
        if has_same_records { Ok((partition, epoch, Some(contact))) } else { Err(not_leader) }
    }

    /// Removes a partition, and returns its value.
    pub fn remove(&mut self, key: Key) -> T {
        self.cancel(key);
        self.store_turns.remove(key);
        self.free.push(key);
        let slot = self.slots[key as usize].take().expect("the key is in use");
        slot.follower.inspect(|(contact, _)| self.contacts.remove(contact));
        slot.value
    }

    /// The owner's value of a partition.
    pub fn value(&self, key: Key) -> &T {
        &self.slot(key).value
    }

    /// The offset at which the next read of a partition begins.
    pub fn offset(&self, key: Key) -> Offset {
        self.slot(key).next
    }

    /// The replica that is read.
    pub fn partition(&self, key: Key) -> &Partition {
        self.slot(key).registration.partition()
    }

    /// Where the next read of a partition begins.
    pub fn position(&self, key: Key) -> Position {
        let slot = self.slot(key);
        let partition = Arc::clone(slot.registration.partition());
        Position {
            partition,
            epoch: slot.epoch,
            offset: slot.next,
            bound: self.bound,
            with_redriven_jobs: self.with_redriven_jobs,
        }
    }

    /// Notes that the caller gets the records of a finished read. The next read begins at `next`.
    pub fn advance(&mut self, key: Key, next: Offset, bytes: usize) {
        let slot = self.slots[key as usize].as_mut().expect("the key is in use");
        slot.next = next;
        if bytes > 0 {
            self.last_turn += 1;
            slot.turn = self.last_turn;
            slot.registration.partition().traffic().read(bytes);
            if self.is_in_other_rack {
                self.local.engine.cross_rack.read.fetch_add(bytes as u64, Ordering::Relaxed);
            }
        }
        self.update_source(key);
    }

    /// Whether the next read of a partition would begin a download from the object store.
    pub fn needs_download(&self, key: Key) -> bool {
        self.store_turns.needs_turn(key)
    }

    fn update_source(&mut self, key: Key) {
        let slot = self.slot(key);
        let source = source(slot.registration.partition(), slot.next, self.bound);
        self.store_turns.update(key, source);
    }

    /// Reads a partition again, from this offset on.
    pub fn seek(&mut self, key: Key, offset: Offset) {
        self.cancel(key);
        self.slot_mut(key).next = offset;
        self.update_source(key);
        self.read_again(key);
    }

    /// Lets a partition be read after those that are ready now.
    pub fn read_again(&mut self, key: Key) {
        let slot = self.slot_mut(key);
        if slot.reading.is_some() {
            slot.has_news = true;
        } else if !std::mem::replace(&mut self.is_ready[key as usize], true) {
            self.ready.push_back(key);
        }
    }

    /// Lets a partition whose read has finished be read before the others.
    pub fn read_first(&mut self, key: Key) {
        if !std::mem::replace(&mut self.is_ready[key as usize], true) {
            self.ready.push_front(key);
        }
    }

    /// Makes the partitions ready that have sent a notification.
    pub fn take_notifications(&mut self) {
        if self.contacts.lost().now_or_never().is_some() {
            self.read_all_again();
        }
        let mut marked = std::mem::take(&mut self.marked);
        self.waiter.take_ready(&mut marked);
        for key in marked.drain(..) {
            if self.slots[key as usize].is_some() {
                self.read_again(key);
            }
        }
        self.marked = marked;
    }

    /// Orders the partitions with news as a session of Kafka does: the one that has returned records last
    /// comes last.
    pub fn sort_by_turn(&mut self) {
        self.take_notifications();
        let turn = |key: &Key| self.slots[*key as usize].as_ref().map(|slot| slot.turn);
        self.ready.make_contiguous().sort_unstable_by_key(turn);
    }

    /// Begins to read the next ready partition, within the limits that `limits` returns for it. Returns
    /// `false` if none is ready.
    pub fn begin_next(&mut self, limits: impl FnOnce(Key, &T) -> ReadLimits) -> bool {
        let Some(key) = self.next_ready() else { return false };
        self.is_ready[key as usize] = false;
        let at = self.position(key);
        let limits = limits(key, self.value(key));
        let local = Arc::clone(&self.local);
        let disk = Arc::clone(&self.disk);
        let ahead = self.ahead.clone();
        let follower = self.slot(key).follower.clone();
        let is_local = is_local(&at.partition, at.offset);
        let reads_ahead = !is_local && self.store_turns.may_read_ahead();
        let reading = async move {
            if let Some((contact, ping)) = follower
                && !contact.wait(ping).await
            {
                return Err(ApiError::new(ErrorCode::NotLeader, "the leader does not answer"));
            }
            // Kafka's clients get the high watermark with each answer, and must never see it go back.
            if !at.bound.hides() {
                wait_until_settled(&at.partition, Instant::now() + SETTLE_TIMEOUT).await?;
            }
            if let Some(batches) = ahead.and_then(|ahead| ahead.take(&at, limits.max_bytes)) {
                return Ok(batches);
            }
            let turn = || async {
                (Arc::clone(&disk).acquire_owned().await, local.room_for_disk_read(limits.max_bytes).await)
            };
            let batches = read(&at.partition, at.to_read(limits), turn).await?;
            if reads_ahead && batches.next_offset > at.offset {
                read_ahead(&at.partition, batches.next_offset, at.bound);
            }
            Ok(batches)
        };
        let (handle, registration) = AbortHandle::new_pair();
        self.reading.push(Abortable::new(reading.map(move |result| (key, result)).boxed(), registration));
        let slot = self.slot_mut(key);
        slot.registration.acknowledge();
        slot.reading = Some((handle, is_local));
        self.local_reads += usize::from(is_local);
        true
    }

    /// Takes the next ready partition that need not wait for a turn at the object store.
    fn next_ready(&mut self) -> Option<Key> {
        loop {
            if let Some(key) = self.store_turns.grant() {
                return Some(key);
            }
            let key = self.ready.pop_front()?;
            if self.slots[key as usize].is_none() {
                self.is_ready[key as usize] = false;
                continue;
            }
            self.update_source(key);
            if !self.needs_download(key) {
                return Some(key);
            }
            self.store_turns.enqueue(key);
        }
    }

    /// Whether a read has begun and is not taken yet.
    pub fn is_reading(&self) -> bool {
        self.done.is_some() || !self.reading.is_empty()
    }

    /// Like [`Reader::is_reading`], without the reads from the object store.
    pub fn is_reading_locally(&self) -> bool {
        self.local_reads > 0
    }

    /// The result of a read that has ended. The partition stays at its offset until [`Reader::advance`].
    pub fn take_finished(&mut self) -> Option<(Key, Result<Batches, Refusal>)> {
        loop {
            let (key, result) = match self.done.take() {
                Some(done) => done,
                None => match self.reading.next().now_or_never()?? {
                    Ok(done) => done,
                    Err(_aborted) => continue,
                },
            };
            match result {
                Ok(_) => self.update_source(key),
                Err(_) => self.store_turns.remove(key),
            }
            let is_strict = !self.bound.hides();
            let slot = self.slots[key as usize].as_mut().expect("the read of a removed partition is aborted");
            self.local_reads -= slot.reading.take().map_or(0, |(_, is_local)| usize::from(is_local));
            if std::mem::take(&mut slot.has_news) {
                self.is_ready[key as usize] = true;
                self.ready.push_back(key);
            }
            // Check the role after the read, because a follower may cut its log.
            let partition = slot.registration.partition();
            let leading = partition.leading().map(|role| role.leader_epoch);
            match (leading, &slot.follower, result) {
                (Some(epoch), None, result) if epoch == slot.epoch => {
                    return Some((key, result.map_err(|error| Refusal::of_leader(error, partition, epoch))));
                }
                // Kafka's clients must learn of a new epoch. The others need not.
                (Some(epoch), None, _) if !is_strict => {
                    slot.epoch = epoch;
                    self.read_first(key);
                }
                (_, Some((contact, _)), Ok(batches))
                    if partition
                        .serving_as_follower()
                        .is_some_and(|(epoch, now)| epoch == slot.epoch && Arc::ptr_eq(&now, contact)) =>
                {
                    return Some((key, Ok(batches)));
                }
                _ => {
                    let at = partition.topic_partition();
                    let error = self.local.engine.not_led_here(at.topic.as_str(), at.partition.get());
                    return Some((key, Err(error.into())));
                }
            }
        }
    }

    /// Waits until a read has ended, or a partition may have news. Cancel safe.
    pub async fn changed(&mut self) {
        if self.done.is_none() {
            tokio::select! {
                biased;
                Some(done) = self.reading.next() => self.done = done.ok(),
                () = self.waiter.marked() => {}
                () = self.contacts.lost() => self.read_all_again(),
            }
        }
    }

    fn read_all_again(&mut self) {
        Vec::from_iter(self.keys()).into_iter().for_each(|key| self.read_again(key));
    }

    /// Gives up the read of a partition, if one has begun. The partition is ready again.
    fn cancel(&mut self, key: Key) {
        if self.needs_download(key) && self.store_turns.dequeue(key) {
            self.ready.push_back(key);
        }
        let slot = self.slot_mut(key);
        if let Some((reading, is_local)) = slot.reading.take() {
            reading.abort();
            slot.has_news = false;
            self.local_reads -= usize::from(is_local);
            self.read_first(key);
            self.done.take_if(|(done, _)| *done == key);
        }
    }

    fn slot(&self, key: Key) -> &Slot<T> {
        self.slots[key as usize].as_ref().expect("the key is in use")
    }

    fn slot_mut(&mut self, key: Key) -> &mut Slot<T> {
        self.slots[key as usize].as_mut().expect("the key is in use")
    }
}
