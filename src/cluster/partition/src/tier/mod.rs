//! Keeps the old records of partitions in an object store (design/tiering.md).
//!
//! ```text
//!   leader     closed segment ─► upload ─► new manifest ─► commit in the controllers ─► sweep, later
//!   replicas   committed manifest is loaded ─► local retention may delete up to its end
//!   new ones   begin their log at its end
//! ```
//! A log knows only its disk. [`Partition::log_start`](crate::replicas::Partition::log_start) is the first offset of
//! both together.

mod broker;
mod checks;
mod condition;
mod failures;
mod leader;
mod outcome;
mod repair;
mod replica;
mod search;
mod skip;
mod start;
mod sweep;
mod task;
#[cfg(test)]
mod tests;
mod upload;
mod work;

pub use broker::{BrokerTier, TierCounts};
pub use condition::skip_uploaded_markers;
pub use failures::Work;
pub use outcome::uploaded_outcome;
pub use replica::UploadLag;
pub(crate) use replica::{ReplicaTier, continues_tier};
pub use skip::skip_lost_segment;
pub(crate) use start::start_at_tier;
pub use task::{BeforeUpload, Propose, TierContext, raise_start, run};
