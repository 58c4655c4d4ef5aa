//! Queues. The group's coordinator decides which worker gets which offsets, and this broker reads the
//! records.
//!
//! ```text
//!   worker ─► work (stream), calls (unary) ─► deliver ─┬─ lock, settle ─► Coordinators
//!                                                      └─ read ─► Logs (the nearest replica)
//!   operator ─► dead_calls, redrive ─► Coordinators, Logs
//!   coordinator ─► scan, dead_letters ─► Logs (at the partition's leader)
//! ```
//!
//! The broker keeps no state of a queue. It checks the permissions for a unary call before it calls this
//! crate.
#![forbid(unsafe_code)]

mod batches;
mod cache;
mod calls;
mod check;
mod compaction;
mod copy;
mod dead_calls;
mod dead_letters;
mod deliver;
mod findings;
mod letter;
mod locked;
mod mirrored;
mod read;
mod readers;
mod redrive;
mod retention;
mod scan;
mod settle;
mod sieve;
mod state;
mod tenants;
mod trace;
mod work;

pub use deliver::{Delivered, LeaveGuard};
pub use retention::HeldRetention;

use cache::Cache;
use std::sync::Arc;
use thalweg_cluster_logs::selection::Selector;
use thalweg_cluster_logs::{BrokerContext, Logs};
use thalweg_coordinator_client::Coordinators;

/// Serves the calls of workers, administrators and coordinators about queues.
pub struct Queues {
    context: BrokerContext,
    logs: Arc<dyn Logs>,
    coordinators: Arc<dyn Coordinators>,
    selector: Selector,
    cache: Cache,
}

impl Queues {
    /// Creates the queues of a broker. Starts no task.
    pub fn new(logs: Arc<dyn Logs>, coordinators: Arc<dyn Coordinators>, selector: Selector) -> Queues {
        Queues { context: logs.context().clone(), logs, coordinators, selector, cache: Cache::default() }
    }
}
