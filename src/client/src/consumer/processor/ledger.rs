//! [`Ledger`]: the partitions of a processor, their waiting records and their offsets. It does no I/O.
//!
//! The member's task passes in assignments and records, and carries out the [`Orders`]. The application takes and
//! finishes [jobs](super::jobs).

use super::jobs::{Job, JobNumber, Letter};
use super::partition::{Commits, Partition, Read, Stage};
use super::{Batching, PartitionChange, ProcessorConfig, ProcessorError};
use crate::ConsumerRecord;
use crate::consumer::commits::{Offsets, ToCommit};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::{discriminant, take};
use std::time::Duration;
use thalweg_types::group::{MemberEpoch, Partitions, Position};
use thalweg_types::{Offset, TopicId, TopicPartition};

/// The size of all waiting records at which reading stops, in bytes.
const BUFFER_BYTES: usize = 16 << 20;

/// The way in which the application runs the processor.
#[derive(Debug, Clone, Copy)]
pub(super) struct Mode {
    pub(super) batching: Batching,
    pub(super) commits: Commits,
    /// Whether the application gets each [`PartitionChange`].
    pub(super) reports_changes: bool,
}

/// See the [module documentation](self).
pub(super) struct Ledger {
    pub(super) config: ProcessorConfig,
    pub(super) mode: Mode,
    pub(super) buffer_bytes: usize,
    pub(super) partitions: BTreeMap<TopicPartition, Partition>,
    /// The partitions in which a job can begin. The first one has waited longest.
    pub(super) ready: VecDeque<TopicPartition>,
    /// The size of all queues.
    pub(super) bytes: usize,
    /// The changes that the application has not got yet. The job timeout bounds their wait, and so their number.
    pub(super) notices: VecDeque<PartitionChange>,
    /// At most the concurrency.
    pub(super) jobs: BTreeMap<JobNumber, Job>,
    /// The jobs that wait for their next attempt, by its time.
    pub(super) pauses: BTreeSet<(Duration, JobNumber)>,
    /// The dead letters that the member's task has not got yet.
    pub(super) letters: Vec<Letter>,
    /// When the ready records stop waiting for more.
    pub(super) batch_due: Option<Duration>,
    pub(super) last_job: JobNumber,
    /// The time for which work has been due while the application had none.
    pub(super) untaken_for: Option<Duration>,
    /// Whether a partition has gone with records that were handed out and not committed, and no commit has told the
    /// application.
    has_dropped_records: bool,
    pub(super) is_stopping: bool,
    /// The first error that has stopped the processor.
    pub(super) failure: Option<ProcessorError>,
    /// The partitions whose [`Read`] the reader has not got yet. Its events for them are obsolete.
    changed_reads: BTreeSet<TopicPartition>,
    revocations: Vec<Revocation>,
    /// Whether a partition has no committed offset. Its next owner would choose another start.
    lacks_first_commit: bool,
    last_commit: u64,
}

/// Partitions that the group wants back.
struct Revocation {
    ids: Partitions,
    partitions: Vec<TopicPartition>,
}

/// The new work of the member's task.
pub(super) struct Orders {
    pub(super) reads: Vec<(TopicPartition, Read)>,
    pub(super) letters: Vec<Letter>,
    pub(super) given_back: Vec<Partitions>,
    pub(super) outlook: Outlook,
}

/// The state on which the member's task depends. It must wake up when this changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Outlook {
    has_orders: bool,
    /// Whether a commit should not wait for its interval.
    pub(super) needs_commit: bool,
    /// Whether further records may be added.
    pub(super) has_room: bool,
    /// The next time at which a job becomes due.
    pub(super) next_due: Option<Duration>,
    /// Whether the processor stops, and the application has nothing left to do.
    pub(super) is_drained: bool,
}

/// Offsets to commit.
pub(super) struct Commit {
    number: u64,
    /// The newest epoch in which one of the partitions was assigned.
    pub(super) epoch: MemberEpoch,
    pub(super) offsets: Offsets,
    /// The partitions that the group has refused, because the member no longer has them.
    pub(super) lost: BTreeSet<TopicPartition>,
}

impl Ledger {
    pub(super) fn new(config: ProcessorConfig) -> Ledger {
        Ledger {
            config,
            mode: Mode { batching: Batching::SINGLE, commits: Commits::Automatic, reports_changes: false },
            buffer_bytes: BUFFER_BYTES,
            partitions: BTreeMap::new(),
            ready: VecDeque::new(),
            bytes: 0,
            notices: VecDeque::new(),
            jobs: BTreeMap::new(),
            pauses: BTreeSet::new(),
            letters: Vec::new(),
            batch_due: None,
            last_job: JobNumber(0),
            untaken_for: None,
            has_dropped_records: false,
            is_stopping: false,
            failure: None,
            changed_reads: BTreeSet::new(),
            revocations: Vec::new(),
            lacks_first_commit: false,
            last_commit: 0,
        }
    }

    /// Changes a partition, and everything that follows from its state. `None` if the partition is unknown.
    pub(super) fn update<T>(
        &mut self,
        at: &TopicPartition,
        change: impl FnOnce(&mut Partition) -> T,
    ) -> Option<T> {
        let partition = self.partitions.get_mut(at)?;
        let read = |partition: &Partition| (discriminant(&partition.read()), partition.restarts);
        let read_before = read(partition);
        let was_ready = partition.is_ready(self.mode.commits);
        let life_before = partition.life;
        let had_uncommitted_records = partition.has_uncommitted_records();
        self.bytes -= partition.bytes();
        let result = change(partition);
        self.bytes += partition.bytes();
        if read(partition) != read_before {
            self.changed_reads.insert(at.clone());
        }
        if had_uncommitted_records && partition.life != life_before {
            self.has_dropped_records = true;
        }
        let is_ready = partition.is_ready(self.mode.commits);
        if is_ready && !was_ready {
            self.ready.push_back(at.clone());
        } else if was_ready && !is_ready {
            // Not `retain`: the partition is usually the first one.
            if let Some(index) = self.ready.iter().position(|ready| ready == at) {
                self.ready.remove(index);
            }
        }
        if partition.stage == Stage::Lost && partition.is_idle() {
            self.bytes -= partition.bytes();
            self.partitions.remove(at);
        }
        Some(result)
    }

    /// The group has assigned these partitions.
    pub(super) fn assign(&mut self, assigned: Vec<(TopicPartition, TopicId, MemberEpoch)>) {
        if self.is_stopping {
            return;
        }
        let partitions = Vec::from_iter(assigned.iter().map(|(at, ..)| at.clone()));
        for revocation in &mut self.revocations {
            revocation.partitions.retain(|at| !partitions.contains(at));
        }
        self.announce_revoked(&partitions);
        for (at, topic_id, since) in assigned {
            if self.partitions.contains_key(&at) {
                self.update(&at, |partition| partition.assign_again(topic_id, since));
            } else {
                self.partitions.insert(at.clone(), Partition::new(topic_id, since));
                self.changed_reads.insert(at);
            }
        }
        self.announce(PartitionChange::Assigned(partitions));
    }

    /// The group wants these partitions back. They go when their jobs are finished and committed.
    pub(super) fn revoke(&mut self, ids: Partitions, partitions: Vec<TopicPartition>) {
        self.stop_reading(&partitions);
        self.revocations.push(Revocation { ids, partitions });
    }

    /// Other members may have these partitions. Their running jobs go on, but are not committed.
    pub(super) fn lose(&mut self, partitions: &[TopicPartition]) {
        self.announce_revoked(partitions);
        for at in partitions {
            self.update(at, Partition::lose);
        }
        self.revocations.retain_mut(|revocation| {
            revocation.partitions.retain(|at| !partitions.contains(at));
            !revocation.partitions.is_empty()
        });
    }

    /// Begins no further job or attempt.
    pub(super) fn stop(&mut self) {
        if self.is_stopping {
            return;
        }
        self.is_stopping = true;
        self.stop_reading(&Vec::from_iter(self.partitions.keys().cloned()));
        for (_, number) in take(&mut self.pauses) {
            self.abandon(number);
        }
    }

    /// Stops without further notices.
    pub(super) fn close(&mut self) {
        self.mode.reports_changes = false;
        self.stop();
        for notice in take(&mut self.notices) {
            for at in notice.partitions() {
                self.update(at, |partition| partition.notices -= 1);
            }
        }
    }

    /// Stops because of an error.
    pub(super) fn fail(&mut self, error: impl Into<ProcessorError>) {
        self.failure.get_or_insert_with(|| error.into());
        self.close();
    }

    fn stop_reading(&mut self, partitions: &[TopicPartition]) {
        for at in partitions {
            self.update(at, Partition::revoke);
        }
        self.announce_revoked(partitions);
    }

    fn announce_revoked(&mut self, partitions: &[TopicPartition]) {
        let is_announced =
            |at: &&TopicPartition| self.partitions.get(*at).is_some_and(|one| one.is_announced);
        self.announce(PartitionChange::Revoked(partitions.iter().filter(is_announced).cloned().collect()));
    }

    fn announce(&mut self, change: PartitionChange) {
        if !self.mode.reports_changes || change.partitions().is_empty() {
            return;
        }
        for at in change.partitions() {
            self.update(at, |partition| {
                partition.is_announced = matches!(change, PartitionChange::Assigned(_));
                partition.notices += 1;
            });
        }
        self.notices.push_back(change);
    }

    /// The partitions that are being read.
    pub(super) fn assignment(&self) -> Vec<TopicPartition> {
        let owned = self.partitions.iter().filter(|(_, partition)| partition.stage == Stage::Owned);
        owned.map(|(at, _)| at.clone()).collect()
    }

    /// Whether an event of the reader or of the search for start offsets still applies to this partition.
    pub(super) fn expects_events(&self, at: &TopicPartition) -> bool {
        !self.changed_reads.contains(at)
            && self.partitions.get(at).is_some_and(|one| one.read() != Read::Nothing)
    }

    /// Applies such an event, unless it is obsolete.
    pub(super) fn receive(&mut self, at: &TopicPartition, event: impl FnOnce(&mut Partition)) {
        if self.expects_events(at) {
            self.update(at, event);
        }
    }

    /// Sets the start offset that was found.
    pub(super) fn start(&mut self, at: &TopicPartition, position: Position, is_committed: bool) {
        if !is_committed {
            self.lacks_first_commit = true;
        }
        self.receive(at, |partition| partition.start(position, is_committed));
    }

    /// Continues a partition at an offset. Returns false if the member does not have it.
    pub(super) fn seek(&mut self, at: &TopicPartition, offset: Offset) -> bool {
        let is_had = self.partitions.get(at).is_some_and(|partition| partition.stage != Stage::Lost);
        if is_had {
            self.update(at, |partition| partition.seek(offset));
        }
        is_had
    }

    /// Lets the next commit include all records that were handed out. Returns false if some are lost. Those of
    /// a partition that has gone count only for the first call.
    pub(super) fn mark_all(&mut self) -> bool {
        let mut has_all = !self.has_dropped_records;
        self.has_dropped_records = false;
        for partition in self.partitions.values_mut() {
            if !partition.mark_all() {
                has_all = false;
            }
        }
        has_all
    }

    /// Lets the next commit include these records and all before them. Returns false if that is too late for some.
    pub(super) fn mark(&mut self, records: &[ConsumerRecord]) -> bool {
        let mut has_all = true;
        for record in records {
            let is_marked = match self.partitions.get_mut(&record.at()) {
                Some(partition) => partition.mark(record),
                None => false,
            };
            if !is_marked {
                has_all = false;
            }
        }
        has_all
    }

    /// Returns the offsets for a commit outside of a transaction. They must be sent in the order of these calls.
    pub(super) fn begin_commit(&mut self) -> Commit {
        self.lacks_first_commit = false;
        let uncommitted = |(at, partition): (&TopicPartition, &Partition)| {
            Some((at.clone(), partition.uncommitted(self.mode.commits)?))
        };
        let positions = self.partitions.iter().filter_map(uncommitted).collect();
        self.commit_of(positions)
    }

    /// Notes that these positions are sent.
    pub(super) fn commit_of(&mut self, positions: Vec<(TopicPartition, Position)>) -> Commit {
        self.last_commit += 1;
        let mut commit = Commit {
            number: self.last_commit,
            epoch: MemberEpoch::JOIN,
            offsets: Offsets::new(),
            lost: BTreeSet::new(),
        };
        for (at, position) in positions {
            self.update(&at, |partition| {
                partition.begin_commit(commit.number, position.offset);
                commit.epoch = commit.epoch.max(partition.since);
                commit.offsets.insert(
                    at.clone(),
                    ToCommit { topic_id: Some(partition.topic_id), what: position.into() },
                );
            });
        }
        commit
    }

    /// Notes that the offsets of this commit need no repetition.
    pub(super) fn end_commit(&mut self, commit: &Commit) {
        for at in commit.offsets.keys() {
            self.update(at, |partition| partition.end_commit(commit.number, commit.lost.contains(at)));
        }
    }

    /// Takes the new work of the member's task.
    pub(super) fn orders(&mut self, now: Duration) -> Orders {
        self.pause_slow_partitions();
        let (complete, open) = take(&mut self.revocations).into_iter().partition(|one| self.is_complete(one));
        self.revocations = open;
        let mut given_back = Vec::new();
        for Revocation { ids, partitions } in complete {
            for at in &partitions {
                self.update(at, Partition::lose);
            }
            given_back.push(ids);
        }
        let read = |at: &TopicPartition| self.partitions.get(at).map_or(Read::Nothing, Partition::read);
        let reads = self.changed_reads.iter().map(|at| (at.clone(), read(at))).collect();
        self.changed_reads.clear();
        let letters = take(&mut self.letters);
        Orders { reads, letters, given_back, outlook: self.outlook(now) }
    }

    /// See [`Outlook`].
    pub(super) fn outlook(&self, now: Duration) -> Outlook {
        let can_give_back = self.revocations.iter().any(|one| self.is_complete(one));
        let waits_for_commit = self.revocations.iter().any(|one| self.is_idle(one) && !self.is_complete(one));
        let next_attempt = self.pauses.range((now, JobNumber(u64::MAX))..).next().map(|(due, _)| *due);
        Outlook {
            has_orders: can_give_back || !self.changed_reads.is_empty() || !self.letters.is_empty(),
            needs_commit: waits_for_commit || self.lacks_first_commit,
            has_room: self.bytes < self.buffer_bytes,
            next_due: next_attempt.into_iter().chain(self.batch_due.filter(|due| *due > now)).min(),
            is_drained: self.is_stopping && self.jobs.is_empty() && self.notices.is_empty(),
        }
    }

    fn is_idle(&self, revocation: &Revocation) -> bool {
        revocation.partitions.iter().filter_map(|at| self.partitions.get(at)).all(Partition::is_idle)
    }

    fn is_complete(&self, revocation: &Revocation) -> bool {
        let mut partitions = revocation.partitions.iter().filter_map(|at| self.partitions.get(at));
        partitions.all(|partition| partition.is_idle() && partition.uncommitted(self.mode.commits).is_none())
    }

    /// Keeps the partitions with slow jobs from filling the buffer while a handler could work on another one. A
    /// pause drops the records that are on their way, so no partition is paused without that need.
    fn pause_slow_partitions(&mut self) {
        let half = self.buffer_bytes / 2;
        let has_free_handler = self.ready.is_empty() && self.jobs.len() < self.config.concurrency;
        if self.bytes < half || !has_free_handler || !self.partitions.values().any(Partition::is_starving) {
            return;
        }
        let share = half / self.partitions.values().filter(|partition| partition.bytes() > 0).count();
        let keep = if self.bytes < self.buffer_bytes { usize::MAX } else { share };
        let slow = self.partitions.iter().filter(|(_, partition)| partition.bytes() > share);
        for at in Vec::from_iter(slow.map(|(at, _)| at.clone())) {
            self.update(&at, |partition| partition.pause(keep));
        }
    }
}
