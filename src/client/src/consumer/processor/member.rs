//! The task of a processor. It passes assignments and records to the ledger, and carries out the ledger's orders.

use super::ProcessorError;
use super::dead_letters::DeadLetters;
use super::ledger::{Orders, Outlook};
use super::partition::{Read, size};
use super::shared::Shared;
use crate::consumer::heartbeats::{Command, Notice};
use crate::consumer::rebalance::leave_group;
use crate::consumer::records::Decoding;
use crate::consumer::start_offsets::{Found, StartOffsets};
use crate::consumer::{Member, missing_topics};
use crate::reader::{Move, PartitionReader, ReaderEvent, Reset};
use crate::{ClientError, CommitError, ConsumerError, ReadError};
use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::group::Position;
use thalweg_types::{ErrorCode, Refusal, TopicPartition};
use tonic::Status;

/// The longest sleep of the task.
const TICK: Duration = Duration::from_millis(250);
/// The most time that one turn of the task counts towards the job timeout. After a longer gap, the process was frozen.
const LONGEST_TURN: Duration = Duration::from_secs(1);
/// The pause after a commit that has failed.
const COMMIT_RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The bytes of records that are decoded in one turn. A compressed chunk can be much larger than the buffer.
const DECODED_BYTES: usize = 256 << 10;

struct Task<'a> {
    shared: &'a Shared,
    member: Member,
    has_left: bool,
    reader: PartitionReader,
    start_offsets: StartOffsets,
    /// The chunk whose records the ledger has not got yet.
    decoding: Option<Decoding>,
    dead_letters: Option<&'a DeadLetters>,
    /// At most one for each job.
    letters: FuturesUnordered<BoxFuture<'a, ()>>,
    committing: Option<BoxFuture<'a, Result<bool, CommitError>>>,
    last_commit: Duration,
    commit_not_before: Duration,
    last_turn: Duration,
}

/// Joins the group, serves the ledger until it is drained, commits, and leaves.
pub(super) async fn run(shared: &Shared) -> Result<(), ProcessorError> {
    let Some(dead_letters) = shared.stopping.run_until_cancelled(DeadLetters::open(shared)).await else {
        return Ok(());
    };
    let dead_letters = dead_letters?;
    let mut task = Task::join(shared, dead_letters.as_ref())?;
    task.serve().await;
    let Task { mut member, .. } = task;
    if let Err(error) = commit_last(shared).await {
        shared.fail(ConsumerError::from(error));
    }
    leave_group(&mut member, true).await;
    shared.with(|ledger, _| ledger.failure.clone()).map_or(Ok(()), Err)
}

/// Commits within one request timeout, even if an earlier commit still waits for its answer.
async fn commit_last(shared: &Shared) -> Result<bool, CommitError> {
    let limit = shared.client.config().request_timeout;
    match tokio::time::timeout(limit, shared.commit()).await {
        Ok(outcome) => outcome,
        Err(_) => {
            let reason = format!("the last commit has got no answer within {limit:?}");
            Err(ClientError::from_status(Status::deadline_exceeded(reason)).into())
        }
    }
}

impl<'a> Task<'a> {
    fn join(shared: &'a Shared, dead_letters: Option<&'a DeadLetters>) -> Result<Task<'a>, ConsumerError> {
        let Shared { client, identity, membership, subscription, .. } = shared;
        let config = shared.config.member();
        let mut reader = PartitionReader::new(client.clone(), config.reader(), subscription.rack.clone())?;
        reader.set_group_managed(true);
        let member = Member::join(client, identity, membership, subscription.clone(), config.timeouts());
        // The job timeout replaces the limit on the time between two polls.
        membership.application_waits();
        missing_topics::warn_later(client.clone(), subscription.topics.clone(), member.commands.downgrade());
        let start_offsets = StartOffsets::new(
            client.clone(),
            Arc::clone(identity),
            Arc::clone(membership),
            config.offset_reset,
            config.isolation,
        );
        Ok(Task {
            shared,
            member,
            has_left: false,
            reader,
            start_offsets,
            decoding: None,
            dead_letters,
            letters: FuturesUnordered::new(),
            committing: None,
            last_commit: membership.now(),
            commit_not_before: Duration::ZERO,
            last_turn: membership.now(),
        })
    }

    async fn serve(&mut self) {
        loop {
            let now = self.shared.membership.now();
            let elapsed = (now - self.last_turn).min(LONGEST_TURN);
            self.last_turn = now;
            let orders = self.shared.with(|ledger, now| {
                ledger.age_jobs(elapsed);
                ledger.age_untaken_work(elapsed, now);
                ledger.orders(now)
            });
            let outlook = self.carry_out(orders);
            if outlook.is_drained {
                return;
            }
            self.commit_if_due(outlook.needs_commit, now);
            let sleep = outlook.next_due.map_or(TICK, |due| due.saturating_sub(now).min(TICK));
            let reads = outlook.has_room && self.decoding.is_none();
            let decodes = outlook.has_room && self.decoding.is_some();
            tokio::select! {
                biased;
                notice = self.member.notices.recv(), if !self.has_left => self.follow_group(notice),
                Some(outcome) = OptionFuture::from(self.committing.as_mut()) => self.commit_ended(outcome),
                Some(()) = self.letters.next() => {}
                found = poll_fn(|cx| self.start_offsets.poll_found(cx)) => {
                    for (at, found) in found {
                        self.start(at, found);
                    }
                }
                () = tokio::task::coop::consume_budget(), if decodes => self.decode(),
                event = self.reader.next_event(), if reads => self.receive(event),
                () = self.shared.has_changed.notified() => {}
                () = tokio::time::sleep(sleep) => {}
            }
        }
    }

    fn carry_out(&mut self, Orders { reads, letters, given_back, outlook }: Orders) -> Outlook {
        let mut searches = Vec::new();
        for (at, read) in reads {
            self.start_offsets.forget(&at);
            self.reader.forget(&at);
            if self.decoding.as_ref().is_some_and(|decoding| *decoding.at() == at) {
                self.decoding = None;
            }
            match read {
                Read::Nothing => {}
                Read::FindStart(topic_id) => searches.push((at, topic_id)),
                Read::From(topic_id, from) => {
                    self.reader.read_from(&at, Some(topic_id), from.offset, from.leader_epoch);
                }
            }
        }
        self.start_offsets.search(searches);
        if let Some(dead_letters) = self.dead_letters {
            self.letters.extend(letters.into_iter().map(|one| dead_letters.write(self.shared, one).boxed()));
        }
        for ids in given_back {
            tracing::info!(
                group = self.shared.config.group,
                partitions = ids.len(),
                "partitions are given back"
            );
            // If the heartbeat task has ended, its last notice holds the reason.
            let _ = self.member.commands.send(Command::GaveBack(ids));
        }
        outlook
    }

    fn commit_if_due(&mut self, is_needed: bool, now: Duration) {
        let is_due = is_needed || now - self.last_commit >= self.shared.config.commit_interval;
        if is_due && self.committing.is_none() && now >= self.commit_not_before {
            self.last_commit = now;
            self.committing = Some(self.shared.commit().boxed());
        }
    }

    fn commit_ended(&mut self, outcome: Result<bool, CommitError>) {
        self.committing = None;
        let Err(error) = outcome else { return };
        self.commit_not_before = self.shared.membership.now() + COMMIT_RETRY_PAUSE;
        if error.retriable() {
            tracing::warn!(group = self.shared.config.group, %error, "cannot commit; retrying");
        } else {
            self.shared.fail(ConsumerError::from(error));
        }
    }

    fn follow_group(&mut self, notice: Option<Notice>) {
        let group = &self.shared.config.group;
        match notice {
            Some(Notice::Assigned(assigned)) => {
                tracing::info!(group, partitions = assigned.len(), "partitions are assigned");
                let assigned = assigned.into_iter().map(|one| (one.at, one.topic_id, one.since)).collect();
                self.shared.with(|ledger, _| ledger.assign(assigned));
            }
            Some(Notice::Revoke { ids, at, .. }) => self.shared.with(|ledger, _| ledger.revoke(ids, at)),
            Some(Notice::Lost { at, why }) => {
                tracing::warn!(group, reason = %why.refusal(), "uncommitted records of lost partitions will be read again");
                self.shared.with(|ledger, _| ledger.lose(&at));
            }
            Some(Notice::Failed(refusal)) => self.shared.fail(ConsumerError::Rejected(refusal)),
            Some(Notice::Left) | None => {
                self.has_left = true;
                let why = "the task that keeps the membership has ended";
                self.shared.fail(ConsumerError::Rejected(Refusal::new(ErrorCode::Internal, why)));
            }
        }
    }

    fn start(&self, at: TopicPartition, found: Found) {
        let (position, is_committed) = match found {
            Found::Committed(committed) => (Position::new(committed.offset, committed.leader_epoch), true),
            Found::Reset(offset) => (Position::at(offset), false),
            Found::NoOffset => return self.fail_at(&at, ConsumerError::NoOffset { at: at.clone() }),
            Found::Failed(source) => {
                return self.fail_at(&at, ConsumerError::NoPosition { at: at.clone(), source });
            }
        };
        self.shared.with(|ledger, _| ledger.start(&at, position, is_committed));
    }

    fn receive(&mut self, event: Result<ReaderEvent, ReadError>) {
        match event {
            Ok(ReaderEvent::Chunk(chunk)) => {
                self.decoding = Some(Decoding::new(chunk));
                self.decode();
            }
            Ok(ReaderEvent::Move(Move { at, to, .. })) => {
                self.shared.with(|ledger, _| ledger.receive(&at, |partition| partition.skip_to(to, None)));
            }
            Ok(ReaderEvent::Reset(Reset { at, offset, new_topic })) => self.shared.with(|ledger, _| {
                ledger.receive(&at, |partition| match new_topic {
                    None => partition.reset(offset),
                    Some(topic_id) => {
                        partition.assign_again(topic_id, partition.since);
                        partition.start(Position::at(offset), false);
                    }
                });
            }),
            Err(error) => match error.partition() {
                Some(at) => self.fail_at(&at, error.into()),
                None => self.shared.fail(ConsumerError::from(error)),
            },
        }
    }

    /// Passes the next records of the chunk to the ledger.
    fn decode(&mut self) {
        let Some(mut decoding) = self.decoding.take() else { return };
        let at = decoding.at().clone();
        let mut records = Vec::new();
        let mut bytes = 0;
        let mut end = None;
        while bytes < DECODED_BYTES && end.is_none() {
            match decoding.next_record() {
                Some(Ok(record)) => {
                    bytes += size(&record);
                    records.push(record);
                }
                Some(Err(source)) => {
                    let offset = decoding.next();
                    return self.fail_at(&at, ConsumerError::Corrupt { at: at.clone(), offset, source });
                }
                None => end = Some(decoding.end()),
            }
        }
        self.shared.with(|ledger, _| {
            ledger.receive(&at, |partition| {
                for record in records {
                    partition.push(record);
                }
                if let Some((offset, epoch)) = end {
                    partition.skip_to(offset, Some(epoch));
                }
            });
        });
        if end.is_none() {
            self.decoding = Some(decoding);
        }
    }

    /// Stops the processor because a partition cannot be read, unless that read is obsolete.
    fn fail_at(&self, at: &TopicPartition, error: ConsumerError) {
        self.shared.with(|ledger, _| {
            if ledger.expects_events(at) {
                ledger.fail(error);
            }
        });
    }
}
