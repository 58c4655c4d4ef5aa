//! [`LogLimit`]: keeps peers from filling the log.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// The least time between two lines.
const INTERVAL: Duration = Duration::from_secs(1);

/// Allows one line each second, for something that a peer can cause as often as it wants.
#[derive(Debug, Default)]
pub struct LogLimit(Mutex<Option<Instant>>);

impl LogLimit {
    /// Allows the first line at once.
    pub const fn new() -> LogLimit {
        LogLimit(Mutex::new(None))
    }

    /// Whether a line may be logged now. If so, it counts as logged.
    pub fn is_due(&self) -> bool {
        let (mut last, now) = (self.0.lock(), Instant::now());
        let is_due = last.is_none_or(|last| now >= last + INTERVAL);
        if is_due {
            *last = Some(now);
        }
        is_due
    }
}
