//! Queues. The group's coordinator decides which worker gets which offsets, and this broker reads the records.
//!
//! ```text
//!   worker ─► work (stream), calls (unary) ─► deliver ─┬─ lock, settle ─► the queue's coordinator
//!                                                      └─ read ─► forward (to the nearest replica)
//!   coordinator ─► scan, dead_letters (at the partition's leader)
//! ```
//!
//! The broker keeps no state of a queue.

mod cache;
pub mod calls;
mod check;
pub mod dead_letters;
pub mod deliver;
mod read;
pub mod scan;
pub mod work;

use crate::group::Groups;
use std::sync::Arc;

/// The parts that queues need.
pub struct Queues {
    groups: Arc<Groups>,
    cache: cache::Cache,
}

impl Queues {
    /// Queues on top of the parts of consumer groups.
    pub fn new(groups: Arc<Groups>) -> Queues {
        Queues { groups, cache: cache::Cache::default() }
    }
}
