//! Runs disk-bound work on many logs or files in several threads.

use parking_lot::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Calls `work` for all items in up to `threads` threads, even if it fails for one. Returns the first error.
pub(crate) fn for_all<T: Sync, E: Send>(
    items: &[T],
    threads: usize,
    work: impl Fn(&T) -> Result<(), E> + Sync,
) -> Result<(), E> {
    let next = AtomicUsize::new(0);
    let first_error = Mutex::new(None);
    let run = || {
        while let Some(item) = items.get(next.fetch_add(1, Ordering::Relaxed)) {
            if let Err(err) = work(item) {
                first_error.lock().get_or_insert(err);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 1..threads.min(items.len()) {
            // If no thread can be started, the others do its work.
            let _ = std::thread::Builder::new().name("logs".to_owned()).spawn_scoped(scope, run);
        }
        run();
    });
    first_error.into_inner().map_or(Ok(()), Err)
}
