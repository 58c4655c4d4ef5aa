//! The replicas on this broker, and their roles from the metadata.

mod assignment;
mod commit_hold;
mod deleted;
mod fork;
mod hand_over_requests;
mod isr_checks;
mod leader_contact;
pub mod leader_state;
mod manager;
mod partition;
mod role;
mod strays;
mod table;
mod traffic;
mod unreachable;
mod waiter;

pub use assignment::{Assignment, Assignments, Target};
pub use commit_hold::CommitHold;
pub use hand_over_requests::{HandOver, HandOverReason, HandOverRequests};
pub use isr_checks::IsrChecks;
pub use leader_contact::LeaderContact;
pub use manager::{Lookup, ReplicaManager};
pub use partition::{FollowersLog, Partition, Registration};
pub use role::{IsrProposal, Role};
pub use traffic::{CatchUpCounts, Traffic};
pub use unreachable::Unreachable;
pub use waiter::{Slot, Waiter};
