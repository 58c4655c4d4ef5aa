//! What logs, clients and servers share about transactions: markers and writes. `thalweg-transaction-rules` has the
//! coordinator's side.

mod content;
mod marker;
mod write;

pub use crate::group::TransactionalId;
pub use content::{TransactionWrite, WriteContent, WriteKind, WriteTarget};
pub use marker::{EndMarker, MARKER_BYTES, Outcome, UNKNOWN_MARKER};
pub use write::{BatchToWrite, TransactionalWrite};

use crate::ProducerEpoch;

/// The last epoch that a producer can get. The epoch after it is only used for markers.
pub const LAST_PRODUCER_EPOCH: ProducerEpoch = ProducerEpoch(i16::MAX - 1);
