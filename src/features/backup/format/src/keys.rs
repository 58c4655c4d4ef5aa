//! The names of objects.
//!
//! ```text
//!   backups/CLUSTER_ID/SERIES/points/POINT_ID-PARENT_ID-TIME-complete or -partial
//!   backups/CLUSTER_ID/SERIES/data/POINT_ID-RANDOM
//! ```

use serde::{Deserialize, Serialize};
use std::fmt;
use thalweg_types::Timestamp;

/// Names a restore point. It is the time at which the work on it began, in milliseconds, and is higher than the
/// id of its parent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PointId(pub i64);

impl fmt::Display for PointId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// What the name of a point's object says about it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PointKey {
    /// The point's id.
    pub id: PointId,
    /// The point whose objects it may use beside its own.
    pub parent: Option<PointId>,
    /// The moment that it shows.
    pub time: Timestamp,
    /// Whether it has every partition up to that moment.
    pub is_complete: bool,
}

impl fmt::Display for PointKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parent = self.parent.map_or(0, |parent| parent.0);
        let kind = if self.is_complete { "complete" } else { "partial" };
        write!(f, "{:013}-{parent:013}-{:013}-{kind}", self.id.0, self.time.as_millis())
    }
}

impl PointKey {
    /// Reads the name of a point's object. `None` if no broker has written it.
    pub fn parse(name: &str) -> Option<PointKey> {
        let [id, parent, time, kind] = Vec::from_iter(name.split('-'))[..] else { return None };
        let parent = parent.parse().ok()?;
        let key = PointKey {
            id: PointId(id.parse().ok()?),
            parent: (parent != 0).then_some(PointId(parent)),
            time: Timestamp(time.parse().ok()?),
            is_complete: kind == "complete",
        };
        (key.to_string() == name).then_some(key)
    }
}

/// Names an object with batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectId {
    /// The point for which it was uploaded.
    pub point: PointId,
    /// A random number.
    pub random: u64,
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:013}-{:016x}", self.point.0, self.random)
    }
}

impl ObjectId {
    /// Reads the name of an object. `None` if no broker has written it.
    pub fn parse(name: &str) -> Option<ObjectId> {
        let (point, random) = name.split_once('-')?;
        let id =
            ObjectId { point: PointId(point.parse().ok()?), random: u64::from_str_radix(random, 16).ok()? };
        (id.to_string() == name).then_some(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_that_brokers_write_are_read() {
        let name = "1700000000002-1700000000001-1700000000003-partial";
        assert_eq!(PointKey::parse(name).unwrap().to_string(), name);
        for other in ["", "2-1-3-partial", &format!("{name}#1"), &name.replace("partial", "copy")] {
            assert_eq!(PointKey::parse(other), None, "{other}");
        }
        let name = "1700000000002-00000000000000ff";
        assert_eq!(ObjectId::parse(name), Some(ObjectId { point: PointId(1_700_000_000_002), random: 255 }));
        assert_eq!(ObjectId::parse("1700000000002-ff"), None);
    }
}
