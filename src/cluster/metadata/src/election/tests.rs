//! Tests of each rule with a table of cases. A partition is written as "leader [isr] elr, leader
//! epoch/partition epoch". All cases start at epochs 4/9.

use super::*;

fn ids(text: &str) -> Vec<BrokerId> {
    text.split_whitespace().map(|id| BrokerId(id.parse().unwrap())).collect()
}

/// Parses "leader [isr] elr" with the replicas 1 2 3, and "lost" after the ISR if the partition is lost.
fn partition(text: &str) -> PartitionImage {
    let (leader, rest) = text.split_once(" [").unwrap();
    let (isr, elr) = rest.split_once(']').unwrap();
    PartitionImage {
        tier: None,
        leader: BrokerId(if leader == "-" { -1 } else { leader.parse().unwrap() }),
        leader_epoch: LeaderEpoch(4),
        partition_epoch: PartitionEpoch(9),
        replicas: ids("1 2 3"),
        isr: ids(isr),
        elr: ids(elr.trim_end_matches("lost")),
        adding: vec![],
        removing: vec![],
        lost: elr.ends_with("lost"),
    }
}

fn moving(text: &str, replicas: &str, adding: &str, removing: &str) -> PartitionImage {
    PartitionImage {
        replicas: ids(replicas),
        adding: ids(adding),
        removing: ids(removing),
        ..partition(text)
    }
}

fn shown(partition: &PartitionImage) -> String {
    let list = |ids: &[BrokerId]| ids.iter().map(BrokerId::to_string).collect::<Vec<_>>().join(" ");
    let PartitionImage { leader, isr, elr, .. } = partition;
    let leader = if partition.is_online() { leader.to_string() } else { "-".to_owned() };
    let elr = if elr.is_empty() { String::new() } else { format!(" {}", list(elr)) };
    let lost = if partition.lost { " lost" } else { "" };
    let epochs = format!("{}/{}", partition.leader_epoch, partition.partition_epoch);
    format!("{leader} [{}]{elr}{lost}, {epochs}", list(isr))
}

/// Applies a rule with the brokers of `active` alive and min.insync.replicas `min`.
#[track_caller]
fn expect(
    active: &str,
    min: usize,
    unclean: bool,
    rule: impl Fn(Rules<'_>) -> Option<PartitionImage>,
    wanted: &str,
) {
    let listed = ids(active);
    let active = |id| listed.contains(&id);
    let got = rule(Rules { active: &active, unclean, min_insync_replicas: Some(min) });
    assert_eq!(got.as_ref().map_or_else(|| "same".to_owned(), shown), wanted);
}

#[test]
fn fencing_a_broker() {
    // before, fenced broker, active, min.insync.replicas, unclean -> after
    let cases = [
        // The next in-sync replica leads, and the fenced broker leaves the ISR.
        ("1 [1 2 3]", 1, "2 3", 1, false, "2 [2 3], 5/10"),
        // Not the next replica in the list, but the next one in sync.
        ("1 [1 3]", 1, "2 3", 1, false, "3 [3], 5/10"),
        // A follower leaves the ISR. The leader and its epoch stay.
        ("1 [1 2 3]", 2, "1 3", 1, false, "1 [1 3], 4/10"),
        // A follower outside the ISR changes nothing.
        ("1 [1 3]", 2, "1 3", 1, false, "same"),
        // The last member of the ISR: no leader, but the ISR stays.
        ("1 [1]", 1, "2 3", 1, false, "- [1], 5/10"),
        // The same with unclean elections allowed.
        ("1 [1]", 1, "2 3", 1, true, "2 [2], 5/10"),
        ("1 [1]", 1, "", 1, true, "- [1], 5/10"),
        // An unclean election is only the last resort.
        ("1 [1 3]", 1, "2 3", 1, true, "3 [3], 5/10"),
        // A broker without a replica.
        ("1 [1]", 7, "1", 1, false, "same"),
        // No leader before, and none possible now.
        ("- [1]", 2, "3", 1, false, "same"),
        // If the ISR is still large enough, a broker that leaves it is not eligible, because more records
        // will be committed.
        ("1 [1 2 3]", 3, "1 2", 2, false, "1 [1 2], 4/10"),
        // If the ISR is too small, the broker is eligible.
        ("1 [1 2]", 2, "1 3", 2, false, "1 [1] 2, 4/10"),
        ("1 [1 2 3]", 1, "2 3", 3, false, "2 [2 3] 1, 5/10"),
        // The last member of the ISR is fenced. An eligible replica leads, and the fenced broker becomes
        // eligible.
        ("1 [1] 2", 1, "2 3", 2, false, "2 [2] 1, 5/10"),
        ("1 [1] 2 3", 1, "3", 2, false, "3 [3] 1 2, 5/10"),
        // An eligible replica is preferred to an unclean election.
        ("1 [1] 3", 1, "2 3", 2, true, "3 [3] 1, 5/10"),
        // No eligible replica is active. The ISR and the eligible replicas stay.
        ("1 [1] 2", 1, "3", 2, false, "- [1] 2, 5/10"),
        // After an unclean election no replica is eligible, because the leader has another history.
        ("1 [1] 2", 1, "3", 2, true, "3 [3], 5/10"),
        // An eligible replica that is fenced stays eligible.
        ("1 [1] 2", 2, "1 3", 2, false, "same"),
    ];
    for (before, gone, active, min, unclean, after) in cases {
        let before = partition(before);
        expect(active, min, unclean, |rules| after_fencing(&before, BrokerId(gone), rules), after);
    }
}

#[test]
fn a_broker_that_returns() {
    let cases = [
        ("- [2]", "2 3", 1, false, "2 [2], 5/10"),
        ("- [2]", "1 3", 1, false, "same"),
        ("- [2]", "1 3", 1, true, "1 [1], 5/10"),
        ("- [2]", "1 2", 1, true, "2 [2], 5/10"),
        ("2 [2]", "1 2", 1, false, "same"),
        // Members of the ISR first, then eligible replicas.
        ("- [2] 1", "1 2", 2, false, "2 [2] 1, 5/10"),
        ("- [2] 1", "1 3", 2, false, "1 [1] 2, 5/10"),
        ("- [2] 1", "3", 2, false, "same"),
        // Without a leader nothing is committed, so eligible replicas stay eligible. With a leader this may
        // end.
        ("- [2] 1", "3", 1, false, "same"),
        ("- [2] 1", "1", 1, false, "1 [1], 5/10"),
        ("2 [2] 1", "1 2", 1, false, "2 [2], 4/10"),
        // The last member has lost its data. Other replicas lead only after an unclean election, and this one
        // is the last choice.
        ("- [1]lost", "1 2", 1, false, "same"),
        ("- [1]lost", "1 2", 1, true, "2 [2], 5/10"),
        ("- [1]lost", "1", 1, true, "1 [1], 5/10"),
    ];
    for (before, active, min, unclean, after) in cases {
        let before = partition(before);
        expect(active, min, unclean, |rules| elect_if_offline(&before, rules), after);
    }
}

#[test]
fn a_broker_that_wants_to_stop() {
    let cases = [
        ("1 [1 2 3]", 1, "2 3", 1, "2 [2 3], 5/10"),
        ("1 [1 2]", 2, "1 3", 1, "1 [1], 4/10"),
        // No other replica is in sync: the broker keeps leading until it is fenced.
        ("1 [1]", 1, "2 3", 1, "same"),
        ("1 [1 2]", 1, "3", 1, "same"),
        ("1 [1]", 3, "1 2", 1, "same"),
        // The broker has all committed records when it leaves.
        ("1 [1 2]", 1, "2 3", 2, "2 [2] 1, 5/10"),
        // An eligible replica may lack records that the leader has acknowledged alone, so it does not take
        // over yet.
        ("1 [1] 2", 1, "2 3", 2, "same"),
    ];
    for (before, leaving, active, min, after) in cases {
        let before = partition(before);
        expect(active, min, false, |rules| after_shutdown_request(&before, BrokerId(leaving), rules), after);
    }
}

#[test]
fn a_leader_that_cannot_serve() {
    // before, successors, active, min.insync.replicas, damaged -> after
    let cases = [
        // The best successor leads. The old leader leaves the ISR, because it cannot keep up.
        ("1 [1 2 3]", "3 2", "1 2 3", 2, false, "3 [2 3], 5/10"),
        ("1 [1 2 3]", "2", "1 2 3", 2, false, "2 [2 3], 5/10"),
        // The old leader has all committed records as long as no more can be committed.
        ("1 [1 2]", "2", "1 2 3", 2, false, "2 [2] 1, 5/10"),
        // Except if its log is damaged.
        ("1 [1 2]", "2", "1 2 3", 2, true, "2 [2], 5/10"),
        // The leader had already removed the others from the ISR: they are eligible.
        ("1 [1] 2 3", "3 2", "1 2 3", 2, false, "3 [3] 1 2, 5/10"),
        ("1 [1] 2 3", "3 2", "1 2 3", 2, true, "3 [3] 2, 5/10"),
        ("1 [1 2] 3", "3", "1 2 3", 3, false, "3 [3] 1 2, 5/10"),
        // A replica that may lack records never leads, neither does a replica that is down, nor the old
        // leader itself.
        ("1 [1 2]", "3", "1 2 3", 1, false, "same"),
        ("1 [1]", "2 3", "1 2 3", 1, true, "same"),
        ("1 [1 2]", "2", "1 3", 2, false, "same"),
        ("1 [1 2]", "1", "1 2 3", 2, false, "same"),
        ("1 [1 2 3]", "", "1 2 3", 2, false, "same"),
        ("1 [1 2 3]", "9 2", "1 2 3", 2, false, "2 [2 3], 5/10"),
    ];
    for (before, successors, active, min, damaged, after) in cases {
        let before = partition(before);
        let rule = |rules: Rules<'_>| after_hand_over(&before, &ids(successors), damaged, rules);
        expect(active, min, false, rule, after);
    }
}

#[test]
fn a_new_process_of_a_broker() {
    use ReturnedData::{Complete, Missing, Uncertain};
    // before, broker, its data, active, unclean -> after, with min.insync.replicas 2
    let cases = [
        // The data is complete: the same result as for fencing.
        ("1 [1 2 3]", 1, Complete, "2 3", false, "2 [2 3], 5/10"),
        ("1 [1 2]", 1, Complete, "2", false, "2 [2] 1, 5/10"),
        ("- [1] 2", 1, Complete, "3", false, "same"),
        ("- [2] 1", 1, Complete, "3", false, "same"),
        // A replica with uncertain data is not eligible if another replica has all records.
        ("1 [1 2]", 1, Uncertain, "2", false, "2 [2], 5/10"),
        ("- [2] 1", 1, Uncertain, "3", false, "- [2], 4/10"),
        ("- [1] 2", 1, Uncertain, "3", false, "- [2], 4/10"),
        ("- [1] 2 3", 1, Uncertain, "", false, "- [2] 3, 4/10"),
        ("1 [1] 2", 1, Uncertain, "2 3", false, "2 [2], 5/10"),
        // If no other replica has all records, it stays, because it has the most.
        ("- [1]", 1, Uncertain, "2 3", false, "same"),
        ("1 [1]", 1, Uncertain, "2 3", false, "- [1], 5/10"),
        // With an empty disk the same, except that an empty log never has the most.
        ("1 [1 2]", 1, Missing, "2", false, "2 [2], 5/10"),
        ("- [1] 2", 1, Missing, "3", false, "- [2], 4/10"),
        ("1 [1]", 1, Missing, "2 3", false, "- [1] lost, 5/10"),
        ("- [1]", 1, Missing, "2 3", false, "- [1] lost, 4/10"),
        ("- [1]", 1, Missing, "2 3", true, "2 [2], 5/10"),
        ("- [1]lost", 1, Missing, "2 3", false, "same"),
        ("- [1]lost", 1, Complete, "2 3", false, "same"),
        // A replica outside the ISR changes nothing.
        ("2 [2 3]", 1, Missing, "2 3", false, "same"),
        ("- [2]lost", 1, Missing, "3", false, "same"),
    ];
    for (before, id, returned, active, unclean, after) in cases {
        let before = partition(before);
        let rule = |rules: Rules<'_>| after_registration(&before, BrokerId(id), returned, false, rules);
        expect(active, 2, unclean, rule, after);
    }
    // The disks are back. The broker leads when it is active.
    let lost = partition("- [1]lost");
    for (id, after) in [(1, "- [1], 4/10"), (2, "same")] {
        expect("2 3", 2, false, |rules| after_registration(&lost, BrokerId(id), Missing, true, rules), after);
    }
}

#[test]
fn a_leader_that_changes_its_isr() {
    let cases = [
        ("1 [1 2 3]", "1 2", 2, "1 [1 2], 4/10"),
        ("1 [1 2 3]", "1", 2, "1 [1] 2 3, 4/10"),
        ("1 [1] 2 3", "1 3", 3, "1 [1 3] 2, 4/10"),
        ("1 [1] 2 3", "1 3", 2, "1 [1 3], 4/10"),
        ("1 [1 2]", "1 2", 2, "same"),
    ];
    for (before, isr, min, after) in cases {
        let before = partition(before);
        expect("1 2 3", min, false, |rules| after_isr_change(&before, ids(isr), rules), after);
    }
}

#[test]
fn the_preferred_replica_leads_only_when_it_may() {
    let cases = [
        ("2 [1 2]", "1 2 3", "1 [1 2], 5/10"),
        ("1 [1 2]", "1 2 3", "same"),
        ("2 [2 3]", "1 2 3", "same"),
        ("2 [1 2]", "2 3", "same"),
        ("2 [2] 1", "1 2", "same"),
        ("- [1]lost", "1", "same"),
    ];
    for (before, active, after) in cases {
        let before = partition(before);
        expect(active, 2, false, |rules| elect_preferred(&before, rules), after);
    }
}

#[test]
fn a_reassignment_ends_when_all_that_is_new_is_in_sync() {
    // before, replicas, adding, removing, new ISR, min -> after, and the new replicas if the reassignment is
    // complete
    let cases = [
        ("1 [1 2]", "3 1 2", "3", "2", "1 2 3", 1, "1 [3 1], 4/10", Some("3 1")),
        // Not complete yet.
        ("1 [1]", "3 4 1", "3 4", "1", "1 3", 1, "1 [3 1], 4/10", None),
        // The leader will be removed: the first target replica that can lead becomes the leader.
        ("1 [3 1]", "3 4 1", "3 4", "1", "1 3 4", 1, "3 [3 4], 5/10", Some("3 4")),
        // The ISR would become smaller than it is and smaller than min.insync.replicas.
        ("1 [3 1]", "3 2 1", "3", "1", "1 3", 2, "same", None),
        ("1 [3 1]", "3 2 1", "3", "1", "1 2 3", 2, "3 [3 2], 5/10", Some("3 2")),
        // The ISR is already smaller than min.insync.replicas.
        ("1 [1]", "3 2 1", "3", "1", "1 3", 3, "1 [3 1], 4/10", None),
        // An eligible replica has been removed.
        ("1 [1] 2", "3 1 2", "3", "2", "1 3", 3, "1 [3 1], 4/10", Some("3 1")),
        // With fewer replicas, fewer must be in sync.
        ("1 [1 2]", "1 2 3", "", "2 3", "1 2", 2, "1 [1], 4/10", Some("1")),
    ];
    for (before, replicas, adding, removing, isr, min, after, ended) in cases {
        let before = moving(before, replicas, adding, removing);
        let listed = ids("1 2 3 4");
        let active = |id| listed.contains(&id);
        let rules = Rules { active: &active, unclean: false, min_insync_replicas: Some(min) };
        let next = after_isr_change(&before, ids(isr), rules);
        let what = format!("{before:?} -> {isr}");
        assert_eq!(next.as_ref().map_or_else(|| "same".to_owned(), shown), after, "{what}");
        let next = next.unwrap_or(before);
        let end = (!next.is_reassigning()).then(|| next.replicas.clone());
        assert_eq!(end, ended.map(ids), "{what}");
    }
    // The new leader must be active.
    let before = moving("1 [3 1]", "3 1", "3", "1");
    let rule = |rules: Rules<'_>| after_isr_change(&before, ids("1 3"), rules);
    expect("1", 1, false, rule, "same");
    expect("1 3", 1, false, rule, "3 [3], 5/10");
}

#[test]
fn a_replica_that_is_being_added_is_the_last_choice_of_an_unclean_election() {
    let before = moving("- [1]", "3 2 1", "3", "1");
    expect("2 3", 1, true, |rules| elect_if_offline(&before, rules), "2 [2], 5/10");
    // It is the only active replica: then the reassignment completes without the others.
    let before = moving("- [1]", "3 1", "3", "1");
    expect("3", 1, true, |rules| elect_if_offline(&before, rules), "3 [3], 5/10");
}
