//! Planted bugs, which prove that the checker finds them.

use crate::checker::Kind;
use crate::kinds::FaultKind;
use crate::plan::Profile;
use thalweg_core::planted::Bug;

/// Activates the bug with this name in this process.
pub fn plant(name: Option<&str>) {
    let bug = name.map(|name| Bug::named(name).unwrap_or_else(|| panic!("no bug is called {name}")));
    #[cfg(feature = "planted-bugs")]
    thalweg_core::planted::plant(bug);
    #[cfg(not(feature = "planted-bugs"))]
    assert_eq!(bug, None, "bugs can be planted only with `--features planted-bugs`");
}

/// Returns the faults that reveal a bug.
pub fn shown_by(bug: Bug) -> (Profile, &'static [FaultKind]) {
    match bug {
        Bug::AckBeforeSync => (Profile::Blackouts, &[]),
        Bug::IsrWithoutEpochs => (Profile::Volumes, &[]),
        Bug::FollowerServesUncommitted
        | Bug::HighWatermarkAhead
        | Bug::TruncateToHighWatermark
        | Bug::NoDeduplication => (Profile::Mixed, &[]),
        Bug::CommitBeforeDurable | Bug::CommitOfAnybody | Bug::MoveBeforeGivenBack | Bug::UnfencedOwner => {
            (Profile::Coordinators, &[])
        }
        Bug::TopicKnownByName => (Profile::Volumes, &[FaultKind::RecreatedTopic]),
        Bug::InSyncWithoutEnd => {
            (Profile::Files, &[FaultKind::LostFolder, FaultKind::LostNewestSegment, FaultKind::OldCopy])
        }
        Bug::ReadsSkipGaps => (Profile::Files, &[FaultKind::LostOlderSegment]),
        Bug::DamageIsServed => (Profile::Files, &[FaultKind::FlippedBit, FaultKind::ZeroedPage]),
        Bug::RetentionTrustsClocks => (Profile::Files, &[FaultKind::WrongClock]),
        Bug::TrustsAbortIndex => (Profile::Files, &[FaultKind::DerivedFile]),
        Bug::LostMarkerStays | Bug::NextMarkerDecides => (Profile::Files, &[FaultKind::UncleanElection]),
        Bug::SameProducerIds => (Profile::Replaced, &[]),
        Bug::DelayTrustsClock => (Profile::Files, &[FaultKind::WrongClock]),
        Bug::DeliveryNotRepeated
        | Bug::DeliveryWithNewEpoch
        | Bug::CancelTooLate
        | Bug::ConditionIgnoresUncommitted => (Profile::Mixed, &[]),
        Bug::TokenIsEnough | Bug::EarlyLocalDeletion => (Profile::Mixed, &[]),
        Bug::SweepAfterRestore => {
            (Profile::Restores, &[FaultKind::LostControllers, FaultKind::OldControllers])
        }
        Bug::QueueForgetsExpired
        | Bug::QueueSettlesInMemory
        | Bug::QueueForgetsLocks
        | Bug::QueueRetryFreesKey
        | Bug::SchemaIdReturns
        | Bug::MarkerBeforeDecision
        | Bug::RepeatedCommitEndsNext => (Profile::Coordinators, &[]),
        Bug::WriteWithoutJoining
        | Bug::WriteAfterEnd
        | Bug::OffsetsBeforeCommit
        | Bug::ReadsOpenTransactions => (Profile::Mixed, &[]),
    }
}

/// Returns the seed that has found a bug.
pub fn seed_of(bug: Bug) -> u64 {
    match bug {
        Bug::MarkerBeforeDecision => 22,
        Bug::WriteWithoutJoining => 17,
        Bug::NextMarkerDecides => 15,
        Bug::MoveBeforeGivenBack => 9,
        Bug::AckBeforeSync => 8,
        Bug::UnfencedOwner | Bug::LostMarkerStays => 7,
        Bug::CommitBeforeDurable => 6,
        Bug::HighWatermarkAhead | Bug::FollowerServesUncommitted => 3,
        Bug::CommitOfAnybody | Bug::InSyncWithoutEnd | Bug::TrustsAbortIndex | Bug::TopicKnownByName => 2,
        _ => 1,
    }
}

/// Returns whether only clients with transactions can reveal a bug.
pub fn needs_transactions(bug: Bug) -> bool {
    matches!(
        bug,
        Bug::MarkerBeforeDecision
            | Bug::WriteWithoutJoining
            | Bug::WriteAfterEnd
            | Bug::OffsetsBeforeCommit
            | Bug::ReadsOpenTransactions
            | Bug::RepeatedCommitEndsNext
            | Bug::TrustsAbortIndex
            | Bug::LostMarkerStays
            | Bug::NextMarkerDecides
    )
}

/// Returns whether only delayed records or conditional writes can reveal a bug.
pub fn needs_delays(bug: Bug) -> bool {
    use Kind::{DeliveredAfterCancellation, DoubledDelayed, Early, LostDelayed, TwoWinners};
    matches!(
        own_anomaly(bug),
        Some(Early | LostDelayed | DoubledDelayed | DeliveredAfterCancellation | TwoWinners)
    )
}

/// Returns the anomaly that a bug of queues, schemas, delays or conditions must cause.
pub fn own_anomaly(bug: Bug) -> Option<Kind> {
    match bug {
        Bug::QueueForgetsExpired => Some(Kind::Undelivered),
        Bug::QueueSettlesInMemory => Some(Kind::DeliveredAfterAcceptance),
        Bug::QueueForgetsLocks => Some(Kind::LockedTwice),
        Bug::QueueRetryFreesKey => Some(Kind::OutOfKeyOrder),
        Bug::SchemaIdReturns => Some(Kind::IdGivenTwice),
        Bug::DelayTrustsClock => Some(Kind::Early),
        Bug::DeliveryNotRepeated => Some(Kind::LostDelayed),
        Bug::DeliveryWithNewEpoch => Some(Kind::DoubledDelayed),
        Bug::CancelTooLate => Some(Kind::DeliveredAfterCancellation),
        Bug::ConditionIgnoresUncommitted => Some(Kind::TwoWinners),
        _ => None,
    }
}
