//! A write of a producer that sends whole batches, and may have several transactions in one epoch.

use bytes::Bytes;

/// Batches of one transaction.
#[derive(Debug)]
pub struct TransactionalWrite<'a> {
    /// The producer's transactional id.
    pub id: &'a str,
    /// Whether the producer adds the partitions to its transaction itself. The write then adds none.
    pub only_verifies: bool,
    /// The batches.
    pub batches: Vec<BatchToWrite<'a>>,
}

/// One batch of a write of Kafka's clients, such as a [`TransactionalWrite`].
#[derive(Debug)]
pub struct BatchToWrite<'a> {
    /// The topic's name.
    pub topic: &'a str,
    /// The id that the topic must have. Empty: it is not checked.
    pub topic_id: &'a [u8],
    /// The partition's number.
    pub partition: i32,
    /// The encoded batch. It is not checked yet.
    pub bytes: Bytes,
    /// Whether any sequence is accepted if the partition has forgotten the producer.
    pub may_start_anywhere: bool,
}
