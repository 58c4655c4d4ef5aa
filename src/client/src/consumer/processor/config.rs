//! [`ProcessorConfig`] and [`Batching`]: the settings of a processor.

use crate::setters::setters;
use crate::{ConfigError, ConsumerConfig, Isolation, OffsetReset};
use std::time::Duration;
use thalweg_types::backoff::doubled;
use thalweg_types::group::timeouts::REBALANCE_TIMEOUTS;

const MAX_CONCURRENCY: usize = 10_000;
/// The longest pause between two attempts, unless the settings name another one or a longer first pause.
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(10);
/// The bytes that each leader may have on their way. They are read again if their partition is paused.
const CREDIT_BYTES: u64 = 2 << 20;
const CHUNK_BYTES: u32 = 256 << 10;

/// The settings of a [`Processor`](super::Processor). The defaults are those of the libraries for Python, Go and
/// Node.js.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ProcessorConfig {
    /// The group's id.
    pub group: String,
    /// The topics to read. They need not exist yet.
    pub topics: Vec<String>,
    /// Where to start in a partition without a committed offset. Default [`OffsetReset::Earliest`].
    pub offset_reset: OffsetReset,
    /// Which records the handler gets. Default [`Isolation::ReadCommitted`].
    pub isolation: Isolation,
    /// The most calls of the handler at the same time. Each partition is in one call at a time. Default 1; at most
    /// 10,000.
    pub concurrency: usize,
    /// How often the handler is called for a record that fails. Default 3.
    pub attempts: u32,
    /// The pause before the second attempt. Each further pause is twice as long. Default 200 ms.
    pub retry_pause: Duration,
    /// The longest pause between two attempts. Default: 10 s, or `retry_pause` if that is longer.
    pub max_retry_pause: Option<Duration>,
    /// The topic for records that have failed in all attempts. It must exist. Default: none, and the processor stops
    /// at such a record.
    pub dead_letter: Option<String>,
    /// Whether finished records are committed. If false, only [`commit`](super::Processor::commit) and
    /// [`commit_records`](super::Processor::commit_records) commit them. Default true.
    pub auto_commit: bool,
    /// The time between two commits. Default 5 s.
    pub commit_interval: Duration,
    /// The time limit for a record or a batch, with all its attempts. After it, the processor leaves the group and
    /// fails. It also does so if work waits this long while no ticket of its session is open. A rebalance waits this
    /// long for a handler. Default 1 h; 1 s to 24 h.
    pub job_timeout: Duration,
    /// How long the group waits for a member that has vanished. Default: the coordinators' setting, usually 45 s.
    pub session_timeout: Option<Duration>,
    /// Makes the member static: it keeps its partitions through a restart within the session timeout. Default: none.
    pub instance_id: Option<String>,
}

/// How many records one call gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Batching {
    /// The most records of a batch. They can be of several partitions. Default 500.
    pub max_records: usize,
    /// How long records wait for more. Default 1 s.
    pub max_wait: Duration,
}

impl ProcessorConfig {
    /// The defaults, for a member of this group that reads these topics.
    pub fn new(
        group: impl Into<String>,
        topics: impl IntoIterator<Item = impl Into<String>>,
    ) -> ProcessorConfig {
        ProcessorConfig {
            group: group.into(),
            topics: topics.into_iter().map(Into::into).collect(),
            offset_reset: OffsetReset::Earliest,
            isolation: Isolation::ReadCommitted,
            concurrency: 1,
            attempts: 3,
            retry_pause: Duration::from_millis(200),
            max_retry_pause: None,
            dead_letter: None,
            auto_commit: true,
            commit_interval: Duration::from_secs(5),
            job_timeout: Duration::from_secs(3_600),
            session_timeout: None,
            instance_id: None,
        }
    }

    /// Checks the settings that [`member`](Self::member) does not pass on.
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        if !(1..=MAX_CONCURRENCY).contains(&self.concurrency) {
            return Err(ConfigError::new("concurrency", format!("it must be from 1 to {MAX_CONCURRENCY}")));
        }
        if self.attempts == 0 {
            return Err(ConfigError::new("attempts", "it must be at least 1"));
        }
        if self.dead_letter.as_ref().is_some_and(|topic| self.topics.contains(topic)) {
            let reason = "the processor reads this topic, so a failed record would come back for ever";
            return Err(ConfigError::new("dead_letter", reason));
        }
        if self.commit_interval.is_zero() {
            return Err(ConfigError::new("commit_interval", "it must be above 0"));
        }
        if !REBALANCE_TIMEOUTS.contains(&self.job_timeout) {
            return Err(ConfigError::new("job_timeout", "it must be from 1 s to 24 h"));
        }
        Ok(())
    }

    /// The settings of the membership and of the reader.
    pub(super) fn member(&self) -> ConsumerConfig {
        ConsumerConfig {
            instance_id: self.instance_id.clone(),
            session_timeout: self.session_timeout.unwrap_or_default(),
            max_poll_interval: self.job_timeout,
            offset_reset: self.offset_reset,
            isolation: self.isolation,
            credit_bytes: CREDIT_BYTES,
            max_chunk_bytes: CHUNK_BYTES,
            ..ConsumerConfig::new(&self.group)
        }
    }

    /// The pause after this many failed attempts.
    pub(super) fn pause_after(&self, attempts: u32) -> Duration {
        let longest = self.max_retry_pause.unwrap_or(MAX_RETRY_PAUSE.max(self.retry_pause));
        doubled(self.retry_pause, longest, attempts.saturating_sub(1))
    }
}

setters!(ProcessorConfig {
    offset_reset: OffsetReset,
    isolation: Isolation,
    concurrency: usize,
    attempts: u32,
    retry_pause: Duration,
    some max_retry_pause: Duration,
    some text dead_letter,
    auto_commit: bool,
    commit_interval: Duration,
    job_timeout: Duration,
    some session_timeout: Duration,
    some text instance_id,
});

impl Batching {
    /// Each record alone, without a wait.
    pub const SINGLE: Batching = Batching { max_records: 1, max_wait: Duration::ZERO };
}

impl Default for Batching {
    fn default() -> Batching {
        Batching { max_records: 500, max_wait: Duration::from_secs(1) }
    }
}

setters! { Batching { max_records: usize, max_wait: Duration, } }

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_settings_are_named() {
        let config = || ProcessorConfig::new("g", ["t"]);
        assert_eq!(config().check(), Ok(()));
        for (wrong, setting) in [
            (config().concurrency(0), "concurrency"),
            (config().attempts(0), "attempts"),
            (config().dead_letter("t"), "dead_letter"),
            (config().commit_interval(Duration::ZERO), "commit_interval"),
            (config().job_timeout(Duration::MAX), "job_timeout"),
        ] {
            assert_eq!(wrong.check().unwrap_err().setting, setting);
        }
    }

    #[test]
    fn pauses_double_up_to_the_limit() {
        let config = ProcessorConfig::new("g", ["t"]);
        assert_eq!(
            [1, 2, 3, 99].map(|failed| config.pause_after(failed).as_millis()),
            [200, 400, 800, 10_000]
        );
        assert_eq!(config.retry_pause(Duration::from_secs(60)).pause_after(2), Duration::from_secs(60));
    }
}
