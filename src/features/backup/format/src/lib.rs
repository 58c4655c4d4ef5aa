//! Restore points in an object store (design/backup.md).
//!
//! ```text
//!   Store ─► Series ─► Point ─► SavedTopic ─► SavedPartition ─► Extent ─► a range of a data object
//! ```
//! A series has the points of one history of one cluster. No object is ever changed, and no key is used twice.
//! This crate needs no cluster, so the command line can list and verify points by itself.
#![forbid(unsafe_code)]

pub mod batches;
pub mod expiry;
pub mod increment;
mod keys;
pub mod listing;
mod point;
pub mod repack;
mod retry;
pub mod select;
mod series;
pub mod verify;
mod writer;

pub use keys::{ObjectId, PointId, PointKey};
pub use point::{Committed, Content, Extent, LastBatch, Loss, Merged, Point, SavedPartition, SavedTopic};
pub use retry::retried;
pub use series::{ExtentError, ObjectSizes, Series, Store};
pub use thalweg_object_store::{StoreLocation, TierError};
pub use writer::{MAX_OBJECT_BYTES, MAX_SHARED_BYTES, ObjectWriter, Place};

/// Decodes any bytes as each structure that a backup has, for the fuzzer.
#[doc(hidden)]
pub fn decode_all(bytes: &bytes::Bytes) {
    if let Some(point) = Point::decode(bytes.clone()) {
        let _ = (point.bytes(), point.is_complete(), point.objects());
    }
    let _ = str::from_utf8(bytes).map(|text| (PointKey::parse(text), ObjectId::parse(text)));
    let _ = batches::with_other_producers(bytes);
    let _ = batches::cut_before(bytes, thalweg_types::Offset(1));
}

/// A length as a field of a message.
fn count(len: usize) -> u32 {
    u32::try_from(len).unwrap_or(u32::MAX)
}
