//! Consumer groups as pure rules: the assignment of partitions, how partitions move between members, and the
//! records of the internal topic.
//!
//! ```text
//!   heartbeat, commit, timeout ──► changes (records) ──► written with acks=all ──► replayed ──► the group
//!   assign: a target for each member ──► reconcile: give back, advance the epoch, get free partitions
//! ```

pub mod assignor;
pub(crate) mod bytes;
pub mod classic;
#[cfg(test)]
mod delayed_request_tests;
pub mod heartbeat;
pub mod ids;
mod lag;
pub mod marker;
pub mod member;
mod offset_epoch;
mod offset_value;
pub mod offsets;
pub mod pending;
pub mod positions;
mod reconcile;
pub mod records;
mod replay;
mod shard;
pub mod state;
pub mod target;
#[cfg(test)]
mod tests;
pub mod timeouts;
mod transaction_end;

pub use assignor::{Assignment, Assignor, Subscriber, TopicSpec};
pub use heartbeat::{Heartbeat, HeartbeatAnswer, TopicLookup};
pub use ids::{GroupId, InstanceId, MemberEpoch, MemberId, TransactionalId};
pub use lag::total_lag;
pub use marker::{LEASE_MARKER, LeaseMarker, decode_lease_marker, lease_marker};
pub use member::Membership;
pub use offset_epoch::{OffsetEpoch, latest_record_epoch};
pub use offsets::Committer;
pub use pending::{PendingOffset, PendingOffsets};
pub use positions::{PartitionProgress, Position, Positions};
pub use records::{Change, GroupRecord};
pub use shard::{OFFSETS_TOPIC, shard_of};
pub use state::{Attempt, CommittedOffset, Current, Group, GroupState, Member, Subscription};
pub use transaction_end::{TRANSACTION_END, TransactionEnd, decode_transaction_end, encode_transaction_end};
