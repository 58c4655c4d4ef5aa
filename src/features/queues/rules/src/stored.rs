//! The records of queues in `__consumer_offsets`.
//!
//! A partition's cursor has an offset. A record below it has ended unless a page lists it. Pages are written before a
//! cursor that advances, and after one that goes back. So each prefix of the log is a state that loses no record.

use super::marks::MarkKey;
use super::pages::{PAGE_OFFSETS, offsets_of};
use super::runs::{DeliveryMode, EarlierLocks, Run, RunState};
use super::state::Time;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;
use thalweg_types::access::Reader as Caller;
use thalweg_types::config::Overrides;
use thalweg_types::group::GroupId;
use thalweg_types::queue::{Holder, LOCK_DURATIONS, MAX_PAUSE, MAX_REASON_BYTES, NO_TENANT};
use thalweg_types::shard::bytes::{Reader, put_text, put_varint};
use thalweg_types::shard::{RecordError, pack, unpack};
use thalweg_types::{PartitionId, Timestamp, TopicId, TopicIdPartition, TopicName};

const QUEUE_KEY: i16 = 120;
const CURSOR_KEY: i16 = 121;
const PAGE_KEY: i16 = 122;
const MARKS_KEY: i16 = 125;
const PAGE_FORMAT: u8 = 1;
/// The format of a page in which the hash of its tenant follows each run.
const PAGE_WITH_TENANTS: u8 = 2;
/// No partition has as many pages. Loading takes time for each slot below the highest.
const MAX_SLOTS: u32 = 1 << 21;

// The first byte of a run in a page has its state and these flags.
const READY: u8 = 0;
const LOCKED: u8 = 1;
const PAUSED: u8 = 2;
const DEAD: u8 = 3;
const COPIED: u8 = 4;
const STATE_BITS: u8 = 0x07;
const HAS_KEY: u8 = 0x08;
const HAS_LOCK: u8 = 0x10;
const WAS_LOST: u8 = 0x20;
const HAS_EARLIER_LOCKS: u8 = 0x40;
const HAS_TIMEOUT: u8 = 0x80;

/// A record of a queue.
#[derive(Debug, Clone, PartialEq)]
pub struct QueueRecord {
    /// The queue's id.
    pub group: GroupId,
    /// The change.
    pub change: QueueChange,
}

/// The change that one record makes. `None` deletes what the key names.
#[derive(Debug, Clone, PartialEq)]
pub enum QueueChange {
    /// The queue itself.
    Queue(Option<QueueValue>),
    /// The cursor of a partition.
    Cursor(TopicIdPartition, Option<Cursor>),
    /// The page in a slot of a partition.
    Page(TopicIdPartition, u32, Option<Page>),
    /// One word of what the queue knows about dead letters.
    Marks(MarkKey, Option<u128>),
}

/// The stored state of the queue itself.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct QueueValue {
    /// The settings that are set.
    pub overrides: Overrides,
    /// Whether one of Kafka's clients has created the queue.
    pub is_from_kafka: bool,
    /// The caller who has named the dead-letter topic. Copies need its rights. `None`: a super user, or any caller
    /// below feature level 17 while access control was not required.
    pub dead_letter_owner: Option<Caller>,
    /// The caller who has set the filter. Records are decoded with its permissions. `None`: a super user, or a caller
    /// who needed no credential.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter_owner: Option<Caller>,
    /// The topics that the queue reads, each with its id and number of partitions when the queue began to read it.
    /// The start position applies to only these partitions.
    pub topics: BTreeMap<TopicName, Option<(TopicId, i32)>>,
    /// The earlier ids of its restored topics, the oldest first. Dead letters can name them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub origins: Vec<TopicOrigin>,
    /// The partitions in which it has lost its state, and is getting the saved one.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub recovering: BTreeSet<(TopicId, PartitionId)>,
    /// The name of the mirror that has last given it state, and a hash of that state. The hash is 0 if the queue may
    /// differ from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mirrored: Option<(String, u64)>,
}

/// A topic from which another one was restored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicOrigin {
    /// The restored topic.
    pub topic: TopicId,
    /// The earlier one.
    pub earlier: TopicId,
    /// For each partition, the offset below which both have the same records.
    pub ends: Vec<i64>,
}

/// How far a queue has come in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Cursor {
    /// The offset at which the next scan begins.
    pub next: i64,
    /// The leader epoch of the record before it, if it is known.
    pub epoch: Option<i32>,
    /// No record from this offset on was delivered.
    pub delivered_end: i64,
    /// How many records have died.
    pub dead_total: i64,
    /// The other totals.
    #[serde(default, skip_serializing_if = "Totals::is_zero")]
    pub totals: Totals,
    /// How far the filter has come.
    #[serde(default, skip_serializing_if = "FilterOffsets::is_zero")]
    pub filter: FilterOffsets,
    /// The present pass.
    #[serde(default)]
    pub pass: Pass,
    /// Set if a mirror has copied it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mirrored: Option<MirroredCursor>,
}

impl Cursor {
    /// Whether the present pass has delivered jobs with an earlier filter. That filter is not stored.
    pub fn has_changed_filter(&self) -> bool {
        self.filter.start > self.pass.start
    }
}

/// Tells the work at a mirror's source from that in this cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirroredCursor {
    /// When the copy of the topic began.
    pub since: Timestamp,
    /// The accepted and the dead records at the source.
    pub finished: i64,
}

/// One run of a queue through a partition, from its start or from a reset on.
///
/// The copy that a redrive writes names its pass. Another pass that has the original leaves the copy out, so that it
/// runs the job once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Pass {
    /// Differs from the ids of earlier passes, also from those of a deleted queue with the same name.
    pub id: u64,
    /// The pass has the records from this offset on.
    pub start: i64,
}

impl Pass {
    /// Whether it runs a record again that the pass `redriven_in` has replaced by a copy. It does not need that copy.
    pub fn replays(self, record: i64, redriven_in: u64) -> bool {
        redriven_in != self.id && record >= self.start
    }

    /// The pass after this one.
    pub(super) fn next(self, start: i64, now: Time) -> Pass {
        Pass { id: now.wall.as_millis().unsigned_abs().max(self.id.saturating_add(1)), start }
    }
}

/// The offsets that a queue with a filter keeps in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FilterOffsets {
    /// The present filter applies from this offset on.
    pub start: i64,
    /// The skipped records below this offset are counted. It stays when the cursor goes back for a second scan.
    pub counted_end: i64,
    /// From `start` up to this offset, the queue had no job at a change of the filter. So the deletion of these
    /// records before their second scan is no loss.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub passed_end: i64,
}

impl FilterOffsets {
    fn is_zero(&self) -> bool {
        *self == FilterOffsets::default()
    }
}

fn is_zero(count: &i64) -> bool {
    *count == 0
}

/// The counters of a partition. They only grow, also across a reset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Totals {
    /// The accepted records.
    pub accepted: i64,
    /// The failed deliveries, apart from those after which the record was dead.
    pub retried: i64,
    /// The records that were deleted from the log before they were accepted or dead.
    pub expired: i64,
    /// The records that the filter has skipped.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub skipped: i64,
}

impl Totals {
    fn is_zero(&self) -> bool {
        *self == Totals::default()
    }
}

/// The encoded runs of one page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page(Vec<u8>);

impl QueueRecord {
    /// Encodes the key and the value.
    pub fn encode(self) -> (Vec<u8>, Option<Vec<u8>>) {
        let (kind, at, suffix, value) = match self.change {
            QueueChange::Queue(value) => (QUEUE_KEY, None, None, value.as_ref().map(pack)),
            QueueChange::Cursor(at, cursor) => (CURSOR_KEY, Some(at), None, cursor.as_ref().map(pack)),
            QueueChange::Page(at, slot, page) => {
                (PAGE_KEY, Some(at), Some(slot.to_be_bytes().to_vec()), page.map(|page| page.0))
            }
            QueueChange::Marks(key, word) => {
                let value = word.map(|word| word.to_be_bytes().to_vec());
                (MARKS_KEY, Some(key.partition()), Some(key.suffix()), value)
            }
        };
        let mut key = kind.to_be_bytes().to_vec();
        put_text(&mut key, self.group.as_str());
        if let Some(at) = at {
            key.extend(at.topic.0.into_iter().chain(at.partition.get().to_be_bytes()));
        }
        key.extend(suffix.unwrap_or_default());
        (key, value)
    }

    /// Decodes a record from its key and value.
    ///
    /// Errors: the record is of another kind, or damaged.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<QueueRecord, RecordError> {
        let mut key = Reader::new(key);
        let kind = i16::from_be_bytes(key.take()?);
        if ![QUEUE_KEY, CURSOR_KEY, PAGE_KEY, MARKS_KEY].contains(&kind) {
            return Err(RecordError::UnknownKind(kind));
        }
        let group =
            GroupId::of_any_protocol(key.text()?).map_err(|_| RecordError::Malformed("the queue's id"))?;
        let change = if kind == QUEUE_KEY {
            QueueChange::Queue(value.map(unpack).transpose()?)
        } else {
            let at = TopicIdPartition {
                topic: TopicId(key.take()?),
                partition: PartitionId(i32::from_be_bytes(key.take()?)),
            };
            if kind == CURSOR_KEY {
                let cursor: Option<Cursor> = value.map(unpack).transpose()?;
                check(cursor.is_none_or(|cursor| cursor.next >= 0 && cursor.delivered_end >= 0), "a cursor")?;
                QueueChange::Cursor(at, cursor)
            } else if kind == MARKS_KEY {
                MarkKey::decode(at, &mut key, value)?
            } else {
                let (slot, page) = (u32::from_be_bytes(key.take()?), value.map(|bytes| Page(bytes.to_vec())));
                check(slot < MAX_SLOTS, "the slot of a page")?;
                page.as_ref().map(|page| page.runs(Time::default())).transpose()?;
                QueueChange::Page(at, slot, page)
            }
        };
        check(key.is_empty(), "bytes follow the key")?;
        Ok(QueueRecord { group, change })
    }
}

fn check(is_valid: bool, what: &'static str) -> Result<(), RecordError> {
    is_valid.then_some(()).ok_or(RecordError::Malformed(what))
}

impl Page {
    /// The size of its record's value.
    pub(super) fn bytes(&self) -> usize {
        self.0.len()
    }

    /// The page with this number and these runs. `None` if there are none. All its runs get the timestamp and the size
    /// of the first.
    pub(super) fn of<'a>(
        number: i64,
        runs: impl Iterator<Item = (Range<i64>, &'a Run)>,
        now: Time,
    ) -> Option<Page> {
        let runs = Vec::from_iter(runs);
        let has_tenants = runs.iter().any(|(_, run)| run.tenant != NO_TENANT);
        let mut runs = runs.into_iter().peekable();
        let (_, first) = runs.peek()?;
        let mut bytes = vec![if has_tenants { PAGE_WITH_TENANTS } else { PAGE_FORMAT }];
        bytes.extend([number, first.timestamp.as_millis()].into_iter().flat_map(i64::to_be_bytes));
        bytes.extend(first.record_bytes.to_be_bytes());
        let start = offsets_of(number).start;
        while let Some((mut offsets, run)) = runs.next() {
            let is_same = |other: &Run| {
                (&run.state, run.deliveries, run.lock, run.was_lost, run.key)
                    == (&other.state, other.deliveries, other.lock, other.was_lost, other.key)
                    && run.earlier_locks == other.earlier_locks
                    && run.tenant == other.tenant
            };
            while let Some((more, _)) =
                runs.next_if(|(more, other)| more.start == offsets.end && is_same(other))
            {
                offsets.end = more.end;
            }
            bytes.extend([offsets.start - start, offsets.end - 1 - start].map(|index| index as u8));
            put_run(&mut bytes, run, now);
            if has_tenants {
                bytes.extend(run.tenant.to_be_bytes());
            }
        }
        Some(Page(bytes))
    }

    /// The page's number and its runs. Each lock begins again `now`, and each job has the time that it had left
    /// when the page was written.
    pub(super) fn runs(&self, now: Time) -> Result<(i64, Vec<(i64, Run)>), RecordError> {
        let mut bytes = Reader::new(&self.0);
        let [format] = bytes.take()?;
        check([PAGE_FORMAT, PAGE_WITH_TENANTS].contains(&format), "the format of a page")?;
        let number = i64::from_be_bytes(bytes.take()?);
        check((0..i64::MAX / PAGE_OFFSETS).contains(&number), "the number of a page")?;
        let sizes = (Timestamp(i64::from_be_bytes(bytes.take()?)), u32::from_be_bytes(bytes.take()?));
        let (start, mut runs) = (offsets_of(number).start, Vec::<(i64, Run)>::new());
        while !bytes.is_empty() {
            let [first, last] = bytes.take()?.map(|index| start + i64::from(index));
            check(
                first <= last && runs.last().is_none_or(|(_, run)| run.end <= first),
                "the runs of a page",
            )?;
            let mut run = read_run(&mut bytes, last + 1, sizes, now)?;
            if format == PAGE_WITH_TENANTS {
                run.tenant = u32::from_be_bytes(bytes.take()?);
            }
            runs.push((first, run));
        }
        Ok((number, runs))
    }
}

fn put_run(to: &mut Vec<u8>, run: &Run, now: Time) {
    let state = match run.state {
        RunState::Ready(_) => READY,
        RunState::Locked { .. } => LOCKED,
        RunState::Paused { .. } => PAUSED,
        RunState::Dead { is_copied, .. } => {
            if is_copied {
                COPIED
            } else {
                DEAD
            }
        }
    };
    let earlier_locks = run.earlier_locks.ids();
    let flags = [
        (run.key.is_some(), HAS_KEY),
        (run.lock != 0, HAS_LOCK),
        (run.was_lost, WAS_LOST),
        (!earlier_locks.is_empty(), HAS_EARLIER_LOCKS),
        (matches!(run.state, RunState::Locked { timeout_at: Some(_), .. }), HAS_TIMEOUT),
    ];
    to.push(flags.into_iter().filter(|(is_set, _)| *is_set).fold(state, |all, (_, flag)| all | flag));
    put_varint(to, run.deliveries.into());
    to.extend(run.key.into_iter().flat_map(u32::to_be_bytes));
    to.extend(Some(run.lock).filter(|lock| *lock != 0).into_iter().flat_map(u64::to_be_bytes));
    if !earlier_locks.is_empty() {
        to.push(earlier_locks.len() as u8);
        to.extend(earlier_locks.iter().flat_map(|id| id.to_be_bytes()));
    }
    match &run.state {
        RunState::Ready(_) => {}
        RunState::Locked { holder, duration, timeout_at, .. } => {
            to.extend([holder.worker, holder.session].into_iter().flat_map(u64::to_be_bytes));
            put_varint(to, duration.as_millis() as u32);
            if let Some(at) = timeout_at {
                let left_ms = at.saturating_sub(now.steady).as_millis() as u32;
                to.extend(left_ms.to_be_bytes());
            }
        }
        RunState::Paused { until, pause } => {
            let due = now.wall.saturating_add_millis(until.saturating_sub(now.steady).as_millis() as i64);
            to.extend(due.as_millis().to_be_bytes());
            put_varint(to, pause.as_millis() as u32);
        }
        RunState::Dead { reason, .. } => put_text(to, reason),
    }
}

fn read_run(
    bytes: &mut Reader<'_>,
    end: i64,
    (timestamp, record_bytes): (Timestamp, u32),
    now: Time,
) -> Result<Run, RecordError> {
    let [flags] = bytes.take()?;
    let deliveries =
        u16::try_from(bytes.varint()?).map_err(|_| RecordError::Malformed("a count of deliveries"))?;
    let key = (flags & HAS_KEY != 0).then(|| bytes.take().map(u32::from_be_bytes)).transpose()?;
    let lock =
        (flags & HAS_LOCK != 0).then(|| bytes.take().map(u64::from_be_bytes)).transpose()?.unwrap_or(0);
    let mut earlier_locks = EarlierLocks::default();
    if flags & HAS_EARLIER_LOCKS != 0 {
        let [count] = bytes.take()?;
        for _ in 0..count {
            earlier_locks.add(u64::from_be_bytes(bytes.take()?));
        }
    }
    let state = match flags & STATE_BITS {
        READY => RunState::Ready(DeliveryMode::Any),
        LOCKED => {
            let holder = Holder {
                worker: u64::from_be_bytes(bytes.take()?),
                session: u64::from_be_bytes(bytes.take()?),
            };
            let duration = Duration::from_millis(bytes.varint()? as u64).min(*LOCK_DURATIONS.end());
            let left_ms =
                (flags & HAS_TIMEOUT != 0).then(|| bytes.take().map(u32::from_be_bytes)).transpose()?;
            let timeout_at = left_ms.map(|ms| now.steady + Duration::from_millis(ms.into()));
            RunState::locked(holder, DeliveryMode::Any, duration, timeout_at, now.steady)
        }
        PAUSED => {
            let left =
                Timestamp(i64::from_be_bytes(bytes.take()?)).millis_since(now.wall).max(0).unsigned_abs();
            let pause = Duration::from_millis(bytes.varint()? as u64).min(MAX_PAUSE);
            // With a wrong clock, the record waits no longer than its whole pause.
            RunState::Paused { until: now.steady + pause.min(Duration::from_millis(left)), pause }
        }
        state @ (DEAD | COPIED) => {
            let reason = bytes.text()?;
            check(reason.len() <= MAX_REASON_BYTES, "a reason")?;
            RunState::Dead { reason: reason.into(), is_copied: state == COPIED }
        }
        _ => return Err(RecordError::Malformed("the state of a run")),
    };
    let was_lost = flags & WAS_LOST != 0;
    Ok(Run {
        end,
        state,
        deliveries,
        lock,
        earlier_locks,
        expired_lock: None,
        was_lost,
        key,
        tenant: NO_TENANT,
        due: None,
        timestamp,
        record_bytes,
    })
}
