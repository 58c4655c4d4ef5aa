//! The problems that a check of a file can find.

use crate::checkpoint::CheckpointError;
use crate::producer_state::SnapshotError;
use std::fmt;
use thalweg_types::batch::BatchError;
use thalweg_types::{LeaderEpoch, Offset, ProducerId, Timestamp};

/// The severity of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Allowed in some logs, or not checkable.
    Note,
    /// An incomplete end, which the next start removes. A crash left it, or a running server is writing it at
    /// this moment.
    Torn,
    /// The file is damaged. An index can be rebuilt, but records cannot.
    Damage,
}

/// A problem and its position.
#[derive(Debug, Clone, PartialEq)]
pub struct Finding {
    /// The byte position in the file.
    pub position: u64,
    /// The problem.
    pub kind: FindingKind,
}

/// A problem in a file.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum FindingKind {
    /// The file ends inside a batch. A crash left it so, or a running server is writing the batch at this
    /// moment.
    #[error("the file ends inside a batch: {len} bytes of it are there")]
    IncompleteTail {
        /// The bytes from the start of the batch to the end of the file.
        len: u64,
    },
    /// The rest of the file has only zero bytes.
    #[error("{len} zero bytes follow the last entry")]
    TrailingZeros {
        /// The number of zero bytes.
        len: u64,
    },
    /// The rest of the file is shorter than an entry.
    #[error("{len} bytes follow that are no entry")]
    TrailingBytes {
        /// The number of bytes.
        len: u64,
    },
    /// The header of a batch is not valid. No later batch can be found.
    #[error("no batch begins here ({reason}); the {len} bytes from here on cannot be read")]
    Malformed {
        /// What is wrong with the header.
        reason: BatchError,
        /// The bytes from here to the file's end.
        len: u64,
    },
    /// The checksum of a batch does not match.
    #[error("the batch at offset {offset} is damaged: {reason}")]
    BadBatch {
        /// The batch's base offset.
        offset: Offset,
        /// What is wrong with the batch.
        reason: BatchError,
    },
    /// The checksum matches, but the records do not match the header.
    #[error("the records of the batch at offset {offset} are malformed: {reason}")]
    BadRecords {
        /// The batch's base offset.
        offset: Offset,
        /// What is wrong with the records.
        reason: BatchError,
    },
    /// The number or the offsets of the records do not match the header.
    #[error("the batch at offset {offset} announces {announced} records and has {found}")]
    RecordCount {
        /// The batch's base offset.
        offset: Offset,
        /// The number of records in the header.
        announced: i32,
        /// The number of records with valid offsets.
        found: i64,
    },
    /// The largest timestamp in the header is not that of the records.
    #[error("the batch at offset {offset} has the largest timestamp {announced}, its records {found}")]
    MaxTimestamp {
        /// The batch's base offset.
        offset: Offset,
        /// The timestamp in the header.
        announced: Timestamp,
        /// The largest timestamp of the records.
        found: Timestamp,
    },
    /// A batch begins before the end of the previous batch.
    #[error("the batch at offset {found} begins below {expected}, where the one before ends")]
    OffsetOverlap {
        /// The end of the previous batch.
        expected: Offset,
        /// The batch's base offset.
        found: Offset,
    },
    /// Offsets are missing, although this log was not compacted up to here. A follower can have such a gap if
    /// it copied the log from a compacted leader.
    #[error("offsets {expected} to {found} are missing (legal only in a compacted log)")]
    OffsetGap {
        /// The end of the previous batch.
        expected: Offset,
        /// The batch's base offset.
        found: Offset,
    },
    /// The offset of a batch is below the offset in the file's name.
    #[error("the batch at offset {found} is below {base}, the offset in the file's name")]
    BelowFileName {
        /// The offset in the name.
        base: Offset,
        /// The batch's base offset.
        found: Offset,
    },
    /// The file's name does not consist of 20 digits.
    #[error("the file's name is not 20 digits, so offsets cannot be checked against it")]
    NoBaseOffset,
    /// The leader epoch of a batch is lower than that of the previous batch.
    #[error("the batch at offset {offset} has leader epoch {found} after {before}")]
    EpochFell {
        /// The batch's base offset.
        offset: Offset,
        /// The leader epoch of the previous batch.
        before: LeaderEpoch,
        /// The leader epoch of the batch.
        found: LeaderEpoch,
    },
    /// An entry is not above the previous entry.
    #[error("the entry does not lie above the one before it")]
    NotRising,
    /// There is no `.log` file to compare the index with.
    #[error("there is no .log file beside it to check it against")]
    NoLog,
    /// No undamaged batch begins at the position of an index entry.
    #[error("the entry for offset {offset} points to byte {target}, where no sound batch begins")]
    PointsNowhere {
        /// The entry's offset.
        offset: Offset,
        /// The entry's position in the `.log`.
        target: u64,
    },
    /// The batch at the position of an index entry does not end at the entry's offset.
    #[error("the entry for offset {offset} points to the batch that ends at {found}")]
    PointsElsewhere {
        /// The entry's offset.
        offset: Offset,
        /// The last offset of the batch at its position.
        found: Offset,
    },
    /// No batch of the segment contains the offset of a time index entry.
    #[error("the entry for offset {offset} names no batch of this segment")]
    NoSuchOffset {
        /// The entry's offset.
        offset: Offset,
    },
    /// The timestamp of a time index entry differs from that of its batch.
    #[error("the entry for offset {offset} has timestamp {stored}, its batch {found}")]
    TimestampDiffers {
        /// The entry's offset.
        offset: Offset,
        /// The entry's timestamp.
        stored: Timestamp,
        /// The batch's largest timestamp.
        found: Timestamp,
    },
    /// A batch before the offset of a time index entry has a later timestamp than the entry.
    #[error("the entry for offset {offset} has timestamp {stored}, but {found} came before")]
    YoungerBefore {
        /// The entry's offset.
        offset: Offset,
        /// The entry's timestamp.
        stored: Timestamp,
        /// The largest timestamp before the offset.
        found: Timestamp,
    },
    /// An entry for an aborted transaction has an unknown version.
    #[error("the entry has version {0}, this program reads 0")]
    EntryVersion(i16),
    /// An entry for an aborted transaction has no abort marker of its producer.
    #[error("the entry for offset {offset} names no abort marker of producer {producer_id}")]
    NoAbortMarker {
        /// The entry's last offset.
        offset: Offset,
        /// The entry's producer.
        producer_id: ProducerId,
    },
    /// Records of an aborted transaction are not covered by an entry. Readers of committed records get them.
    #[error(
        "the records of producer {producer_id} from offset {from} to {to} were aborted, but no entry says so"
    )]
    UnlistedAbort {
        /// The producer.
        producer_id: ProducerId,
        /// The offset of the transaction's first record in this segment.
        from: Offset,
        /// The offset of the marker.
        to: Offset,
    },
    /// A checkpoint is malformed.
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    /// A producer snapshot is damaged.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// A state file is larger than allowed.
    #[error("the file has {0} bytes, more than any state file of this version")]
    TooLarge(u64),
}

impl FindingKind {
    /// The severity of the problem.
    pub fn severity(&self) -> Severity {
        match self {
            FindingKind::OffsetGap { .. } | FindingKind::NoBaseOffset | FindingKind::NoLog => Severity::Note,
            FindingKind::IncompleteTail { .. } => Severity::Torn,
            _ => Severity::Damage,
        }
    }
}

impl Finding {
    /// The severity of the finding.
    pub fn severity(&self) -> Severity {
        self.kind.severity()
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "at byte {}: {}", self.position, self.kind)
    }
}

/// The most findings that a report contains.
pub const MAX_FINDINGS: usize = 10_000;

/// The result of the check of a file.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Report {
    /// The number of entries that were read.
    pub entries: u64,
    /// The number of records in a `.log`.
    pub records: u64,
    /// The number of bytes that were checked.
    pub bytes: u64,
    /// The findings in the order of the file, at most [`MAX_FINDINGS`].
    pub findings: Vec<Finding>,
    /// The number of further findings.
    pub more_findings: u64,
}

impl Report {
    pub(super) fn add(&mut self, position: u64, kind: impl Into<FindingKind>) {
        if self.findings.len() < MAX_FINDINGS {
            self.findings.push(Finding { position, kind: kind.into() });
        } else {
            self.more_findings += 1;
        }
    }

    /// Whether there are no findings.
    pub fn is_clean(&self) -> bool {
        self.findings.is_empty()
    }

    /// The severity of the worst finding.
    pub fn severity(&self) -> Option<Severity> {
        self.findings.iter().map(Finding::severity).max()
    }
}
