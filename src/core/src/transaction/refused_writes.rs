//! The writes of a transaction that brokers have refused. The transaction cannot be committed until each is replaced.

use crate::group::bytes::{Reader, put_text};
use crate::group::records::RecordError;
use std::collections::BTreeMap;
use std::fmt;

/// The most characters of a name. Longer names are invalid, and are cut.
const MAX_NAME_CHARS: usize = 256;
/// The most bytes of a transaction's refused writes in its record.
const MAX_BYTES: usize = 64 << 10;
/// The size of a write in a record, without its names.
const WRITE_BYTES: usize = 17;

/// What a write of a transaction is. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum WriteKind {
    /// Records for a partition.
    Records = 0,
    /// Delayed records for a partition. They have their own sequences.
    Delayed = 1,
    /// A group's offset for a partition.
    Offset = 2,
    /// Offsets of a group whose partitions are not known.
    Group = 3,
}

impl WriteKind {
    const ALL: [WriteKind; 4] = [WriteKind::Records, WriteKind::Delayed, WriteKind::Offset, WriteKind::Group];
}

/// Where a write goes. The names are those of the client's request, and may be invalid.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct WriteTarget {
    /// What is written.
    pub kind: WriteKind,
    /// The group; empty for records.
    pub group: String,
    /// The topic's name.
    pub topic: String,
    /// The partition; -1 if the request names none.
    pub partition: i32,
}

impl WriteTarget {
    /// A target with names of a bounded length.
    pub fn new(kind: WriteKind, group: &str, topic: &str, partition: i32) -> WriteTarget {
        let cut = |name: &str| name.chars().take(MAX_NAME_CHARS).collect();
        WriteTarget { kind, group: cut(group), topic: cut(topic), partition }
    }
}

impl fmt::Display for WriteTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let WriteTarget { kind, group, topic, partition } = self;
        match kind {
            WriteKind::Records => write!(f, "records for partition {partition} of topic {topic:?}"),
            WriteKind::Delayed => write!(f, "delayed records for partition {partition} of topic {topic:?}"),
            WriteKind::Offset => {
                write!(f, "the offset of group {group:?} for partition {partition} of topic {topic:?}")
            }
            WriteKind::Group => write!(f, "offsets of group {group:?}"),
        }
    }
}

/// A write of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionWrite {
    /// Where it goes.
    pub target: WriteTarget,
    /// The sequence after its last record; 0 for offsets.
    pub end: i64,
}

/// What has become of some writes of a transaction.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WriteReport {
    /// The writes that have failed.
    pub refused: Vec<TransactionWrite>,
    /// The writes that have succeeded. Each replaces the refused ones of its target that do not end after it.
    pub accepted: Vec<TransactionWrite>,
}

/// The refused writes of one transaction, for which no replacement was reported.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RefusedWrites {
    /// Grows with each change. 0 before the first refusal.
    pub version: u32,
    /// Whether there were too many to remember. The transaction can then never be committed.
    pub are_too_many: bool,
    /// The highest end of a refused write for each target.
    ends: BTreeMap<WriteTarget, i64>,
}

impl RefusedWrites {
    /// Whether none of them prevents a commit.
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty() && !self.are_too_many
    }

    /// For each target, the refused write with the highest end.
    pub fn writes(&self) -> impl Iterator<Item = TransactionWrite> {
        self.ends.iter().map(|(target, end)| TransactionWrite { target: target.clone(), end: *end })
    }

    /// The size of the writes in a record, in bytes.
    pub fn bytes(&self) -> usize {
        self.ends.keys().map(|target| WRITE_BYTES + target.group.len() + target.topic.len()).sum()
    }

    /// The refused writes after a report, in at most `max_bytes`. `None` if the report changes nothing.
    pub(super) fn after(&self, report: &WriteReport, max_bytes: usize) -> Option<RefusedWrites> {
        if self.are_too_many {
            return None;
        }
        let mut ends = self.ends.clone();
        for write in &report.accepted {
            if ends.get(&write.target).is_some_and(|end| *end <= write.end) {
                ends.remove(&write.target);
            }
        }
        for write in &report.refused {
            let end = ends.entry(write.target.clone()).or_insert(write.end);
            *end = write.end.max(*end);
        }
        if ends == self.ends {
            return None;
        }
        let version = self.version.saturating_add(1);
        let next = RefusedWrites { version, are_too_many: false, ends };
        if next.bytes() > max_bytes.min(MAX_BYTES) {
            return Some(RefusedWrites { version, are_too_many: true, ends: BTreeMap::new() });
        }
        Some(next)
    }

    /// The version, one byte that is 1 if there were too many, and for each write: kind, group, topic, partition
    /// and end.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = self.version.to_be_bytes().to_vec();
        bytes.push(u8::from(self.are_too_many));
        for (target, end) in &self.ends {
            bytes.push(target.kind as u8);
            put_text(&mut bytes, &target.group);
            put_text(&mut bytes, &target.topic);
            bytes.extend(target.partition.to_be_bytes());
            bytes.extend(end.to_be_bytes());
        }
        bytes
    }

    pub(super) fn decode(mut bytes: Reader<'_>) -> Result<RefusedWrites, RecordError> {
        let version = u32::from_be_bytes(bytes.take()?);
        let are_too_many = bytes.take()? == [1];
        let mut ends = BTreeMap::new();
        while !bytes.is_empty() {
            let [kind] = bytes.take()?;
            let kind = WriteKind::ALL.into_iter().find(|known| *known as u8 == kind);
            let kind = kind.ok_or(RecordError::Malformed("the kind of a refused write"))?;
            let (group, topic) = (bytes.text()?, bytes.text()?);
            let target = WriteTarget::new(kind, group, topic, i32::from_be_bytes(bytes.take()?));
            ends.insert(target, i64::from_be_bytes(bytes.take()?));
        }
        Ok(RefusedWrites { version, are_too_many, ends })
    }
}
