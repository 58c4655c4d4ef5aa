//! Runs blocking work on the runtime's blocking threads. In a simulation, which has only one thread, the work
//! runs in place.

use std::cell::Cell;
use tokio::task::JoinError;

thread_local! {
    static INLINE: Cell<bool> = const { Cell::new(false) };
}

/// Lets [`run`] work in place when it is called on this thread. This is for simulations: their storage never
/// blocks, and the order of their events must not depend on other threads.
pub fn run_inline_on_this_thread() {
    INLINE.set(true);
}

/// Whether [`run`] works in place on this thread. If so, no code may start its own threads.
pub fn is_inline() -> bool {
    INLINE.get()
}

/// Runs `work` on a thread where it may block. Dropping the future does not stop work that has started.
///
/// Fails if the work panics or the runtime is shutting down.
pub async fn run<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, JoinError> {
    if is_inline() {
        return Ok(work());
    }
    tokio::task::spawn_blocking(work).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread;

    #[test]
    fn work_runs_on_another_thread_unless_it_is_inline() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let here = thread::current().id();
        assert_ne!(runtime.block_on(run(|| thread::current().id())).unwrap(), here);
        run_inline_on_this_thread();
        assert_eq!(runtime.block_on(run(|| thread::current().id())).unwrap(), here);
    }
}
