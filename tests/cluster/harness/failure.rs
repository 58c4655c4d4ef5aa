//! Repeats the reason of a failed test after the servers' logs. A tool that shows only the end of the output
//! then shows the reason too.

use std::cell::RefCell;
use std::sync::Once;

/// The largest number of characters that are repeated.
const MAX_REASON: usize = 600;

thread_local! {
    /// The place and the message of this thread's last panic.
    static REASON: RefCell<String> = const { RefCell::new(String::new()) };
}

/// From now on, each thread remembers why it panicked.
pub(super) fn remember_reasons() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            REASON.set(panic.to_string().replace('\n', " ").chars().take(MAX_REASON).collect());
            print(panic);
        }));
    });
}

/// Prints why this thread panicked, in one line.
pub(super) fn repeat_reason() {
    let reason = REASON.take();
    if !reason.is_empty() {
        eprintln!("--- the test {reason}");
    }
}
