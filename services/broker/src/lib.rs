//! The broker service: it serves clients and other services, on top of the partition engine
//! (`thalweg-partition`).
//!
//! ```text
//!   thalweg-http ─► grpc
//!   grpc, kafka (decode, encode)─► operations (rights, audit)
//!                                    ├─► produce, read ─► local ─► thalweg-partition (replicas, logs)
//!                                    ├─► forward ─► peers (calls to other brokers)
//!                                    └─► queue, group, transaction ─► coordinator (calls to the coordinators)
//!   produce ─► delay (the shards of delayed records) ─► transaction, peers
//!   store (backups and restores of topics) ─► group, forward, thalweg-tier (the object store)
//!   controller (registration, heartbeats, ISR changes, reports) ─► the controllers
//! ```
//! `broker` starts and stops these modules. No module imports one that imports it: a test checks that.
#![forbid(unsafe_code)]

mod access;
mod broker;
mod byte_budget;
pub mod config;
pub mod controller;
mod coordinator;
mod delay;
mod forward;
mod group;
mod grpc;
mod health;
mod kafka;
mod local;
pub mod metrics;
mod operations;
mod parts;
mod peers;
mod produce;
mod queue;
mod read;
mod schemas;
mod search;
mod store;
mod stream;
mod trace;
mod transaction;

pub use access::{AccessConfig, AccessMode, SecretHash};
pub use broker::{
    Broker, BrokerError, BrokerHandle, BrokerSeams, Port, ServeError, StartError, WallClock, serve,
};
pub use config::{
    BrokerConfig, BrokerIntervals, BrokerLimits, CleanerConfig, ConfigError, HttpConfig, KafkaConfig,
    ReplicationConfig, StoreConfig,
};
pub use thalweg_partition::replicas;
pub use thalweg_tier::{ObjectStore, StoreLocation};
