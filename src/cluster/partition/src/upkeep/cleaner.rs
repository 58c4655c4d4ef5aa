//! Compacts logs as long as the broker runs.

use super::CleanerCounts;
use std::sync::Arc;
use std::time::Duration;
use thalweg_controller_client::ClusterClock;
use thalweg_log::{
    CleanJob, CleanStep, DEFAULT_DEDUPE_BUFFER_BYTES, LogManager, MIN_DEDUPE_BUFFER_BYTES, Pace,
};
use thalweg_runtime::{Shutdown, blocking};
use tokio::task::JoinError;
use tokio::time::{Instant, sleep};

/// The default of `log.cleaner.threads`.
pub const DEFAULT_CLEANER_THREADS: usize = 1;
/// The default of `log.cleaner.backoff.ms`.
pub const DEFAULT_CLEANER_BACKOFF: Duration = Duration::from_secs(15);
/// The most logs that may be compacted at the same time.
pub const MAX_CLEANER_THREADS: usize = 64;

/// The settings of log compaction, for topics with `cleanup.policy=compact`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanerConfig {
    /// `log.cleaner.threads`: how many logs are compacted at the same time. Default 1.
    pub threads: usize,
    /// `log.cleaner.dedupe.buffer.size`: the memory for the keys of all logs that are being compacted, in
    /// bytes. At least [`MIN_DEDUPE_BUFFER_BYTES`] for each thread. A key takes 32 bytes, whatever its
    /// length. Default 128 MiB.
    pub dedupe_buffer_bytes: usize,
    /// `log.cleaner.io.max.bytes.per.second`: how many bytes all threads together read and write per second.
    /// Default: no limit. With or without a limit, a cleaner works at most two thirds of its time while
    /// appends are synced. It works less if their syncs take twice as long because of it
    /// ([`thalweg_log::Pace`]).
    pub max_bytes_per_second: Option<u64>,
    /// `log.cleaner.backoff.ms`: the pause before the next search if no log needs compaction. Default 15 s.
    pub backoff: Duration,
}

impl Default for CleanerConfig {
    fn default() -> CleanerConfig {
        CleanerConfig {
            threads: DEFAULT_CLEANER_THREADS,
            dedupe_buffer_bytes: DEFAULT_DEDUPE_BUFFER_BYTES,
            max_bytes_per_second: None,
            backoff: DEFAULT_CLEANER_BACKOFF,
        }
    }
}

impl CleanerConfig {
    /// Checks the settings. The error has the name of the wrong setting, and the problem.
    pub fn validate(&self) -> Result<(), (&'static str, String)> {
        let wrong = |setting, problem| Err((setting, problem));
        if !(1..=MAX_CLEANER_THREADS).contains(&self.threads) {
            return wrong("cleaner.threads", format!("must be from 1 to {MAX_CLEANER_THREADS}"));
        }
        if self.dedupe_buffer_bytes / self.threads < MIN_DEDUPE_BUFFER_BYTES {
            let problem = format!("must be at least {MIN_DEDUPE_BUFFER_BYTES} for each thread");
            return wrong("cleaner.dedupe_buffer_bytes", problem);
        }
        if self.max_bytes_per_second == Some(0) {
            return wrong("cleaner.max_bytes_per_second", "must be above 0".to_owned());
        }
        if self.backoff.is_zero() {
            return wrong("cleaner.backoff", "must be above 0".to_owned());
        }
        Ok(())
    }
}

/// One of a broker's cleaners.
pub struct Cleaner {
    logs: Arc<LogManager>,
    clock: Arc<ClusterClock>,
    map_bytes: usize,
    /// Bytes per second.
    rate: Option<u64>,
    backoff: Duration,
    counts: Arc<CleanerCounts>,
    shutdown: Shutdown,
}

impl Cleaner {
    /// A cleaner with its share of the memory and of the rate.
    pub fn new(
        config: &CleanerConfig,
        logs: Arc<LogManager>,
        clock: Arc<ClusterClock>,
        counts: Arc<CleanerCounts>,
        shutdown: Shutdown,
    ) -> Cleaner {
        Cleaner {
            logs,
            clock,
            map_bytes: config.dedupe_buffer_bytes / config.threads,
            rate: config.max_bytes_per_second.map(|rate| (rate / config.threads as u64).max(1)),
            backoff: config.backoff,
            counts,
            shutdown,
        }
    }

    /// Compacts the dirtiest log that no other cleaner has, step by step, and then the next one. If there is
    /// none, it waits for the backoff.
    pub async fn run(self) -> Result<(), JoinError> {
        let mut pace = Pace::default();
        tokio::select! {
            () = self.clock.first_comparison() => {}
            () = self.shutdown.triggered() => return Ok(()),
        }
        loop {
            let (logs, now, map_bytes) = (Arc::clone(&self.logs), self.clock.latest(), self.map_bytes);
            let stopped = match blocking::run(move || logs.next_cleaning(now, map_bytes)).await? {
                Some(job) => self.clean(job, &mut pace).await?,
                None => self.rest(self.backoff).await,
            };
            if stopped {
                return Ok(());
            }
        }
    }

    /// Compacts one log. Returns whether the broker stops.
    async fn clean(&self, mut job: CleanJob, pace: &mut Pace) -> Result<bool, JoinError> {
        loop {
            let (began, before, done) = (Instant::now(), job.syncs(), job.stats());
            let step;
            if job.is_freeing_behind() {
                pace.slow_down();
            }
            // A simulation has only one thread, which must not sleep within a step.
            if !blocking::is_inline() {
                job.set_share(pace.share());
            }
            (job, step) = blocking::run(move || {
                let step = job.step();
                (job, step)
            })
            .await?;
            let (took, worked) = (began.elapsed(), job.syncs());
            let pause = match step {
                CleanStep::More(bytes) => {
                    // Both the operator's limit and the effect on appends count.
                    pause(bytes, self.rate, took).max(pace.worked(took, worked.since(before)))
                }
                CleanStep::Done(_) => Duration::ZERO,
                // Do not try again at once: the reason may last.
                CleanStep::Stopped => self.backoff,
            };
            self.counts.stepped(step, done, job.stats(), pace.share());
            let going = matches!(step, CleanStep::More(_));
            if !going {
                // The job holds the log's cleaning lock and files that must be deleted, so dropping it can
                // block.
                blocking::run(move || drop(job)).await?;
                return Ok(self.rest(pause).await);
            }
            if self.rest(pause).await {
                blocking::run(move || drop(job)).await?;
                return Ok(true);
            }
            if !pause.is_zero() {
                pace.rested(pause, job.syncs().since(worked));
            }
        }
    }

    /// Waits for the pause. Returns whether the broker stops.
    async fn rest(&self, pause: Duration) -> bool {
        tokio::select! {
            biased;
            () = self.shutdown.triggered() => true,
            () = sleep(pause) => false,
        }
    }
}

/// How long to wait after a step of `bytes` bytes that took the time `took`, so that the rate is kept.
fn pause(bytes: u64, rate: Option<u64>, took: Duration) -> Duration {
    let Some(rate) = rate else { return Duration::ZERO };
    Duration::from_secs_f64(bytes as f64 / rate as f64).saturating_sub(took)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_takes_as_long_as_the_rate_says() {
        let ms = Duration::from_millis;
        assert_eq!(pause(1 << 20, None, ms(1)), Duration::ZERO);
        assert_eq!(pause(1_000, Some(10_000), ms(30)), ms(70));
        assert_eq!(pause(1_000, Some(10_000), ms(300)), Duration::ZERO);
    }
}
