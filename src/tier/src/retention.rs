//! [`Retention`]: decides which uploaded segments are too old, or too many.

use crate::{Manifest, Segment};
use thalweg_core::{Moment, Offset};

/// The limits of a partition, for the store and the disk together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Retention {
    /// `retention.ms`. `None`: no limit.
    pub millis: Option<i64>,
    /// `retention.bytes`. `None`: no limit.
    pub bytes: Option<u64>,
}

impl Retention {
    /// The offset to which the start may move. `not_uploaded` is the size of the local records from the manifest's end
    /// on. Local records before that end must not count, because the manifest has them too.
    pub fn start(self, manifest: &Manifest, not_uploaded: u64, now: Moment) -> Offset {
        let mut excess =
            self.bytes.map_or(0, |limit| manifest.bytes().saturating_add(not_uploaded).saturating_sub(limit));
        let beyond = manifest.segments().iter().take_while(|segment| {
            let is_surplus = excess > 0 && excess >= segment.bytes;
            excess = excess.saturating_sub(segment.bytes);
            is_surplus || self.millis.is_some_and(|limit| is_expired(segment, now, limit))
        });
        beyond.last().map_or(manifest.start(), |last| last.end)
    }
}

/// The rule of local segments: the time of the last write counts. A timestamp can only keep a segment longer, and only
/// if it is not in the future.
fn is_expired(segment: &Segment, Moment { steady, wall, .. }: Moment, limit: i64) -> bool {
    let is_recent =
        steady.millis_since(segment.max_timestamp) <= limit && segment.max_timestamp <= steady.max(wall);
    steady.millis_since(segment.last_written) > limit && !is_recent
}
