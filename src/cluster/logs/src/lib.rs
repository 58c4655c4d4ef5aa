//! A broker's access to the logs of the whole cluster: it appends to, reads from and looks up offsets of any
//! partition, whichever broker leads it (ADR 53).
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
//! - [`LocalBroker`] is for features that keep state at a partition's leader. It has this broker's replicas,
//!   and [`at_leader`](LocalBroker::at_leader).
//! - [`testing`] has logs in memory, and the tests of the contract.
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
pub mod stream;
pub mod testing;
pub mod trace;
pub mod transaction;

pub use cluster::ClusterLogs;
pub use context::BrokerContext;
pub use forward::one_pass::Converted;
pub use forward::relay;
pub use local::LocalBroker;
pub use logs::Logs;
pub use read::decode;
pub use read::stored::Fetcher;

/// Defaults, limits and conversions of the public API's messages, for features whose calls have the same
/// fields.
pub mod api {
    pub use crate::forward::skipped_records;
    pub use crate::produce::partial::write_failure;
    pub use crate::produce::request::{
        DEFAULT_TIMEOUT, MAX_TIMEOUT_MS, allows_any_broker, check_delays_level, check_level, delay_of,
        has_no_answer, stable_hash,
    };
    pub use crate::produce::topic_settings;
    pub use crate::read::fetch::{DEFAULT_ANSWER_BYTES, DEFAULT_MAX_WAIT_MS, MAX_WAIT_MS};
    pub use crate::read::{Format, check_routing, partition_error};

    /// A duration in milliseconds, as messages have it. Longer durations become `u32::MAX`.
    pub fn millis(duration: std::time::Duration) -> u32 {
        u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
    }
}

/// The future of a call across a crate boundary. It is boxed, so that its code is compiled once, in the crate
/// that defines it (ADR 24).
pub type CallFuture<'a, T> = futures_util::future::BoxFuture<'a, Result<T, thalweg_proto::ApiError>>;
