//! Decides which replica leads a partition after a broker fails, returns or stops, and which replicas are
//! then in sync or eligible. All functions are pure.
//!
//! ```text
//!   clean election:    an active member of the ISR, else an active eligible replica
//!                      (then the only member of the ISR), else no leader
//!   unclean election:  any active replica, preferably one that is neither lost nor just being added
//! ```
//! Every rule ends with [`finish`]. It removes what is no longer valid, completes a finished reassignment,
//! and increases the epochs.

use super::image::PartitionImage;
use thalweg_types::replication::{default_min_insync, effective_min_insync};
use thalweg_types::{BrokerId, LeaderEpoch, PartitionEpoch};

/// The configuration and the broker states that an election depends on.
#[derive(Clone, Copy)]
pub(super) struct Rules<'a> {
    /// Whether a broker may lead.
    pub(super) active: &'a dyn Fn(BrokerId) -> bool,
    /// Whether unclean elections are allowed, which may lose records.
    pub(super) unclean: bool,
    /// `min.insync.replicas`. `None` stands for the default.
    pub(super) min_insync_replicas: Option<usize>,
}

/// How much of its data a broker has after a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReturnedData {
    /// All data that it has ever acknowledged as flushed.
    Complete,
    /// The end of the log may be missing, because it was only in memory and the log was not closed cleanly.
    Uncertain,
    /// A log directory is missing, so the broker may have no data of the partition.
    Missing,
}

/// Broker `gone` was fenced. It leaves the ISR unless it is the last member. If it was the leader, another
/// replica leads.
pub(super) fn after_fencing(
    partition: &PartitionImage,
    gone: BrokerId,
    rules: Rules<'_>,
) -> Option<PartitionImage> {
    if !partition.replicas.contains(&gone) {
        return None;
    }
    let mut next = partition.clone();
    leave_isr(&mut next, gone);
    if partition.leader == gone || !partition.is_online() {
        elect(&mut next, rules);
    }
    finish(partition, next, rules)
}

/// A new process of broker `id` was registered. It is still fenced. `disks_are_back` means that it has all
/// log directories again whose loss made partitions lost.
pub(super) fn after_registration(
    partition: &PartitionImage,
    id: BrokerId,
    returned: ReturnedData,
    disks_are_back: bool,
    rules: Rules<'_>,
) -> Option<PartitionImage> {
    if !partition.replicas.contains(&id) {
        return None;
    }
    let mut next = partition.clone();
    if partition.lost && partition.isr == [id] {
        next.lost = !disks_are_back;
    } else if returned == ReturnedData::Complete {
        leave_isr(&mut next, id);
    } else {
        remove_untrusted(&mut next, id, returned);
    }
    if partition.leader == id || !partition.is_online() {
        elect(&mut next, rules);
    }
    finish(partition, next, rules)
}

/// A broker became active, or the topic's configuration changed. A partition without a leader gets one if
/// possible.
pub(super) fn elect_if_offline(partition: &PartitionImage, rules: Rules<'_>) -> Option<PartitionImage> {
    let mut next = partition.clone();
    if !partition.is_online() {
        elect(&mut next, rules);
    }
    finish(partition, next, rules)
}

/// Broker `leaving` wants to stop. If another member of the ISR is active, `leaving` leaves the ISR and gives
/// up the leadership. Otherwise it stays the leader: while the broker still runs, this is better than no
/// leader.
pub(super) fn after_shutdown_request(
    partition: &PartitionImage,
    leaving: BrokerId,
    rules: Rules<'_>,
) -> Option<PartitionImage> {
    if !partition.isr.contains(&leaving) {
        return None;
    }
    let may_follow = |id| id != leaving && partition.isr.contains(&id) && (rules.active)(id);
    let successor = first_of(&partition.replicas, may_follow)?;
    let mut next = partition.clone();
    leave_isr(&mut next, leaving);
    if partition.leader == leaving {
        next.leader = successor;
    }
    finish(partition, next, rules)
}

/// The leader cannot serve the partition. The first of `successors` that is active and eligible becomes the
/// leader, and the old leader leaves the ISR. With a `damaged` log the old leader is not eligible either.
/// `None` if no successor can lead.
pub(super) fn after_hand_over(
    partition: &PartitionImage,
    successors: &[BrokerId],
    damaged: bool,
    rules: Rules<'_>,
) -> Option<PartitionImage> {
    let leaving = partition.leader;
    let could_lead = |id: BrokerId| id != leaving && partition.is_eligible(id) && (rules.active)(id);
    let successor = first_of(successors, could_lead)?;
    let mut next = partition.clone();
    if partition.isr.contains(&successor) {
        leave_isr(&mut next, leaving);
    } else {
        lead_alone(&mut next, successor);
    }
    next.leader = successor;
    if damaged {
        next.elr.retain(|id| *id != leaving);
    }
    finish(partition, next, rules)
}

/// The leader changes the ISR. The new ISR contains the leader. The caller has checked this.
pub(super) fn after_isr_change(
    partition: &PartitionImage,
    isr: Vec<BrokerId>,
    rules: Rules<'_>,
) -> Option<PartitionImage> {
    let mut next = partition.clone();
    next.elr.extend(partition.isr.iter().filter(|id| !isr.contains(id)));
    next.elr.retain(|id| !isr.contains(id));
    next.isr = isr;
    finish(partition, next, rules)
}

/// The preferred replica becomes the leader if it is in sync and active.
pub(super) fn elect_preferred(partition: &PartitionImage, rules: Rules<'_>) -> Option<PartitionImage> {
    let preferred = partition.preferred_leader();
    if partition.lost || !partition.isr.contains(&preferred) || !(rules.active)(preferred) {
        return None;
    }
    finish(partition, PartitionImage { leader: preferred, ..partition.clone() }, rules)
}

/// Elects a leader for a partition that has none, or whose leader cannot continue.
pub(super) fn elect(next: &mut PartitionImage, rules: Rules<'_>) {
    if next.isr.is_empty() {
        // The ISR is unknown. Only the replicas' logs show which replica has all committed records; see
        // `apply::recovery`.
        next.leader = BrokerId::NONE;
        return;
    }
    let find =
        |wanted: &dyn Fn(BrokerId) -> bool| first_of(&next.replicas, |id| (rules.active)(id) && wanted(id));
    if !next.lost {
        if let Some(member) = find(&|id| next.isr.contains(&id)) {
            next.leader = member;
            return;
        }
        if let Some(eligible) = find(&|id| next.elr.contains(&id)) {
            lead_alone(next, eligible);
            next.leader = eligible;
            return;
        }
    }
    let has_nothing = |id: BrokerId| next.adding.contains(&id) || (next.lost && next.isr.contains(&id));
    next.leader = match find(&|id| !has_nothing(id)).or_else(|| find(&|_| true)) {
        Some(any) if rules.unclean => {
            // Records that this replica lacks are lost, even if others have acknowledged them. So no other
            // replica is in sync with it.
            (next.isr, next.elr, next.lost) = (vec![any], Vec::new(), false);
            any
        }
        _ => BrokerId::NONE,
    };
}

/// Completes a change of a partition and increases its epochs. `None` if nothing has changed.
pub(super) fn finish(
    before: &PartitionImage,
    mut next: PartitionImage,
    rules: Rules<'_>,
) -> Option<PartitionImage> {
    complete_reassignment(&mut next, rules);
    let PartitionImage { replicas, isr, elr, .. } = &mut next;
    let place = |id: &BrokerId| replicas.iter().position(|replica| replica == id);
    isr.sort_unstable_by_key(place);
    elr.sort_unstable_by_key(place);
    elr.dedup();
    // From now on, records may be committed that the eligible replicas lack. Without a leader nothing is
    // committed.
    if next.is_online() && next.isr.len() >= next.min_insync(rules.min_insync_replicas) {
        next.elr.clear();
    }
    debug_assert!(!next.isr.is_empty() || before.isr.is_empty(), "the last member stays: {next:?}");
    if next == *before {
        return None;
    }
    if next.leader != before.leader {
        next.leader_epoch = LeaderEpoch(before.leader_epoch.get().saturating_add(1));
    }
    next.partition_epoch = PartitionEpoch(before.partition_epoch.get().saturating_add(1));
    Some(next)
}

/// Completes a reassignment when all new replicas are in sync and enough of the target replicas are. The
/// change must not make the ISR smaller than `min.insync.replicas`, unless it is already smaller.
fn complete_reassignment(next: &mut PartitionImage, rules: Rules<'_>) {
    let added = next.adding.iter().all(|id| next.isr.contains(id));
    if !next.is_reassigning() || !next.is_online() || !added {
        return;
    }
    let target: Vec<BrokerId> = next.target_replicas().collect();
    let isr: Vec<BrokerId> = next.isr.iter().copied().filter(|id| target.contains(id)).collect();
    let min_insync = rules.min_insync_replicas.unwrap_or(default_min_insync(target.len()));
    let enough = effective_min_insync(min_insync, target.len()).min(next.isr.len());
    if isr.is_empty() || isr.len() < enough {
        return;
    }
    let leader = if target.contains(&next.leader) {
        next.leader
    } else {
        match first_of(&target, |id| isr.contains(&id) && (rules.active)(id)) {
            Some(successor) => successor,
            None => return,
        }
    };
    next.elr.retain(|id| target.contains(id));
    (next.leader, next.replicas, next.isr) = (leader, target, isr);
    next.adding.clear();
    next.removing.clear();
}

/// Removes a broker with complete data from the ISR. The last member stays, because only this member is known
/// to have all acknowledged records. A removed broker is eligible as long as nothing can be committed;
/// [`finish`] checks this.
fn leave_isr(next: &mut PartitionImage, gone: BrokerId) {
    if next.isr.len() > 1 && next.isr.contains(&gone) {
        next.isr.retain(|id| *id != gone);
        next.elr.push(gone);
    }
}

/// Makes an eligible replica the only member of the ISR, because it is about to become the leader. The other
/// replicas have all committed records too, but not those that the new leader will append.
fn lead_alone(next: &mut PartitionImage, eligible: BrokerId) {
    next.elr.append(&mut next.isr);
    next.elr.retain(|id| *id != eligible);
    next.isr.push(eligible);
}

/// Removes a broker that may lack acknowledged records from the ISR and the eligible replicas. If no other
/// replica has all committed records, the broker stays: an uncertain log is still the best one, but without a
/// log the partition is lost.
fn remove_untrusted(next: &mut PartitionImage, id: BrokerId, returned: ReturnedData) {
    if !next.is_eligible(id) {
        return;
    }
    if next.isr.len() + next.elr.len() == 1 {
        next.lost = returned == ReturnedData::Missing;
        return;
    }
    next.isr.retain(|member| *member != id);
    next.elr.retain(|member| *member != id);
    if next.isr.is_empty() {
        next.isr.push(next.elr.remove(0));
    }
}

fn first_of(replicas: &[BrokerId], wanted: impl Fn(BrokerId) -> bool) -> Option<BrokerId> {
    replicas.iter().copied().find(|id| wanted(*id))
}

#[cfg(test)]
mod tests;
