//! Appends to the log. Each append is one vectored write: the changed header, and the body as it was
//! received.

use super::pieces::Pieces;
use super::producers::{apply, index_entry, marker_in};
use super::{Appender, Lifecycle, Log, LogMode};
use crate::config::LogConfig;
use crate::error::{self, AppendError, StorageError};
use crate::producer_state::{
    EndedTransaction, ProducerBatch, SequenceCheck, SequenceError, SequenceRules, SharedEpochRules,
};
use crate::segment::{Scanned, Segment};
use parking_lot::MutexGuard;
use std::io::IoSlice;
use std::iter::Peekable;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use thalweg_types::batch::{BatchHeader, HEADER_LEN, TimestampType, ValidBatch, crc_of};
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::transaction::{EndMarker, Outcome};
use thalweg_types::{LeaderEpoch, Moment, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

/// With write caching, a log is synced in the background after this many bytes. A disk that gets gigabytes at
/// once answers nothing else for seconds, and appends need it now and then.
const MAX_CACHED_BYTES: u64 = 32 << 20;

/// Where an appended batch is in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// The offset of the first record.
    pub base_offset: Offset,
    /// The offset of the last record.
    pub last_offset: Offset,
    /// The timestamp of the records with `message.timestamp.type=LogAppendTime`, otherwise
    /// [`Timestamp::NONE`].
    pub log_append_time: Timestamp,
    /// The first offset of the log.
    pub log_start_offset: Offset,
    /// Whether the log already had the batch. The offsets are then those of the first append.
    pub duplicate: bool,
}

/// Larger control batches are no transaction markers.
const MAX_CONTROL_BYTES: usize = 1 << 10;

/// The size and offsets of the next batch. They decide whether to roll the segment first.
pub(super) struct Incoming {
    pub size: u64,
    pub last_offset: Offset,
    /// When the batch was first written, here or in the log that it is copied from.
    pub written: Timestamp,
}

impl Appender {
    pub(super) fn check_producer(
        &self,
        header: &BatchHeader,
        rules: SequenceRules,
    ) -> Result<SequenceCheck, SequenceError> {
        // A new batch without records has had delayed ones. It is checked like the batch that its producer sent.
        let batch = ProducerBatch { transactional: header.attributes.is_transactional(), ..header.into() };
        self.producers.check_with(&batch, rules, self.led_from)
    }
}

impl Log {
    /// Appends a batch as the leader of the partition. Sets the offsets, the leader epoch and, with
    /// LogAppendTime, the wall-clock time.
    ///
    /// When this returns, the batch is in the page cache. It is stable once [`Log::flushed_offset`] has
    /// passed it. An error changes nothing. After the first call of [`Log::begin_epoch`] this returns
    /// [`AppendError::Fenced`] unless the log leads in `epoch`.
    pub fn append_as_leader(
        &self,
        batch: &ValidBatch,
        epoch: LeaderEpoch,
        now: impl Into<Moment>,
    ) -> Result<Appended, AppendError> {
        self.append_with(batch, SequenceRules::FromZero, None, epoch, now.into())
    }

    /// Like [`Log::append_as_leader`]. The `rules` say how its sequence is checked. With `end`, a batch that is no
    /// duplicate is refused unless the log ends there.
    pub fn append_with(
        &self,
        batch: &ValidBatch,
        rules: SequenceRules,
        end: Option<Offset>,
        epoch: LeaderEpoch,
        Moment { wall, steady: now }: Moment,
    ) -> Result<Appended, AppendError> {
        let config = self.config();
        self.make_room_for_files();
        let mut appender = self.appender.lock();
        let base = self.next_offset(&mut appender, batch.header().last_offset_delta, epoch, now)?;
        let stamped = stamp(batch, base, epoch, config.message_timestamp_type, wall);
        let header = &stamped.header;
        if let SequenceCheck::Duplicate { base_offset, last_offset, timestamp } =
            appender.check_producer(header, rules)?
        {
            return Ok(self.earlier_append(&config, base_offset..=last_offset, timestamp));
        }
        if end.is_some_and(|end| end != base) {
            return Err(AppendError::EndsElsewhere { end: base });
        }
        let wants_flush = self.write_as_leader(&mut appender, &config, &stamped, None, now)?;
        Ok(self.finish_append(appender, header, rules, wants_flush))
    }

    /// The result for a batch that the log has already, at these offsets and with this timestamp.
    pub(super) fn earlier_append(
        &self,
        config: &LogConfig,
        offsets: RangeInclusive<Offset>,
        timestamp: Timestamp,
    ) -> Appended {
        Appended {
            base_offset: *offsets.start(),
            last_offset: *offsets.end(),
            log_append_time: append_time(config.message_timestamp_type, timestamp),
            log_start_offset: self.log_start_offset(),
            duplicate: true,
        }
    }

    /// Completes the append of a producer's batch after its write, and releases the append lock.
    pub(super) fn finish_append(
        &self,
        mut appender: MutexGuard<'_, Appender>,
        header: &BatchHeader,
        rules: SequenceRules,
        wants_flush: bool,
    ) -> Appended {
        let log_start_offset = self.log_start_offset();
        if let SequenceRules::SharedEpoch(SharedEpochRules { confirmed_after: Some(number), .. }) = rules {
            appender.producers.note_earlier_markers(header.producer_id, number);
        }
        drop(appender);
        if wants_flush {
            self.request_flush();
        }
        Appended {
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            log_append_time: append_time(header.attributes.timestamp_type(), header.max_timestamp),
            log_start_offset,
            duplicate: false,
        }
    }

    /// Checks the producer of a batch as an append would, and returns whether the log has the batch already.
    pub fn is_duplicate(&self, header: &BatchHeader, rules: SequenceRules) -> Result<bool, AppendError> {
        Ok(self.appender.lock().check_producer(header, rules)? != SequenceCheck::Accept)
    }

    /// The sequence with which the producer's next batch in this epoch begins.
    pub fn next_sequence(&self, id: ProducerId, epoch: ProducerEpoch) -> Sequence {
        let appender = self.appender.lock();
        let entry = appender.producers.get(id).filter(|entry| entry.producer_epoch == epoch);
        entry.and_then(|entry| entry.last_sequence()).map_or(Sequence(0), |last| last.advance(1))
    }

    /// The offset that a leader gives to its next batch, whose last offset is `delta` higher. An error means
    /// that this log may not append the batch in this epoch.
    pub(super) fn next_offset(
        &self,
        appender: &mut Appender,
        delta: i32,
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<Offset, AppendError> {
        self.check_writable()?;
        self.check_fence(appender, epoch, LogMode::Leading)?;
        appender.now = appender.now.max(now);
        let base = self.log_end_offset();
        if base.get() > i64::MAX - i64::from(delta) - 1 {
            return Err(AppendError::OffsetsExhausted);
        }
        let current = appender.epochs.epochs().latest().map_or(epoch, |latest| latest.epoch);
        if epoch < current {
            return Err(AppendError::StaleEpoch { current, found: epoch });
        }
        Ok(base)
    }

    /// Writes a batch that was checked. `marker` is the content of a control batch. Returns whether the
    /// caller must request a sync.
    pub(super) fn write_as_leader(
        &self,
        appender: &mut Appender,
        config: &LogConfig,
        batch: &StampedBatch<'_>,
        marker: Option<&EndMarker>,
        now: Timestamp,
    ) -> Result<bool, AppendError> {
        let StampedBatch { header, bytes, batch } = batch;
        let incoming =
            Incoming { size: header.size() as u64, last_offset: header.last_offset(), written: now };
        let segment = self.segment_for(appender, config, &incoming)?;
        // This is correct even if the write fails, because the epoch starts here.
        self.note_epoch(appender, header.leader_epoch, header.base_offset);
        let mut slices = [IoSlice::new(bytes), IoSlice::new(batch.body())];
        self.write(&segment, config, &mut slices, incoming.size)?;
        let position = segment.size();
        segment.publish(std::iter::once(Scanned { header: *header, position }));
        self.tail.push(header, bytes, || batch.bytes().slice(HEADER_LEN..));
        self.appended(appender, std::iter::once((header, marker.copied())), now, now);
        self.note_led(appender, now);
        Ok(self.wants_flush(appender, config))
    }

    /// Appends batches that a follower received from the leader of `epoch`. The batches are whole, have their
    /// offsets, and follow one another as in the leader's log. Checks only the checksum, offset and epoch of
    /// each batch. The first batch must continue the log. Returns the new log end.
    ///
    /// After the first call of [`Log::begin_epoch`] this returns [`AppendError::Fenced`] unless the log
    /// follows in `epoch`. If a batch is malformed, nothing is appended. After another error, the batches
    /// before the failed one may be appended: see [`Log::log_end_offset`].
    pub fn append_as_follower(
        &self,
        batches: &[u8],
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<Offset, AppendError> {
        self.append_pieces_as_follower(&[batches], epoch, now, now)
    }

    /// Like [`Log::append_as_follower`], for batches in several pieces that may be cut anywhere. The pieces
    /// are written without a copy. `written` is when the last batch was written to the leader's log, by the
    /// steady clock.
    pub fn append_pieces_as_follower(
        &self,
        batches: &[&[u8]],
        epoch: LeaderEpoch,
        now: impl Into<Moment>,
        written: Timestamp,
    ) -> Result<Offset, AppendError> {
        let moment = now.into();
        let now = moment.steady;
        let written = written.min(now);
        let config = self.config();
        // Do this before taking the lock, because the checksums are most of the work.
        let (headers, markers) = checked_headers(batches)?;
        let mut markers = markers.into_iter().peekable();
        self.make_room_for_files();
        let mut appender = self.appender.lock();
        self.check_writable()?;
        self.check_fence(&appender, epoch, LogMode::Following)?;
        appender.now = appender.now.max(now);
        self.check_continues(&appender, &headers, epoch)?;
        self.check_deletes(&appender, &headers)?;
        let mut rest = Pieces::new(batches);
        let mut slices = Vec::new();
        let mut headers = &headers[..];
        while let Some(first) = headers.first() {
            let incoming = Incoming { size: first.size() as u64, last_offset: first.last_offset(), written };
            let segment = self.segment_for(&mut appender, &config, &incoming)?;
            let (count, bytes) = fitting(headers, &segment, self.segment_limit(&config));
            for header in &headers[..count] {
                self.note_epoch(&mut appender, header.leader_epoch, header.base_offset);
            }
            slices.clear();
            rest.take(bytes, |piece| slices.push(IoSlice::new(piece)));
            self.write(&segment, &config, &mut slices, bytes as u64)?;
            let mut position = segment.size();
            segment.publish(headers[..count].iter().map(|header| {
                let batch = Scanned { header: *header, position };
                position = batch.end();
                batch
            }));
            let appended = headers[..count].iter().map(|header| (header, next_marker(&mut markers, header)));
            self.appended(&mut appender, appended, now, written);
            if written < now {
                // A restart must not make the records young again.
                segment.correct_file_time(moment);
            }
            headers = &headers[count..];
        }
        let flush = self.wants_flush(&appender, &config);
        drop(appender);
        if flush {
            self.request_flush();
        }
        Ok(self.log_end_offset())
    }

    /// Checks that replicated batches continue the log: its end offset and its latest epoch.
    fn check_continues(
        &self,
        appender: &Appender,
        headers: &[BatchHeader],
        epoch: LeaderEpoch,
    ) -> Result<(), AppendError> {
        let Some(first) = headers.first() else { return Ok(()) };
        follows(first, self.log_end_offset())?;
        // Only epochs with batches count. An epoch in which this broker led without writing does not.
        let mut latest = self.last_epoch(appender).unwrap_or(LeaderEpoch(0));
        for header in headers {
            if header.leader_epoch < latest || header.leader_epoch > epoch {
                let found = header.leader_epoch;
                return Err(AppendError::EpochOutOfOrder { latest, leader: epoch, found });
            }
            latest = header.leader_epoch;
        }
        Ok(())
    }

    /// Notes where an epoch starts.
    pub(super) fn note_epoch(&self, appender: &mut Appender, epoch: LeaderEpoch, start: Offset) {
        if appender.epochs.assign(epoch, start) {
            self.update_unwritten_epochs(appender);
        }
    }

    /// Whether the log takes some more records on a full disk, because retention needs its coordinator.
    pub fn may_use_spare_space(&self) -> bool {
        self.topic_partition().topic.as_str() == OFFSETS_TOPIC
    }

    /// Writes at the end of the active segment. Removes what a failed write left. If that fails too, the log
    /// accepts no more appends.
    fn write(
        &self,
        segment: &Segment,
        config: &LogConfig,
        slices: &mut [IoSlice<'_>],
        len: u64,
    ) -> Result<(), StorageError> {
        let disk_space = &self.volume.disk_space;
        if let Err(err) = self.volume.take_space(len)
            && !(self.may_use_spare_space() && disk_space.take_spare(len))
        {
            return Err(self.disk_full_error(segment, err));
        }
        // A reservation can wait for the disk, which may be busy with cached writes. See `next_segment.rs`.
        if disk_space.is_ample() && !config.write_caching {
            segment.reserve_for(len, config);
        }
        segment.write(slices).map_err(|failure| {
            if failure.torn {
                self.set_lifecycle(Lifecycle::Failed);
                tracing::error!(partition = %self.topic_partition(), "a failed append could not be cut away, log failed");
                let (path, cause) = (segment.path(), &failure.error);
                let reason = format!("cannot remove a failed append from {}: {cause}", path.display());
                self.volume.watch.note_final(reason);
            }
            if error::is_full(&failure.error) {
                return self.disk_full_error(segment, failure.error);
            }
            let err = StorageError::io("append to", &segment.path(), failure.error);
            self.volume.watch.note(&err);
            err
        })
    }

    fn disk_full_error(&self, segment: &Segment, err: std::io::Error) -> StorageError {
        self.volume.disk_space.refused();
        StorageError::io("append to", &segment.path(), err)
    }

    /// The largest size of a segment. This is the topic's limit, or a small part of the disk if that is less.
    /// Retention can then free a small part of the disk at a time.
    pub(crate) fn segment_limit(&self, config: &LogConfig) -> u64 {
        config.segment_limit().min(self.volume.disk_space.largest_file())
    }

    /// Updates the log's state for batches that are in the file and visible to readers of the segment. The
    /// batches are in the active segment. A control batch comes with its marker.
    fn appended<'a>(
        &self,
        appender: &mut Appender,
        batches: impl Iterator<Item = (&'a BatchHeader, Option<EndMarker>)>,
        now: Timestamp,
        written: Timestamp,
    ) {
        let mut end = self.log_end_offset();
        let before = end;
        let (mut is_transactional, mut ended, mut bytes) = (false, Vec::new(), 0);
        for (header, marker) in batches {
            is_transactional |= header.attributes.is_transactional();
            if appender.producers.is_incomplete()
                && marker.is_some_and(|marker| marker.outcome == Outcome::Abort)
            {
                // The transaction may have begun in the damaged segment, and would get no entry or a wrong one.
                appender.active.doubt_aborts();
                self.set_segments(self.segments().to_vec());
            }
            ended.extend(apply(&mut appender.producers, header, marker.as_ref(), now));
            end = header.next_offset();
            bytes += header.size() as u64;
        }
        if is_transactional {
            if let Some(ids) = &mut appender.message_ids {
                ended.iter().for_each(|ended| ids.end_transaction(ended.producer_id, ended.outcome));
            }
            self.note_ended(appender, &ended);
        } else {
            // A full disk may have space again.
            self.write_aborts(appender);
        }
        appender.since_flush = appender.since_flush.saturating_add((end.get() - before.get()).unsigned_abs());
        appender.active.record_write(written, now);
        if appender.dirty_since.is_none() {
            appender.dirty_since = Some(now);
            self.list_as_cached(appender);
        }
        appender.bytes_since_flush.add(bytes);
        appender.note_rate(now);
        appender.busy = true;
        // Publish the new end last: a reader that sees it may read up to it.
        self.log_end.store(end.get(), Ordering::Release);
    }

    /// Updates what readers of committed records need, before they can see the batches that ended these
    /// transactions.
    fn note_ended(&self, appender: &Appender, ended: &[EndedTransaction]) {
        let active = &appender.active;
        for aborted in ended.iter().filter_map(index_entry) {
            let is_first = !active.has_aborts();
            active.note_aborted(aborted);
            self.undecided.abort_unwritten(aborted.last_offset);
            if is_first {
                self.set_segments(self.segments().to_vec());
            }
        }
        self.write_aborts(appender);
        let open = appender.producers.first_undecided_offset();
        self.undecided.update(open, ended, self.high_watermark());
        self.list_if_transactional(appender);
    }

    fn wants_flush(&self, appender: &Appender, config: &LogConfig) -> bool {
        !config.write_caching
            || appender.bytes_since_flush.bytes() >= MAX_CACHED_BYTES
            || self.memory.unsynced.needs_syncs()
            || config.flush_messages.is_some_and(|limit| appender.since_flush >= limit)
    }

    /// Checks that a producer's batch of this size fits into a segment. An append does not check that, because the limit
    /// may have been lowered since a leader accepted the records.
    pub fn check_batch_size(&self, size: u64) -> Result<(), AppendError> {
        let limit = self.config().segment_limit();
        if size > limit { Err(AppendError::LargerThanSegment { size, limit }) } else { Ok(()) }
    }

    /// The active segment, after a roll if the next batch requires one.
    fn segment_for(
        &self,
        appender: &mut Appender,
        config: &LogConfig,
        incoming: &Incoming,
    ) -> Result<Arc<Segment>, AppendError> {
        let must_roll = self.must_roll(appender, config, incoming).inspect_err(|err| {
            if let AppendError::Storage(err) = err {
                self.volume.watch.note(err);
            }
        });
        if must_roll? {
            self.roll(appender, config).inspect_err(|err| {
                if err.is_full() {
                    self.volume.disk_space.refused();
                }
            })?;
        }
        if appender.active.size() == 0 {
            appender.first_written = Some(incoming.written);
        }
        Ok(Arc::clone(&appender.active))
    }
}

/// The value of [`Appended::log_append_time`] for a batch with this timestamp.
fn append_time(kind: TimestampType, timestamp: Timestamp) -> Timestamp {
    match kind {
        TimestampType::LogAppendTime => timestamp,
        TimestampType::CreateTime => Timestamp::NONE,
    }
}

/// A batch with the header that the leader stores.
pub(super) struct StampedBatch<'a> {
    pub header: BatchHeader,
    /// The encoded header.
    bytes: [u8; HEADER_LEN],
    batch: &'a ValidBatch,
}

/// Sets the fields that the leader decides.
pub(super) fn stamp(
    batch: &ValidBatch,
    base: Offset,
    epoch: LeaderEpoch,
    kind: TimestampType,
    now: Timestamp,
) -> StampedBatch<'_> {
    let mut header = *batch.header();
    (header.base_offset, header.leader_epoch) = (base, epoch);
    let sent = (header.attributes, header.max_timestamp);
    header.attributes = header.attributes.with_timestamp_type(kind);
    if kind == TimestampType::LogAppendTime {
        header.max_timestamp = now;
    }
    let mut bytes = header.encode();
    // The checksum covers these two fields, but not the offset and the epoch.
    if sent != (header.attributes, header.max_timestamp) {
        header.crc = crc_of(&bytes, batch.body());
        bytes = header.encode();
    }
    StampedBatch { header, bytes, batch }
}

/// A marker, and the offset of its batch.
type MarkerAt = (Offset, EndMarker);

/// The marker in the batch with this header, if it is the next one.
fn next_marker(
    markers: &mut Peekable<impl Iterator<Item = MarkerAt>>,
    header: &BatchHeader,
) -> Option<EndMarker> {
    markers.next_if(|(at, _)| *at == header.base_offset).map(|(_, marker)| marker)
}

/// Parses the headers of batches that must be whole, undamaged and in order, and the markers among them.
fn checked_headers(batches: &[&[u8]]) -> Result<(Vec<BatchHeader>, Vec<MarkerAt>), AppendError> {
    let mut headers: Vec<BatchHeader> = Vec::new();
    let mut markers = Vec::new();
    let mut rest = Pieces::new(batches);
    while !rest.is_empty() {
        let mut batch = rest.clone();
        let header = rest.checked_batch()?;
        if header.attributes.is_control() && header.size() <= MAX_CONTROL_BYTES {
            let mut bytes = Vec::with_capacity(header.size());
            batch.take(header.size(), |piece| bytes.extend_from_slice(piece));
            markers.extend(marker_in(&header, &bytes).map(|marker| (header.base_offset, marker)));
        }
        if let Some(before) = headers.last() {
            follows(&header, before.next_offset())?;
        }
        headers.push(header);
    }
    Ok((headers, markers))
}

/// Checks the base offset of the next batch. It may be above the end of the previous batch, because this
/// leader or an earlier one may have compacted the records between them. The topic's policy does not show
/// this, because it may have changed since.
fn follows(header: &BatchHeader, expected: Offset) -> Result<(), AppendError> {
    let found = header.base_offset;
    if found < expected {
        return Err(AppendError::NotContinuous { expected, found });
    }
    Ok(())
}

/// How many of the batches fit into the segment together (at least one), and their size in bytes.
fn fitting(headers: &[BatchHeader], segment: &Segment, limit: u64) -> (usize, usize) {
    let left = limit.saturating_sub(segment.size());
    let mut bytes = headers[0].size();
    let mut count = 1;
    for header in &headers[1..] {
        let too_far = header.last_offset().get() - segment.base().get() > i64::from(i32::MAX);
        if (bytes + header.size()) as u64 > left || too_far {
            break;
        }
        bytes += header.size();
        count += 1;
    }
    (count, bytes)
}
