//! Frees the disk space of deleted segments in small pieces.
//!
//! With the mount option `discard`, which is common on cloud disks, the file system tells the device about
//! freed blocks while it commits. Every sync waits for that: freeing 256 MiB at once delays all appends by a
//! tenth of a second. So a deleted file stays open and is shortened step by step. If the process ends, the
//! kernel frees the rest.
//!
//! Many small segments delay appends too, because each deletion needs a sync. A log can therefore leave the
//! deletion of its old segments to this thread, which pauses after each one, and frees small segments in
//! pieces too.

use crate::segment::Segment;
use crate::storage::{LogFile, Storage};
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Files up to this size are freed at once, unless this thread has deleted them.
const SMALL_BYTES: u64 = 4 << 20;
/// Bytes that are freed at a time. A device was measured to need almost a millisecond for the discard of 1
/// MiB.
const PIECE_BYTES: u64 = 256 << 10;
/// Bytes that are freed at a time when too many files wait.
const LARGE_PIECE_BYTES: u64 = 1 << 20;
/// The pause after each piece is this many times as long as the piece took.
const PAUSE_FACTOR: u32 = 4;
/// The pause factor is reduced by one for this many waiting files. At zero, larger pieces are freed, because
/// files are deleted faster than they can be freed gently.
const FILES_PER_PAUSE_STEP: usize = 2;
/// The longest pause.
const MAX_PAUSE: Duration = Duration::from_millis(100);
/// How long to wait before checking again whether files are still being read.
const READERS_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The largest number of waiting files. Each one needs a file handle. Further files are freed at once.
const MAX_FILES: usize = 256;
/// If fewer bytes than this are free on the disk, files are freed at once.
const SHORT_BYTES: u64 = 1 << 30;
/// While this many files wait, they are freed before further segments are deleted.
const FILES_BEFORE_DELETIONS: usize = 16;
/// A deletion that has waited this long goes on without pauses. So the work cannot pile up.
const MAX_DELETION_TIME: Duration = Duration::from_secs(60);

/// Deletes the files of one old segment. Returns whether it must be called again.
pub(crate) type DeleteNext = Box<dyn FnMut() -> bool + Send>;

/// Frees deleted files gradually in its own thread. Before [`Reclaimer::start`], and when disk space is
/// short, files are freed at once.
pub(crate) struct Reclaimer {
    shared: Arc<Shared>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

struct Shared {
    storage: Arc<dyn Storage>,
    dir: PathBuf,
    queue: Mutex<Queue>,
    wake: Condvar,
}

#[derive(Default)]
struct Queue {
    files: VecDeque<Removed>,
    deletions: VecDeque<Deletion>,
    /// The small segment that the current step of a deletion has removed.
    small: Option<Removed>,
    is_started: bool,
}

/// The old segments of one log, whose files are still there.
struct Deletion {
    delete_next: DeleteNext,
    since: Instant,
}

/// What the thread does next.
enum Work {
    Free(Removed),
    Delete(Deletion),
}

impl Queue {
    /// The number of bytes to free at a time, and the factor for the pause after it. `None` after the
    /// reclaimer was stopped.
    fn pace(&self) -> Option<(u64, u32)> {
        let fewer = u32::try_from(self.files.len() / FILES_PER_PAUSE_STEP).unwrap_or(PAUSE_FACTOR);
        let pause_factor = PAUSE_FACTOR.saturating_sub(fewer);
        self.is_started
            .then_some((if pause_factor == 0 { LARGE_PIECE_BYTES } else { PIECE_BYTES }, pause_factor))
    }
}

/// A deleted file that is still open.
struct Removed {
    /// The segment, if readers may still use it.
    segment: Option<Arc<Segment>>,
    file: Arc<dyn LogFile>,
}

impl Removed {
    fn is_unused(&mut self) -> bool {
        if self.segment.as_ref().is_some_and(|segment| Arc::strong_count(segment) == 1) {
            self.segment = None;
        }
        self.segment.is_none() && Arc::strong_count(&self.file) == 1
    }
}

/// Whether freeing the file at once could delay appends.
pub(crate) fn is_large(file: &dyn LogFile) -> bool {
    file.len().is_ok_and(|len| len > SMALL_BYTES)
}

/// Sleeps `factor` times as long as the step took that began at `begun`.
fn pause(begun: Instant, factor: u32) {
    std::thread::sleep((begun.elapsed() * factor).min(MAX_PAUSE));
}

impl fmt::Debug for Reclaimer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reclaimer")
            .field("files", &self.shared.queue.lock().files.len())
            .finish_non_exhaustive()
    }
}

impl Reclaimer {
    pub fn new(storage: Arc<dyn Storage>, dir: PathBuf) -> Reclaimer {
        let (queue, wake) = (Mutex::default(), Condvar::new());
        Reclaimer { shared: Arc::new(Shared { storage, dir, queue, wake }), thread: Mutex::default() }
    }

    /// Starts the thread. Without it, as in a simulation, files are freed at once.
    pub fn start(&self) {
        let shared = Arc::clone(&self.shared);
        self.shared.queue.lock().is_started = true;
        match std::thread::Builder::new().name("reclaimer".to_owned()).spawn(move || shared.run()) {
            Ok(thread) => *self.thread.lock() = Some(thread),
            Err(err) => {
                self.shared.queue.lock().is_started = false;
                tracing::warn!(error = %err, "removed files are freed at once");
            }
        }
    }

    /// Takes a deleted segment and its open file.
    pub fn take_segment(&self, segment: Arc<Segment>, file: Arc<dyn LogFile>) {
        self.take(Removed { segment: Some(segment), file });
    }

    /// Like [`Reclaimer::take_segment`], for a call from a [`DeleteNext`]. A small segment is freed in pieces
    /// too, before the next one is deleted.
    pub fn take_deleted_segment(&self, segment: Arc<Segment>, file: Arc<dyn LogFile>) {
        self.take_deleted(Removed { segment: Some(segment), file });
    }

    fn take_deleted(&self, removed: Removed) {
        if is_large(&*removed.file) {
            self.take(removed);
        } else {
            self.shared.queue.lock().small = Some(removed);
        }
    }

    /// Takes the open file of a deleted segment that nobody reads.
    pub fn take_file(&self, file: Arc<dyn LogFile>) {
        self.take(Removed { segment: None, file });
    }

    /// Whether deletions may be left to [`Reclaimer::delete_later`].
    pub fn takes_deletions(&self) -> bool {
        let is_started = self.shared.queue.lock().is_started;
        is_started && !self.shared.is_space_short()
    }

    /// Calls `delete_next` in the reclaimer's thread, with pauses, until it returns `false` or the reclaimer
    /// stops.
    pub fn delete_later(&self, delete_next: DeleteNext) {
        self.shared.queue.lock().deletions.push_back(Deletion { delete_next, since: Instant::now() });
        self.shared.wake.notify_one();
    }

    /// Whether so many unused files wait that the pauses get shorter.
    pub fn is_behind(&self) -> bool {
        let mut queue = self.shared.queue.lock();
        queue.files.iter_mut().map(Removed::is_unused).filter(|is_unused| *is_unused).count()
            >= FILES_PER_PAUSE_STEP
    }

    /// Whether so many files wait that further deletions should be postponed.
    pub fn is_busy(&self) -> bool {
        let queue = self.shared.queue.lock();
        queue.is_started && queue.files.len() >= MAX_FILES / 2
    }

    fn take(&self, removed: Removed) {
        // Files that are not queued are freed when `removed` is dropped, after the lock is released.
        if !is_large(&*removed.file) || self.shared.is_space_short() {
            return;
        }
        let mut queue = self.shared.queue.lock();
        if queue.is_started && queue.files.len() < MAX_FILES {
            queue.files.push_back(removed);
            drop(queue);
            self.shared.wake.notify_one();
        }
    }

    /// Ends the thread, and frees the waiting files at once. Segments that are not deleted yet stay on disk.
    pub fn stop(&self) {
        let left = {
            let mut queue = self.shared.queue.lock();
            queue.is_started = false;
            std::mem::take(&mut queue.files)
        };
        drop(left);
        self.shared.wake.notify_one();
        if let Some(thread) = self.thread.lock().take()
            && thread.join().is_err()
        {
            tracing::error!("the reclaimer's thread panicked");
        }
    }
}

impl Drop for Reclaimer {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Shared {
    fn is_space_short(&self) -> bool {
        self.storage.available_bytes(&self.dir).is_ok_and(|available| available < SHORT_BYTES)
    }

    /// Runs until the reclaimer is stopped.
    fn run(&self) {
        while let Some(work) = self.next() {
            match work {
                Work::Free(removed) => self.free(&*removed.file),
                Work::Delete(deletion) => self.delete_one(deletion),
            }
        }
    }

    /// Deletes one segment, and pauses.
    fn delete_one(&self, mut deletion: Deletion) {
        let (begun, is_overdue) = (Instant::now(), deletion.since.elapsed() > MAX_DELETION_TIME);
        if (deletion.delete_next)() {
            self.queue.lock().deletions.push_front(deletion);
        }
        let small = self.queue.lock().small.take();
        if is_overdue || self.is_space_short() {
            return;
        }
        pause(begun, PAUSE_FACTOR);
        if let Some(mut small) = small {
            if small.is_unused() {
                self.free(&*small.file);
            }
            let begun = Instant::now();
            drop(small);
            pause(begun, PAUSE_FACTOR);
        }
    }

    /// Waits for a deletion, or for a file that nobody reads.
    fn next(&self) -> Option<Work> {
        let mut queue = self.queue.lock();
        while queue.is_started {
            let unused = queue.files.iter_mut().position(Removed::is_unused);
            if (unused.is_none() || queue.files.len() < FILES_BEFORE_DELETIONS)
                && let Some(deletion) = queue.deletions.pop_front()
            {
                return Some(Work::Delete(deletion));
            }
            if let Some(at) = unused {
                return queue.files.remove(at).map(Work::Free);
            }
            if queue.files.is_empty() {
                self.wake.wait(&mut queue);
            } else {
                self.wake.wait_for(&mut queue, READERS_CHECK_INTERVAL);
            }
        }
        None
    }

    /// Shortens a file step by step. The rest is freed when the handle is dropped.
    fn free(&self, file: &dyn LogFile) {
        // If the file also has a hard link, for example in a backup, its content must stay.
        let (Ok(mut len), Ok(true)) = (file.len(), file.is_nameless()) else { return };
        while !self.is_space_short() {
            let Some((piece, pause_factor)) = self.queue.lock().pace().filter(|(piece, _)| len > *piece)
            else {
                return;
            };
            len -= piece;
            let begun = Instant::now();
            if let Err(err) = file.set_len(len) {
                tracing::debug!(error = %err, "a removed file is freed at once");
                return;
            }
            pause(begun, pause_factor);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::{OpenMode, OsStorage};

    const PAUSE: Duration = Duration::from_millis(5);
    const BYTES: u64 = SMALL_BYTES + 3 * PIECE_BYTES;

    fn removed(dir: &std::path::Path, name: &str) -> Arc<dyn LogFile> {
        let file = OsStorage::new().open(&dir.join(name), OpenMode::Create).unwrap();
        file.set_len(BYTES).unwrap();
        OsStorage::new().remove_file(&dir.join(name)).unwrap();
        file
    }

    fn wait_for(what: impl Fn() -> bool) {
        let began = Instant::now();
        while !what() {
            assert!(began.elapsed() < Duration::from_secs(30));
            std::thread::sleep(PAUSE);
        }
    }

    #[test]
    fn a_removed_file_shrinks_once_nobody_reads_it() {
        let dir = tempfile::tempdir().unwrap();
        let reclaimer = Reclaimer::new(Arc::new(OsStorage::new()), dir.path().to_owned());
        reclaimer.start();
        let (read, other) = (removed(dir.path(), "read"), removed(dir.path(), "other"));
        let alive = Arc::downgrade(&other);
        reclaimer.take_file(Arc::clone(&read));
        reclaimer.take_file(other);
        // The second file does not wait for the reader of the first one.
        wait_for(|| alive.strong_count() == 0);
        assert_eq!(read.len().unwrap(), BYTES);
        let alive = Arc::downgrade(&read);
        drop(read);
        wait_for(|| alive.strong_count() == 0);
    }

    #[test]
    fn a_small_file_of_a_deletion_shrinks_unless_it_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let reclaimer = Reclaimer::new(Arc::new(OsStorage::new()), dir.path().to_owned());
        reclaimer.shared.queue.lock().is_started = true;
        for (is_read, left) in [(false, PIECE_BYTES), (true, SMALL_BYTES)] {
            let path = dir.path().join("small");
            let file = OsStorage::new().open(&path, OpenMode::Create).unwrap();
            file.set_len(SMALL_BYTES).unwrap();
            let observer = std::fs::File::open(&path).unwrap();
            OsStorage::new().remove_file(&path).unwrap();
            let _reader = is_read.then(|| Arc::clone(&file));
            reclaimer.take_deleted(Removed { segment: None, file });
            reclaimer.shared.delete_one(Deletion { delete_next: Box::new(|| false), since: Instant::now() });
            assert_eq!(observer.metadata().unwrap().len(), left);
        }
    }

    #[test]
    fn the_more_files_wait_the_less_it_rests() {
        let dir = tempfile::tempdir().unwrap();
        let mut queue = Queue { is_started: true, ..Queue::default() };
        let mut paces = Vec::new();
        for i in 0..MAX_FILES {
            paces.extend(queue.pace());
            let file = removed(dir.path(), &i.to_string());
            queue.files.push_back(Removed { segment: None, file });
        }
        assert_eq!((paces[0], paces[MAX_FILES - 1]), ((PIECE_BYTES, PAUSE_FACTOR), (LARGE_PIECE_BYTES, 0)));
        assert!(paces.is_sorted_by_key(|(_, pause_factor)| std::cmp::Reverse(*pause_factor)));
        queue.is_started = false;
        assert_eq!(queue.pace(), None);
    }

    #[test]
    fn files_that_are_still_read_do_not_put_it_behind() {
        let dir = tempfile::tempdir().unwrap();
        let reclaimer = Reclaimer::new(Arc::new(OsStorage::new()), dir.path().to_owned());
        let read: Vec<_> = (0..FILES_PER_PAUSE_STEP).map(|i| removed(dir.path(), &i.to_string())).collect();
        let waiting = read.iter().map(|file| Removed { segment: None, file: Arc::clone(file) });
        reclaimer.shared.queue.lock().files.extend(waiting);
        assert!(!reclaimer.is_behind());
        drop(read);
        assert!(reclaimer.is_behind());
    }

    #[test]
    fn without_a_thread_and_at_the_end_all_is_freed_at_once() {
        let dir = tempfile::tempdir().unwrap();
        let reclaimer = Reclaimer::new(Arc::new(OsStorage::new()), dir.path().to_owned());
        let file = removed(dir.path(), "one");
        let alive = Arc::downgrade(&file);
        reclaimer.take_file(file);
        assert_eq!(alive.strong_count(), 0);
        reclaimer.start();
        let file = removed(dir.path(), "two");
        let alive = Arc::downgrade(&file);
        reclaimer.take_file(file);
        drop(reclaimer);
        assert_eq!(alive.strong_count(), 0);
    }
}
