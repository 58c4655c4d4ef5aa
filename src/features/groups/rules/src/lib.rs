//! Consumer groups as pure rules: the assignment of partitions, how partitions move between members, and the
//! records of the internal topic.
//!
//! ```text
//!   heartbeat, commit, timeout ──► changes (records) ──► written with acks=all ──► replayed ──► the group
//!   assign: a target for each member ──► reconcile: give back, advance the epoch, get free partitions
//! ```
#![forbid(unsafe_code)]

pub mod assignor;
pub mod classic;
#[cfg(test)]
mod delayed_request_tests;
pub mod heartbeat;
#[cfg(test)]
mod member_tests;
mod offset_epoch;
mod offset_value;
pub mod offsets;
pub mod pending;
mod reconcile;
pub mod records;
mod replay;
pub mod state;
pub mod target;
#[cfg(test)]
mod tests;
mod transaction_end;

pub use assignor::{Assignment, Subscriber, TopicSpec};
pub use heartbeat::{Heartbeat, HeartbeatOutcome, TopicLookup};
pub use offset_epoch::{OffsetEpoch, latest_record_epoch};
pub use offsets::Committer;
pub use pending::{PendingOffset, PendingOffsets};
pub use records::{Change, GroupRecord};
pub use state::{Attempt, CommittedOffset, Current, Group, GroupState, Member, UNCHOSEN_FILTER};
pub use transaction_end::{TRANSACTION_END, TransactionEnd, decode_transaction_end, encode_transaction_end};
