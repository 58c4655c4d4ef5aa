//! Records that were stable, and that a recovery cut off because they follow a damaged batch.
//!
//! The log must end at the damage, so that it can be completed from another replica. But there may be no
//! other copy. So the bytes are kept in files named `OFFSET.STABLE.cut` in the partition's folder, and a
//! repair can append the intact batches again. When the log is complete, the files are renamed to
//! `OFFSET.N.damaged` and never read again. Only a user or the deletion of the partition removes them.

use super::open::end_of;
use super::{Log, LogMode};
use crate::error::{AppendError, StorageError};
use crate::journal::JournaledRecords;
use crate::segment::{IntactBatches, Location, Segment};
use crate::state_file;
use crate::storage::OpenMode;
use parking_lot::Mutex;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use thalweg_types::batch::BatchIter;
use thalweg_types::{LeaderEpoch, Offset};

/// Bytes that are copied or read at a time. One batch may be larger.
const CHUNK_BYTES: u64 = 1 << 20;

/// A file with bytes that a recovery cut off.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct CutFile {
    /// The offset at which the file begins.
    pub offset: Offset,
    /// The log's records below this offset were stable.
    pub stable: Offset,
}

impl CutFile {
    /// The file with this name, if it is one.
    pub(super) fn named(name: &str) -> Option<CutFile> {
        let (offset, stable) = name.strip_suffix(".cut")?.split_once('.')?;
        let file = CutFile { offset: Offset(offset.parse().ok()?), stable: Offset(stable.parse().ok()?) };
        (file.name() == name).then_some(file)
    }

    /// The name of the file in the partition's folder.
    pub fn name(&self) -> String {
        format!("{:020}.{}.cut", self.offset.get(), self.stable.get())
    }
}

/// Intact batches that follow each other in a file.
#[derive(Debug, Clone, Copy)]
struct Run {
    file: usize,
    position: u64,
    len: u64,
    from: Offset,
    to: Offset,
}

/// What a log knows about its cut files.
#[derive(Debug, Default)]
pub(super) struct CutRecords {
    /// The intact batches, in order. `None` until the files are read.
    runs: Mutex<Option<Vec<Run>>>,
    /// Whether the log was completed, so that it may have other records at these offsets.
    is_outdated: AtomicBool,
}

/// Copies a segment's file from `position` on into a cut file. The copy is stable when this returns.
pub(super) fn keep(location: &Location, segment: &Segment, position: u64, file: &CutFile) -> io::Result<()> {
    let (storage, path) = (&*location.storage, location.dir.join(file.name()));
    let copy = || {
        let (from, to) = (segment.file()?, storage.open(&path, OpenMode::Truncate)?);
        let (mut chunk, mut at, size) = (Vec::new(), position, from.len()?);
        while at < size {
            chunk.resize((size - at).min(CHUNK_BYTES) as usize, 0);
            from.read_exact_at(&mut chunk, at)?;
            to.write_all_at(&mut [IoSlice::new(&chunk)], at - position)?;
            at += chunk.len() as u64;
        }
        to.sync_data()?;
        storage.sync_dir(&location.dir)
    };
    copy().inspect_err(|_| drop(storage.remove_file(&path)))
}

/// Keeps the records of the commit journal that do not continue a log that ends at `end`, because the journal
/// is emptied next. Adds the new files to `files`. A full disk must not prevent the log from opening.
pub(super) fn keep_journaled(
    location: &Location,
    journaled: &[JournaledRecords],
    end: Offset,
    files: &mut Vec<CutFile>,
) {
    let beyond = &journaled[journaled.iter().take_while(|piece| piece.from <= end).count()..];
    for pieces in beyond.chunk_by(|piece, next| end_of(std::slice::from_ref(piece)) == next.from) {
        let file = CutFile { offset: pieces[0].from, stable: end_of(pieces) };
        if files.contains(&file) {
            continue;
        }
        let bytes: Vec<u8> = pieces.iter().flat_map(|piece| &piece.batches).copied().collect();
        match state_file::replace(&*location.storage, &location.dir.join(file.name()), &bytes) {
            Ok(()) => files.push(file),
            Err(error) => {
                tracing::error!(partition = %location.partition, %error, "cannot keep the records of the journal")
            }
        }
    }
}

/// Gives a cut file a name under which it is not read.
fn retire(location: &Location, file: &CutFile) -> io::Result<()> {
    for number in 0u64.. {
        let path = location.dir.join(format!("{:020}.{number}.damaged", file.offset.get()));
        if !location.storage.exists(&path)? {
            location.storage.rename(&location.dir.join(file.name()), &path)?;
            break;
        }
    }
    location.storage.sync_dir(&location.dir)
}

impl Log {
    /// Intact batches from `from` on that the recovery cut off. Empty if none of them begins at `from`, or if
    /// the log is complete.
    pub fn read_cut(&self, from: Offset) -> Result<Vec<u8>, StorageError> {
        let Some(run) = self.cut_run(|run| run.from <= from && from < run.to)? else { return Ok(Vec::new()) };
        let path = &self.location.dir.join(self.report.cut_files[run.file].name());
        // A run is about as large as one batch or one chunk.
        let mut bytes = vec![0; run.len as usize];
        let file = self.location.storage.open(path, OpenMode::Read);
        file.and_then(|file| file.read_exact_at(&mut bytes, run.position))
            .map_err(|err| read_error(path, err))?;
        let (mut offset, mut position) = (run.from, 0);
        for batch in BatchIter::new(&bytes).map_while(Result::ok) {
            if offset >= from {
                break;
            }
            (offset, position) = (batch.header.next_offset(), position + batch.bytes.len());
        }
        Ok(if offset == from { bytes.split_off(position) } else { Vec::new() })
    }

    /// The first offset above `after` for which [`Log::read_cut`] has batches.
    pub fn next_cut_offset(&self, after: Offset) -> Result<Option<Offset>, StorageError> {
        Ok(self.cut_run(|run| run.from > after)?.map(|run| run.from))
    }

    /// Moves the log's end to `to`, because the records up to there are lost. Their offsets are then not used
    /// again. They count as a missing segment: a read fails and names them. The log must follow in `epoch`.
    pub fn skip_lost(&self, to: Offset, epoch: LeaderEpoch) -> Result<(), AppendError> {
        let _maintenance = self.maintenance.lock();
        let (from, config) = (self.log_end_offset(), self.config());
        if to <= from {
            return Ok(());
        }
        {
            let mut appender = self.appender.lock();
            self.check_writable()?;
            self.check_fence(&appender, epoch, LogMode::Following)?;
            if appender.active.size() > 0 {
                self.roll(&mut appender, &config)?;
            }
        }
        self.flush()?;
        let flushing = self.flushing.lock();
        let mut appender = self.appender.lock();
        self.check_fence(&appender, epoch, LogMode::Following)?;
        if self.log_end_offset() != from {
            return Err(AppendError::NotContinuous { expected: self.log_end_offset(), found: from });
        }
        // The empty active segment stands for the missing one.
        let new = self.create_segment(to, &config)?;
        self.report_damage(from, &format!("the records {from} to {} are lost", to.get() - 1));
        let mut segments = self.segments().to_vec();
        segments.push(Arc::clone(&new));
        self.set_segments(segments);
        (appender.active, appender.active_since, appender.first_written) = (new, appender.now, None);
        appender.producers.advance_map_end(to);
        self.tail.clear();
        for at in [&self.log_end, &self.flushed, &self.segments_flushed] {
            at.store(to.get(), Ordering::Release);
        }
        drop((appender, flushing));
        self.store_end()
    }

    /// Makes all records stable, and stores the log's end as its recovery point. A recovery accepts a gap
    /// only below that.
    pub fn store_end(&self) -> Result<(), AppendError> {
        self.flush()?;
        self.persist_epochs()?;
        Ok(self.volume.write_recovery_points().map_err(StorageError::from)?)
    }

    /// Ends the use of the cut files, because the log is complete.
    pub(super) fn forget_cut(&self) {
        if self.report.cut_files.is_empty() || self.cut.is_outdated.swap(true, Ordering::AcqRel) {
            return;
        }
        for file in &self.report.cut_files {
            if let Err(err) = retire(&self.location, file) {
                // The next start counts the log as incomplete again, and asks the other replicas.
                tracing::warn!(partition = %self.topic_partition(), file = file.name(), error = %err, "cannot rename a file");
            }
        }
    }

    fn cut_run(&self, is_wanted: impl Fn(&Run) -> bool) -> Result<Option<Run>, StorageError> {
        if self.cut.is_outdated.load(Ordering::Acquire) {
            return Ok(None);
        }
        let mut known = self.cut.runs.lock();
        if known.is_none() {
            let mut runs = Vec::new();
            for (index, file) in self.report.cut_files.iter().enumerate() {
                self.find_runs(index, &mut runs)
                    .map_err(|err| read_error(&self.location.dir.join(file.name()), err))?;
            }
            *known = Some(runs);
        }
        Ok(known.iter().flatten().copied().filter(is_wanted).min_by_key(|run| run.from))
    }

    fn find_runs(&self, index: usize, runs: &mut Vec<Run>) -> io::Result<()> {
        let cut = &self.report.cut_files[index];
        let file = match self.location.storage.open(&self.location.dir.join(cut.name()), OpenMode::Read) {
            // A user has deleted it.
            Err(err) if err.kind() == io::ErrorKind::NotFound => return Ok(()),
            file => file?,
        };
        // The damaged batch may be the last stable one.
        let offsets = cut.offset..self.known_end().advance(1);
        let mut batches = IntactBatches::new(&*file, 0..file.len()?, offsets, self.may_have_gaps());
        while let Some(intact) = batches.next()? {
            let (position, to) = (intact.batch.position, intact.batch.header.next_offset());
            let len = intact.batch.end() - position;
            match runs.last_mut() {
                Some(run)
                    if run.file == index && run.position + run.len == position && run.len < CHUNK_BYTES =>
                {
                    (run.len, run.to) = (run.len + len, to);
                }
                _ => runs.push(Run { file: index, position, len, from: intact.from, to }),
            }
        }
        Ok(())
    }
}

fn read_error(path: &Path, err: io::Error) -> StorageError {
    StorageError::io("read", path, err)
}
