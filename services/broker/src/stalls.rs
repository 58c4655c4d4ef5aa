//! Measures how long this broker stands still: its tasks do not run, or a disk does not complete a sync. The leading
//! controller compares the brokers, and [marks the slow ones](thalweg_metadata::slow_brokers).

use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::slow_brokers::STALL_WINDOW;
use thalweg_proto::v1;
use thalweg_runtime::Shutdown;
use tokio::time::Instant;

/// The period of the timer that detects stalls of the process.
const TICK: Duration = Duration::from_millis(250);
/// A timer that is this late shows a stall of the process.
const MIN_TIMER_DELAY: Duration = Duration::from_millis(500);
/// A sync that takes this long is a stall of the disk.
const MIN_SYNC_TIME: Duration = Duration::from_secs(2);
/// The most stalls that are remembered. Only the parallel syncs of a slow disk are so many.
const MAX_STALLS: usize = 1_024;

/// The recent stalls of this broker, oldest first. They do not overlap.
#[derive(Debug, Default)]
pub struct Stalls(Mutex<VecDeque<Stall>>);

#[derive(Debug, Clone, Copy)]
struct Stall {
    end: Instant,
    length: Duration,
}

impl Stalls {
    /// Notes the delays of a timer until the shutdown.
    pub async fn watch(self: Arc<Self>, shutdown: Shutdown) {
        loop {
            let due = Instant::now() + TICK;
            tokio::select! {
                () = tokio::time::sleep_until(due) => {}
                () = shutdown.triggered() => return,
            }
            let delay = due.elapsed();
            if delay >= MIN_TIMER_DELAY {
                self.note(Instant::now(), delay);
            }
        }
    }

    /// Notes a sync that has just ended.
    pub fn note_sync(&self, took: Duration) {
        if took >= MIN_SYNC_TIME {
            self.note(Instant::now(), took);
        }
    }

    fn note(&self, end: Instant, length: Duration) {
        let mut stalls = self.0.lock();
        // Parallel syncs and the timer can observe the same stall.
        let since_last = stalls.back().map_or(length, |last| end.saturating_duration_since(last.end));
        if stalls.len() == MAX_STALLS {
            stalls.pop_front();
        }
        stalls.push_back(Stall { end, length: length.min(since_last) });
    }

    /// The sum of the stalls that ended within [`STALL_WINDOW`], in milliseconds. The longest one is left out, because
    /// a single pause says nothing about the future.
    pub fn recent_ms(&self, now: Instant) -> u32 {
        let mut stalls = self.0.lock();
        stalls.retain(|stall| now.saturating_duration_since(stall.end) < STALL_WINDOW);
        let lengths = stalls.iter().map(|stall| stall.length);
        let repeated = lengths.clone().sum::<Duration>() - lengths.max().unwrap_or_default();
        u32::try_from(repeated.as_millis()).unwrap_or(u32::MAX)
    }
}

/// One problem for each slow broker. They come from the metadata, because a slow broker may not answer in time.
pub fn slow_broker_problems(image: &MetadataImage) -> Vec<v1::Problem> {
    let slow = image.active_brokers().filter(|broker| broker.slow);
    slow.map(|broker| v1::Problem {
        kind: v1::ProblemKind::SlowBroker.into(),
        broker_id: broker.id.get(),
        subject: format!("broker {}", broker.id),
        message: "it is alive but very slow, so it leads and is in sync only where no other replica can take its place"
            .to_owned(),
        remedy: "check its machine for swapping, a CPU limit and a failing disk, or drain it. It returns by itself when \
                 the stalls end"
            .to_owned(),
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The reported seconds at the time `now`, after stalls with these ends and lengths, all in seconds.
    fn reported(observed: &[(u64, u64)], now: u64) -> u32 {
        let start = Instant::now();
        let stalls = Stalls::default();
        for &(end, length) in observed {
            stalls.note(start + Duration::from_secs(end), Duration::from_secs(length));
        }
        stalls.recent_ms(start + Duration::from_secs(now)) / 1_000
    }

    #[test]
    fn a_single_pause_does_not_count_even_if_it_is_observed_several_times() {
        assert_eq!(reported(&[], 0), 0);
        assert_eq!(reported(&[(60, 60), (60, 60), (60, 59)], 61), 0);
    }

    #[test]
    fn repeated_stalls_count_until_they_leave_the_window() {
        let stalls = [(6, 6), (13, 6), (20, 6)];
        assert_eq!([20, 37, 44].map(|now| reported(&stalls, now)), [12, 6, 0]);
    }
}
