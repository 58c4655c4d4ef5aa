//! Forwards calls with `ROUTING_ANY_BROKER` to the leaders, so that a client needs the address of only one
//! broker. A call for partitions with several leaders is split.
//!
//! ```text
//!   client ─► public port ─┬─ this broker leads ────► produce / read
//!                          └─ another broker leads ─► the leader's internal port ─► produce / read there
//! ```
//!
//! A read goes to this broker's own replica, or else to one in its rack, if that is in sync.
//!
//! A call that arrives on an internal port is never forwarded. So a call is forwarded at most once, even if
//! the metadata is wrong.
//!
//! If a broker answers NOT_LEADER before it did anything, this broker waits for new metadata and sends the
//! call again, until the call's deadline. A write that may have been appended is sent again only if it is
//! idempotent. Otherwise the client gets an error that says so.

mod arrivals;
pub mod by_key;
pub mod fetch;
pub mod fetch_stream;
mod idempotent;
mod leader_stream;
mod local_stream;
pub mod offsets;
pub mod one_pass;
mod pieces;
pub mod produce;
pub mod produce_stream;
pub mod relay;
mod route;
mod skip_notices;
mod split_request;
pub mod tail;

pub use skip_notices::skipped_records;
