//! The broker service: the listeners, access control, and the wiring of the logs and the features.
//!
//! ```text
//!   thalweg-http ─► grpc
//!   grpc, kafka (decode, encode) ─► operations (permissions, audit) ─┬─► the features (src/features)
//!                                                                    └─► thalweg-cluster-logs
//!   controller (registration, heartbeats, ISR changes, reports) ─► the controllers
//! ```
//! `features` connects the features, and `broker` starts and stops everything. No module imports one that
//! imports it: a test checks that.
#![forbid(unsafe_code)]

mod access;
mod broker;
pub mod config;
pub mod controller;
mod features;
mod flush_times;
mod grpc;
mod health;
mod kafka;
pub mod metrics;
mod operations;
mod parts;
pub mod stalls;

pub use access::{AccessConfig, AccessMode, SecretHash};
pub use broker::{
    Broker, BrokerError, BrokerHandle, BrokerSeams, Port, ServeError, StartError, WallClock, serve,
};
pub use config::{
    BackupConfig, BrokerConfig, BrokerIntervals, BrokerLimits, CleanerConfig, ConfigError, HttpConfig,
    KafkaConfig, ReplicationConfig, StoreConfig,
};
pub use thalweg_backup::Store as BackupStore;
pub use thalweg_object_store::{ObjectStore, StoreLocation};
pub use thalweg_partition::replicas;
