//! [`Retention`]: decides which uploaded segments are too old, or too many.

use crate::{Manifest, Segment};
use thalweg_types::{Moment, Offset};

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
        let mut start = manifest.start();
        for segment in manifest.segments() {
            let is_surplus = excess > 0 && excess >= segment.bytes;
            excess = excess.saturating_sub(segment.bytes);
            let age = self.millis.map_or(Age::Recent, |limit| Age::of(segment, now, limit));
            if is_surplus || age == Age::Expired {
                start = segment.end;
            } else if age == Age::Recent {
                break;
            }
        }
        start
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Age {
    Recent,
    Expired,
    /// The clock was ahead when the segment was written. It is removed together with a later one.
    Unknown,
}

impl Age {
    /// As for local segments, the time of the last write counts. A timestamp can only keep a segment longer, and only
    /// if it is not in the future.
    fn of(segment: &Segment, Moment { steady, wall, .. }: Moment, limit: i64) -> Age {
        let is_recent = |time| steady.millis_since(time) <= limit && time <= steady.max(wall);
        match segment.last_written {
            written if is_recent(written) || is_recent(segment.max_timestamp) => Age::Recent,
            written if written > steady.max(wall) => Age::Unknown,
            _ => Age::Expired,
        }
    }
}
