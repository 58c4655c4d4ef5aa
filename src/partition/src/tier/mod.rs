//! Keeps the old records of partitions in an object store (ADR 49).
//!
//! ```text
//!   leader     closed segment ─► upload ─► new manifest ─► commit in the controllers ─► sweep, later
//!   replicas   committed manifest is loaded ─► local retention may delete up to its end
//!   new ones   begin their log at its end
//! ```
//! A log knows only its disk. [`Partition::log_start`](crate::replicas::Partition::log_start) is the first offset of
//! both together.

mod leader;
mod remote;
mod search;
mod start;
mod store;
mod task;
mod upload;

pub use remote::UploadLag;
pub(crate) use remote::{Remote, continues_store};
pub(crate) use start::start_at_tier;
pub use store::{RemoteStore, StoreCounts};
pub use task::{BeforeUpload, Propose, TierContext, raise_start, run};
