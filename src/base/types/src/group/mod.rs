//! What clients and servers share about consumer groups: ids, subscriptions, timeouts, and a member's side of the
//! protocol. `thalweg-group-rules` has the coordinator's side.

mod assignor;
pub mod ids;
mod lag;
pub mod member;
pub mod positions;
mod subscription;
pub mod timeouts;

pub use assignor::{Assignor, UnknownAssignor};
pub use ids::{GroupId, InstanceId, MemberEpoch, MemberId, TransactionalId};
pub use lag::total_lag;
pub use member::Membership;
pub use positions::{PartitionProgress, Position, Positions};
pub use subscription::{CONSUMER_PROTOCOL_TYPE, NO_TOPIC, Partitions, Subscription};
