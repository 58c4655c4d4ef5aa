//! The kinds of anomalies, each with a name and a description for reports.

use super::history::Partition;
use std::fmt;

/// A kind of anomaly.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Kind {
    /// A record is missing that was acknowledged as durable, or that a reader has received.
    LostWrite,
    /// A durable record was acknowledged and never read, and no later record was read either.
    Unseen,
    /// A record of an idempotent producer is in the log twice.
    Duplicate,
    /// Two different records were read at one offset.
    InconsistentOffsets,
    /// Without a seek, a reader received an offset again, or a lower offset than before.
    NonmonotonicPoll,
    /// A reader received the records before and after a record, but not the record itself.
    PollSkip,
    /// A record was read whose send had definitely failed, or whose transaction was aborted or still open
    /// (Jepsen's G1a).
    AbortedRead,
    /// The records of one idempotent producer are not in the order in which they were sent.
    Reordered,
    /// A record was read that nobody has sent to this partition.
    Phantom,
    /// A client received a lower high watermark than before.
    WatermarkWentBack,
    /// After the faults have ended, replicas differ below the high watermark.
    ReplicasDiffer,
    /// Two members of a group owned a partition at the same time, although both had checked their clocks in
    /// time.
    DoubleOwnership,
    /// A commit was accepted although a later owner of the partition had already committed.
    ZombieCommit,
    /// A committed offset was read that an acknowledged commit had replaced, or that nobody had committed.
    LostCommit,
    /// A lower committed offset was read than before.
    CommitWentBack,
    /// A group's offset is after a record that no member has received.
    GroupSkip,
    /// No member of a group has received this record, or a queue has dropped it.
    Undelivered,
    /// A queue has delivered a record whose acceptance it had answered.
    DeliveredAfterAcceptance,
    /// Two workers of a queue had a lock on a record at the same time.
    LockedTwice,
    /// The count of a record's deliveries has not grown.
    LostCount,
    /// A queue's totals do not fit its records.
    WrongTotal,
    /// A paused queue has delivered a record.
    DeliveredWhilePaused,
    /// A queue has delivered a record that fails its filter.
    DeliveredDespiteFilter,
    /// A queue with order by key has delivered a record together with another of its key, or after a later one.
    OutOfKeyOrder,
    /// Some time after the faults have ended, readers with `read_committed` still cannot pass a transaction.
    HangingTransaction,
    /// Some records or offsets of a transaction count, and others do not.
    TornTransaction,
    /// Two committed transactions have processed the same record.
    CopiedTwice,
    /// One id has named two schemas.
    IdGivenTwice,
    /// A topic with validation has accepted an invalid record, or refused a valid one.
    WrongValidation,
    /// A delayed record was read before its time.
    Early,
    /// A delayed record that was acknowledged is neither in its topic nor waiting.
    LostDelayed,
    /// A delayed record or a conditional write is there twice.
    DoubledDelayed,
    /// A delayed record is there although its cancellation was answered.
    DeliveredAfterCancellation,
    /// A conditional write is in the log although another record came first.
    TwoWinners,
    /// Two records have the same message id.
    StoredRepeat,
    /// A leader has confirmed a lower log start than an earlier trim, so deleted records are back.
    TrimUndone,
    /// After a restore, a committed offset or a finished job is ahead of the output that was written before it.
    /// Or a mirror has copied an offset before the records below it.
    OffsetAhead,
    /// A mirror topic and its source have different records.
    CopyDiffers,
    /// A source has acknowledged a record that was sent after its mirror had fenced it.
    WriteAfterFence,
    /// A forced failover has left an acknowledged record behind, and the mirror has no warning about it.
    UnreportedLoss,
    /// After a restore, a record names a schema that the registry lacks.
    MissingSchema,
    /// The store lacks an object that one of its restore points needs.
    LostObject,
    /// A broker let a client read without the right.
    ForbiddenRead,
    /// A broker let a client write without the right.
    ForbiddenWrite,
    /// A broker refused a client that had the right.
    RefusedRight,
    /// Some time after the faults have ended, a partition still cannot be written or read to its end.
    NotHealed,
}

impl Kind {
    /// Returns the name for reports.
    pub fn name(self) -> &'static str {
        match self {
            Kind::LostWrite => "lost-write",
            Kind::Unseen => "unseen",
            Kind::Duplicate => "duplicate",
            Kind::InconsistentOffsets => "inconsistent-offsets",
            Kind::NonmonotonicPoll => "nonmonotonic-poll",
            Kind::PollSkip => "poll-skip",
            Kind::AbortedRead => "aborted-read",
            Kind::Reordered => "reordered",
            Kind::Phantom => "phantom",
            Kind::WatermarkWentBack => "watermark-went-back",
            Kind::ReplicasDiffer => "replicas-differ",
            Kind::DoubleOwnership => "double-ownership",
            Kind::ZombieCommit => "zombie-commit",
            Kind::LostCommit => "lost-commit",
            Kind::CommitWentBack => "commit-went-back",
            Kind::GroupSkip => "group-skip",
            Kind::Undelivered => "undelivered",
            Kind::DeliveredAfterAcceptance => "delivered-after-acceptance",
            Kind::LockedTwice => "locked-twice",
            Kind::LostCount => "lost-count",
            Kind::WrongTotal => "wrong-total",
            Kind::DeliveredWhilePaused => "delivered-while-paused",
            Kind::DeliveredDespiteFilter => "delivered-despite-filter",
            Kind::OutOfKeyOrder => "out-of-key-order",
            Kind::HangingTransaction => "hanging-transaction",
            Kind::TornTransaction => "torn-transaction",
            Kind::CopiedTwice => "copied-twice",
            Kind::IdGivenTwice => "id-given-twice",
            Kind::WrongValidation => "wrong-validation",
            Kind::Early => "early",
            Kind::LostDelayed => "lost-delayed",
            Kind::DoubledDelayed => "doubled-delayed",
            Kind::DeliveredAfterCancellation => "delivered-after-cancellation",
            Kind::TwoWinners => "two-winners",
            Kind::StoredRepeat => "stored-repeat",
            Kind::TrimUndone => "trim-undone",
            Kind::OffsetAhead => "offset-ahead",
            Kind::CopyDiffers => "copy-differs",
            Kind::WriteAfterFence => "write-after-fence",
            Kind::UnreportedLoss => "unreported-loss",
            Kind::MissingSchema => "missing-schema",
            Kind::LostObject => "lost-object",
            Kind::ForbiddenRead => "forbidden-read",
            Kind::ForbiddenWrite => "forbidden-write",
            Kind::RefusedRight => "refused-right",
            Kind::NotHealed => "not-healed",
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// An anomaly of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Anomaly {
    /// The kind.
    pub kind: Kind,
    /// The affected partition.
    pub partition: Partition,
    /// Details with offsets and values.
    pub detail: String,
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in partition {}: {}", self.kind, self.partition.0, self.detail)
    }
}
