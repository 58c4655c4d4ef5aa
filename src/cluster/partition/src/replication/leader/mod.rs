//! The leader side of replication: checks followers, sends them batches, and takes in their positions.

mod admission;
mod feed;
mod inbound;

pub use feed::{AbortOnDrop, FollowerMessage, FollowerStream, serve};
pub use inbound::listen;
