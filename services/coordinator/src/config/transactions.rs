//! Limits and timeouts of transactions.

use super::ConfigError;
use std::time::Duration;

/// The longest timeout that a producer can ask for (`transaction.max.timeout.ms`).
const MAX_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// How long an unused transactional id is kept (`transactional.id.expiration.ms`).
const ID_EXPIRATION: Duration = Duration::from_secs(7 * 24 * 3600);
/// The timeout of a producer that asks for none (`transaction.timeout.ms`).
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

/// Limits and timeouts of transactions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionConfig {
    /// The longest timeout that a producer can ask for. Default 15 min.
    pub max_timeout: Duration,
    /// How long an unused transactional id is kept. Default 7 d.
    pub id_expiration: Duration,
    /// How often expired ids are searched. Default 10 min.
    pub expiration_interval: Duration,
    /// Maximum number of transactional ids in one shard. Further ids are refused with THROTTLED. Default
    /// 100,000.
    pub max_ids: usize,
    /// Maximum number of open transactions in one shard. Further ones are refused with THROTTLED. Default
    /// 50,000.
    pub max_open: usize,
    /// Maximum size of the partitions of all transactions in one shard, in bytes of their records. Partitions
    /// that exceed it are refused with THROTTLED. Default 64 MiB.
    pub max_partition_bytes: usize,
    /// Maximum number of calls in one shard that wait for the markers of a previous transaction. Further ones
    /// are refused with CONCURRENT_TRANSACTIONS. Default 50,000.
    pub max_held: usize,
}

impl Default for TransactionConfig {
    fn default() -> TransactionConfig {
        TransactionConfig {
            max_timeout: MAX_TIMEOUT,
            id_expiration: ID_EXPIRATION,
            expiration_interval: Duration::from_secs(600),
            max_ids: 100_000,
            max_open: 50_000,
            max_partition_bytes: 64 << 20,
            max_held: 50_000,
        }
    }
}

impl TransactionConfig {
    /// Checks the settings.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let wrong = |setting, problem: &str| Err(ConfigError { setting, problem: problem.to_owned() });
        // Records store the timeout as a signed 32-bit number of milliseconds.
        if self.max_timeout.is_zero() || self.max_timeout.as_millis() > i32::MAX as u128 {
            return wrong("transactions.max_timeout", "must be above 0 and at most 24 days");
        }
        if self.id_expiration.is_zero() || self.expiration_interval.is_zero() {
            return wrong("transactions.id_expiration", "must be above 0");
        }
        if [self.max_ids, self.max_open, self.max_partition_bytes].contains(&0) {
            return wrong("transactions", "max_ids, max_open and max_partition_bytes must be above 0");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_of_an_invalid_setting_names_it() {
        let named = |change: &dyn Fn(&mut TransactionConfig)| {
            let mut config = TransactionConfig::default();
            change(&mut config);
            config.validate().map_err(|error| error.setting)
        };
        assert_eq!(named(&|_| ()), Ok(()));
        assert_eq!(named(&|c| c.max_timeout = Duration::ZERO), Err("transactions.max_timeout"));
        assert_eq!(named(&|c| c.max_timeout = Duration::from_secs(1 << 40)), Err("transactions.max_timeout"));
        assert_eq!(named(&|c| c.id_expiration = Duration::ZERO), Err("transactions.id_expiration"));
        assert_eq!(named(&|c| c.max_open = 0), Err("transactions"));
    }
}
