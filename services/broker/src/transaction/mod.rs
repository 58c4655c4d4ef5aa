//! Transactions. The coordinator of a transactional id decides; this broker passes the calls on to it, and
//! carries out what it decides in the partitions that this broker leads.
//!
//! ```text
//!   client ─► InitProducer, EndTransaction ───────────────────────► call ─► the id's coordinator
//!          ─► Produce ─► the leader ─► join (once for each partition) ─┘         │
//!          ─► AddOffsets ─► offsets: join, then the group's coordinator          │
//!   the partitions' leaders ─► markers: end the transaction in the log ◄─────────┘
//! ```
//! If a marker gets lost, `outcomes` asks the coordinator for it. If nobody knows it, an operator uses `resolve`.

mod call;
pub mod check;
pub mod init_producer;
pub mod join;
pub mod join_span;
pub mod list;
pub mod marker_counts;
pub mod markers;
mod open;
pub mod outcomes;
pub mod partition;
mod parts;
pub mod producer_ids;
pub mod producers;
pub mod resolve;
mod shards;

pub use parts::Transactions;

pub use call::{abort, end, end_in_epoch};
