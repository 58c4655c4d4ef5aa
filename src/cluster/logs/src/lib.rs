//! A broker's access to the logs of the whole cluster: it appends to, reads from and looks up offsets of any
//! partition, whichever broker leads it (design/broker.md).
//!
//! ```text
//!   features ─► Logs (append, read, offsets) ─┐
//!   clients' calls and streams ───────────────┴─► ClusterLogs ─► forward ─► retry ─► peers (other brokers)
//!                                                                   │
//!                 hooks (validation, transactions, delays) ◄─ produce, read
//!                                                                   │
//!                                                             LocalBroker ─► thalweg-partition
//! ```
//!
//! - [`Logs`] is the interface for features, with its contract.
//! - [`ClusterLogs`] implements it, and serves the calls of clients and other servers.
//! - [`hooks`] has the traits through which features take part in every write.
//! - [`selection`] applies filters to records.
//! - [`BrokerContext`] has this broker's id, metadata, clock and problems.
//! - [`LocalBroker`] is for features that keep state at a partition's leader. It has this broker's replicas
//!   ([`LocalPartitions`]), and [`at_leader`](LocalBroker::at_leader).
#![forbid(unsafe_code)]

mod access;
pub mod caller;
mod cluster;
pub mod config;
mod context;
mod forward;
pub mod hooks;
pub mod local;
pub mod logs;
pub mod peers;
mod produce;
mod read;
pub mod retry;
pub mod selection;
pub mod stream;
pub mod trace;
pub mod transaction;

pub use cluster::ClusterLogs;
pub use context::BrokerContext;
pub use forward::one_pass::Converted;
pub use forward::relay;
pub use local::{LocalBroker, LocalPartitions};
pub use logs::Logs;
pub use produce::fence::refuse_internal;
pub use produce::records::check as check_records;
pub use read::decode;
pub use read::stored::Fetcher;
pub use thalweg_partition::problems;

/// The errors that features have in common with reads and writes.
pub mod errors {
    pub use thalweg_partition::errors::{
        another_topic, internal, of_batch, offset_out_of_range, shutting_down, unknown_topic,
    };
}

/// Defaults, limits and conversions of the public API's messages, for features whose calls have the same
/// fields.
pub mod api {
    pub use crate::forward::skipped_records;
    pub use crate::produce::partial::write_failure;
    pub use crate::produce::request::{
        DEFAULT_TIMEOUT, MAX_TIMEOUT_MS, allows_any_broker, delay_of, has_no_answer, stable_hash,
    };
    pub use crate::produce::topic_settings;
    pub use crate::read::fetch::{DEFAULT_ANSWER_BYTES, DEFAULT_MAX_WAIT_MS, MAX_WAIT_MS};
    pub use crate::read::{Format, check_routing, partition_error};
    pub use thalweg_partition::topic_settings::TopicSettings;

    /// A duration in milliseconds, as messages have it. Longer durations become `u32::MAX`.
    pub fn millis(duration: std::time::Duration) -> u32 {
        u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
    }
}

/// The future of a call across a crate boundary. It is boxed, so that its code is compiled once, in the crate
/// that defines it.
pub type CallFuture<'a, T> = futures_util::future::BoxFuture<'a, Result<T, thalweg_proto::ApiError>>;
