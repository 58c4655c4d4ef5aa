//! Keeps the closed segments of partitions in an object store, and reads them there.
//!
//! ```text
//!   manifest ─┬─► page ─► 1,000 segments
//!             └─► the newest segments ─┬─► .log     the batches, byte for byte
//!                                      └─► .bundle  index, aborted transactions, leader epochs, producers
//! ```
//! These objects never change, and no key is used twice. So the store needs no conditional writes, and a late write of a
//! former leader replaces nothing. A [`Manifest`] counts only when its [`ManifestId`] is committed outside the store.
//!
//! Every byte is checked before it is used. A manifest or a page has its own checksum. It also has the checksum of each
//! segment's index, and the index has those of the rest.

mod blocks;
mod bucket;
mod bundle;
mod cache;
mod check;
pub mod checkpoint;
mod deletion;
mod encoding;
mod error;
mod folder_store;
mod keys;
mod listing;
mod location;
mod manifest;
mod object_writer;
pub mod objects;
pub mod offsets_plan;
mod partial_files;
mod read;
mod retention;
pub mod schemas;
mod segment;
pub mod state;
mod store_error;
pub mod topics;
mod upload;

pub use bundle::{EndState, decode_aborted, encode_aborted};
pub use check::{CheckError, check};
pub use deletion::delete;
pub use encoding::{get_checked, put_checked};
pub use error::TierError;
pub use keys::{Folder, SegmentId};
pub use listing::Listing;
pub use location::{LocationError, StoreLocation};
pub use manifest::{Manifest, PAGE_SEGMENTS};
pub use object_store::ObjectStore;
pub use object_store::path::Path as Key;
pub use read::{Read, TierRead, TierReader};
pub use retention::Retention;
pub use segment::Segment;
pub use thalweg_types::tier::ManifestId;
pub use upload::{CHUNK_BYTES, upload};

/// Decodes any bytes as each structure that the store holds, for the fuzzer.
#[doc(hidden)]
pub fn decode_all(bytes: &bytes::Bytes) {
    let _ = (checkpoint::Checkpoint::decode(bytes.clone()), topics::decode_groups(bytes.clone()));
    let _ = str::from_utf8(bytes).map(checkpoint::CheckpointId::parse);
    let _ = (state::SavedState::decode(bytes.clone()), state::decode_parts(bytes.clone()));
    let _ = blocks::BlockTable::decode(bytes.clone());
    let _ = (manifest::Root::decode(bytes.clone()), segment::decode_list(&mut bytes.clone()));
    let _ = (bundle::Index::decode(bytes.clone()), bundle::decode_aborted(bytes.clone()));
    let _ = (EndState::decode(bytes.clone()), topics::SavedTopic::decode(bytes.clone()));
    let _ = str::from_utf8(bytes).map(|text| (text.parse::<StoreLocation>(), store_error::of_text(text)));
}
