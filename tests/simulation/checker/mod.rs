//! The checker finds anomalies in the recorded events of clients.
//!
//! The anomalies are those of Jepsen's Kafka workload, with another implementation: all values are unique, so
//! the places where a value was seen show whether it was lost, duplicated, reordered or replaced. A send
//! without an answer may or may not have happened. At the end of a run, all faults end, and every partition
//! is read from start to end (the drain).

mod anomaly;
mod backups;
mod check;
mod check_groups;
mod delays;
#[cfg(test)]
mod group_tests;
mod groups;
mod history;
mod lives;
mod message_ids;
#[cfg(test)]
mod mirror_tests;
mod mirrors;
mod moved_jobs;
mod queues;
mod redrives;
mod repaired_mirror;
mod restores;
mod schemas;
mod side;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod transaction_tests;
mod transactions;

pub use anomaly::{Anomaly, Kind};
pub use backups::{Backups, Recorded, RestoredCluster};
pub use check::check;
pub use check_groups::behind;
pub use delays::{Delayed, Delays, DelaysAtEnd, Known};
pub use groups::{CommitId, Group, Hold, HoldId, OffsetRead};
pub use history::{Drain, History, Outcome, Partition, Poll, Process, Promise, Send, Value, Watermark};
pub use lives::{Life, Lives, Reading, send as new_send};
pub use message_ids::MessageIds;
pub use mirrors::{CopiedOffset, Mirror, SiteEvents, SourceCommit};
pub use queues::{Delivered, Queued, Queues};
pub use redrives::{JobRun, Redrives};
pub use repaired_mirror::CopyReading;
pub use restores::Restore;
pub use schemas::Schemas;
pub use side::SideReading;
pub use transactions::{TransactionId, Transactions, WriteId};
