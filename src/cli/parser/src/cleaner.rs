//! Flags of log compaction, for all commands that run brokers.

use clap::Args;
use std::time::Duration;
use thalweg_broker::CleanerConfig;
use thalweg_broker::config::DEFAULT_CLEANER_THREADS;
use thalweg_types::units::{parse_duration, parse_size};

/// How a broker compacts logs.
#[derive(Debug, Clone, Copy, Args)]
pub struct CleanerArgs {
    /// Number of logs that a broker compacts at the same time
    #[arg(long, env = "THALWEG_CLEANER_THREADS", value_name = "N", default_value_t = DEFAULT_CLEANER_THREADS)]
    pub cleaner_threads: usize,
    /// Memory for the keys of all logs that are being compacted, for example 128MiB. Each key takes 32 bytes;
    /// each thread needs at least 1MiB
    #[arg(long, env = "THALWEG_CLEANER_DEDUPE_BUFFER", value_name = "SIZE", default_value = "128MiB", value_parser = parse_size)]
    pub cleaner_dedupe_buffer: u64,
    /// Maximum bytes per second that all compaction threads together read and write, for example 20MiB.
    /// Independently of this limit, compaction slows down while it delays the flushes of appends [default: no
    /// limit]
    #[arg(long, env = "THALWEG_CLEANER_IO_MAX_RATE", value_name = "SIZE", value_parser = parse_size)]
    pub cleaner_io_max_rate: Option<u64>,
    /// Time to wait before looking again, if no log needs compaction
    #[arg(long, env = "THALWEG_CLEANER_BACKOFF", value_name = "TIME", default_value = "15s", value_parser = parse_duration)]
    pub cleaner_backoff: Duration,
}

impl CleanerArgs {
    /// Converts the flags. The broker validates the values.
    pub fn config(self) -> CleanerConfig {
        CleanerConfig {
            threads: self.cleaner_threads,
            // Too large for `usize`: use the largest value.
            dedupe_buffer_bytes: usize::try_from(self.cleaner_dedupe_buffer).unwrap_or(usize::MAX),
            max_bytes_per_second: self.cleaner_io_max_rate,
            backoff: self.cleaner_backoff,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Only {
        #[command(flatten)]
        cleaner: CleanerArgs,
    }

    #[test]
    fn defaults_match_the_broker_and_every_flag_is_passed_on() {
        let read = |line: &str| Only::try_parse_from(line.split(' ')).map(|only| only.cleaner.config());
        assert_eq!(read("x").unwrap(), CleanerConfig::default());
        let all = "x --cleaner-threads 3 --cleaner-dedupe-buffer 64MiB --cleaner-io-max-rate 20MiB --cleaner-backoff 2s";
        let expected = CleanerConfig {
            threads: 3,
            dedupe_buffer_bytes: 64 << 20,
            max_bytes_per_second: Some(20 << 20),
            backoff: Duration::from_secs(2),
        };
        assert_eq!(read(all).unwrap(), expected);
        assert!(read("x --cleaner-io-max-rate fast").is_err());
    }
}
