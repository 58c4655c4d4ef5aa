//! Group commit. "Commit" means a sync here, not the high watermark. Each data directory has one committer,
//! which syncs the logs that have new records, without a pause between two rounds.
//!
//! ```text
//!   append ─► queue ─► committer: fdatasync ─► flushed_offset ─► listener
//!   append ─► queue ─┘   (an append during one sync is covered by the next sync)
//! ```
//!
//! The logs of one round are synced in parallel. The file system then needs one commit of its own journal and
//! one disk flush for all of them, not for each. Eight small files took 26 ms one after the other, and 1.3
//! ms in parallel.
//!
//! Small amounts of new data go into the [journal](crate::journal), where one sync covers all waiting logs.
//!
//! A sync holds no lock that an append needs. A failed sync is never tried again, because the kernel may have
//! dropped the pages. The directory is taken out of use instead (catalogue 12).

use crate::journal::Frame;
use crate::log::{JournalAttempt, JournaledLog, Log};
use crate::volume::Volume;
use parking_lot::{Condvar, Mutex};
use std::fmt;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::thread::JoinHandle;
use std::time::Instant;
use thalweg_types::Offset;

/// The number of logs in one directory that are synced in parallel.
const MAX_PARALLEL_SYNCS: usize = 32;
/// If at least this many logs wait, the journal takes up to the full limit of bytes from each of them. With
/// fewer logs, each could soon get its own sync, so the limit is lower: the second write to the journal must
/// cost less than the metadata blocks of the file system, which a sync of the journal does not write.
///
/// The committer also syncs other logs, only to free a half of the journal. With fewer waiting logs, it syncs
/// at most this many others, because they delay the waiting logs.
const MANY_WAITING_LOGS: usize = 4;
/// With fewer waiting logs the limit of bytes is divided by this number.
const FEW_LOGS_DIVISOR: u64 = 8;

/// Called when records are stable. The committer's thread calls it, so it must return at once. Also called
/// when the last stable offset may have moved for another reason.
pub trait FlushListener: Send + Sync {
    /// All records below `up_to` are stable.
    fn flushed(&self, up_to: Offset);
    /// The data directory failed. Records that are not stable yet will never be.
    fn failed(&self);
}

/// The logs that wait for a sync. Each log is in the queue at most once, so the queue is bounded by the
/// number of logs.
#[derive(Default)]
pub(crate) struct CommitQueue {
    state: Mutex<QueueState>,
    wake: Condvar,
    /// Called when the queue gets its first entry. For a simulation, which has no waiting thread.
    callback: OnceLock<Callback>,
}

/// A callback. It must return at once.
pub(crate) type Callback = Arc<dyn Fn() + Send + Sync>;

impl fmt::Debug for CommitQueue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CommitQueue").field("state", &self.state).finish_non_exhaustive()
    }
}

#[derive(Debug, Default)]
struct QueueState {
    logs: Vec<Arc<Log>>,
    closed: bool,
    /// Whether there is work besides the queued logs.
    has_other_work: bool,
}

impl CommitQueue {
    /// Adds a log. The caller makes sure that the log is not in the queue.
    pub fn push(&self, log: Arc<Log>) {
        let mut state = self.state.lock();
        let was_empty = state.logs.is_empty();
        state.logs.push(log);
        drop(state);
        // The committer sleeps only while the queue is empty.
        if was_empty {
            if let Some(callback) = self.callback.get() {
                callback();
            }
            self.wake.notify_one();
        }
    }

    /// Wakes the committer to sync logs that keep the journal from reusing a half.
    pub fn wake(&self) {
        self.state.lock().has_other_work = true;
        if let Some(callback) = self.callback.get() {
            callback();
        }
        self.wake.notify_one();
    }

    /// The number of waiting logs.
    pub fn len(&self) -> usize {
        self.state.lock().logs.len()
    }

    fn close(&self) {
        self.state.lock().closed = true;
        self.wake.notify_all();
    }

    fn take(&self) -> Vec<Arc<Log>> {
        let mut state = self.state.lock();
        state.has_other_work = false;
        std::mem::take(&mut state.logs)
    }

    /// Waits for logs. Returns an empty list after [`CommitQueue::wake`]. Returns `None` when the queue is
    /// closed and empty.
    fn wait(&self) -> Option<Vec<Arc<Log>>> {
        let mut state = self.state.lock();
        let idle = |state: &mut QueueState| state.logs.is_empty() && !state.closed && !state.has_other_work;
        self.wake.wait_while(&mut state, idle);
        let logs = std::mem::take(&mut state.logs);
        let goes_on = !logs.is_empty() || !state.closed;
        state.has_other_work = false;
        goes_on.then_some(logs)
    }
}

/// Syncs the logs of one data directory. Dropping it waits until the thread has finished the queued logs.
#[derive(Debug)]
pub struct Committer {
    volume: Arc<Volume>,
    journaled_bytes: u64,
    thread: Option<JoinHandle<()>>,
}

impl Committer {
    /// Starts the committer thread of a data directory. The journal takes at most `journaled_bytes` of one
    /// log at a time.
    pub(crate) fn start(volume: Arc<Volume>, journaled_bytes: u64) -> io::Result<Committer> {
        let worker = Arc::clone(&volume);
        let run = move || {
            let mut helpers = Helpers::new(Arc::clone(&worker));
            let mut frame = Frame::default();
            while let Some(logs) = worker.queue.wait() {
                commit(&worker, &logs, journaled_bytes, &mut frame, |round, meanwhile| {
                    helpers.flush(round, meanwhile)
                });
            }
        };
        let thread = std::thread::Builder::new().name("committer".to_owned()).spawn(run)?;
        Ok(Committer { volume, journaled_bytes, thread: Some(thread) })
    }

    /// Creates a committer without a thread, for a simulation. It works only when [`Committer::run_once`] is
    /// called.
    pub(crate) fn manual(volume: Arc<Volume>, journaled_bytes: u64) -> Committer {
        Committer { volume, journaled_bytes, thread: None }
    }

    /// Sets the callback for the first entry in an empty queue. Only the first call of this method has an
    /// effect.
    pub(crate) fn set_callback(&self, callback: Callback) {
        let _ = self.volume.queue.callback.set(callback);
    }

    /// Syncs the queued logs. Returns their number.
    pub fn run_once(&self) -> usize {
        let logs = self.volume.queue.take();
        commit(&self.volume, &logs, self.journaled_bytes, &mut Frame::default(), |round, meanwhile| {
            if let Some(meanwhile) = meanwhile {
                meanwhile();
            }
            flush(&self.volume, &round);
        });
        logs.len()
    }
}

/// Makes the appended records of the logs stable. Small amounts go into the journal with one sync. `sync`
/// syncs the other logs, and some logs that the journal should not need to keep. `sync` runs the journal
/// write at the same time.
fn commit(
    volume: &Volume,
    logs: &[Arc<Log>],
    journaled_bytes: u64,
    frame: &mut Frame,
    mut sync: impl FnMut(Round, Option<&mut dyn FnMut()>),
) {
    logs.iter().for_each(|log| log.dequeued());
    let takes_frames = journaled_bytes > 0 && volume.failure().is_none() && volume.journal.is_open();
    let are_few = logs.len() < MANY_WAITING_LOGS;
    let most = if are_few { journaled_bytes / FEW_LOGS_DIVISOR } else { journaled_bytes };
    let (mut journaled, needs_sync) =
        if takes_frames { fill_frame(logs, frame, most) } else { (Vec::new(), logs.to_vec()) };
    let max_extra = if takes_frames && are_few { MANY_WAITING_LOGS } else { MAX_PARALLEL_SYNCS };
    let (extra, helps_journal) = volume.logs_to_sync(&volume.journal.unsynced_logs(max_extra));
    let (mut unwritten, has_frame) = (Vec::new(), !journaled.is_empty());
    let mut write = || {
        // After a panic all logs get their own sync.
        let write = AssertUnwindSafe(|| write(volume, std::mem::take(&mut journaled), frame));
        unwritten = catch_unwind(write).unwrap_or_else(|_| logs.to_vec());
    };
    sync(Round::new(needs_sync, extra), has_frame.then_some(&mut write));
    if !unwritten.is_empty() {
        sync(Round::new(unwritten, Vec::new()), None);
    }
    if helps_journal && volume.failure().is_none() && !volume.journal.unsynced_logs(1).is_empty() {
        volume.queue.wake();
    }
}

/// Adds the unsynced records of each log to the frame if they are at most `most` bytes. Returns the logs
/// whose records are in the frame, and the logs that need their own sync.
fn fill_frame<'a>(
    logs: &'a [Arc<Log>],
    frame: &mut Frame,
    most: u64,
) -> (Vec<JournaledLog<'a>>, Vec<Arc<Log>>) {
    frame.clear();
    let (mut journaled, mut needs_sync, mut busy) = (Vec::with_capacity(logs.len()), Vec::new(), Vec::new());
    for log in logs {
        match log.add_to_journal(frame, most) {
            JournalAttempt::Added(log) => journaled.push(log),
            JournalAttempt::Flushed => {}
            JournalAttempt::NeedsSync => needs_sync.push(Arc::clone(log)),
            JournalAttempt::Busy => busy.push(log),
        }
    }
    if !busy.is_empty() {
        // An append holds the lock only for microseconds.
        std::thread::yield_now();
    }
    for log in busy {
        match log.add_to_journal(frame, most) {
            JournalAttempt::Added(log) => journaled.push(log),
            JournalAttempt::Flushed => {}
            JournalAttempt::NeedsSync | JournalAttempt::Busy => needs_sync.push(Arc::clone(log)),
        }
    }
    (journaled, needs_sync)
}

/// Writes the frame. Returns the logs that need their own sync because the write failed.
fn write(volume: &Volume, journaled: Vec<JournaledLog<'_>>, frame: &mut Frame) -> Vec<Arc<Log>> {
    let begun = Instant::now();
    let syncing = volume.watch.syncing();
    let written = volume.journal.write(frame);
    drop(syncing);
    match written {
        Ok(()) => {
            volume.synced_in(begun.elapsed());
            journaled.into_iter().for_each(JournaledLog::stable);
            Vec::new()
        }
        Err(err) => {
            let err = volume.journal_failed(err);
            tracing::warn!(dir = %volume.path.display(), error = %err, "the commit journal takes no more for now");
            journaled.into_iter().map(|log| log.log()).collect()
        }
    }
}

impl Drop for Committer {
    fn drop(&mut self) {
        self.volume.queue.close();
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!(dir = %self.volume.path.display(), "the committer's thread panicked");
        }
    }
}

/// The logs of one round, distributed among the threads.
#[derive(Debug)]
struct Round {
    logs: Vec<Arc<Log>>,
    /// How many logs at the front must be synced even if they have no new records.
    forced: usize,
    next: AtomicUsize,
}

impl Round {
    /// The logs in `must` are synced even if they have no new records. They go first, because they are few.
    fn new(logs: Vec<Arc<Log>>, must: Vec<Arc<Log>>) -> Round {
        let forced = must.len();
        Round { logs: must.into_iter().chain(logs).collect(), forced, next: AtomicUsize::new(0) }
    }

    /// The next log that no thread has taken, and whether it must be synced.
    fn take(&self) -> Option<(&Arc<Log>, bool)> {
        let at = self.next.fetch_add(1, Ordering::Relaxed);
        Some((self.logs.get(at)?, at < self.forced))
    }
}

/// A round for a helper thread. The helper drops the sender when it has finished, which signals the end.
type Job = (Arc<Round>, mpsc::Sender<()>);

/// The threads that help the committer's own thread. They are started when they are needed, and end with the
/// committer.
struct Helpers {
    volume: Arc<Volume>,
    jobs: Vec<mpsc::Sender<Job>>,
    threads: Vec<JoinHandle<()>>,
}

impl Helpers {
    fn new(volume: Arc<Volume>) -> Helpers {
        Helpers { volume, jobs: Vec::new(), threads: Vec::new() }
    }

    /// Runs `meanwhile`, syncs the logs, and returns when all are synced. Only one round runs at a time, so
    /// that records appended during a sync are covered by the next sync of their log.
    fn flush(&mut self, round: Round, meanwhile: Option<&mut dyn FnMut()>) {
        // This thread also syncs logs, unless it runs `meanwhile`.
        let wanted =
            round.logs.len().min(MAX_PARALLEL_SYNCS).saturating_sub(usize::from(meanwhile.is_none()));
        while self.jobs.len() < wanted && self.start() {}
        let round = Arc::new(round);
        let (done, all_done) = mpsc::channel::<()>();
        for helper in self.jobs.iter().take(wanted) {
            // If a helper has ended, the others do its work.
            let _ = helper.send((Arc::clone(&round), done.clone()));
        }
        if let Some(meanwhile) = meanwhile {
            meanwhile();
        }
        flush(&self.volume, &round);
        drop(done);
        // Nothing is ever sent. This returns when the last helper has dropped its sender.
        let _ = all_done.recv();
    }

    /// Starts one more helper. If that fails, the other threads do its work.
    fn start(&mut self) -> bool {
        let (jobs, queued) = mpsc::channel::<Job>();
        let volume = Arc::clone(&self.volume);
        let work = move || {
            while let Ok((round, _through)) = queued.recv() {
                flush(&volume, &round);
            }
        };
        let started = std::thread::Builder::new().name("committer".to_owned()).spawn(work);
        let Ok(thread) = started else { return false };
        self.jobs.push(jobs);
        self.threads.push(thread);
        true
    }
}

impl Drop for Helpers {
    fn drop(&mut self) {
        self.jobs.clear();
        for thread in self.threads.drain(..) {
            // The panic was already logged.
            let _ = thread.join();
        }
    }
}

/// Syncs the logs of a round. A panic takes the directory out of use like a failed sync, so that waiting
/// callers get an error. The thread continues, so that later callers get an error too.
fn flush(volume: &Volume, round: &Round) {
    let work = || {
        while let Some((log, must)) = round.take() {
            // The directory has logged the error and reported it to all waiting callers.
            let _ = log.flush_queued(must);
        }
    };
    // Continuing after a panic is safe: the locks stay usable, and a failed directory accepts no writes.
    if catch_unwind(AssertUnwindSafe(work)).is_err() {
        volume.fail(&"the committer panicked");
    }
}
