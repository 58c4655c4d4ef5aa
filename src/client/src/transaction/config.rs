//! [`TransactionalProducerConfig`]: the settings of a transactional producer.

use crate::{ConfigError, ProducerConfig};
use std::time::Duration;
use thalweg_types::transaction::TransactionalId;

/// Settings of a [`TransactionalProducer`](super::TransactionalProducer). The name of Kafka's setting stands
/// in parentheses.
///
/// ```
/// use std::time::Duration;
/// use thalweg_client::{Compression, ProducerConfig, TransactionalProducerConfig};
///
/// let config = TransactionalProducerConfig::new("billing-1")
///     .timeout(Duration::from_secs(10))
///     .producer(ProducerConfig::default().compression(Compression::Lz4));
/// ```
#[derive(Clone)]
#[non_exhaustive]
pub struct TransactionalProducerConfig {
    /// The name of the producer, 1 to 249 bytes (`transactional.id`). A restarted program uses the same name:
    /// this ends the transaction that the earlier process left open, and fences that process if it still
    /// runs. Two programs that run at the same time need two names.
    pub id: String,
    /// How long a transaction may be open before the server aborts it (`transaction.timeout.ms`). Default 60
    /// s. The coordinators set the maximum, by default 15 min.
    pub timeout: Duration,
    /// After this time without a transaction, [`begin`](super::TransactionalProducer::begin) first renews the
    /// id with one call. The coordinators forget an unused id, by default after 7 days, so this time must be
    /// shorter. Default 60 s.
    pub renew_after: Duration,
    /// How records are sent. [`acks`](ProducerConfig::acks) must be `All`, and
    /// [`enable_idempotence`](ProducerConfig::enable_idempotence) true.
    /// [`max_block`](ProducerConfig::max_block) also limits each call that begins or ends a transaction or
    /// sends offsets. The wait for the records of a commit comes before that, and is limited by
    /// [`delivery_timeout`](ProducerConfig::delivery_timeout).
    pub producer: ProducerConfig,
}

crate::setters::setters!(TransactionalProducerConfig {
    text id,
    timeout: Duration,
    renew_after: Duration,
    producer: ProducerConfig,
});

impl TransactionalProducerConfig {
    /// The defaults, for a producer with this name.
    pub fn new(id: impl Into<String>) -> TransactionalProducerConfig {
        TransactionalProducerConfig {
            id: id.into(),
            timeout: Duration::from_secs(60),
            renew_after: Duration::from_secs(60),
            producer: ProducerConfig::default(),
        }
    }

    pub(super) fn check(&self) -> Result<(), ConfigError> {
        TransactionalId::new(&self.id).map_err(|error| ConfigError::new("id", error.to_string()))?;
        if u32::try_from(self.timeout.as_millis()).unwrap_or(0) == 0 {
            let reason =
                "it must be at least 1 ms, and at most what the coordinators allow (by default 15 min)";
            return Err(ConfigError::new("timeout", reason));
        }
        self.producer.check_transactional()
    }
}

/// The defaults, for a producer with this name.
impl From<&str> for TransactionalProducerConfig {
    fn from(id: &str) -> TransactionalProducerConfig {
        TransactionalProducerConfig::new(id)
    }
}

/// The defaults, for a producer with this name.
impl From<String> for TransactionalProducerConfig {
    fn from(id: String) -> TransactionalProducerConfig {
        TransactionalProducerConfig::new(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Acks;

    #[test]
    fn invalid_settings_are_named() {
        let wrong = |change: &dyn Fn(&mut TransactionalProducerConfig)| {
            let mut config = TransactionalProducerConfig::new("t");
            change(&mut config);
            config.check().map_err(|error| error.setting)
        };
        assert_eq!(wrong(&|_| ()), Ok(()));
        assert_eq!(wrong(&|config| config.id = String::new()), Err("id"));
        assert_eq!(wrong(&|config| config.id = "x".repeat(250)), Err("id"));
        assert_eq!(wrong(&|config| config.timeout = Duration::from_micros(999)), Err("timeout"));
        assert_eq!(wrong(&|config| config.timeout = Duration::MAX), Err("timeout"));
        assert_eq!(wrong(&|config| config.producer.acks = Acks::Leader), Err("acks"));
        assert_eq!(wrong(&|config| config.producer.enable_idempotence = false), Err("enable_idempotence"));
        assert_eq!(wrong(&|config| config.producer.max_in_flight = 6), Err("max_in_flight"));
    }
}
