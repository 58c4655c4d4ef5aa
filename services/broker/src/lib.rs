//! The broker service: it serves clients and other services, on top of the partition engine
//! (`thalweg-partition`).
//!
//! ```text
//!   thalweg-http ─► grpc
//!   grpc, kafka (decode, encode)─► operations (rights, audit)
//!                                    ├─► produce, read ─► thalweg-partition (replicas, replication, logs)
//!                                    ├─► forward (to the leaders of partitions on other brokers)
//!                                    └─► group, transaction ─► coordinator (calls to the coordinators)
//!   controller (registration, heartbeats, ISR changes, reports) ─► the controllers
//! ```
#![forbid(unsafe_code)]

mod access;
mod acks;
mod broker;
mod byte_budget;
mod caller;
mod clock_check;
pub mod config;
pub mod controller;
mod coordinator;
mod describe;
mod flush_times;
mod forward;
mod group;
mod grpc;
mod ignored;
mod kafka;
mod local;
mod map_frames;
mod member_streams;
mod message_stream;
pub mod metadata;
pub mod metrics;
mod operations;
mod problems;
mod produce;
mod producer_ids;
mod read;
mod reassignments;
mod stopping;
mod trace;
mod transaction;
mod unreachable_brokers;
mod usage;
mod warnings;

pub use access::{AccessConfig, AccessMode, SecretHash};
pub use broker::{
    Broker, BrokerError, BrokerHandle, BrokerSeams, Port, ServeError, StartError, WallClock, serve,
};
pub use config::{
    BrokerConfig, BrokerIntervals, BrokerLimits, CleanerConfig, ConfigError, HttpConfig, KafkaConfig,
    ReplicationConfig,
};
pub use thalweg_partition::replicas;
