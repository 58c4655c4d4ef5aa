//! Tests of requests that a slow broker delivers late. They must not free partitions that their member still
//! reads.

use super::records::GroupValue;
use super::*;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::access::Principal;
use thalweg_types::group::Partitions;
use thalweg_types::group::{InstanceId, MemberEpoch, MemberId, Subscription};
use thalweg_types::{ErrorCode, PartitionId, Refusal, Timestamp, TopicId, TopicIdPartition, TopicName};

struct OneTopic;

impl TopicLookup for OneTopic {
    fn topic(&self, _: &TopicName) -> Option<(TopicId, i32)> {
        Some((TopicId([1; 16]), 2))
    }

    fn matching(&self, _: &str) -> Arc<BTreeSet<TopicName>> {
        Arc::default()
    }
}

fn set(list: &[i32]) -> Partitions {
    list.iter().map(|n| TopicIdPartition { topic: TopicId([1; 16]), partition: PartitionId(*n) }).collect()
}

fn id(name: &str) -> MemberId {
    MemberId::new(name).unwrap()
}

fn beat(name: &str, epoch: i32, has: &[i32], heard: Option<u64>) -> Heartbeat {
    let wish = Subscription { topics: [TopicName::new("t").unwrap()].into(), ..Subscription::default() };
    Heartbeat {
        reader: None,
        member: id(name),
        epoch: MemberEpoch(epoch),
        instance: None,
        subscription: (epoch == 0).then_some(wish),
        has: Some(set(has)),
        heard,
        attempt: None,
        client_id: "c".into(),
        host: "h".into(),
        session_timeout: Duration::from_secs(45),
        rebalance_timeout: Duration::from_secs(300),
        leaving: None,
    }
}

fn join(name: &str, life: u64, number: u64) -> Heartbeat {
    beat(name, 0, &[], None).at(life, number)
}

impl Heartbeat {
    fn at(self, life: u64, number: u64) -> Heartbeat {
        Heartbeat { attempt: Some(Attempt { life, number }), ..self }
    }
}

fn say(group: &mut Group, beat: &Heartbeat) -> Result<HeartbeatOutcome, Refusal> {
    let (changes, response) = group.heartbeat(beat, Timestamp(1))?;
    changes.iter().for_each(|change| group.replay(change));
    Ok(response)
}

fn assign(group: &mut Group) {
    let spec = TopicSpec { name: "t".into(), racks: vec![BTreeSet::new(); 2] };
    let changes = group.assign(&OneTopic, |_| Some(spec.clone()));
    changes.iter().for_each(|change| group.replay(change));
}

/// Sets the target as if the next assignment had computed it.
fn aim(group: &mut Group, targets: &[(&str, &[i32])]) {
    let epoch = MemberEpoch(group.epoch.0 + 1);
    group.replay(&Change::Group(Some(GroupValue { epoch, target_epoch: epoch, ..group.value() })));
    for (name, target) in targets {
        group.replay(&Change::Target(id(name), Some(Arc::new(set(target)))));
    }
}

fn current(group: &Group, name: &str) -> Current {
    group.members[&id(name)].current.clone()
}

/// "a" has both partitions. "b" is new and gets partition 1 from "a".
fn two_members() -> Group {
    let mut group = Group::default();
    say(&mut group, &join("a", 1, 1)).unwrap();
    assign(&mut group);
    say(&mut group, &join("a", 1, 2)).unwrap();
    say(&mut group, &join("b", 2, 1)).unwrap();
    aim(&mut group, &[("a", &[0]), ("b", &[1])]);
    group
}

#[test]
fn a_delayed_report_does_not_give_back_a_new_partition() {
    let mut group = two_members();
    let epoch = say(&mut group, &join("b", 2, 2)).unwrap().epoch.0;
    let waits = current(&group, "b");
    assert!(waits.waiting && waits.owned.is_empty());
    // The member reports that it has no partitions, but the request is delayed.
    let late = beat("b", epoch, &[], Some(waits.step));
    // Meanwhile it gets the partition, in the same epoch, and the next assignment revokes it again.
    let a = current(&group, "a").epoch.0;
    say(&mut group, &beat("a", a, &[0, 1], None)).unwrap();
    let told = Some(current(&group, "a").step);
    say(&mut group, &beat("a", a, &[0], told)).unwrap();
    say(&mut group, &beat("b", epoch, &[], Some(waits.step))).unwrap();
    assert!(current(&group, "b").owned.keys().eq(set(&[1]).iter()));
    aim(&mut group, &[("a", &[0, 1]), ("b", &[])]);
    let told = Some(current(&group, "b").step);
    say(&mut group, &beat("b", epoch, &[1], told)).unwrap();
    let asked = current(&group, "b");
    assert!(asked.epoch.0 == epoch && asked.revoking.keys().eq(set(&[1]).iter()));

    say(&mut group, &late).unwrap();
    assert_eq!(current(&group, "b"), asked, "it reads 1, and has not given it back");
    say(&mut group, &beat("b", epoch, &[], Some(asked.step))).unwrap();
    assert!(current(&group, "b").revoking.is_empty(), "now it has");
}

#[test]
fn a_delayed_subscription_change_is_ignored() {
    let mut group = Group::default();
    say(&mut group, &join("a", 1, 1)).unwrap();
    assign(&mut group);
    let epoch = say(&mut group, &join("a", 1, 2)).unwrap().epoch.0;
    let wish = |topic: &str, number: u64| {
        let topics = [TopicName::new(topic).unwrap()].into();
        let subscription = Some(Subscription { topics, ..Subscription::default() });
        Heartbeat { subscription, ..beat("a", epoch, &[0, 1], None) }.at(1, number)
    };
    let wants = |group: &Group| group.members[&id("a")].subscription.topics.first().unwrap().to_string();
    // The request is delayed, and meanwhile the member changes its subscription again.
    let late = wish("x", 3);
    say(&mut group, &wish("y", 4)).unwrap();
    assert_eq!(wants(&group), "y");
    say(&mut group, &late).unwrap();
    assert_eq!(wants(&group), "y");
    // A new request for "x" is accepted.
    say(&mut group, &wish("x", 5)).unwrap();
    assert_eq!(wants(&group), "x");
    // The member changes its subscription to "y" and back, and only the second request arrives in time.
    let late = wish("y", 6);
    say(&mut group, &wish("x", 7)).unwrap();
    say(&mut group, &late).unwrap();
    assert_eq!(wants(&group), "x");
}

#[test]
fn a_delayed_copy_of_a_join_frees_no_partitions() {
    let mut group = two_members();
    let a = current(&group, "a");
    let response = say(&mut group, &beat("a", a.epoch.0, &[0, 1], None)).unwrap();
    assert_eq!(response.assignment, Some(set(&[0])));
    let asked = current(&group, "a");
    assert!(asked.revoking.keys().eq(set(&[1]).iter()));
    // Copies of both attempts arrive. Each gets the current state of the member as its response.
    for number in [1, 2] {
        let response = say(&mut group, &join("a", 1, number)).unwrap();
        assert_eq!((response.epoch, response.assignment), (asked.epoch, Some(set(&[0]))));
        assert_eq!(current(&group, "a"), asked);
    }
    // A new attempt starts a new membership, and so does another process with the same id.
    for begins in [join("a", 1, 3), join("a", 7, 1), join("a", 7, 2)] {
        say(&mut group, &begins).unwrap();
        let now = current(&group, "a");
        assert!(now.revoking.is_empty() && now.joined_by == begins.attempt && now.step > asked.step);
    }
}

#[test]
fn a_delayed_copy_of_a_join_does_not_bring_back_a_member_that_left_temporarily() {
    let mut group = Group::default();
    let instance = InstanceId::new("i");
    let named = |beat: Heartbeat| Heartbeat { instance: instance.clone().ok(), ..beat };
    say(&mut group, &named(join("a", 1, 1))).unwrap();
    assign(&mut group);
    say(&mut group, &named(join("a", 1, 2))).unwrap();
    say(&mut group, &named(Heartbeat { has: None, ..beat("a", -2, &[], None) })).unwrap();
    let refused = say(&mut group, &named(join("a", 1, 2))).unwrap_err();
    assert_eq!(refused.code, ErrorCode::FencedMemberEpoch);
    assert_eq!(current(&group, "a").epoch, MemberEpoch::LEAVE_FOR_NOW);
    // The member itself comes back.
    say(&mut group, &named(join("a", 1, 3))).unwrap();
}

#[test]
fn a_delayed_leave_does_not_remove_a_member_that_joined_again() {
    let mut group = Group::default();
    say(&mut group, &join("a", 1, 1)).unwrap();
    assign(&mut group);
    // The member gave up waiting for the response, left without a known epoch, and joined again.
    let goodbye = |life, number| Heartbeat {
        attempt: Some(Attempt { life, number }),
        has: None,
        ..beat("a", MemberEpoch::LEAVE.0, &[], None)
    };
    say(&mut group, &join("a", 1, 3)).unwrap();
    let refused = say(&mut group, &goodbye(1, 2)).unwrap_err();
    assert_eq!(
        (refused.code, refused.field.as_deref()),
        (ErrorCode::FencedMemberEpoch, Some("join_attempt"))
    );
    assert!(group.members.contains_key(&id("a")));
    // A request to leave that was sent after the join is accepted.
    say(&mut group, &goodbye(1, 4)).unwrap();
    assert!(group.members.is_empty());
}

#[test]
fn a_repeated_join_gets_the_current_assignment() {
    let mut group = Group::default();
    assert_eq!(say(&mut group, &join("a", 1, 1)).unwrap().epoch, MemberEpoch::JOIN);
    assign(&mut group);
    let response = say(&mut group, &join("a", 1, 1)).unwrap();
    assert_eq!((response.epoch, response.assignment), (MemberEpoch(1), Some(set(&[0, 1]))));
    assert_eq!(current(&group, "a").epoch, MemberEpoch(1));
}

#[test]
fn a_member_is_limited_as_soon_as_its_broker_says_so() {
    let mut group = two_members();
    let reader = |group: &Group| group.members[&id("a")].subscription.reader.clone();
    let limited = |name: &str| {
        let epoch = group.members[&id("a")].current.epoch.0;
        Heartbeat { reader: Principal::user(name).ok().map(Into::into), ..beat("a", epoch, &[0, 1], None) }
    };
    let (first, second) = (limited("first"), limited("second"));
    let before = group.epoch;
    say(&mut group, &first).unwrap();
    assert_eq!(reader(&group), first.reader);
    assert!(group.epoch > before, "the topics of the member are computed again");
    // A broker that does not check access yet changes nothing.
    let (now, epoch) = (group.epoch, current(&group, "a").epoch.0);
    say(&mut group, &beat("a", epoch, &[0, 1], None)).unwrap();
    assert_eq!((reader(&group), group.epoch), (first.reader, now));
    // No other principal can speak for the member, replace it or remove it.
    for epoch in [second.epoch, MemberEpoch::JOIN, MemberEpoch::LEAVE] {
        let refused = say(&mut group, &Heartbeat { epoch, ..second.clone() }).unwrap_err();
        assert!(refused.message.contains("another principal"), "{refused:?}");
    }
}
