//! The methods of [`Client`] that make producers, consumers, readers and admin clients.

use crate::consumer::{Consumer, ConsumerConfig};
use crate::producer::{Producer, ProducerConfig};
use crate::reader::{PartitionReader, ReaderConfig};
use crate::{
    Admin, Client, ClientError, TransactionError, TransactionalProducer, TransactionalProducerConfig,
};

impl Client {
    /// Makes an admin client for topics, groups and the cluster.
    pub fn admin(&self) -> Admin {
        Admin::new(self.clone())
    }

    /// Makes a producer. With idempotence, which is the default, this call fetches a producer id.
    pub async fn producer(&self, config: ProducerConfig) -> Result<Producer, ClientError> {
        self.begin_use();
        Producer::start(self.clone(), config).await
    }

    /// Makes a producer that sends records in transactions. `config` is a [`TransactionalProducerConfig`], or
    /// only the producer's name. A producer with the same name that still runs is fenced, and its open
    /// transaction is aborted.
    ///
    /// This call first waits until the client's subscribed consumers with an
    /// [`instance_id`](ConsumerConfig::instance_id) have joined their groups. If a running process has such an id,
    /// the call fails with `FENCED_INSTANCE`, and that process goes on. So subscribe before this call.
    pub async fn transactional_producer(
        &self,
        config: impl Into<TransactionalProducerConfig>,
    ) -> Result<TransactionalProducer, TransactionError> {
        self.begin_use();
        TransactionalProducer::start(self.clone(), config.into()).await
    }

    /// Makes a reader without partitions. Add partitions with [`PartitionReader::assign`].
    pub async fn reader(&self, config: ReaderConfig) -> Result<PartitionReader, ClientError> {
        self.begin_use();
        PartitionReader::new(self.clone(), config, self.config().rack.as_deref().map(Into::into))
    }

    /// Makes a consumer. It joins its group when it subscribes to topics.
    pub fn consumer(&self, config: ConsumerConfig) -> Result<Consumer, ClientError> {
        self.begin_use();
        Consumer::new(self.clone(), config)
    }
}
