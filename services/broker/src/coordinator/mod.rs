//! Calls to coordinators on behalf of clients.
//!
//! Each partition of `__consumer_offsets` and of `__transaction_state` is a shard, which one coordinator
//! serves. A call about a group or a transactional id goes to the coordinator of its shard. If that
//! coordinator refuses because another one has taken over, the call is repeated.
//!
//! ```text
//!   group, transaction ─► call (finds the shard, retries) ─► streams: one stream to each coordinator
//!                     └─► all_shards (lists)              ─►
//! ```
//!
//! The broker keeps no state of groups and transactions.

pub mod all_shards;
pub mod answer_budget;
pub mod call;
mod exchange;
pub mod for_each;
mod parts;
mod streams;

pub use parts::Coordinators;

pub use call::{Repeat, Subject};
pub use exchange::unexpected_reply;
pub use streams::CoordinatorStreams;
