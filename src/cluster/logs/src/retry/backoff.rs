//! Pauses between attempts to reach a leader.

use std::time::Duration;
use thalweg_partition::Engine;
use thalweg_types::MetadataVersion;
use thalweg_types::backoff::Backoff;
use tokio::sync::watch;
use tokio::time::Instant;

/// The pauses while the metadata does not change.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(500));

/// Waits between attempts until a point in time.
#[derive(Debug)]
pub struct LeaderBackoff {
    until: Instant,
    backoff: Backoff,
    /// When the current pause ends. It is stored, so that a `wait` that is dropped and called again does not
    /// start a new pause.
    wake: Option<Instant>,
    versions: watch::Receiver<MetadataVersion>,
}

impl LeaderBackoff {
    /// Allows attempts until `until`.
    pub fn new(engine: &Engine, until: Instant) -> LeaderBackoff {
        LeaderBackoff { until, backoff: BACKOFF, wake: None, versions: engine.replicas.watch() }
    }

    /// Resets the backoff.
    pub fn reset(&mut self) {
        self.backoff.reset();
    }

    /// Call this before each lookup of the leader. A metadata change after this call ends the next wait.
    pub fn begin_attempt(&mut self) {
        self.versions.mark_unchanged();
    }

    /// Waits until the metadata changes or the pause ends. Returns `false` if no time is left or the broker
    /// stops. It is safe to drop the future and call again: the pause continues.
    pub async fn wait(&mut self, engine: &Engine) -> bool {
        let wake = self.wake_after(Instant::now());
        let is_over = wake >= self.until;
        let goes_on = !is_over
            && tokio::select! {
                changed = self.versions.changed() => changed.is_ok(),
                () = tokio::time::sleep_until(wake) => true,
                () = engine.shutdown.triggered() => false,
            };
        self.wake = None;
        goes_on
    }

    fn wake_after(&mut self, now: Instant) -> Instant {
        *self.wake.get_or_insert_with(|| now + self.backoff.next_pause(rand::random()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dropped_wait_keeps_its_end() {
        let now = Instant::now();
        let (_, versions) = watch::channel(MetadataVersion::default());
        let mut retry = LeaderBackoff { until: now, backoff: BACKOFF, wake: None, versions };
        let wake = retry.wake_after(now);
        assert!(wake > now);
        assert_eq!(retry.wake_after(now + Duration::from_millis(10)), wake);
        retry.wake = None;
        assert!(retry.wake_after(now) > wake, "the next pause is longer");
    }
}
