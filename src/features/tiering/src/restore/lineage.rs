//! The id of a restored topic, which names its source.
//!
//! ```text
//!   | the last 6 bytes of the source's id | the low 4 bytes of the time of its description | 6 random bytes |
//! ```
//! An id is in the metadata, on the disks and in the keys of objects. So the source stays known after any loss.

use thalweg_types::{Timestamp, TopicId};

const SOURCE_BYTES: usize = 6;
const TIME_BYTES: usize = 4;
const ORIGIN_BYTES: usize = SOURCE_BYTES + TIME_BYTES;

/// Identifies a stored topic as it was at one time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin([u8; ORIGIN_BYTES]);

impl Origin {
    /// The topic `source`, with the description that was written at `saved_at`.
    pub fn new(source: TopicId, saved_at: Timestamp) -> Origin {
        let time = saved_at.as_millis().to_le_bytes();
        let mut bytes = [0; ORIGIN_BYTES];
        bytes[..SOURCE_BYTES].copy_from_slice(&source.0[source.0.len() - SOURCE_BYTES..]);
        bytes[SOURCE_BYTES..].copy_from_slice(&time[..TIME_BYTES]);
        Origin(bytes)
    }

    /// The origin in a topic's id. If the topic was not restored, the result is random.
    pub fn of(id: TopicId) -> Origin {
        Origin(std::array::from_fn(|index| id.0[index]))
    }

    /// A new id for a topic with this origin.
    pub fn new_id(self) -> TopicId {
        let mut id = TopicId(rand::random());
        id.0[..ORIGIN_BYTES].copy_from_slice(&self.0);
        id
    }
}

/// Whether the topic `id` was restored from `source`, at whichever time.
pub(super) fn is_restored_from(id: TopicId, source: TopicId) -> bool {
    id != source && source.0.ends_with(&id.0[..SOURCE_BYTES])
}
