//! Tests of static members whose processes restart.

use super::*;
use thalweg_types::group::Assignor;

fn process(instance: &str) -> Process {
    Process { instance: Some(InstanceId::new(instance).unwrap()), ..Process::default() }
}

#[test]
fn a_static_member_that_comes_back_under_its_id_gets_the_same_and_its_former_commits_do_not_count() {
    let mut group = Driver::new(4);
    let instance = InstanceId::new("i").unwrap();
    group.processes.insert(member("a"), Process { instance: Some(instance.clone()), ..Process::default() });
    group.join("a").unwrap();
    group.join("b").unwrap();
    group.settle();
    let (had, others) = (group.has("a"), group.has("b"));
    let Committer::Member(id, epoch, _) = group.as_member("a") else { unreachable!("it is a member") };
    let former = Committer::Member(id, epoch, Some(instance));
    group.leaving = Some(epoch);
    group.send("a", MemberEpoch::LEAVE_FOR_NOW, None).unwrap();
    group.send("a", MemberEpoch::LEAVE_FOR_NOW, None).unwrap();
    group.join("a").unwrap();
    group.settle();
    assert_eq!((group.has("a"), group.has("b")), (had.clone(), others));
    assert_eq!(group.commit(former, had[0], 130), Err(ErrorCode::StaleMemberEpoch));
    let late = group.send("a", MemberEpoch::LEAVE_FOR_NOW, None).unwrap_err();
    assert_eq!(late.code, ErrorCode::FencedMemberEpoch);
}

#[test]
fn a_static_member_comes_back_to_its_partitions_and_the_old_process_is_fenced() {
    let mut group = Driver::new(4);
    let instance = InstanceId::new("i").unwrap();
    group.processes.insert(member("a1"), Process { instance: Some(instance.clone()), ..Process::default() });
    group.join("a1").unwrap();
    group.join("b").unwrap();
    group.settle();
    let had = group.has("a1");
    // Another process joins with the same instance id while the member is alive.
    group.processes.insert(member("a2"), Process { instance: Some(instance), ..Process::default() });
    assert_eq!(group.join("a2").unwrap_err().code, ErrorCode::FencedInstance);
    group.processes.remove(&member("a2"));
    let old = group.processes[&member("a1")].clone();
    group.leave("a1", MemberEpoch::LEAVE_FOR_NOW);
    let epoch = group.group.epoch;
    group.processes.insert(member("a2"), Process { instance: old.instance.clone(), ..Process::default() });
    group.join("a2").unwrap();
    assert_eq!((group.has("a2"), group.group.epoch), (had, epoch), "nothing moved");
    group.processes.insert(member("a1"), Process { has: Partitions::new(), ..old });
    assert_eq!(group.beat("a1").unwrap_err().code, ErrorCode::FencedInstance);
}

/// A restart changes the member ids, and assignors process members in the order of their names.
#[test]
fn a_restart_does_not_move_what_others_have_with_any_assignor() {
    for assignor in ["range", "roundrobin", "uniform"] {
        let mut group = Driver { assignor: Some(assignor), ..Driver::new(6) };
        for (id, instance) in [("a", "i1"), ("b", "i2"), ("c", "i3")] {
            group.processes.insert(member(id), process(instance));
            group.join(id).unwrap();
        }
        group.settle();
        let had = ["a", "b", "c"].map(|id| group.has(id));
        group.leave("a", MemberEpoch::LEAVE_FOR_NOW);
        group.processes.insert(member("z"), process("i1"));
        group.join("z").unwrap();
        // Something triggers the next assignment.
        let next_epoch = Change::Group(Some(group.group.with_next_epoch()));
        group.replay(vec![next_epoch]);
        group.settle();
        assert_eq!(["z", "b", "c"].map(|id| group.has(id)), had, "{assignor}");
    }
}

/// The process was a member with the same id before, without an instance id or with another one.
#[test]
fn who_takes_a_name_leaves_what_it_had_to_others() {
    let mut group = Driver::new(4);
    group.processes.insert(member("a"), process("i"));
    group.join("a").unwrap();
    group.join("b").unwrap();
    group.settle();
    group.leave("a", MemberEpoch::LEAVE_FOR_NOW);
    group.processes.insert(member("b"), process("i"));
    group.join("b").unwrap();
    group.settle();
    assert_eq!(group.has("b"), [0, 1, 2, 3]);
}

#[test]
fn the_names_of_one_assignor_are_counted_together() {
    let mut group = Driver::new(4);
    for (id, assignor) in [("a", "sticky"), ("b", "uniform"), ("c", "range")] {
        group.assignor = Some(assignor);
        group.join(id).unwrap();
        group.settle();
    }
    assert_eq!(group.group.assignor, Assignor::Uniform);
}
