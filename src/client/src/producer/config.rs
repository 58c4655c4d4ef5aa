//! [`ProducerConfig`]: the settings of a producer, and their checks.

use super::interceptor::ProducerInterceptor;
use super::partitioner::Partitioner;
use crate::{ConfigError, proto};
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::batch::HEADER_LEN;
use thalweg_types::compression::Compression;

/// The most in-flight batches of one partition with idempotence. Brokers remember this many batches of a
/// producer.
pub(super) const MAX_IDEMPOTENT_IN_FLIGHT: usize = 5;
/// The longest time that a broker waits for the replicas.
const MAX_REQUEST_TIMEOUT: Duration = Duration::from_secs(600);

/// When a record counts as delivered (`acks`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Acks {
    /// When it is written to the connection. Records can be lost without an error.
    None,
    /// When the leader has appended the record. The record can be lost if the leader crashes.
    Leader,
    /// When all in-sync replicas have the record.
    #[default]
    All,
}

impl From<Acks> for proto::Acks {
    fn from(acks: Acks) -> proto::Acks {
        match acks {
            Acks::None => proto::Acks::None,
            Acks::Leader => proto::Acks::Leader,
            Acks::All => proto::Acks::All,
        }
    }
}

/// Settings of a [`Producer`](super::Producer). The name of Kafka's setting stands in parentheses. The
/// defaults are Kafka's, except those of `linger` and `batch_size`.
///
/// ```
/// use std::time::Duration;
/// use thalweg_client::{Compression, ProducerConfig};
///
/// let config = ProducerConfig::default().linger(Duration::from_millis(20)).compression(Compression::Lz4);
/// ```
#[derive(Clone)]
pub struct ProducerConfig {
    /// When a record counts as delivered (`acks`). Default [`Acks::All`]. Other values turn idempotence off,
    /// as in Kafka.
    pub acks: Acks,
    /// How long a batch waits for more records (`linger.ms`). Default zero: a batch is sent at once if its
    /// partition has no batch in flight. Otherwise it collects records until it is full or an answer arrives.
    /// Without acks, a batch of 16 or more records counts as in flight for 1 ms.
    pub linger: Duration,
    /// The size of a batch before compression, in bytes (`batch.size`). Default 256 KiB. A larger record gets
    /// its own batch.
    pub batch_size: usize,
    /// The total size of all batches without an answer, in bytes (`buffer.memory`). Default 32 MiB. A batch
    /// takes its full size as soon as it has one record. Once a producer has spread its records over so many
    /// partitions or topics that two batches for each would not fit, its batches are smaller, down to 16 KiB.
    pub buffer_memory: usize,
    /// The compression of batches (`compression.type`). Default none.
    pub compression: Compression,
    /// The largest record, including its batch's header and before compression, in bytes
    /// (`max.request.size`). Default 1 MiB.
    pub max_request_size: usize,
    /// The most batches of one partition without an answer (`max.in.flight.requests.per.connection`). Default
    /// 5. With idempotence at most 5. Without idempotence, only 1 keeps the order of records when batches are
    /// retried.
    ///
    /// With 5, the commit of a transaction sends up to 32 batches at a time if their records have no callback
    /// and their [`Delivery`](crate::Delivery) values are dropped.
    pub max_in_flight: usize,
    /// Whether the producer is idempotent: retries then neither duplicate nor reorder records
    /// (`enable.idempotence`). Default true.
    pub enable_idempotence: bool,
    /// Time limit from `send` to the record's outcome, retries included (`delivery.timeout.ms`). Default 120
    /// s.
    pub delivery_timeout: Duration,
    /// Time limit for the answer to one request (`request.timeout.ms`). Default 30 s.
    pub request_timeout: Duration,
    /// The longest time that `send` waits for buffer memory or metadata (`max.block.ms`). Default 60 s.
    pub max_block: Duration,
    /// The pause before the first retry (`retry.backoff.ms`). Default 100 ms.
    pub retry_backoff: Duration,
    /// The longest pause before a retry (`retry.backoff.max.ms`). Default 1 s.
    pub retry_backoff_max: Duration,
    /// Chooses the partition of records that do not name one (`partitioner.class`).
    pub partitioner: Partitioner,
    /// Called for each record before it is sent, and for each outcome, in this order (`interceptor.classes`).
    /// Default none. With interceptors, each record is copied once more.
    pub interceptors: Vec<Arc<dyn ProducerInterceptor>>,
    /// Whether a record is refused if its timestamp counts seconds, or another wrong unit. Turn this off to copy records
    /// exactly. Default true.
    pub check_timestamps: bool,
    /// Whether a refused record also fails all later records for its partition, for the rest of the producer's life.
    /// Another producer can then send them again without changing the order of a key. Without idempotence, batches
    /// that are already in flight can still be written. Default false: a refused record fails only its batch.
    pub stop_after_refusal: bool,
}

impl Default for ProducerConfig {
    fn default() -> ProducerConfig {
        ProducerConfig {
            acks: Acks::All,
            linger: Duration::ZERO,
            batch_size: 256 << 10,
            buffer_memory: 32 << 20,
            compression: Compression::None,
            max_request_size: 1 << 20,
            max_in_flight: 5,
            enable_idempotence: true,
            delivery_timeout: Duration::from_secs(120),
            request_timeout: Duration::from_secs(30),
            max_block: Duration::from_secs(60),
            retry_backoff: Duration::from_millis(100),
            retry_backoff_max: Duration::from_secs(1),
            partitioner: Partitioner::default(),
            interceptors: Vec::new(),
            check_timestamps: true,
            stop_after_refusal: false,
        }
    }
}

crate::setters::setters!(ProducerConfig {
    acks: Acks,
    linger: Duration,
    batch_size: usize,
    buffer_memory: usize,
    compression: Compression,
    max_request_size: usize,
    max_in_flight: usize,
    enable_idempotence: bool,
    delivery_timeout: Duration,
    request_timeout: Duration,
    max_block: Duration,
    retry_backoff: Duration,
    retry_backoff_max: Duration,
    partitioner: Partitioner,
    interceptors: Vec<Arc<dyn ProducerInterceptor>>,
    check_timestamps: bool,
    stop_after_refusal: bool,
});

impl ProducerConfig {
    /// Whether the producer is idempotent: `enable_idempotence` is set and `acks` is [`Acks::All`].
    pub fn idempotent(&self) -> bool {
        self.enable_idempotence && self.acks == Acks::All
    }

    /// Refuses invalid and contradictory settings.
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        let refuse = |setting, reason: String| Err(ConfigError::new(setting, reason));
        if self.max_in_flight == 0 {
            return refuse("max_in_flight", "at least 1 batch must be allowed in flight".into());
        }
        if self.idempotent() && self.max_in_flight > MAX_IDEMPOTENT_IN_FLIGHT {
            let reason = format!(
                "{} is more than the {MAX_IDEMPOTENT_IN_FLIGHT} that an idempotent producer may have; lower it or set \
                 enable_idempotence to false",
                self.max_in_flight
            );
            return refuse("max_in_flight", reason);
        }
        if self.batch_size <= HEADER_LEN {
            return refuse("batch_size", format!("a batch's header alone has {HEADER_LEN} bytes; raise it"));
        }
        if self.max_request_size <= HEADER_LEN || u32::try_from(self.max_request_size).is_err() {
            return refuse(
                "max_request_size",
                format!("it must be between {} bytes and 4 GiB", HEADER_LEN + 1),
            );
        }
        if self.buffer_memory < self.effective_batch_size() {
            let reason =
                format!("{} bytes do not hold one batch; raise it or lower batch_size", self.buffer_memory);
            return refuse("buffer_memory", reason);
        }
        if self.request_timeout.is_zero() || self.request_timeout > MAX_REQUEST_TIMEOUT {
            return refuse(
                "request_timeout",
                format!("it must be above 0 and at most {MAX_REQUEST_TIMEOUT:?}"),
            );
        }
        if self.delivery_timeout < self.linger.saturating_add(self.request_timeout) {
            let reason = format!(
                "{:?} is shorter than linger + request_timeout ({:?}); raise it or lower request_timeout",
                self.delivery_timeout,
                self.linger.saturating_add(self.request_timeout)
            );
            return refuse("delivery_timeout", reason);
        }
        Ok(())
    }

    /// The interval at which records are checked against `delivery_timeout`.
    pub(super) fn expiry_interval(&self) -> Duration {
        (self.delivery_timeout / 20).clamp(Duration::from_millis(5), Duration::from_secs(1))
    }

    /// The size at which a batch is full, in bytes.
    pub(super) fn effective_batch_size(&self) -> usize {
        self.batch_size.min(self.max_request_size)
    }

    /// The size of a batch if so many queues share the buffer memory. Each should have room for an open batch and one
    /// in flight. Otherwise every few records would wait for the answer to a nearly empty batch.
    pub(super) fn batch_size_among(&self, queues: usize) -> usize {
        /// Kafka's default. Smaller batches would slow down a partition that gets most of the records.
        const SMALLEST_SHARE: usize = 16 << 10;
        if queues <= 1 {
            return self.effective_batch_size();
        }
        let share = self.buffer_memory / queues / 2;
        self.effective_batch_size().min(share.max(SMALLEST_SHARE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(change: impl FnOnce(&mut ProducerConfig)) -> &'static str {
        let mut config = ProducerConfig::default();
        change(&mut config);
        config.check().expect_err("the settings contradict").setting
    }

    #[test]
    fn contradictory_settings_are_named() {
        assert!(ProducerConfig::default().check().is_ok());
        assert_eq!(refused(|c| c.max_in_flight = 6), "max_in_flight");
        assert_eq!(refused(|c| c.max_in_flight = 0), "max_in_flight");
        assert_eq!(refused(|c| c.batch_size = 61), "batch_size");
        assert_eq!(refused(|c| c.buffer_memory = 1000), "buffer_memory");
        assert_eq!(refused(|c| c.max_request_size = 0), "max_request_size");
        assert_eq!(refused(|c| c.delivery_timeout = Duration::from_secs(29)), "delivery_timeout");
        assert_eq!(refused(|c| c.request_timeout = Duration::ZERO), "request_timeout");
    }

    #[test]
    fn weaker_acks_turn_idempotence_off() {
        let config = ProducerConfig { acks: Acks::Leader, max_in_flight: 64, ..ProducerConfig::default() };
        assert!(!config.idempotent());
        assert!(config.check().is_ok());
    }
}
