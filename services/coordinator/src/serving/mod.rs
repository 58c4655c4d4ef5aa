//! Serves the leased shards. Each shard has its own task, and only this task accesses the shard.
//!
//! ```text
//!   messages ─► (wait while loading) ─► ShardMachine ─► records ─► Writer ─► durable ─► replies
//! ```

mod early_calls;
mod groups;
mod hosted;
mod load;
mod pending_calls;
mod renew_lease;
mod task;
mod transactions;

pub use groups::Groups;
pub use hosted::HostedShard;
pub use task::{LeasedShard, not_coordinator, serve};
