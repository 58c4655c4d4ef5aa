//! The jobs of a [`Ledger`]: which work the application gets next, and what follows from its outcome.
//!
//! A job is a record, a batch or a [`PartitionChange`](super::PartitionChange), with all its attempts. A partition
//! is in one job at a time.

use super::ledger::{Commit, Ledger};
use super::partition::{Entry, Partition};
use super::{HandlerError, ProcessorError, Work};
use crate::ConsumerRecord;
use std::time::Duration;
use thalweg_types::TopicPartition;

/// The id of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct JobNumber(pub(super) u64);

/// Work that has not ended.
pub(super) struct Job {
    /// At least one.
    parts: Vec<Part>,
    is_notice: bool,
    failed_attempts: u32,
    /// The time for which the process has run since [`Ledger::age_jobs`] first saw the job.
    age: Option<Duration>,
}

/// The share of one partition in a job.
struct Part {
    at: TopicPartition,
    /// The [`Partition::life`] when the job began.
    life: u64,
    entries: Vec<Entry>,
}

/// A record that has failed for good. Its job ends when the dead-letter topic has it.
pub(super) struct Letter {
    pub(super) job: JobNumber,
    pub(super) record: ConsumerRecord,
    pub(super) error: HandlerError,
}

/// The kind of work that is due.
enum Due {
    Attempt,
    Notice,
    /// A record of a failed batch, in this partition.
    Alone(TopicPartition),
    Batch,
}

impl Job {
    fn records(&self) -> impl Iterator<Item = &ConsumerRecord> {
        self.parts.iter().flat_map(|part| &part.entries).map(|entry| &entry.record)
    }
}

impl Ledger {
    /// Starts the wait of the ready records for more. Call this after each change.
    pub(super) fn watch_batch(&mut self, now: Duration) {
        if self.ready.is_empty() {
            self.batch_due = None;
        } else if self.batch_due.is_none() {
            self.batch_due = Some(now.saturating_add(self.mode.batching.max_wait));
        }
    }

    /// Whether [`take`](Self::take) has something to do.
    pub(super) fn has_work(&self, now: Duration) -> bool {
        self.due(now).is_some()
    }

    fn due(&self, now: Duration) -> Option<Due> {
        if self.pauses.first().is_some_and(|(due, _)| *due <= now) {
            return Some(Due::Attempt);
        }
        if self.jobs.len() >= self.config.concurrency {
            return None;
        }
        if self.is_notice_due() {
            return Some(Due::Notice);
        }
        let mut waiting = 0;
        for at in &self.ready {
            let partition = &self.partitions[at];
            if partition.is_next_alone() {
                return Some(Due::Alone(at.clone()));
            }
            waiting += partition.waiting();
            if waiting >= self.mode.batching.max_records || partition.is_paused() {
                return Some(Due::Batch);
            }
        }
        let is_full = self.bytes >= self.buffer_bytes / 2;
        self.batch_due.is_some_and(|due| due <= now || is_full).then_some(Due::Batch)
    }

    /// Notices run one at a time, each after the jobs of its partitions.
    fn is_notice_due(&self) -> bool {
        let Some(notice) = self.notices.front() else { return false };
        let is_busy = |at| self.partitions.get(at).is_some_and(|partition: &Partition| partition.is_busy);
        !notice.partitions().iter().any(is_busy) && !self.jobs.values().any(|job| job.is_notice)
    }

    /// Hands out the next work, if there is any.
    pub(super) fn take(&mut self, now: Duration) -> Option<(JobNumber, Work)> {
        loop {
            let number = match self.due(now)? {
                Due::Notice => return self.begin_notice(),
                Due::Attempt => match self.next_attempt() {
                    Some(number) => number,
                    None => continue,
                },
                Due::Alone(at) => {
                    let part = self.begin_part(at, 1);
                    self.begin(Vec::from_iter(part), false)
                }
                Due::Batch => self.begin_batch(),
            };
            return Some((number, Work::Records(self.jobs[&number].records().cloned().collect())));
        }
    }

    fn begin_notice(&mut self) -> Option<(JobNumber, Work)> {
        let notice = self.notices.pop_front()?;
        let mut parts = Vec::new();
        for at in notice.partitions() {
            parts.extend(self.begin_part(at.clone(), 0));
            self.update(at, |partition| partition.notices -= 1);
        }
        Some((self.begin(parts, true), Work::Change(notice)))
    }

    fn begin_batch(&mut self) -> JobNumber {
        self.batch_due = None;
        let mut parts = Vec::new();
        let mut room = self.mode.batching.max_records;
        while room > 0
            && let Some(at) = self.ready.front().filter(|at| !self.partitions[*at].is_next_alone())
            && let Some(part) = self.begin_part(at.clone(), room)
        {
            room -= part.entries.len();
            parts.push(part);
        }
        self.begin(parts, false)
    }

    fn begin_part(&mut self, at: TopicPartition, limit: usize) -> Option<Part> {
        let life = self.partitions.get(&at)?.life;
        let entries = self.update(&at, |partition| partition.begin_job(limit))?;
        Some(Part { at, life, entries })
    }

    fn begin(&mut self, parts: Vec<Part>, is_notice: bool) -> JobNumber {
        self.untaken_for = None;
        self.last_job.0 += 1;
        self.jobs.insert(self.last_job, Job { parts, is_notice, failed_attempts: 0, age: None });
        self.last_job
    }

    /// Ends the first pause. The records of lost partitions get no further attempt. `None` if no record is left.
    fn next_attempt(&mut self) -> Option<JobNumber> {
        let (_, number) = self.pauses.pop_first()?;
        let job = self.jobs.get_mut(&number)?;
        for part in &mut job.parts {
            if self.partitions[&part.at].life != part.life {
                part.entries.clear();
            }
        }
        if job.records().next().is_none() {
            self.complete(number);
            return None;
        }
        Some(number)
    }

    /// Takes the outcome of an attempt.
    pub(super) fn finish(&mut self, number: JobNumber, outcome: Result<(), HandlerError>, now: Duration) {
        let Err(error) = outcome else { return self.complete(number) };
        self.undo_seeks(number);
        let Some(job) = self.jobs.get_mut(&number) else { return };
        let Some(first) = job.records().next().cloned() else {
            self.fail(ProcessorError::ListenerFailed(error));
            return self.abandon(number);
        };
        job.failed_attempts += 1;
        let attempt = job.failed_attempts;
        let records = job.records().count();
        let failure = ProcessorError::HandlerFailed {
            at: first.at(),
            offset: first.offset,
            records,
            error: error.clone(),
        };
        tracing::warn!(group = self.config.group, attempt, "{failure}");
        let is_last = error.is_permanent || attempt >= self.config.attempts;
        if !is_last && self.is_stopping {
            self.abandon(number);
        } else if !is_last {
            self.pauses.insert((now.saturating_add(self.config.pause_after(attempt)), number));
        } else if self.config.dead_letter.is_none() {
            self.fail(failure);
            self.abandon(number);
        } else if records == 1 {
            self.letters.push(Letter { job: number, record: first, error });
        } else {
            for entry in job.parts.iter_mut().flat_map(|part| &mut part.entries) {
                entry.is_alone = true;
            }
            self.shorten(number, 0);
            self.complete(number);
        }
    }

    fn undo_seeks(&mut self, number: JobNumber) {
        let Some(job) = self.jobs.get(&number) else { return };
        for at in Vec::from_iter(job.parts.iter().map(|part| part.at.clone())) {
            self.update(&at, Partition::undo_seek);
        }
    }

    /// Returns the records of a job after the first `kept` ones to their queues.
    pub(super) fn shorten(&mut self, number: JobNumber, mut kept: usize) {
        let Some(mut job) = self.jobs.remove(&number) else { return };
        for part in &mut job.parts {
            let rest = part.entries.split_off(kept.min(part.entries.len()));
            kept -= part.entries.len();
            self.update(&part.at, |partition| {
                if partition.life == part.life {
                    partition.put_back(rest);
                }
            });
        }
        self.jobs.insert(number, job);
    }

    /// Returns the offsets after the records of a job, for its transaction. Fails with the partitions that are lost.
    pub(super) fn begin_commit_of(&mut self, number: JobNumber) -> Result<Commit, Vec<TopicPartition>> {
        let Some(job) = self.jobs.get(&number) else { return Err(Vec::new()) };
        let mut positions = Vec::new();
        let mut lost = Vec::new();
        for part in &job.parts {
            let partition = &self.partitions[&part.at];
            if partition.life != part.life {
                lost.push(part.at.clone());
            } else if let Some(position) = partition.uncommitted_given() {
                positions.push((part.at.clone(), position));
            }
        }
        if lost.is_empty() { Ok(self.commit_of(positions)) } else { Err(lost) }
    }

    /// Ends a job whose records are finished.
    pub(super) fn complete(&mut self, number: JobNumber) {
        for part in self.jobs.remove(&number).into_iter().flat_map(|job| job.parts) {
            self.update(&part.at, Partition::end_job);
        }
    }

    /// Ends a job unfinished, and stops the processor.
    pub(super) fn abandon(&mut self, number: JobNumber) {
        self.undo_seeks(number);
        let Some(job) = self.jobs.remove(&number) else { return };
        self.stop();
        for part in job.parts {
            self.update(&part.at, |partition| {
                if partition.life == part.life {
                    partition.undo_job();
                }
                partition.end_job();
            });
        }
    }

    /// Counts the time in which the application takes no work towards the job timeout. Otherwise it could keep its
    /// partitions for ever.
    pub(super) fn age_untaken_work(&mut self, elapsed: Duration, now: Duration) {
        // Each job has its own timeout.
        if !self.jobs.is_empty() || !self.has_work(now) {
            self.untaken_for = None;
            return;
        }
        let waited = self.untaken_for.map_or(Duration::ZERO, |waited| waited + elapsed);
        self.untaken_for = Some(waited);
        let timeout = self.config.job_timeout;
        if waited <= timeout {
            return;
        }
        let noticed = self.notices.front().and_then(|notice| notice.partitions().first());
        if let Some(at) = noticed.or(self.ready.front()).cloned() {
            self.fail(ProcessorError::JobTimedOut { at, timeout });
        }
    }

    /// Counts time towards the job timeout. After a timeout, the processor waits for none of its jobs.
    pub(super) fn age_jobs(&mut self, elapsed: Duration) {
        for job in self.jobs.values_mut() {
            job.age = Some(job.age.map_or(Duration::ZERO, |age| age + elapsed));
        }
        let timeout = self.config.job_timeout;
        let Some(overdue) = self.jobs.values().find(|job| job.age > Some(timeout)) else { return };
        self.fail(ProcessorError::JobTimedOut { at: overdue.parts[0].at.clone(), timeout });
        self.letters.clear();
        for number in Vec::from_iter(self.jobs.keys().copied()) {
            self.abandon(number);
        }
    }
}
