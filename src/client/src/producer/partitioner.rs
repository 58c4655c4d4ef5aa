//! Chooses the partition of a record.

use std::sync::Arc;
use thalweg_types::PartitionId;

/// Chooses the partition of records that do not name one (`partitioner.class`).
///
/// ```
/// use std::sync::Arc;
/// use thalweg_client::{Partitioner, ProducerConfig};
/// use thalweg_types::PartitionId;
///
/// // Records whose key starts with "vip" go to partition 0, all others to partition 1.
/// let by_customer = |_topic: &str, key: Option<&[u8]>, _value: Option<&[u8]>, _partitions: u32| {
///     PartitionId(if key.is_some_and(|key| key.starts_with(b"vip")) { 0 } else { 1 })
/// };
/// let partitioner = Partitioner::Custom(Arc::new(by_customer));
/// let config = ProducerConfig { partitioner, ..ProducerConfig::default() };
/// ```
#[derive(Clone, Default)]
pub enum Partitioner {
    /// Like Kafka: `murmur2(key) mod partitions`. Records without a key go to one partition until it has got
    /// `batch_size` bytes, and then to another random one (KIP-794). Partitions without a leader are avoided.
    #[default]
    Default,
    /// Each partition in turn. The key is ignored, unless the record has a message id.
    RoundRobin,
    /// The program's own partitioner.
    Custom(Arc<dyn PartitionerFn>),
}

/// A partitioner of the program, for [`Partitioner::Custom`]. Closures implement this trait too.
pub trait PartitionerFn: Send + Sync + 'static {
    /// Returns the record's partition. `partitions` is the topic's number of partitions, at least 1. A larger
    /// result is taken modulo `partitions`.
    fn partition(
        &self,
        topic: &str,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        partitions: u32,
    ) -> PartitionId;
}

impl<F> PartitionerFn for F
where
    F: Fn(&str, Option<&[u8]>, Option<&[u8]>, u32) -> PartitionId + Send + Sync + 'static,
{
    fn partition(
        &self,
        topic: &str,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        partitions: u32,
    ) -> PartitionId {
        self(topic, key, value, partitions)
    }
}
