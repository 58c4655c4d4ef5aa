//! The writes of a transaction that brokers have refused. The transaction cannot be committed until each is replaced.

use std::collections::{BTreeMap, BTreeSet};
use thalweg_types::shard::RecordError;
use thalweg_types::shard::bytes::{Reader, put_text};
use thalweg_types::transaction::{TransactionWrite, WriteContent, WriteKind, WriteTarget};

/// The most bytes of a transaction's refused writes in its record.
const MAX_BYTES: usize = 64 << 10;
/// The size of a write in a record, without its names.
const WRITE_BYTES: usize = 33;

/// What has become of some writes of a transaction.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WriteReport {
    /// The writes that have failed.
    pub refused: Vec<TransactionWrite>,
    /// The writes that have succeeded. They replace refused writes with the same target and content, also in parts.
    pub accepted: Vec<TransactionWrite>,
}

/// The refused writes of one transaction that are not replaced yet.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RefusedWrites {
    /// Whether there were too many to remember. The transaction can then never be committed.
    are_too_many: bool,
    /// No set is empty.
    missing: BTreeMap<WriteTarget, BTreeSet<WriteContent>>,
}

impl RefusedWrites {
    /// Why they prevent a commit. `None` if there are none.
    pub fn cause(&self) -> Option<String> {
        if self.are_too_many {
            return Some("too many of its writes have failed".to_owned());
        }
        let target = self.missing.keys().next()?;
        Some(format!("a write of {target} has failed, and no retry has replaced it"))
    }

    /// The size of the writes in a record, in bytes.
    pub fn bytes(&self) -> usize {
        self.writes().map(|(target, _)| WRITE_BYTES + target.group.len() + target.topic.len()).sum()
    }

    fn writes(&self) -> impl Iterator<Item = (&WriteTarget, &WriteContent)> {
        self.missing.iter().flat_map(|(target, contents)| contents.iter().map(move |one| (target, one)))
    }

    /// The refused writes after a report, in at most `max_bytes`. `None` if the report changes nothing.
    pub(super) fn after(&self, report: &WriteReport, max_bytes: usize) -> Option<RefusedWrites> {
        if self.are_too_many {
            return None;
        }
        let mut missing = self.missing.clone();
        for write in &report.accepted {
            if let Some(contents) = missing.get_mut(&write.target) {
                *contents = contents.iter().filter_map(|one| one.missing_after(write.content)).collect();
            }
        }
        missing.retain(|_, contents| !contents.is_empty());
        for write in &report.refused {
            missing.entry(write.target.clone()).or_default().insert(write.content);
        }
        if missing == self.missing {
            return None;
        }
        let next = RefusedWrites { are_too_many: false, missing };
        if next.bytes() > max_bytes.min(MAX_BYTES) {
            return Some(RefusedWrites { are_too_many: true, missing: BTreeMap::new() });
        }
        Some(next)
    }

    /// One byte that is 1 if there were too many, and for each write: kind, group, topic, partition, start, end and
    /// digest.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![u8::from(self.are_too_many)];
        for (target, content) in self.writes() {
            bytes.push(target.kind as u8);
            put_text(&mut bytes, &target.group);
            put_text(&mut bytes, &target.topic);
            bytes.extend(target.partition.to_be_bytes());
            bytes.extend(content.start.to_be_bytes());
            bytes.extend(content.end.to_be_bytes());
            bytes.extend(content.digest.to_be_bytes());
        }
        bytes
    }

    pub(super) fn decode(mut bytes: Reader<'_>) -> Result<RefusedWrites, RecordError> {
        let mut refused = RefusedWrites { are_too_many: bytes.take()? == [1], missing: BTreeMap::new() };
        while !bytes.is_empty() {
            let [kind] = bytes.take()?;
            let kind = WriteKind::ALL.into_iter().find(|known| *known as u8 == kind);
            let kind = kind.ok_or(RecordError::Malformed("the kind of a refused write"))?;
            let group = bytes.text()?;
            let topic = bytes.text()?;
            let target = WriteTarget::new(kind, group, topic, i32::from_be_bytes(bytes.take()?));
            let content = WriteContent {
                start: i64::from_be_bytes(bytes.take()?),
                end: i64::from_be_bytes(bytes.take()?),
                digest: u64::from_be_bytes(bytes.take()?),
            };
            refused.missing.entry(target).or_default().insert(content);
        }
        Ok(refused)
    }
}
