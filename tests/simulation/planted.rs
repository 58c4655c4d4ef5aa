//! Planted bugs, which prove that the checker finds them.

use crate::checker::Kind;
use crate::kinds::FaultKind;
use crate::plan::{Plan, Profile, Takeover};
use std::time::Duration;
use thalweg_types::planted::Bug;

/// Simulated time with faults in a run with a bug.
const BUG_SECONDS: Duration = Duration::from_secs(150);

/// Returns the bug with this name, which must exist.
pub fn bug_named(name: &str) -> Bug {
    Bug::named(name).unwrap_or_else(|| panic!("no bug is called {name}"))
}

/// Applies a plan's bug and its choice of safeguards to this process.
pub fn plant(plan: &Plan) {
    let bug = plan.planted.as_deref().map(bug_named);
    #[cfg(feature = "planted-bugs")]
    {
        thalweg_types::planted::plant(bug);
        thalweg_types::planted::set_safeguards_disabled(plan.safeguards_disabled);
    }
    #[cfg(not(feature = "planted-bugs"))]
    assert!(bug.is_none() && !plan.safeguards_disabled, "this plan needs `--features planted-bugs`");
}

/// Returns the faults that reveal a bug.
fn faults_of(bug: Bug) -> (Profile, &'static [FaultKind]) {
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
        Bug::CopyLooksComplete => (Profile::CatchUp, &[]),
        Bug::DelayTrustsClock => (Profile::Files, &[FaultKind::WrongClock]),
        Bug::DeliveryNotRepeated
        | Bug::DeliveryWithNewEpoch
        | Bug::CancelTooLate
        | Bug::RescheduleTooLate
        | Bug::MessageIdsForgotten
        | Bug::DeletedIdsForgotten
        | Bug::ConditionIgnoresUncommitted => (Profile::Mixed, &[]),
        Bug::TokenIsEnough | Bug::EarlyLocalDeletion => (Profile::Mixed, &[]),
        Bug::RestoreTearsTransactions | Bug::PointOffsetsAhead | Bug::ExpiryDeletesNeededObjects => {
            (Profile::Mixed, &[])
        }
        Bug::MirrorLeavesGap | Bug::MirrorOffsetsAhead | Bug::FencedSourceTakesWrites => {
            (Profile::Mixed, &[])
        }
        Bug::SweepAfterRestore => {
            (Profile::Restores, &[FaultKind::LostControllers, FaultKind::OldControllers])
        }
        Bug::QueueForgetsExpired
        | Bug::QueueSettlesInMemory
        | Bug::QueueForgetsLocks
        | Bug::QueueRetryFreesKey
        | Bug::RetentionSkipsSilentQueue
        | Bug::RedriveTrustsLetters
        | Bug::QueueForgetsTotals
        | Bug::SchemaIdReturns
        | Bug::MarkerBeforeDecision
        | Bug::RepeatedCommitEndsNext => (Profile::Coordinators, &[]),
        Bug::WriteWithoutJoining
        | Bug::WriteAfterEnd
        | Bug::OffsetsBeforeCommit
        | Bug::ReadsOpenTransactions => (Profile::Mixed, &[]),
    }
}

/// Returns a default plan with the seed and the choice of safeguards that have found a bug.
fn stored_seed(bug: Bug) -> Plan {
    let with_safeguards = Plan::new;
    let without_safeguards = |seed| Plan { safeguards_disabled: true, ..with_safeguards(seed) };
    match bug {
        Bug::FollowerServesUncommitted => without_safeguards(28),
        Bug::WriteWithoutJoining => without_safeguards(9),
        Bug::UnfencedOwner => without_safeguards(7),
        Bug::CommitBeforeDurable => without_safeguards(6),
        Bug::MarkerBeforeDecision => without_safeguards(4),
        Bug::HighWatermarkAhead | Bug::InSyncWithoutEnd => without_safeguards(3),
        Bug::RestoreTearsTransactions
        | Bug::NoDeduplication
        | Bug::TrustsAbortIndex
        | Bug::CommitOfAnybody
        | Bug::DeliveryWithNewEpoch => without_safeguards(2),
        Bug::TopicKnownByName => with_safeguards(2),
        Bug::MirrorLeavesGap | Bug::MirrorOffsetsAhead | Bug::FencedSourceTakesWrites => with_safeguards(1),
        _ => without_safeguards(1),
    }
}

/// Returns whether only clients with transactions can reveal a bug.
fn needs_transactions(bug: Bug) -> bool {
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
            | Bug::RestoreTearsTransactions
            | Bug::PointOffsetsAhead
    )
}

/// Returns whether only delayed records or conditional writes can reveal a bug.
fn needs_delays(bug: Bug) -> bool {
    use Kind::{DeliveredAfterCancellation, DoubledDelayed, Early, LostDelayed, TwoWinners};
    matches!(
        own_anomaly(bug),
        Some(
            Early
                | LostDelayed
                | DoubledDelayed
                | DeliveredAfterCancellation
                | TwoWinners
                | Kind::StoredRepeat
        )
    )
}

/// Returns the anomaly that a bug of queues, schemas, delays, conditions, backups or mirrors must cause.
fn own_anomaly(bug: Bug) -> Option<Kind> {
    match bug {
        Bug::QueueForgetsExpired | Bug::RetentionSkipsSilentQueue => Some(Kind::Undelivered),
        Bug::QueueSettlesInMemory => Some(Kind::DeliveredAfterAcceptance),
        Bug::QueueForgetsLocks => Some(Kind::LockedTwice),
        Bug::QueueRetryFreesKey => Some(Kind::OutOfKeyOrder),
        Bug::QueueForgetsTotals => Some(Kind::WrongTotal),
        Bug::RedriveTrustsLetters => Some(Kind::DeliveredAfterAcceptance),
        Bug::SchemaIdReturns => Some(Kind::IdGivenTwice),
        Bug::DelayTrustsClock => Some(Kind::Early),
        Bug::DeliveryNotRepeated => Some(Kind::LostDelayed),
        Bug::DeliveryWithNewEpoch | Bug::RescheduleTooLate => Some(Kind::DoubledDelayed),
        Bug::CancelTooLate => Some(Kind::DeliveredAfterCancellation),
        Bug::ConditionIgnoresUncommitted => Some(Kind::TwoWinners),
        Bug::MessageIdsForgotten | Bug::DeletedIdsForgotten => Some(Kind::StoredRepeat),
        Bug::RestoreTearsTransactions => Some(Kind::TornTransaction),
        Bug::PointOffsetsAhead | Bug::MirrorOffsetsAhead => Some(Kind::OffsetAhead),
        Bug::FencedSourceTakesWrites => Some(Kind::WriteAfterFence),
        Bug::ExpiryDeletesNeededObjects => Some(Kind::LostObject),
        _ => None,
    }
}

/// Returns the plan that has found a bug.
pub fn stored_plan(bug: Bug) -> Plan {
    let (profile, kinds) = faults_of(bug);
    let transactions = needs_transactions(bug);
    let schemas = bug == Bug::SchemaIdReturns;
    let delays = needs_delays(bug);
    let backups = matches!(
        bug,
        Bug::RestoreTearsTransactions | Bug::PointOffsetsAhead | Bug::ExpiryDeletesNeededObjects
    );
    let queues = own_anomaly(bug).is_some() && !schemas && !delays && !backups;
    let plan = Plan {
        planted: Some(bug.name().to_owned()),
        profile,
        kinds: kinds.to_vec(),
        groups: profile == Profile::Coordinators && !transactions && !queues && !schemas,
        queues,
        schemas,
        delays,
        transactions,
        backups,
        tier: matches!(bug, Bug::EarlyLocalDeletion | Bug::SweepAfterRestore),
        faults_for: BUG_SECONDS,
        ..stored_seed(bug)
    };
    match bug {
        // A planned promotion would wait for ever for a source that takes writes, or for a batch that is left out.
        Bug::MirrorLeavesGap | Bug::MirrorOffsetsAhead | Bug::FencedSourceTakesWrites => {
            Plan { mirror: Some(Takeover::Forced), ..plan.with_mirror() }
        }
        _ => plan,
    }
}

/// Returns whether an anomaly is about records or offsets. A panic or a hanging cluster is no proof that the
/// checker works.
fn is_loss(anomaly: &str) -> bool {
    let kinds = [
        Kind::LostWrite,
        Kind::Unseen,
        Kind::Phantom,
        Kind::PollSkip,
        Kind::Duplicate,
        Kind::InconsistentOffsets,
        Kind::ReplicasDiffer,
        Kind::DoubleOwnership,
        Kind::ZombieCommit,
        Kind::LostCommit,
        Kind::GroupSkip,
        Kind::Undelivered,
        Kind::AbortedRead,
        Kind::HangingTransaction,
        Kind::TornTransaction,
        Kind::CopiedTwice,
        Kind::ForbiddenRead,
        Kind::ForbiddenWrite,
        Kind::RefusedRight,
    ];
    kinds.iter().any(|kind| anomaly.starts_with(kind.name()))
}

/// Returns whether an anomaly is one that this bug must cause.
pub fn is_shown_by(bug: Bug, anomaly: &str) -> bool {
    match own_anomaly(bug) {
        Some(kind) => anomaly.starts_with(kind.name()),
        None => is_loss(anomaly),
    }
}
