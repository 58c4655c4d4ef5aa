//! Keeps the age of segments over a restart if the machine's clock was behind.
//!
//! After a start, the modification times of the files give the age of the segments. A clock that is behind
//! makes them too old, and retention would delete records early. So each data directory notes in a file how
//! far the clock was behind, and the next start counts every segment as that much younger. When the clock is
//! right again, the modification times are corrected, and then the note is removed. Older versions ignore the
//! file.
//!
//! Somebody else may set the times too, by copying the directory on a machine with any clock. An empty file
//! with a fixed modification time shows that. The age of all segments then starts again.

use super::LogManager;
use super::dir::DataDir;
use crate::log::Log;
use crate::state_file::{self, TEMP_SUFFIX};
use crate::storage::{OpenMode, Storage};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use thalweg_types::{Moment, Timestamp, crc32c};

/// The name of the note in a data directory. It is one line: the lag in milliseconds, and a checksum.
const CLOCK_LAG: &str = "clock-lag";
/// The name of the empty file whose modification time is [`CHECK_TIME`].
const TIME_CHECK: &str = "file-time-check";
/// A time in 2001, at which no broker ran.
const CHECK_TIME: Timestamp = Timestamp(1_000_000_000_000);
/// A clock may be behind by this many milliseconds without a note.
const TOLERANCE_MS: i64 = 10_000;
/// The time in which the kernel writes changed modification times to the disk, in milliseconds.
const WRITE_BACK_MS: i64 = 60_000;

/// What is known about the clocks, and what the data directories have noted.
#[derive(Debug)]
pub(super) struct ClockLag {
    /// The lag in the note of each data directory, in milliseconds. 0 if there is no note.
    noted: Vec<i64>,
    /// The clocks at the last comparison.
    last: Option<Clocks>,
    /// The extremes of the clocks since the modification times were last corrected.
    extremes: Clocks,
    file_times: FileTimes,
    /// Whether the last attempt to write a note failed.
    has_failed: bool,
}

/// The state of the modification times of all segments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FileTimes {
    Right,
    MaybeTooOld,
    /// Corrected at this steady time. They may not be on the disk yet.
    Corrected(Timestamp),
}

/// How far clocks are ahead of the steady time, in milliseconds.
#[derive(Debug, Clone, Copy)]
struct Clocks {
    machine: i64,
    latest: i64,
}

impl Clocks {
    fn lag(self) -> i64 {
        self.latest.saturating_sub(self.machine)
    }
}

impl ClockLag {
    /// Reads the notes, and makes the segments of each directory younger by its lag.
    pub(super) fn open(storage: &dyn Storage, dirs: &[DataDir]) -> ClockLag {
        let lag = |dir: &Path| if has_changed_times(storage, dir) { i64::MAX } else { read(storage, dir) };
        let noted: Vec<i64> = dirs.iter().map(|dir| lag(dir.path())).collect();
        for (dir, lag) in dirs.iter().zip(&noted).filter(|(_, lag)| **lag > 0) {
            dir.volume.logs().iter().for_each(|log| log.make_younger(*lag));
        }
        let has_note = noted.iter().any(|lag| *lag > 0);
        let file_times = if has_note { FileTimes::MaybeTooOld } else { FileTimes::Right };
        // The steady time starts at the machine's clock.
        let extremes = Clocks { machine: 0, latest: 0 };
        ClockLag { noted, last: None, extremes, file_times, has_failed: false }
    }
}

impl LogManager {
    /// Compares the machine's clock with the latest of all known clocks, and notes on the disk if it is or
    /// was behind. A clock that jumps forward may have been behind until then. Call this several times a
    /// second, and before [`LogManager::close`]. Does file I/O only if the lag has grown.
    pub fn compare_clock(&self, machine: Timestamp, latest: Moment) {
        let machine = machine.millis_since(latest.steady);
        let now = Clocks { machine, latest: latest.wall.millis_since(latest.steady).max(machine).max(0) };
        let mut state = self.clock_lag.lock();
        state.last = Some(now);
        state.extremes.machine = state.extremes.machine.min(now.machine);
        state.extremes.latest = state.extremes.latest.max(now.latest);
        let lag = state.extremes.lag();
        if lag <= TOLERANCE_MS || self.closed.load(Ordering::Acquire) {
            return;
        }
        state.file_times = FileTimes::MaybeTooOld;
        let had_failed = std::mem::take(&mut state.has_failed);
        for (index, dir) in self.dirs.iter().enumerate() {
            if lag <= state.noted[index] || dir.volume.failure().is_some() {
                continue;
            }
            // With the margin, a clock that drifts does not cause a write at each call.
            let lag = lag.saturating_add(TOLERANCE_MS);
            match state_file::replace(&*self.storage, &dir.path().join(CLOCK_LAG), encode(lag).as_bytes()) {
                Ok(()) => state.noted[index] = lag,
                Err(_) if had_failed => state.has_failed = true,
                Err(error) => {
                    tracing::warn!(%error, "cannot note yet that the clock is behind; a restart may delete records early");
                    state.has_failed = true;
                }
            }
        }
    }

    /// Corrects the modification times of `logs`, which are all logs, if the clock is right again. A later
    /// call removes the notes.
    pub(super) fn end_clock_lag(&self, logs: &[Arc<Log>], now: Moment) {
        let mut state = self.clock_lag.lock();
        match state.file_times {
            FileTimes::Right => {}
            FileTimes::Corrected(at) if now.steady.millis_since(at) < WRITE_BACK_MS => {}
            FileTimes::Corrected(_) => self.remove_notes(&mut state),
            FileTimes::MaybeTooOld => {
                // `now` may be from before the clock was corrected.
                let given = now.wall.millis_since(now.steady);
                let is_right = |last: &Clocks| {
                    Clocks { machine: last.machine.min(given), ..*last }.lag() <= TOLERANCE_MS
                };
                let Some(last) = state.last.filter(is_right) else { return };
                state.extremes = last;
                // The comparisons go on meanwhile.
                drop(state);
                let correct = |log: &&Arc<Log>| {
                    !self.interrupted.load(Ordering::Acquire) && log.rewrite_file_times(now)
                };
                let corrected = logs.iter().filter(correct).count();
                let mut state = self.clock_lag.lock();
                if corrected == logs.len() && state.extremes.lag() <= TOLERANCE_MS {
                    state.file_times = FileTimes::Corrected(now.steady);
                }
            }
        }
    }

    fn remove_notes(&self, state: &mut ClockLag) {
        // A failed directory keeps its note.
        for (dir, noted) in self.dirs.iter().zip(&mut state.noted) {
            if dir.volume.failure().is_some() {
                continue;
            }
            write_time_check(&*self.storage, dir.path());
            match self.storage.remove_file(&dir.path().join(CLOCK_LAG)) {
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    tracing::debug!(%error, "cannot remove the note about the clock yet");
                    return;
                }
                _ => *noted = 0,
            }
        }
        state.file_times = FileTimes::Right;
    }
}

/// Whether the files of a directory got new modification times, as in a copy. Creates the file that shows it,
/// if it is missing.
fn has_changed_times(storage: &dyn Storage, dir: &Path) -> bool {
    match storage.open(&dir.join(TIME_CHECK), OpenMode::Read).and_then(|file| file.modified()) {
        Ok(time) => time.is_some_and(|time| time.millis_since(CHECK_TIME).saturating_abs() > TOLERANCE_MS),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            write_time_check(storage, dir);
            false
        }
        Err(_) => true,
    }
}

/// Needs no sync: if a crash loses the file, the next start creates it.
fn write_time_check(storage: &dyn Storage, dir: &Path) {
    let new = dir.join(format!("{TIME_CHECK}{TEMP_SUFFIX}"));
    let dated = storage.open(&new, OpenMode::Truncate).and_then(|file| file.set_modified(CHECK_TIME));
    if let Err(error) = dated.and_then(|()| storage.rename(&new, &dir.join(TIME_CHECK))) {
        tracing::debug!(dir = %dir.display(), %error, "cannot write the file that checks the modification times");
    }
}

fn encode(lag: i64) -> String {
    format!("{lag} {:08x}\n", crc32c::of(&lag.to_be_bytes()))
}

/// The lag in a directory's note. A note that cannot be read may have had any value.
fn read(storage: &dyn Storage, dir: &Path) -> i64 {
    match state_file::read(storage, &dir.join(CLOCK_LAG)) {
        Ok(None) => 0,
        Ok(Some(bytes)) => {
            let lag = str::from_utf8(&bytes).ok().and_then(|text| text.split(' ').next()?.parse().ok());
            lag.filter(|lag| *lag > 0 && encode(*lag).as_bytes() == bytes).unwrap_or(i64::MAX)
        }
        Err(_) => i64::MAX,
    }
}
