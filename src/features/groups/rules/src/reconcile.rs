//! Moves one member from its current partitions to its target (KIP-848). First it gives partitions back, then
//! its epoch advances, then it gets the free partitions. Other members do not change.

use super::state::Current;
use std::collections::BTreeMap;
use thalweg_types::TopicIdPartition;
use thalweg_types::group::Partitions;
use thalweg_types::group::ids::MemberEpoch;

/// The partitions that a member reports.
#[derive(Debug, Clone, Copy)]
pub(super) struct Report<'a> {
    /// The partitions.
    pub(super) has: &'a Partitions,
    /// The assignment step that the member had applied when it sent the report; `None` if it does not report
    /// this.
    pub(super) heard: Option<u64>,
}

/// The next state of a member.
///
/// `reported` is `None` if the member does not report its partitions. `target` and `epoch` belong to the
/// group. `owned_by_another` returns whether another member has a partition, or has not given it back yet.
pub(super) fn step(
    current: &Current,
    reported: Option<Report<'_>>,
    target: &Partitions,
    epoch: MemberEpoch,
    owned_by_another: impl Fn(&TopicIdPartition) -> bool,
) -> Current {
    let next = step_without_count(current, reported, target, epoch, owned_by_another);
    if next.owned == current.owned && next.revoking == current.revoking {
        return next;
    }
    Current { step: current.step + 1, ..next }
}

fn step_without_count(
    current: &Current,
    reported: Option<Report<'_>>,
    target: &Partitions,
    epoch: MemberEpoch,
    owned_by_another: impl Fn(&TopicIdPartition) -> bool,
) -> Current {
    if !current.revoking.is_empty() {
        // Ignore reports from before the member knew of the revocation: they may even be from before the
        // member got the revoked partitions. A report without a step counts as too old if it lacks partitions
        // that the member keeps.
        let finish_revocation = reported.is_some_and(|Report { has, heard }| {
            heard.is_none_or(|heard| heard == current.step)
                && current.revoking.keys().all(|p| !has.contains(p))
                && current.owned.keys().all(|p| has.contains(p))
        });
        if !finish_revocation {
            return current.clone();
        }
    }
    let (keep, revoke): (BTreeMap<_, _>, BTreeMap<_, _>) =
        current.owned.iter().map(|(p, at)| (*p, *at)).partition(|(p, _)| target.contains(p));
    if !revoke.is_empty() {
        return Current { owned: keep, revoking: revoke, waiting: false, ..current.clone() };
    }
    let mut owned = keep;
    let mut waiting = false;
    for partition in target {
        if owned.contains_key(partition) {
            continue;
        }
        if owned_by_another(partition) {
            waiting = true;
        } else {
            owned.insert(*partition, epoch);
        }
    }
    let previous_epoch = if current.epoch == epoch { current.previous_epoch } else { current.epoch };
    Current { epoch, previous_epoch, owned, revoking: BTreeMap::new(), waiting, ..*current }
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_types::{PartitionId, TopicId};

    fn p(n: i32) -> TopicIdPartition {
        TopicIdPartition { topic: TopicId([1; 16]), partition: PartitionId(n) }
    }

    fn set(list: &[i32]) -> Partitions {
        list.iter().map(|n| p(*n)).collect()
    }

    fn held(list: &[i32], at: i32) -> BTreeMap<TopicIdPartition, MemberEpoch> {
        list.iter().map(|n| (p(*n), MemberEpoch(at))).collect()
    }

    #[test]
    fn a_partition_moves_only_after_it_was_given_back() {
        let nobody = |_: &TopicIdPartition| false;
        let has = Current { epoch: MemberEpoch(1), owned: held(&[0, 1], 1), ..Current::default() };
        // The target is 1 and 2. Partition 0 is revoked first, and the epoch does not change.
        let first = step(&has, None, &set(&[1, 2]), MemberEpoch(2), nobody);
        assert_eq!(
            (first.epoch, &first.owned, &first.revoking),
            (MemberEpoch(1), &held(&[1], 1), &held(&[0], 1))
        );
        // Nothing changes until the member reports that it has given back 0.
        let said = |heard: Option<u64>, has: &[i32]| {
            let has = set(has);
            step(&first, Some(Report { has: &has, heard }), &set(&[1, 2]), MemberEpoch(2), |_| true)
        };
        assert_eq!(step(&first, None, &set(&[1, 2]), MemberEpoch(2), |_| true), first);
        for heard in [None, Some(1)] {
            assert_eq!(said(heard, &[0, 1]), first);
            assert_eq!(said(heard, &[]), first, "from before it got 1");
        }
        assert_eq!((has.step, first.step), (0, 1));
        assert_eq!(
            said(Some(0), &[1]),
            first,
            "from before it was asked to give 0 back, so from before it had it"
        );
        // Then the epoch advances. The member waits for a partition that another member has.
        let second = said(Some(1), &[1]);
        assert_eq!(second, said(None, &[1]), "one that does not say what it had heard is believed");
        assert_eq!(second.step, 2);
        assert_eq!(
            (second.epoch, second.previous_epoch, second.waiting),
            (MemberEpoch(2), MemberEpoch(1), true)
        );
        assert_eq!((&second.owned, second.revoking.len()), (&held(&[1], 1), 0));
        // It gets the partition when it is free, with the current epoch.
        let third = step(&second, None, &set(&[1, 2]), MemberEpoch(2), nobody);
        assert_eq!(third.owned, held(&[1], 1).into_iter().chain(held(&[2], 2)).collect());
        assert!(third.is_settled(MemberEpoch(2)));
        assert_eq!(step(&third, None, &set(&[1, 2]), MemberEpoch(2), nobody), third, "it stays there");
    }
}
