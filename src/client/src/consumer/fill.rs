//! The consumer's loop: waits for records, and handles membership events, start offsets and commits
//! meanwhile.

use super::commits::{Offsets, ToCommit};
use super::error::{CommitError, ConsumerError};
use super::heartbeats::Notice;
use super::hooks::OffsetAndMetadata;
use super::records::{ConsumerRecord, Decoding};
use super::start_offsets::Found;
use super::{BusyGuard, Consumer, Mode};
use crate::reader::{Move, ReaderEvent, Reset};
use crate::{Chunk, ReadError};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use thalweg_types::group::{MemberEpoch, Position};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, Refusal, TopicId, TopicPartition};
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The event that ended a wait.
enum Wakeup {
    Notice(Option<Notice>),
    Found(Vec<(TopicPartition, Found)>),
    Durable(Option<super::commits::Durable>),
    ReaderEvent(Result<ReaderEvent, ReadError>),
    Time,
}

impl Consumer {
    /// The application asks for records again, so it has processed those that it got before.
    pub(super) fn begin_poll(&mut self) -> BusyGuard {
        self.shared.application_waits();
        self.mark_processed();
        BusyGuard(Arc::clone(&self.shared))
    }

    pub(super) fn mark_processed(&mut self) {
        for at in self.processing.drain(..) {
            self.positions.done(&at);
        }
    }

    /// Waits until a chunk has arrived. Cancel safe.
    pub(super) async fn fill(&mut self) -> Result<(), ConsumerError> {
        loop {
            while let Some(notice) = self.mode.try_notice() {
                self.handle_notice(notice);
            }
            self.apply_waiting_durable();
            if let Some(error) = self.errors.pop_front() {
                return Err(error);
            }
            if let Some(refusal) = &self.rejected {
                return Err(ConsumerError::Rejected(refusal.clone()));
            }
            if !self.revoking.is_empty() {
                self.continue_revocation().await;
                continue;
            }
            // This also runs while the application reads one chunk record by record, which may take long.
            self.commit_if_due();
            if !self.received.is_empty() {
                return Ok(());
            }
            if matches!(self.mode, Mode::Idle) {
                return Err(ConsumerError::NotSubscribed);
            }
            let postponed = self.received.take_event().map(Wakeup::ReaderEvent);
            let wakeup = if let Some(event) = postponed {
                event
            } else {
                let Consumer { mode, start_offsets, durable, reader, .. } = self;
                tokio::select! {
                    biased;
                    notice = mode.next_notice() => Wakeup::Notice(notice),
                    found = poll_fn(|cx| start_offsets.poll_found(cx)) => Wakeup::Found(found),
                    durable = durable.recv() => Wakeup::Durable(durable),
                    came = reader.next_event() => Wakeup::ReaderEvent(came),
                    () = tokio::time::sleep_until(self.next_auto_commit), if self.config.enable_auto_commit => Wakeup::Time,
                }
            };
            match wakeup {
                Wakeup::Notice(Some(notice)) => self.handle_notice(notice),
                Wakeup::Notice(None) => {
                    let why = "the task that keeps the membership has ended";
                    self.rejected = Some(Refusal::new(ErrorCode::Internal, why));
                }
                Wakeup::Found(found) => found.into_iter().for_each(|(at, found)| self.found(at, found)),
                Wakeup::Durable(durable) => {
                    durable.into_iter().for_each(|durable| self.apply_durable(durable))
                }
                Wakeup::ReaderEvent(Ok(ReaderEvent::Chunk(chunk))) => self.accept_chunk(chunk),
                // The new position must be committed, even if it equals the committed offset. Otherwise the
                // partition's next reader would have to find the end of the log again, or would report the
                // same lost records again.
                Wakeup::ReaderEvent(Ok(ReaderEvent::Reset(Reset { at, offset, new_topic }))) => {
                    if let (Some(topic), Some(owned)) = (new_topic, self.owned.get_mut(&at)) {
                        owned.topic_id = topic;
                    }
                    if self.positions.get(&at).is_some() {
                        self.begins(&at, offset);
                        self.positions.assign(at, Position::at(offset), None);
                    }
                }
                Wakeup::ReaderEvent(Ok(ReaderEvent::Move(moved))) => self.follow_move(&moved),
                Wakeup::ReaderEvent(Err(error)) => self.read_failed(error)?,
                Wakeup::Time => {}
            }
        }
    }

    /// Handles the result of the search for a partition's start offset.
    fn found(&mut self, at: TopicPartition, found: Found) {
        if !self.owned.contains_key(&at) {
            return;
        }
        match found {
            Found::Committed(committed) => {
                let start = Position::new(committed.offset, committed.leader_epoch);
                self.positions.assign(at.clone(), start, Some(committed.offset));
                self.begins(&at, start.offset);
            }
            Found::Reset(offset) => {
                self.positions.assign(at.clone(), Position::at(offset), None);
                self.begins(&at, offset);
            }
            Found::NoOffset => {
                self.positions.assign(at.clone(), Position::at(Offset::NONE), None);
                self.errors.push_back(ConsumerError::NoOffset { at });
                return;
            }
            Found::Failed(source) => {
                self.positions.assign(at.clone(), Position::at(Offset::NONE), None);
                self.errors.push_back(ConsumerError::NoPosition { at, source });
                return;
            }
        }
        self.read(&at);
    }

    /// The application begins to read the partition at this offset.
    fn begins(&mut self, at: &TopicPartition, offset: Offset) {
        if let Some(owned) = self.owned.get_mut(at) {
            owned.begin = Some(offset);
        }
    }

    fn accept_chunk(&mut self, chunk: Chunk) {
        let decoding = Decoding::new(chunk);
        let at = decoding.at();
        let Some(places) = self.positions.get(at).filter(|_| !self.paused.contains(at)) else { return };
        // The position was outside the log, and the reader continues at the log's start.
        if decoding.next() < places.given.offset {
            self.positions.seek(at, decoding.next());
        }
        if let Some(owned) = self.owned.get_mut(at) {
            owned.high_watermark = Some(decoding.high_watermark());
        }
        self.received.push(decoding);
    }

    /// Takes the chunks that have arrived already. Without this, a consumer that is slower than its producers
    /// would get their small batches one at a time, and would become slower still.
    pub(super) fn take_arrived(&mut self) {
        while self.received.has_room(self.config.max_poll_records) {
            let event = pin!(self.reader.next_event()).poll(&mut Context::from_waker(Waker::noop()));
            match event {
                Poll::Pending => break,
                Poll::Ready(Ok(ReaderEvent::Chunk(chunk))) => self.accept_chunk(chunk),
                Poll::Ready(event) => self.received.postpone(event),
            }
        }
        self.received.join_partition();
    }

    /// Moves a position over offsets without records. Its new value must be committed like any other.
    /// Otherwise a group that has read everything would seem to lag behind.
    fn follow_move(&mut self, moved: &Move) {
        let Move { at, from, to } = moved;
        let Some(places) = self.positions.get(at).copied().filter(|places| places.given.offset == *from)
        else {
            return;
        };
        if let Some(owned) = self.owned.get_mut(at)
            && (places.committed == Some(*from) || owned.begin == Some(*from))
        {
            owned.begin = Some(*to);
        }
        self.remembered.get_mut().follow(at, *from, *to);
        self.give(at.clone(), Position::new(*to, places.given.leader_epoch));
    }

    /// Ignores read errors of partitions that the consumer no longer has.
    fn read_failed(&self, error: ReadError) -> Result<(), ConsumerError> {
        if error.partition().is_some_and(|at| !self.owned.contains_key(&at)) {
            Ok(())
        } else {
            Err(error.into())
        }
    }

    /// The next record of the first chunk. `None` at the chunk's end.
    pub(super) fn take_record(&mut self) -> Option<Result<ConsumerRecord, ConsumerError>> {
        let decoding = self.received.first()?;
        match decoding.next_record() {
            Some(Ok(record)) => {
                let next = Position::new(decoding.resume_offset(), record.leader_epoch);
                self.give(record.at(), next);
                Some(Ok(record))
            }
            Some(Err(source)) => {
                let (at, offset) = (decoding.at().clone(), decoding.next());
                self.stop_reading(&at);
                Some(Err(ConsumerError::Corrupt { at, offset, source }))
            }
            None => {
                let (at, (end, epoch)) = (decoding.at().clone(), decoding.end());
                self.received.take_first();
                self.give(at, Position::new(end, epoch));
                None
            }
        }
    }

    pub(super) fn give(&mut self, at: TopicPartition, next: Position) {
        self.positions.given(&at, next);
        if self.processing.last() != Some(&at) {
            self.processing.push(at);
        }
    }

    pub(super) fn intercept(&self, records: Vec<ConsumerRecord>) -> Vec<ConsumerRecord> {
        let interceptors = self.config.interceptors.iter();
        interceptors.fold(records, |records, interceptor| interceptor.on_consume(records))
    }

    /// Reads a partition from the application's position, if the position is known and the partition is
    /// neither paused nor being revoked.
    pub(super) fn read(&mut self, at: &TopicPartition) {
        let leaving = self.revoking.iter().any(|revocation| revocation.contains(at));
        if let Some(places) = self.positions.get(at)
            && places.given.offset >= Offset::ZERO
            && !self.paused.contains(at)
            && !leaving
        {
            let topic = self.topic_id(at);
            self.reader.read_from(at, topic, places.given.offset, places.given.leader_epoch);
        }
    }

    /// Stops reading a partition, and drops the records that were read ahead.
    pub(super) fn stop_reading(&mut self, at: &TopicPartition) {
        self.reader.forget(at);
        self.received.forget(at);
    }

    /// Continues to read a partition at another offset.
    pub(super) fn continue_at(&mut self, at: &TopicPartition, offset: Offset) {
        self.start_offsets.forget(at);
        self.stop_reading(at);
        if !self.positions.seek(at, offset) {
            self.positions.assign(at.clone(), Position::at(offset), None);
        }
        self.begins(at, offset);
        self.read(at);
    }

    /// Starts an automatic commit if it is due and the previous one is finished.
    fn commit_if_due(&mut self) {
        if !self.config.enable_auto_commit || Instant::now() < self.next_auto_commit {
            return;
        }
        self.next_auto_commit = Instant::now() + self.config.auto_commit_interval;
        if let Some(before) = &mut self.auto_commit {
            match before.try_recv() {
                Err(oneshot::error::TryRecvError::Empty) => return,
                Ok(Err(error)) => {
                    let group = self.identity.group_text();
                    tracing::warn!(group, %error, "automatic commit failed; the next one says it again");
                }
                Ok(Ok(())) | Err(oneshot::error::TryRecvError::Closed) => {}
            }
        }
        let offsets = self.done_offsets(|_| true);
        self.auto_commit = if offsets.is_empty() { None } else { Some(self.submit_with_answer(offsets)) };
    }

    /// Queues a commit, and returns a receiver for its result.
    pub(super) fn submit_with_answer(&self, offsets: Offsets) -> oneshot::Receiver<Result<(), CommitError>> {
        let (answer, receiver) = oneshot::channel();
        // Sending fails if the caller has stopped waiting. Then nobody needs the result.
        self.submit(offsets, Box::new(move |outcome| drop(answer.send(outcome))));
        receiver
    }

    /// The member epoch that fences a commit of these offsets. `None` if the application assigned the
    /// partitions.
    pub(super) fn fencing_epoch(&self, offsets: &Offsets) -> Result<Option<MemberEpoch>, CommitError> {
        if self.identity.group.is_none() {
            return Err(CommitError::NoGroup);
        }
        if matches!(self.mode, Mode::Assigned) {
            return Ok(None);
        }
        self.shared.epoch().map(|_| Some(self.newest_epoch(offsets))).ok_or(CommitError::NotMember)
    }

    /// The newest epoch in which one of these partitions was assigned, as far as the application knows. The
    /// member's own epoch may be newer: the member may have lost the partitions and got them again, which the
    /// application does not know yet.
    fn newest_epoch(&self, offsets: &Offsets) -> MemberEpoch {
        let since = offsets.keys().filter_map(|at| self.owned.get(at)?.since);
        since.max().unwrap_or(MemberEpoch::JOIN)
    }

    /// The id of the partition's topic, if the consumer has the partition.
    pub(super) fn topic_id(&self, at: &TopicPartition) -> Option<TopicId> {
        self.owned.get(at).map(|owned| owned.topic_id)
    }

    /// Offsets of processed records that are not committed yet.
    pub(super) fn done_offsets(&self, which: impl Fn(&TopicPartition) -> bool) -> Offsets {
        let done = self.positions.to_commit().into_iter().filter(|(at, _)| which(at));
        self.to_commit(done.map(|(at, position)| (at, position.into())))
    }

    /// Offsets of all returned records that are not committed yet.
    pub(super) fn given_offsets(&self) -> Offsets {
        let given = self.positions.iter().filter(|(_, places)| {
            places.given.offset >= Offset::ZERO && places.committed != Some(places.given.offset)
        });
        self.to_commit(given.map(|(at, places)| (at.clone(), places.given.into())))
    }

    pub(super) fn named_offsets(
        &self,
        offsets: impl IntoIterator<Item = (TopicPartition, OffsetAndMetadata)>,
    ) -> Offsets {
        self.to_commit(offsets.into_iter())
    }

    fn to_commit(&self, offsets: impl Iterator<Item = (TopicPartition, OffsetAndMetadata)>) -> Offsets {
        offsets.map(|(at, what)| (at.clone(), ToCommit { topic_id: self.topic_id(&at), what })).collect()
    }

    pub(super) fn apply_waiting_durable(&mut self) {
        while let Ok(durable) = self.durable.try_recv() {
            self.apply_durable(durable);
        }
    }

    fn apply_durable(&mut self, durable: super::commits::Durable) {
        for (at, offset) in durable.offsets {
            let Some(since) = self.owned.get(&at).map(|owned| owned.since) else { continue };
            // Ignores a commit from before the partition was assigned again. Another member may have
            // committed in between.
            if since.is_some() == durable.epoch.is_some() && since <= durable.epoch {
                self.positions.committed(&at, offset);
            }
        }
    }
}

impl From<Position> for OffsetAndMetadata {
    fn from(position: Position) -> OffsetAndMetadata {
        let Position { offset, leader_epoch } = position;
        let leader_epoch = if leader_epoch.get() < 0 { LeaderEpoch::NONE } else { leader_epoch };
        OffsetAndMetadata { offset, leader_epoch, metadata: String::new() }
    }
}
