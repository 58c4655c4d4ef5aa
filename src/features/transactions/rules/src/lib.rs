//! Transactions: the rules of the coordinator, and the marker that ends a transaction in a partition.
//!
//! ```text
//!                 join                    end, time_out, abort              every partition has its marker
//!   Empty ──────────────► Ongoing ─────────────────────────► Prepare* ───────────────────────────► Complete*
//!     ▲                      ▲                                                                        │ │
//!     │ init_producer        └──────────────────────────── join ──────────────────────────────────────┘ │
//!     └─────────────────────────────────────────────────────────────────────────────────────────────────┘
//! ```
//! Usually every transaction has its own producer epoch (KIP-890). The decision about a transaction raises the
//! epoch, the markers carry the new one, and the next transaction uses it. So each late request of an ended
//! transaction has an older epoch. Producers with Kafka's older protocol keep their epoch: see [`SharedEpoch`].
#![forbid(unsafe_code)]

mod history;
mod marker_history;
pub mod records;
mod refused_writes;
pub mod requests;
mod shared_epoch;
pub mod state;
#[cfg(test)]
mod tests;

pub use history::History;
pub use marker_history::{MarkerHistory, MarkerRun};
pub use records::TransactionRecord;
pub use refused_writes::{RefusedWrites, WriteReport};
pub use requests::{Decision, Init, Join, TransactionResponse};
pub use shared_epoch::{InSharedEpoch, SharedEpoch};
pub use state::{
    EpochChange, ProducerIdentity, TopicIds, TransactionMetadata, TransactionPartitions, TransactionState,
};
