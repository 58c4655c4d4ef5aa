//! Checks a mirror that was repaired as the runbook says, and then promoted as planned. Whatever has happened to
//! either cluster, the standby must then have exactly the records and the group offsets of its source.

use super::anomaly::{Anomaly, Kind};
use super::history::{Partition, Value};
use super::side::NO_PARTITION;
use std::collections::{BTreeMap, BTreeSet};

/// The records of one partition in both clusters, with their offsets. Those of a compacted topic are the last of each key.
#[derive(Debug, Clone)]
pub struct CopyReading {
    /// Names the partition and the isolation level.
    pub place: String,
    /// The records of the source.
    pub source: BTreeSet<(i64, Value)>,
    /// The records of the standby.
    pub standby: BTreeSet<(i64, Value)>,
}

/// What both clusters have after the promotion.
#[derive(Debug, Clone, Default)]
pub struct RepairedMirror {
    /// All partitions.
    pub readings: Vec<CopyReading>,
    /// The committed offsets at the source.
    pub source_offsets: BTreeMap<Partition, i64>,
    /// The committed offsets at the standby.
    pub standby_offsets: BTreeMap<Partition, i64>,
}

impl RepairedMirror {
    /// Returns all anomalies.
    pub fn check(&self) -> Vec<Anomaly> {
        let mut found = Vec::new();
        for CopyReading { place, source, standby } in &self.readings {
            if let Some(record @ (offset, value)) = source.symmetric_difference(standby).next() {
                let only = if source.contains(record) { "source" } else { "standby" };
                let detail = format!("{place} has value {} at offset {offset} only at the {only}", value.0);
                found.push(Anomaly { kind: Kind::CopyDiffers, partition: NO_PARTITION, detail });
            }
        }
        for (&partition, committed) in &self.source_offsets {
            let copied = self.standby_offsets.get(&partition);
            if copied != Some(committed) {
                let kind = if copied > Some(committed) { Kind::OffsetAhead } else { Kind::LostCommit };
                let detail = format!("the source has offset {committed}, and the standby has {copied:?}");
                found.push(Anomaly { kind, partition, detail });
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kinds(standby: &[(i64, u64)], offset: Option<i64>) -> Vec<Kind> {
        let records =
            |all: &[(i64, u64)]| all.iter().map(|(offset, value)| (*offset, Value(*value))).collect();
        let reading = CopyReading {
            place: "t-0".to_owned(),
            source: records(&[(0, 7), (2, 8)]),
            standby: records(standby),
        };
        let mirror = RepairedMirror {
            readings: vec![reading],
            source_offsets: [(Partition(1), 2)].into(),
            standby_offsets: offset.map(|offset| (Partition(1), offset)).into_iter().collect(),
        };
        mirror.check().iter().map(|anomaly| anomaly.kind).collect()
    }

    #[test]
    fn each_difference_is_an_anomaly() {
        assert_eq!(kinds(&[(0, 7), (2, 8)], Some(2)), []);
        assert_eq!(kinds(&[(0, 7), (1, 8)], Some(3)), [Kind::CopyDiffers, Kind::OffsetAhead]);
        assert_eq!(kinds(&[(0, 7), (2, 8), (3, 9)], None), [Kind::CopyDiffers, Kind::LostCommit]);
    }
}
