//! Closes log files before the process has too many open, so that some are left for connections.
//!
//! ```text
//!   append, read ─► make_room ─► many files are open: wakes the closer, and goes on
//!                          └───► no more may be opened: waits for the closer
//!   closer: first the files that were not used lately, then all; syncs them if necessary
//! ```

use crate::storage::{OpenFiles, Storage};
use crate::volume::Volume;
use parking_lot::{Condvar, Mutex};
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

/// The longest time that an append or a read waits. After that it opens its file in any case.
const MAX_WAIT: Duration = Duration::from_secs(1);
/// The number of threads that sync and close files.
const THREADS: usize = 8;

/// The data directories of this process. The limit is for all of them together.
static ROOMS: Mutex<Vec<Weak<FileRoom>>> = Mutex::new(Vec::new());

/// Asks the closers of all data directories for room, and waits for that of one directory.
#[derive(Debug, Default)]
pub(crate) struct FileRoom {
    state: Mutex<State>,
    asked: Condvar,
    closed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    is_asked: bool,
    has_closer: bool,
    is_over: bool,
    rounds: u64,
}

impl FileRoom {
    /// Call this before files of a log are used, without any lock of a log.
    pub fn make_room(&self, storage: &dyn Storage) {
        let Some(files) = storage.open_files() else { return };
        if !files.are_many() {
            return;
        }
        if !self.state.lock().has_closer {
            return;
        }
        let rooms = ROOMS.lock().clone();
        for room in rooms.iter().filter_map(Weak::upgrade) {
            room.state.lock().is_asked = true;
            room.asked.notify_one();
        }
        if files.is_full() {
            let mut state = self.state.lock();
            let round = state.rounds;
            let still_full = |state: &mut State| state.rounds == round && !state.is_over;
            self.closed.wait_while_for(&mut state, still_full, MAX_WAIT);
        }
    }

    /// Waits until somebody asks for room. Returns `false` when the closer must end.
    fn wait(&self) -> bool {
        let idle = |state: &mut State| !state.is_asked && !state.is_over;
        let mut state = self.state.lock();
        self.asked.wait_while(&mut state, idle);
        state.is_asked = false;
        !state.is_over
    }
}

/// The thread that closes the files of a data directory. Dropping it ends the thread.
#[derive(Debug)]
pub(crate) struct FileCloser {
    volume: Arc<Volume>,
    thread: Option<JoinHandle<()>>,
}

impl FileCloser {
    /// Starts the thread.
    pub fn start(volume: Arc<Volume>) -> io::Result<FileCloser> {
        let worker = Arc::clone(&volume);
        let run = move || {
            while worker.file_room.wait() {
                close_files(&worker);
                worker.file_room.state.lock().rounds += 1;
                worker.file_room.closed.notify_all();
            }
        };
        let thread = std::thread::Builder::new().name("close-files".to_owned()).spawn(run)?;
        volume.file_room.state.lock().has_closer = true;
        let mut rooms = ROOMS.lock();
        rooms.retain(|room| room.strong_count() > 0);
        rooms.push(Arc::downgrade(&volume.file_room));
        drop(rooms);
        Ok(FileCloser { volume, thread: Some(thread) })
    }
}

impl Drop for FileCloser {
    fn drop(&mut self) {
        self.volume.file_room.state.lock().is_over = true;
        self.volume.file_room.asked.notify_all();
        self.volume.file_room.closed.notify_all();
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!(dir = %self.volume.path.display(), "the thread that closes files panicked");
        }
    }
}

/// Closes files until half of the allowed number is open.
fn close_files(volume: &Volume) {
    let logs = volume.logs();
    for in_use in [false, true] {
        let next = AtomicUsize::new(0);
        let is_done = || volume.storage.open_files().is_none_or(OpenFiles::are_few);
        let work = || {
            while let Some(log) = logs.get(next.fetch_add(1, Ordering::Relaxed))
                && !is_done()
            {
                log.close_files(in_use);
            }
        };
        std::thread::scope(|scope| {
            for _ in 1..THREADS.min(logs.len()) {
                // If no thread can be started, the others do its work.
                let _ = std::thread::Builder::new().spawn_scoped(scope, work);
            }
            work();
        });
        if is_done() {
            return;
        }
    }
}
