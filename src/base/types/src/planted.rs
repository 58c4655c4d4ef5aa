//! Bugs that can be enabled on purpose, to prove that the tests would find them.
//!
//! Each [`Bug`] has occurred in a real system. The affected code asks [`planted`] whether to behave wrongly.
//! Without the feature `planted-bugs` the answer is the constant `false`, and the compiler removes the check.
//! With the feature, a bug must also be enabled with `plant`, which only the simulation calls.

/// A bug that can be enabled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Bug {
    /// The leader uses its own log end as the high watermark, regardless of its followers.
    HighWatermarkAhead = 1,
    /// A new follower truncates its log to its high watermark, not to the end of the leader's epochs
    /// (KAFKA-3410).
    TruncateToHighWatermark,
    /// Written records count as safe before they are fsynced.
    AckBeforeSync,
    /// A broker joins the ISR because of the data of its previous process. Neither the leader nor the
    /// controller checks the broker epoch (KIP-903).
    IsrWithoutEpochs,
    /// The log appends a duplicate batch of an idempotent producer.
    NoDeduplication,
    /// The coordinator acknowledges a commit before its record is durable.
    CommitBeforeDurable,
    /// The coordinator accepts commits from members that do not have the partition.
    CommitOfAnybody,
    /// A partition of a group goes to its next owner before the previous owner has given it back.
    MoveBeforeGivenBack,
    /// A former owner of a shard can still write to its log: neither the lease epoch nor the producer epoch
    /// fences it.
    UnfencedOwner,
    /// A partition's folder is identified by name only. If a topic is replaced while a broker is down, the
    /// broker continues with the records of the old topic (KIP-516).
    TopicKnownByName,
    /// A replica that has lost its newest segment or its whole log, or has an older copy, still counts as in
    /// sync.
    InSyncWithoutEnd,
    /// A read that finds nothing in a segment continues with the next segment.
    ReadsSkipGaps,
    /// Stored batches are served without a check of their checksum.
    DamageIsServed,
    /// Retention trusts the wall clock.
    RetentionTrustsClocks,
    /// The coordinator sends the markers of a transaction before its decision is durable.
    MarkerBeforeDecision,
    /// A partition accepts the first batch of a transaction without joining it, so that nobody ends the
    /// transaction there (KAFKA-14402).
    WriteWithoutJoining,
    /// A partition accepts a late batch of a transaction that has ended.
    WriteAfterEnd,
    /// The offsets of a transaction count before its commit.
    OffsetsBeforeCommit,
    /// Readers with `read_committed` get the records of open transactions.
    ReadsOpenTransactions,
    /// A repeated commit ends the next transaction of the producer (KAFKA-17754).
    RepeatedCommitEndsNext,
    /// A broker lets everyone with a valid token do everything.
    TokenIsEnough,
    /// The index of aborted transactions is used as it is found, also if it is missing.
    TrustsAbortIndex,
    /// A leader never asks for the outcome of a transaction whose marker was lost.
    LostMarkerStays,
    /// The marker of a later transaction ends a transaction whose marker was lost.
    NextMarkerDecides,
    /// Each new cluster gives out the same producer ids.
    SameProducerIds,
    /// A follower serves records above the high watermark.
    FollowerServesUncommitted,
    /// Local segments are deleted before their upload is committed.
    EarlyLocalDeletion,
    /// After a restore of the controllers, a leader deletes the objects that they do not know.
    SweepAfterRestore,
    /// A queue forgets a record whose lock has expired.
    QueueForgetsExpired,
    /// A queue answers a settlement without writing it.
    QueueSettlesInMemory,
    /// The new owner of a queue frees all locks.
    QueueForgetsLocks,
    /// A record that waits for its retry does not hold back the later records of its key.
    QueueRetryFreesKey,
    /// Retention does not wait for a queue that has not told which records it needs.
    RetentionSkipsSilentQueue,
    /// The new owner of a queue counts the accepted records from 0.
    QueueForgetsTotals,
    /// A redrive writes the letter of a job that has ended since.
    RedriveTrustsLetters,
    /// A new schema gets the id after the highest one that still exists.
    SchemaIdReturns,
    /// A record is due when this machine's clock says so.
    DelayTrustsClock,
    /// A delivery of delayed records that has begun is taken for done when it is tried again.
    DeliveryNotRepeated,
    /// A delivery of delayed records that is tried again has a new producer epoch.
    DeliveryWithNewEpoch,
    /// A cancellation does not know which records are being delivered.
    CancelTooLate,
    /// A rescheduling does not know which records are being delivered.
    RescheduleTooLate,
    /// A conditional write ignores the records that are not committed yet.
    ConditionIgnoresUncommitted,
    /// A new leader does not read the message ids that earlier leaders have stored.
    MessageIdsForgotten,
    /// A new leader does not load the message ids of deleted records.
    DeletedIdsForgotten,
    /// A follower of a compacted log takes the age of its last segment for the time when it was last complete.
    CopyLooksComplete,
    /// A restore aborts every open transaction, also if its commit was decided and other partitions have it.
    RestoreTearsTransactions,
    /// A restore point ends a log before its oldest open transaction, but has all of `__consumer_offsets`.
    PointOffsetsAhead,
    /// Expiry deletes all objects that were uploaded for an expired point, although later points need them.
    ExpiryDeletesNeededObjects,
    /// After a change of leader, a mirror leaves out the first batch that it fetches.
    MirrorLeavesGap,
    /// A mirror commits the offsets of groups before it has the records.
    MirrorOffsetsAhead,
    /// A topic that a mirror has replaced still accepts writes.
    FencedSourceTakesWrites,
}

impl Bug {
    /// All bugs.
    pub const ALL: [Bug; 51] = [
        Bug::HighWatermarkAhead,
        Bug::TruncateToHighWatermark,
        Bug::AckBeforeSync,
        Bug::IsrWithoutEpochs,
        Bug::NoDeduplication,
        Bug::CommitBeforeDurable,
        Bug::CommitOfAnybody,
        Bug::MoveBeforeGivenBack,
        Bug::UnfencedOwner,
        Bug::TopicKnownByName,
        Bug::InSyncWithoutEnd,
        Bug::ReadsSkipGaps,
        Bug::DamageIsServed,
        Bug::RetentionTrustsClocks,
        Bug::MarkerBeforeDecision,
        Bug::WriteWithoutJoining,
        Bug::WriteAfterEnd,
        Bug::OffsetsBeforeCommit,
        Bug::ReadsOpenTransactions,
        Bug::RepeatedCommitEndsNext,
        Bug::TokenIsEnough,
        Bug::TrustsAbortIndex,
        Bug::LostMarkerStays,
        Bug::NextMarkerDecides,
        Bug::SameProducerIds,
        Bug::FollowerServesUncommitted,
        Bug::EarlyLocalDeletion,
        Bug::SweepAfterRestore,
        Bug::QueueForgetsExpired,
        Bug::QueueSettlesInMemory,
        Bug::QueueForgetsLocks,
        Bug::QueueRetryFreesKey,
        Bug::RetentionSkipsSilentQueue,
        Bug::QueueForgetsTotals,
        Bug::RedriveTrustsLetters,
        Bug::SchemaIdReturns,
        Bug::DelayTrustsClock,
        Bug::DeliveryNotRepeated,
        Bug::DeliveryWithNewEpoch,
        Bug::CancelTooLate,
        Bug::RescheduleTooLate,
        Bug::ConditionIgnoresUncommitted,
        Bug::MessageIdsForgotten,
        Bug::DeletedIdsForgotten,
        Bug::CopyLooksComplete,
        Bug::RestoreTearsTransactions,
        Bug::PointOffsetsAhead,
        Bug::ExpiryDeletesNeededObjects,
        Bug::MirrorLeavesGap,
        Bug::MirrorOffsetsAhead,
        Bug::FencedSourceTakesWrites,
    ];

    /// The name of the bug.
    pub fn name(self) -> &'static str {
        match self {
            Bug::HighWatermarkAhead => "high-watermark-ahead",
            Bug::TruncateToHighWatermark => "truncate-to-high-watermark",
            Bug::AckBeforeSync => "ack-before-sync",
            Bug::IsrWithoutEpochs => "isr-without-epochs",
            Bug::NoDeduplication => "no-deduplication",
            Bug::CommitBeforeDurable => "commit-before-durable",
            Bug::CommitOfAnybody => "commit-of-anybody",
            Bug::MoveBeforeGivenBack => "move-before-given-back",
            Bug::UnfencedOwner => "unfenced-owner",
            Bug::TopicKnownByName => "topic-known-by-name",
            Bug::InSyncWithoutEnd => "in-sync-without-end",
            Bug::ReadsSkipGaps => "reads-skip-gaps",
            Bug::DamageIsServed => "damage-is-served",
            Bug::RetentionTrustsClocks => "retention-trusts-clocks",
            Bug::MarkerBeforeDecision => "marker-before-decision",
            Bug::WriteWithoutJoining => "write-without-joining",
            Bug::WriteAfterEnd => "write-after-end",
            Bug::OffsetsBeforeCommit => "offsets-before-commit",
            Bug::ReadsOpenTransactions => "reads-open-transactions",
            Bug::RepeatedCommitEndsNext => "repeated-commit-ends-next",
            Bug::TokenIsEnough => "token-is-enough",
            Bug::TrustsAbortIndex => "trusts-abort-index",
            Bug::LostMarkerStays => "lost-marker-stays",
            Bug::NextMarkerDecides => "next-marker-decides",
            Bug::SameProducerIds => "same-producer-ids",
            Bug::FollowerServesUncommitted => "follower-serves-uncommitted",
            Bug::EarlyLocalDeletion => "early-local-deletion",
            Bug::SweepAfterRestore => "sweep-after-restore",
            Bug::QueueForgetsExpired => "queue-forgets-expired",
            Bug::QueueSettlesInMemory => "queue-settles-in-memory",
            Bug::QueueForgetsLocks => "queue-forgets-locks",
            Bug::QueueRetryFreesKey => "queue-retry-frees-key",
            Bug::RetentionSkipsSilentQueue => "retention-skips-silent-queue",
            Bug::QueueForgetsTotals => "queue-forgets-totals",
            Bug::RedriveTrustsLetters => "redrive-trusts-letters",
            Bug::SchemaIdReturns => "schema-id-returns",
            Bug::DelayTrustsClock => "delay-trusts-clock",
            Bug::DeliveryNotRepeated => "delivery-not-repeated",
            Bug::DeliveryWithNewEpoch => "delivery-with-new-epoch",
            Bug::CancelTooLate => "cancel-too-late",
            Bug::RescheduleTooLate => "reschedule-too-late",
            Bug::ConditionIgnoresUncommitted => "condition-ignores-uncommitted",
            Bug::MessageIdsForgotten => "message-ids-forgotten",
            Bug::DeletedIdsForgotten => "deleted-ids-forgotten",
            Bug::CopyLooksComplete => "copy-looks-complete",
            Bug::RestoreTearsTransactions => "restore-tears-transactions",
            Bug::PointOffsetsAhead => "point-offsets-ahead",
            Bug::ExpiryDeletesNeededObjects => "expiry-deletes-needed-objects",
            Bug::MirrorLeavesGap => "mirror-leaves-gap",
            Bug::MirrorOffsetsAhead => "mirror-offsets-ahead",
            Bug::FencedSourceTakesWrites => "fenced-source-takes-writes",
        }
    }

    /// The bug with this name.
    pub fn named(name: &str) -> Option<Bug> {
        Bug::ALL.into_iter().find(|bug| bug.name() == name)
    }
}

#[cfg(feature = "planted-bugs")]
static PLANTED: std::sync::atomic::AtomicU8 = std::sync::atomic::AtomicU8::new(0);

/// Enables a bug in this process; `None` disables it.
#[cfg(feature = "planted-bugs")]
pub fn plant(bug: Option<Bug>) {
    PLANTED.store(bug.map_or(0, |bug| bug as u8), std::sync::atomic::Ordering::Relaxed);
}

/// Whether the bug is enabled in this process.
#[cfg(feature = "planted-bugs")]
#[inline]
pub fn planted(bug: Bug) -> bool {
    PLANTED.load(std::sync::atomic::Ordering::Relaxed) == bug as u8
}

#[cfg(feature = "planted-bugs")]
static SAFEGUARDS_DISABLED: std::sync::atomic::AtomicBool = std::sync::atomic::AtomicBool::new(false);

/// Disables or enables the safeguards of [`safeguards_disabled`] in this process. The switch is independent
/// of [`plant`], so that a control run can differ from the run with a bug only in that bug.
#[cfg(feature = "planted-bugs")]
pub fn set_safeguards_disabled(disabled: bool) {
    SAFEGUARDS_DISABLED.store(disabled, std::sync::atomic::Ordering::Relaxed);
}

/// Whether a leader skips the comparisons of its log end with those of other replicas. These safeguards
/// repair the damage of some planted bugs before the checker can see it.
#[cfg(feature = "planted-bugs")]
pub fn safeguards_disabled() -> bool {
    SAFEGUARDS_DISABLED.load(std::sync::atomic::Ordering::Relaxed)
}

/// Whether the safeguards that hide some planted bugs are disabled. Always false in this build.
#[cfg(not(feature = "planted-bugs"))]
#[inline(always)]
pub const fn safeguards_disabled() -> bool {
    false
}

/// Whether the bug is enabled. Always false in this build.
#[cfg(not(feature = "planted-bugs"))]
#[inline(always)]
pub const fn planted(_bug: Bug) -> bool {
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bugs_are_found_by_their_names() {
        for bug in Bug::ALL {
            assert_eq!(Bug::named(bug.name()), Some(bug));
            assert!(!planted(bug));
        }
        assert_eq!(Bug::named("none"), None);
    }
}
