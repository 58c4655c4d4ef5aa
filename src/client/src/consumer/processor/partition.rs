//! [`Partition`]: the waiting records of one partition, and the positions that may be committed.
//!
//! ```text
//!   committed ≤ held_at ≤ next_position ≤ fetched
//!                  └ in a job ┘    └ queue ┘
//! ```
//!
//! No counter of finished records exists. The position to commit is always that of the first record that is not
//! finished, so a commit cannot pass such a record.

use crate::{ConsumerRecord, RecordHeader};
use bytes::Bytes;
use std::collections::VecDeque;
use thalweg_types::group::{MemberEpoch, Position};
use thalweg_types::{LeaderEpoch, Offset, TopicId};

/// A record that is not finished.
#[derive(Debug)]
pub(super) struct Entry {
    /// The position from which a reader gets this record first.
    from: Position,
    pub(super) record: ConsumerRecord,
    /// Whether the record was part of a batch that has failed.
    pub(super) is_alone: bool,
}

/// The member's claim to a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Owned,
    /// The member hands out no further record, and can still commit.
    Revoked,
    /// Another member may have the partition.
    Lost,
}

/// An order for the reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Read {
    Nothing,
    FindStart(TopicId),
    From(TopicId, Position),
}

/// The way in which offsets are committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Commits {
    Automatic,
    Manual,
    Transactional,
}

/// The state to which a partition returns if the attempt that has sought fails.
#[derive(Debug)]
struct BeforeSeek {
    next_position: Option<Position>,
    last_given: Option<Offset>,
    has_jumped: bool,
}

/// A partition that the member has, or whose last job or notice has not ended.
#[derive(Debug)]
pub(super) struct Partition {
    pub(super) topic_id: TopicId,
    /// The member epoch in which the partition was assigned.
    pub(super) since: MemberEpoch,
    /// Changes when the running job no longer counts: the partition is lost, or its topic is a new one.
    pub(super) life: u64,
    pub(super) stage: Stage,
    /// Whether the last notice about the partition says that it is assigned.
    pub(super) is_announced: bool,
    /// The number of notices that come before the next record.
    pub(super) notices: usize,
    /// Whether a job has the partition.
    pub(super) is_busy: bool,
    /// Increases when the records that are on their way become obsolete.
    pub(super) restarts: u64,
    queue: VecDeque<Entry>,
    bytes: usize,
    /// The position after the queue. `None` until the start offset is known.
    fetched: Option<Position>,
    /// While reading is paused: the size of the queue at which it resumes.
    resume_at: Option<usize>,
    /// The position at which the running job has begun, or which the application has committed since.
    held_at: Option<Position>,
    /// The offset of the last record that was handed out, if the queue continues after it.
    last_given: Option<Offset>,
    /// The offset of the last record that was handed out, until the group has accepted a commit of it.
    last_uncommitted: Option<Offset>,
    /// Set from the first seek in an attempt until its outcome.
    before_seek: Option<BeforeSeek>,
    /// The position that the application has asked to commit.
    marked: Option<Position>,
    /// Whether the position has jumped since then, so that the next mark may be lower.
    has_jumped: bool,
    /// The group's offset. `None` if there is none, or if a commit has no answer.
    committed: Option<Offset>,
    /// The number and the offset of the last commit.
    sent: Option<(u64, Offset)>,
    /// Whether the group has refused the last commit, because the member no longer has the partition.
    is_refused: bool,
}

/// The memory that a waiting record takes, in bytes.
pub(super) fn size(record: &ConsumerRecord) -> usize {
    let len = |data: &Option<Bytes>| data.as_ref().map_or(0, Bytes::len);
    let header = |header: &RecordHeader| size_of::<RecordHeader>() + header.key.len() + len(&header.value);
    size_of::<Entry>()
        + len(&record.key)
        + len(&record.value)
        + record.headers.iter().map(header).sum::<usize>()
}

impl Partition {
    pub(super) fn new(topic_id: TopicId, since: MemberEpoch) -> Partition {
        Partition {
            topic_id,
            since,
            life: 0,
            stage: Stage::Owned,
            is_announced: false,
            notices: 0,
            is_busy: false,
            restarts: 0,
            queue: VecDeque::new(),
            bytes: 0,
            fetched: None,
            resume_at: None,
            held_at: None,
            last_given: None,
            last_uncommitted: None,
            before_seek: None,
            marked: None,
            has_jumped: false,
            committed: None,
            sent: None,
            is_refused: false,
        }
    }

    /// Forgets all records and positions. The job and the notices of the earlier assignment still come first.
    pub(super) fn assign_again(&mut self, topic_id: TopicId, since: MemberEpoch) {
        *self = Partition {
            life: self.life + 1,
            is_announced: self.is_announced,
            notices: self.notices,
            is_busy: self.is_busy,
            restarts: self.restarts + 1,
            ..Partition::new(topic_id, since)
        };
    }

    /// Hands out no further record.
    pub(super) fn revoke(&mut self) {
        self.truncate(0);
        if self.stage == Stage::Owned {
            self.stage = Stage::Revoked;
        }
    }

    /// Hands out no further record, and commits nothing.
    pub(super) fn lose(&mut self) {
        self.truncate(0);
        self.stage = Stage::Lost;
        self.life += 1;
        self.last_uncommitted = None;
    }

    /// The size of the queue, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The number of records in the queue.
    pub(super) fn waiting(&self) -> usize {
        self.queue.len()
    }

    /// Whether the partition has neither a job nor a notice.
    pub(super) fn is_idle(&self) -> bool {
        !self.is_busy && self.notices == 0
    }

    /// Whether a job can begin. A transaction also commits offsets without records, such as those of markers.
    pub(super) fn is_ready(&self, commits: Commits) -> bool {
        let has_moved = commits == Commits::Transactional && self.uncommitted_given().is_some();
        self.stage == Stage::Owned && self.is_idle() && (!self.queue.is_empty() || has_moved)
    }

    /// Whether a job could begin if the partition had records.
    pub(super) fn is_starving(&self) -> bool {
        self.is_idle() && self.queue.is_empty() && matches!(self.read(), Read::From(..))
    }

    /// Whether the application has got records that the group has not accepted as committed.
    pub(super) fn has_uncommitted_records(&self) -> bool {
        self.last_uncommitted.is_some()
    }

    /// Whether the next record is handed out alone.
    pub(super) fn is_next_alone(&self) -> bool {
        self.queue.front().is_some_and(|entry| entry.is_alone)
    }

    pub(super) fn is_paused(&self) -> bool {
        self.resume_at.is_some()
    }

    /// The reader's task for this partition. The start offset is looked up only after the jobs of an earlier
    /// assignment, because their transaction may still move it.
    pub(super) fn read(&self) -> Read {
        match self.fetched {
            _ if self.stage != Stage::Owned || self.is_paused() => Read::Nothing,
            Some(position) => Read::From(self.topic_id, position),
            None if self.is_idle() => Read::FindStart(self.topic_id),
            None => Read::Nothing,
        }
    }

    /// Sets the start offset.
    pub(super) fn start(&mut self, position: Position, is_committed: bool) {
        self.fetched = Some(position);
        self.marked = Some(position);
        self.committed = is_committed.then_some(position.offset);
    }

    /// Adds a record to the queue.
    pub(super) fn push(&mut self, record: ConsumerRecord) {
        let Some(from) = self.fetched else { return };
        self.fetched = Some(Position::new(record.offset.advance(1), record.leader_epoch));
        self.bytes += size(&record);
        self.queue.push_back(Entry { from, record, is_alone: false });
    }

    /// Passes offsets without records. Without an epoch, that of the last record stays.
    pub(super) fn skip_to(&mut self, offset: Offset, epoch: Option<LeaderEpoch>) {
        if let Some(from) = self.fetched {
            self.continue_at(Position::new(offset, epoch.unwrap_or(from.leader_epoch)));
        }
    }

    /// The reader continues at another offset, because its position was outside the log.
    pub(super) fn reset(&mut self, offset: Offset) {
        self.queue.retain(|entry| entry.record.offset < offset);
        self.bytes = self.queue.iter().map(|entry| size(&entry.record)).sum();
        self.last_given = None;
        self.has_jumped = true;
        self.continue_at(Position::at(offset));
    }

    fn continue_at(&mut self, to: Position) {
        // If the application has committed all records, it cannot object to the offsets after them.
        if self.marked == self.fetched && self.queue.is_empty() {
            self.marked = Some(to);
        }
        self.fetched = Some(to);
    }

    /// Drops the queue, and continues at this offset. A seek during a job is committed only if that job finishes.
    pub(super) fn seek(&mut self, offset: Offset) {
        if self.is_busy && self.before_seek.is_none() {
            self.before_seek = Some(BeforeSeek {
                next_position: self.next_position(),
                last_given: self.last_given,
                has_jumped: self.has_jumped,
            });
        }
        self.replace_queue(Some(Position::at(offset)));
        self.has_jumped = true;
    }

    /// Takes back the seeks of an attempt that has failed, unless the application has committed them.
    pub(super) fn undo_seek(&mut self) {
        let Some(before) = self.before_seek.take() else { return };
        self.replace_queue(before.next_position);
        self.last_given = before.last_given;
        self.has_jumped = before.has_jumped;
    }

    fn replace_queue(&mut self, fetched: Option<Position>) {
        self.truncate(0);
        self.fetched = fetched;
        self.resume_at = None;
        self.last_given = None;
        self.restarts += 1;
    }

    /// Stops reading until half of the queue is handled. Keeps at most this many bytes of it.
    pub(super) fn pause(&mut self, keep: usize) {
        if !self.is_paused() || self.bytes > keep {
            self.truncate(keep);
            self.resume_at = Some(self.bytes / 2);
        }
    }

    /// Drops the last records of the queue. They are read again.
    fn truncate(&mut self, keep: usize) {
        while self.bytes > keep
            && let Some(entry) = self.queue.pop_back()
        {
            self.bytes -= size(&entry.record);
            self.fetched = Some(entry.from);
        }
    }

    /// Begins a job with up to this many records.
    pub(super) fn begin_job(&mut self, limit: usize) -> Vec<Entry> {
        self.is_busy = true;
        self.held_at = self.next_position();
        let entries = Vec::from_iter(self.queue.drain(..limit.min(self.queue.len())));
        self.bytes -= entries.iter().map(|entry| size(&entry.record)).sum::<usize>();
        if let Some(last) = entries.last() {
            self.last_given = Some(last.record.offset);
            self.last_uncommitted = Some(last.record.offset);
        }
        entries
    }

    /// Returns the last records of the running job to the queue.
    pub(super) fn put_back(&mut self, entries: Vec<Entry>) {
        for entry in entries.into_iter().rev() {
            self.bytes += size(&entry.record);
            self.last_given = None;
            self.queue.push_front(entry);
        }
    }

    /// Returns to the position at which the running job has begun.
    pub(super) fn undo_job(&mut self) {
        self.replace_queue(self.held_at);
    }

    /// Ends the running job. Its records count as finished, unless they were put back or undone.
    pub(super) fn end_job(&mut self) {
        self.is_busy = false;
        self.before_seek = None;
        if self.resume_at.is_some_and(|resume_at| self.bytes <= resume_at) {
            self.resume_at = None;
        }
    }

    /// The position after all records that were handed out.
    fn next_position(&self) -> Option<Position> {
        self.queue.front().map(|entry| entry.from).or(self.fetched)
    }

    /// Lets the next commit include all records that were handed out. Returns false if the group has refused
    /// some of them.
    pub(super) fn mark_all(&mut self) -> bool {
        if self.stage == Stage::Lost {
            return true;
        }
        if let Some(given) = self.next_position() {
            self.marked = Some(given);
            self.held_at = Some(given);
            self.has_jumped = false;
            self.before_seek = None;
        }
        !(self.is_refused && self.has_uncommitted_records())
    }

    /// Lets the next commit include this record and all before it. Returns false if the record is from before a
    /// seek or a loss of the partition, or if the group has refused the last commit.
    pub(super) fn mark(&mut self, record: &ConsumerRecord) -> bool {
        let after = Position::new(record.offset.advance(1), record.leader_epoch);
        let Some(given) = self.next_position() else { return false };
        if self.stage == Stage::Lost || after.offset > given.offset {
            return false;
        }
        // Markers after the last record must not count as lag.
        let position = if self.last_given == Some(record.offset) { given } else { after };
        let is_behind = |old: Option<Position>| old.is_none_or(|old| old.offset < position.offset);
        if self.has_jumped || is_behind(self.marked) {
            self.marked = Some(position);
        }
        self.has_jumped = false;
        if is_behind(self.held_at) {
            self.held_at = Some(position);
        }
        !self.is_refused
    }

    /// The position for the next commit outside of a transaction, unless the group has it.
    pub(super) fn uncommitted(&self, commits: Commits) -> Option<Position> {
        let position = match commits {
            _ if self.stage == Stage::Lost => None,
            Commits::Automatic if self.is_busy => self.held_at,
            Commits::Automatic => self.next_position(),
            Commits::Manual => self.marked,
            Commits::Transactional => None,
        };
        position.filter(|position| self.committed != Some(position.offset))
    }

    /// The position after all records that were handed out, unless the group has it.
    pub(super) fn uncommitted_given(&self) -> Option<Position> {
        self.next_position().filter(|position| self.committed != Some(position.offset))
    }

    /// Notes a commit that is sent.
    pub(super) fn begin_commit(&mut self, number: u64, offset: Offset) {
        self.committed = None;
        self.sent = Some((number, offset));
    }

    /// Notes that a commit needs no repetition. This counts only if no later one was sent.
    pub(super) fn end_commit(&mut self, number: u64, is_refused: bool) {
        let Some((_, offset)) = self.sent.take_if(|(sent, _)| *sent == number) else { return };
        self.committed = Some(offset);
        self.is_refused = is_refused;
        // After a seek, the position may be before the last record.
        let has_all = self.uncommitted_given().is_none() || self.last_uncommitted < Some(offset);
        if has_all && !is_refused {
            self.last_uncommitted = None;
        }
    }
}
