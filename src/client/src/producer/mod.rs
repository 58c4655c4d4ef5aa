//! The producer: collects records into batches, and sends the batches to the partitions' leaders, in order.
//!
//! ```text
//! callers ──append──▶ PartitionQueue ──drain──▶ Sender (one for each leader) ──ProduceStream──▶ broker
//!                          ▲                      │  ▲
//!                          │ one lock, ~20 ns     ▼  │ Lane = queue + window, moved as a whole
//!                     buffer memory            Dispatcher: leaders, epochs, pauses
//! ```

mod answers;
mod batch;
mod conditional;
mod config;
mod delayed;
mod delivery;
mod dispatch;
mod error;
mod failure_log;
mod inbox;
mod interceptor;
mod lane;
mod lease;
mod memory;
mod partitioner;
mod queue;
mod record;
mod registry;
mod send;
mod sender;
mod shared;
mod stream_commit;
mod topics;
mod tracker;
mod transactional;
mod typed;
mod window;

pub use config::{Acks, ProducerConfig};
pub use delayed::{Delay, DelayedDelivery, DelayedRecord};
pub use delivery::Delivery;
pub use error::{DeliveryError, SendError};
pub use interceptor::ProducerInterceptor;
pub use partitioner::{Partitioner, PartitionerFn};
pub use record::{OwnedHeader, OwnedRecord, ProducerRecord, Record, RecordMetadata, message_id};
pub use typed::{Serializer, TypedProducer, serializers};

pub(crate) use dispatch::to_identity;
pub(crate) use inbox::share_woken_task;
pub(crate) use registry::Producers;
pub(crate) use tracker::Outcomes;
pub(crate) use transactional::Flush;
pub(crate) use window::Identity;

use crate::{Client, ClientError};
use dispatch::{Dispatcher, init_producer};
use shared::Shared;
use std::sync::Arc;

/// Sends records. Cloning is cheap, and all methods can be called from any thread.
///
/// - **Order:** records that one caller sends to one partition are written in the order of the calls. With
///   idempotence, which is the default, this also holds for retries, and no record is written twice.
/// - **Exception:** a record whose [`delivery_timeout`](ProducerConfig::delivery_timeout) has passed may or
///   may not be written. The records after it are sent all the same.
/// - **End:** [`close`](Self::close) waits until all records have an outcome. If the last clone is dropped
///   instead, the buffered records are sent in the background.
///
/// ```no_run
/// # async fn example(client: thalweg_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// use thalweg_client::{ProducerConfig, Record};
///
/// let producer = client.producer(ProducerConfig::default()).await?;
/// let mut deliveries = Vec::new();
/// for id in 0..100_i32 {
///     let value = id.to_string();
///     deliveries.push(producer.send(Record::new("orders").value(&value)).await?);
/// }
/// for delivery in deliveries {
///     delivery.await?;
/// }
/// producer.close().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Producer {
    handle: Arc<Handle>,
}

struct Handle {
    shared: Arc<Shared>,
}

impl Producer {
    pub(crate) async fn start(client: Client, config: ProducerConfig) -> Result<Producer, ClientError> {
        config.check()?;
        let identity = match config.idempotent() {
            true => Some(init_producer(&client, None).await?),
            false => None,
        };
        Ok(Producer::spawn(Shared::new(client, config, identity, None)))
    }

    fn spawn(shared: Shared) -> Producer {
        let shared = Arc::new(shared);
        shared.client.producers().add(&shared);
        shared.tasks.spawn(Dispatcher::new(Arc::clone(&shared)).run());
        Producer { handle: Arc::new(Handle { shared }) }
    }

    /// Sends all buffered records at once, and waits until every record sent before this call has an outcome.
    /// Fails with [`SendError::NotDelivered`] if a record has failed whose [`Delivery`] was dropped unread, unless
    /// a call has reported that before this one began.
    pub async fn flush(&self) -> Result<(), SendError> {
        let shared = self.shared();
        shared.topics.flush_all();
        let mut awaited_failure = None;
        let mut batches = shared.tracker.snapshot();
        // A finished batch stays in the tracker for a moment, and an earlier flush may have reported it.
        batches.retain(|batch| !batch.is_done());
        for batch in batches {
            Arc::clone(&batch).finished().await;
            awaited_failure = awaited_failure.or_else(|| batch.unread_error());
        }
        match shared.tracker.take_unread_failure().or(awaited_failure) {
            // A transaction reports its failed records itself.
            Some(error) if shared.transactional_id.is_none() => Err(SendError::NotDelivered(error)),
            _ => Ok(()),
        }
    }

    /// Closes the producer and all its clones: accepts no more records, sends the buffered ones and waits for
    /// their outcomes. This takes at most about `delivery_timeout`. Fails like [`flush`](Self::flush).
    pub async fn close(self) -> Result<(), SendError> {
        let shared = Arc::clone(self.shared());
        shared.closing.cancel();
        let flushed = self.flush().await;
        shared.tasks.close();
        shared.tasks.wait().await;
        flushed
    }

    /// The number of accepted records that were not delivered, over all clones, since the producer was made.
    pub fn failed_records(&self) -> u64 {
        self.shared().tracker.outcomes().failed_records()
    }

    /// The error of the first of the [failed records](Self::failed_records).
    pub fn first_failure(&self) -> Option<DeliveryError> {
        self.shared().tracker.outcomes().first_failure().cloned()
    }

    fn shared(&self) -> &Arc<Shared> {
        &self.handle.shared
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.shared.closing.cancel();
        self.shared.topics.flush_all();
    }
}
