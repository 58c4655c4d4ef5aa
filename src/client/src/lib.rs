//! The Rust SDK of Thalweg.
//!
//! Thalweg is not on crates.io. Add the SDK to `Cargo.toml` from a checkout or a Git repository:
//!
//! ```toml
//! [dependencies]
//! thalweg-client = { path = "../thalweg/src/client" }        # or: { git = "file:///path/to/thalweg" }
//! tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
//! ```
//!
//! [`Client::connect`] connects to a cluster. The client makes the other types:
//!
//! | type | made by | purpose |
//! |---|---|---|
//! | [`Producer`] | [`Client::producer`] | sends records |
//! | [`TransactionalProducer`] | [`Client::transactional_producer`] | writes records and consumer offsets atomically |
//! | [`Processor`] | [`Client::processor`] | runs a handler as a member of a consumer group, with retries and dead letters |
//! | [`Consumer`] | [`Client::consumer`] | polls topics as a member of a consumer group, as in Kafka |
//! | [`Worker`] | [`Client::worker`] | handles the jobs of a queue |
//! | [`PartitionReader`] | [`Client::reader`] | reads chosen partitions without a group |
//! | [`Table`] | [`Client::table`] | keeps the latest record of each key in memory |
//! | [`Admin`] | [`Client::admin`] | manages topics, groups and the cluster |
//!
//! # Send records and read a partition
//!
//! ```no_run
//! use thalweg_client::{
//!     Client, NewTopic, PartitionId, ProducerConfig, ReaderConfig, Record, Start,
//! };
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::connect("127.0.0.1:9292").await?;
//! client.admin().create_topic(NewTopic::new("greetings")).await?;
//!
//! let producer = client.producer(ProducerConfig::default()).await?;
//! let delivery = producer.send(Record::new("greetings").key("en").value("hello")).await?;
//! println!("written at offset {}", delivery.await?.offset);
//! producer.close().await?;
//!
//! let mut reader = client.reader(ReaderConfig::default()).await?;
//! reader.assign("greetings", PartitionId(0), Start::Earliest).await?;
//! let chunk = reader.next().await?;
//! let mut scratch = Vec::new();
//! let mut records = chunk.records(&mut scratch);
//! while let Some(record) = records.next_record() {
//!     println!("{:?}", record?.value);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Handle records in a consumer group
//!
//! The members of a group share the partitions. Each partition continues at the group's committed offset. A
//! [`Processor`] calls your handler, and commits a record only when it is finished:
//!
//! ```no_run
//! use thalweg_client::{Client, HandlerError, ProcessorConfig};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::connect("127.0.0.1:9292").await?;
//! // Four partitions at a time. After three failed attempts, a record goes to the other topic.
//! let config = ProcessorConfig::new("greeters", ["greetings"]).concurrency(4).dead_letter("bad-greetings");
//! let processor = client.processor(config)?;
//! processor
//!     .run(|record| async move {
//!         let value = record.value.ok_or(HandlerError::permanent("the greeting is missing"))?;
//!         println!("{}", str::from_utf8(&value)?);
//!         Ok(())
//!     })
//!     .await?;
//! # Ok(())
//! # }
//! ```
//!
//! [`Processor::transform`] writes the handler's results exactly once.
//! With [`Processor::start`] and [`Worker::start`], your own threads take the records and report their outcomes.
//!
//! # Poll in a consumer group
//!
//! A [`Consumer`] leaves the loop to you:
//!
//! ```no_run
//! use std::time::Duration;
//! use thalweg_client::{Client, ConsumerConfig, OffsetReset};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::connect("127.0.0.1:9292").await?;
//! let config =
//!     ConsumerConfig::new("greeters").offset_reset(OffsetReset::Earliest).enable_auto_commit(false);
//! let mut consumer = client.consumer(config)?;
//! consumer.subscribe(["greetings"])?;
//! for _ in 0..10 {
//!     for record in consumer.poll(Duration::from_secs(1)).await? {
//!         println!("{}-{} at {}: {:?}", record.topic, record.partition, record.offset, record.value);
//!     }
//!     // Commit after processing: each record is then processed at least once.
//!     match consumer.commit().await {
//!         Err(error) if !error.retriable() => eprintln!("another member reads these again: {error}"),
//!         other => other?,
//!     }
//! }
//! consumer.close().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Manage topics
//!
//! ```no_run
//! use thalweg_client::{Client, NewTopic};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let admin = Client::connect("127.0.0.1:9292").await?.admin();
//! admin.create_topic(NewTopic::new("accounts").partitions(6).config("cleanup.policy", "compact")).await?;
//! for topic in admin.list_topics().await? {
//!     println!("{}: {} partitions", topic.name, topic.partition_count);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! To choose the partitions in the program instead of joining a group, use [`Consumer::assign`].
#![forbid(unsafe_code)]

mod admin;
mod broker_watch;
mod client;
mod client_parts;
mod config;
mod consumer;
mod error;
mod filtered_reader;
mod ids;
mod login;
mod metadata;
mod net;
mod producer;
mod queue;
mod raw;
mod reader;
mod setters;
mod table;
pub mod testing;
pub mod trace;
mod transaction;

pub use admin::{Admin, BrokerReport, NewTopic, PartitionOffsets};
pub use client::Client;
pub use config::{ClientConfig, Isolation, Start};
pub use consumer::{
    Batching, CommitError, Consumer, ConsumerConfig, ConsumerError, ConsumerInterceptor, ConsumerRecord,
    DeserializeError, Deserializer, HandlerError, Health, OffsetAndMetadata, OffsetCommitter,
    PartitionChange, Processor, ProcessorConfig, ProcessorError, ProcessorSession, Rebalance,
    RebalanceListener, RecordHeader, Ticket, TypedConsumer, TypedRecord, Work,
};
pub use error::{ClientError, ConfigError};
pub use filtered_reader::FilteredReader;
pub use metadata::{PartitionMetadata, TopicMetadata};
pub use net::{BoxedIo, Connector, Io, TcpConnector, Token, TokenError, check_credentials_to};
pub use producer::{
    Acks, Delay, DelayedDelivery, DelayedRecord, Delivery, DeliveryError, OwnedHeader, OwnedRecord,
    Partitioner, PartitionerFn, Producer, ProducerConfig, ProducerInterceptor, ProducerRecord, Record,
    RecordMetadata, SendError, Serializer, TypedProducer, message_id, serializers,
};
pub use queue::{
    Job, JobError, JobId, JobLock, JobPosition, Worker, WorkerConfig, WorkerEvent, WorkerNotice,
    WorkerSession,
};
pub use raw::{RawAck, RawProduceStream};
pub use reader::{
    Bookmark, Chunk, ChunkRecords, ChunkTopic, OffsetReset, PartitionReader, ReadError, ReaderConfig,
    TopicChange,
};
pub use table::{Table, TableChange, TableConfig, TableError};
/// An error that a server answered.
pub use thalweg_proto::ApiError;
/// The messages of the gRPC API, package `thalweg.v1`. New versions add fields, so end struct literals with
/// `..Default::default()`.
pub use thalweg_proto::v1 as proto;
pub use thalweg_tls::{Tls, TlsError};
pub use thalweg_types::batch::{Header, RecordView};
pub use thalweg_types::compression::Compression;
pub use thalweg_types::{
    ErrorCode, LeaderEpoch, Offset, PartitionId, Retriable, Timestamp, TopicId, TopicName, TopicPartition,
};
pub use transaction::{
    AbortReason, Transaction, TransactionError, TransactionalProducer, TransactionalProducerConfig,
};
