//! Sends commit and abort markers to the partitions of transactions. All shards of this coordinator share one
//! queue for each broker, so that the markers of many transactions go into one request.
//!
//! ```text
//!   shard ─┐                        ┌─► queue of broker 1 ─► WriteMarkers ─┐
//!   shard ─┼─► orders ─► by leader ─┼─► queue of broker 2 ─► WriteMarkers ─┼─► Marked, to the shard
//!   shard ─┘        ▲               └─► ...                                │
//!                   └────── repeated after a pause, or at once at a new leader
//! ```
//! A partition accepts a repeated marker, so a request without a response can be repeated anywhere.

mod queues;
mod sender;
#[cfg(test)]
mod tests;

pub use queues::{MarkerQueues, MarkerRequest, Pauses, Receipt};
pub use sender::run;
