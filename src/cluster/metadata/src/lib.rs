//! The cluster's metadata as a deterministic state machine: an immutable image, commands, and one function
//! that applies a command to an image.
//!
//! ```text
//!   controller: propose(Command) -> Raft -> apply(&mut image, index, &command) -> Response | Refusal
//!   broker:     snapshot, then the same commands -> apply(..) -> the same image
//! ```
//! The result of a command depends only on the image and the command. The proposer draws random ids and
//! seeds, and puts them into the command.
#![forbid(unsafe_code)]

pub mod access;
mod apply;
mod awaited_offsets;
pub mod backup;
pub mod balance;
pub mod balancer_state;
pub mod codec;
pub mod command;
mod counts;
pub mod deleted;
mod election;
pub mod election_count;
pub mod features;
pub mod history;
pub mod image;
pub mod invariants;
pub mod mirror;
pub mod more_replicas;
mod partition;
mod placement;
mod readiness;
pub mod recovery;
pub mod shards;
pub mod slow_brokers;
pub mod successors;
#[cfg(test)]
mod tests;
pub mod tier;

pub use apply::{apply, dry_run};
pub use awaited_offsets::OffsetsWait;
pub use command::{Command, Response};
pub use counts::{BrokerCounts, PartitionCounts};
pub use history::{Continuity, LeadershipId, Position};
pub use image::{BrokerRegistration, Changes, MetadataImage, PartitionImage, TopicImage};
pub use shards::{CoordinatorRegistration, ShardLease};
