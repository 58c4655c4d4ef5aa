//! Tests of members: they join, share partitions, leave, go away and expire.

use super::client::settle;
use super::*;

#[test]
fn members_share_partitions_and_surplus_members_have_none() {
    let mut rig = Rig::new(2);
    let mut clients: Vec<Client> = (0..5).map(|n| Client::new("g", &format!("m{n}"))).collect();
    for client in &mut clients {
        client.join(&mut rig).unwrap();
    }
    settle(&mut rig, &mut clients.iter_mut().collect::<Vec<_>>());
    let mut counts: Vec<usize> = clients.iter().map(|client| client.has.len()).collect();
    counts.sort_unstable();
    assert_eq!(counts, [0, 0, 0, 1, 1]);
    assert_eq!(rig.state("g"), v1::GroupState::Stable);
    // A heartbeat without changes gets the same response, and nothing is written.
    let written = rig.shard.written();
    assert_eq!(clients[0].beat(&mut rig).map(|told| told.epoch), Ok(clients[0].epoch));
    assert_eq!(rig.shard.written(), written, "a heartbeat that changes nothing writes nothing");
}

#[test]
fn a_first_member_gets_its_partitions_and_a_real_epoch() {
    let mut rig = Rig::new(3);
    let mut a = Client::new("g", "a");
    let call = a.send(&mut rig, 0);
    assert!(!rig.replies.contains_key(&call), "it waits for the first assignment");
    rig.pass(21);
    let told = a.hear(&mut rig, call).unwrap().unwrap();
    assert!(told.epoch > 0);
    assert_eq!(a.partitions(), [0, 1, 2]);
}

#[test]
fn an_expired_member_loses_its_partitions_and_cannot_commit() {
    let mut rig = Rig::new(4);
    let (mut a, mut b) = (Client::new("g", "a"), Client::new("g", "b"));
    a.join(&mut rig).unwrap();
    b.join(&mut rig).unwrap();
    settle(&mut rig, &mut [&mut a, &mut b]);
    let lost = a.partitions()[0];
    assert_eq!(a.commit(&mut rig, &[(lost, 5)]), Ok(vec![None]));
    // Member a is paused; b continues.
    for _ in 0..16 {
        rig.pass(3_000);
        b.beat(&mut rig).unwrap();
    }
    rig.pass(100);
    b.beat(&mut rig).unwrap();
    assert_eq!(b.partitions(), [0, 1, 2, 3]);
    assert_eq!(b.commit(&mut rig, &[(lost, 9)]), Ok(vec![None]));
    // Member a resumes. Its commits are refused, and b's commits stay.
    assert_eq!(a.commit(&mut rig, &[(lost, 6)]), Err(ErrorCode::UnknownMember));
    assert_eq!(a.beat(&mut rig), Err(ErrorCode::UnknownMember));
    let stale = a.clone();
    a.join(&mut rig).unwrap();
    settle(&mut rig, &mut [&mut a, &mut b]);
    // It is a member again, but with its old epoch it cannot commit its new partitions.
    assert_eq!(
        stale.commit(&mut rig, &[(a.partitions()[0], 6)]),
        Ok(vec![Some(ErrorCode::StaleMemberEpoch)])
    );
    assert!(rig.committed("g").contains(&(lost, 9)), "a committed offset never goes back");
}

#[test]
fn a_member_that_does_not_release_partitions_in_time_is_removed() {
    let mut rig = Rig::new(2);
    let (mut a, mut b) = (Client::new("g", "a"), Client::new("g", "b"));
    a.rebalance_ms = 5_000;
    a.join(&mut rig).unwrap();
    b.join(&mut rig).unwrap();
    rig.pass(100);
    // The member hears which partitions it must release, but ignores it.
    let had = a.has.clone();
    let told = a.beat(&mut rig).unwrap();
    assert_eq!(told.assignment.map(|kept| kept.len()), Some(1));
    (a.has, a.says) = (had, true);
    for _ in 0..4 {
        rig.pass(1_000);
        let call = a.send(&mut rig, 0);
        let response = client::told(rig.take(call).unwrap()).unwrap();
        assert_eq!(response.epoch, a.epoch, "it stays at its epoch");
        b.beat(&mut rig).unwrap();
        assert!(b.has.is_empty());
    }
    rig.pass(1_100);
    assert_eq!(a.beat(&mut rig), Err(ErrorCode::UnknownMember));
    rig.pass(100);
    b.beat(&mut rig).unwrap();
    assert_eq!(b.partitions(), [0, 1]);
}

#[test]
fn a_static_member_keeps_its_partitions_while_it_is_away() {
    let mut rig = Rig::new(4);
    let mut a = Client::new("g", "a1").instance("i");
    let mut b = Client::new("g", "b");
    a.join(&mut rig).unwrap();
    b.join(&mut rig).unwrap();
    settle(&mut rig, &mut [&mut a, &mut b]);
    let had = a.has.clone();
    assert_eq!(Client::new("g", "a2").instance("i").join(&mut rig), Err(ErrorCode::UnreleasedInstance));
    a.leave(&mut rig, -2).unwrap();
    rig.pass(30_000);
    b.beat(&mut rig).unwrap();
    assert_eq!(b.has.len(), 2, "nothing moved");
    let mut again = Client::new("g", "a2").instance("i");
    again.join(&mut rig).unwrap();
    assert_eq!(again.has, had);
    // The old process is fenced, both as a member and as an instance.
    assert_eq!(a.beat(&mut rig), Err(ErrorCode::FencedInstance));
    assert_eq!(a.commit(&mut rig, &[(a.partitions()[0], 1)]), Err(ErrorCode::FencedInstance));
    let nameless = Client { instance: String::new(), ..a.clone() };
    assert_eq!(nameless.commit(&mut rig, &[(a.partitions()[0], 1)]), Err(ErrorCode::UnknownMember));
    // It is away for longer than its session, so the others get its partitions.
    again.leave(&mut rig, -2).unwrap();
    for _ in 0..16 {
        rig.pass(3_000);
        b.beat(&mut rig).unwrap();
    }
    settle(&mut rig, &mut [&mut b]);
    assert_eq!(b.has.len(), 4);
}

#[test]
fn a_killed_static_member_is_replaced_at_once_but_not_a_living_one() {
    let mut rig = Rig::new(4);
    let (mut a, mut b) = (Client::new("g", "a1").instance("i"), Client::new("g", "b"));
    a.join(&mut rig).unwrap();
    b.join(&mut rig).unwrap();
    settle(&mut rig, &mut [&mut a, &mut b]);
    let had = a.has.clone();
    let mut again = Client::new("g", "a2").instance("i");
    // Its heartbeat is held, so it is alive.
    let held = a.send(&mut rig, 3_000);
    assert_eq!(rig.take(held), None);
    assert_eq!(again.join(&mut rig), Err(ErrorCode::FencedInstance));
    // Its connection breaks, and it reconnects before the other process asks again.
    cancel(&mut rig, held);
    let held = a.send(&mut rig, 3_000);
    assert_eq!(again.join(&mut rig), Err(ErrorCode::FencedInstance));
    // Its connection breaks, and it does not come back.
    cancel(&mut rig, held);
    let epoch = rig.group("g").epoch;
    let mut wrong = Client::new("g", "a3").instance("i").matching("(");
    assert_eq!(wrong.join(&mut rig), Err(ErrorCode::InvalidRequest));
    let stands = rig.group("g").members.values().all(|member| member.current.epoch.0 > 0);
    assert!(stands, "who is refused has put nobody out");
    again.join(&mut rig).unwrap();
    assert_eq!((&again.has, rig.group("g").epoch), (&had, epoch), "nothing moved");
    // If it is still alive, it is fenced.
    assert_eq!(a.beat(&mut rig), Err(ErrorCode::FencedInstance));
    assert_eq!(a.commit(&mut rig, &[(a.partitions()[0], 1)]), Err(ErrorCode::FencedInstance));
    assert_eq!(again.beat(&mut rig).map(|told| told.epoch), Ok(again.epoch));
}

#[test]
fn a_silent_static_member_keeps_its_instance_id_until_its_session_expires() {
    let mut rig = Rig::new(4);
    let mut a = Client::new("g", "a1").instance("i");
    a.join(&mut rig).unwrap();
    a.beat(&mut rig).unwrap();
    let mut again = Client::new("g", "a2").instance("i");
    rig.pass(44_000);
    assert_eq!(again.join(&mut rig), Err(ErrorCode::UnreleasedInstance));
    rig.pass(1_000);
    again.join(&mut rig).unwrap();
    settle(&mut rig, &mut [&mut again]);
    assert_eq!(again.has.len(), 4);
}

/// The caller of this call is gone.
fn cancel(rig: &mut Rig, call: CallId) {
    let mut out = Output::default();
    rig.shard.handle(call, ShardCall::Cancel, &rig.topics, rig.now, &mut out);
    assert!(out.replies.is_empty() && out.writes.is_empty());
}

#[test]
fn a_static_member_that_is_away_does_not_delay_a_rebalance() {
    let mut rig = Rig::new(4);
    let mut a = Client::new("g", "a1").instance("i");
    a.join(&mut rig).unwrap();
    a.leave(&mut rig, -2).unwrap();
    let mut b = Client::new("g", "b");
    b.join(&mut rig).unwrap();
    settle(&mut rig, &mut [&mut b]);
    assert_eq!(b.has.len(), 2, "it reads nothing, so there is nothing to wait for");
    let mut again = Client::new("g", "a2").instance("i");
    again.join(&mut rig).unwrap();
    settle(&mut rig, &mut [&mut again, &mut b]);
    assert_eq!((again.has.len(), b.has.len()), (2, 2));
    assert!(again.has.is_disjoint(&b.has));
}

/// The target gives its partitions to another member, and it leaves before it hears of that.
#[test]
fn a_static_member_that_leaves_keeps_only_its_target() {
    let mut rig = Rig::new(4);
    let (mut a, mut b) = (Client::new("g", "a1").instance("i"), Client::new("g", "b"));
    a.join(&mut rig).unwrap();
    settle(&mut rig, &mut [&mut a]);
    b.join(&mut rig).unwrap();
    rig.pass(1_000);
    assert_eq!(a.has.len(), 4);
    a.leave(&mut rig, -2).unwrap();
    settle(&mut rig, &mut [&mut b]);
    assert_eq!(b.has.len(), 2);
}

#[test]
fn only_a_static_member_comes_back() {
    let mut rig = Rig::new(1);
    let mut a = Client::new("g", "a");
    a.join(&mut rig).unwrap();
    assert_eq!(a.leave(&mut rig, -2), Err(ErrorCode::InvalidRequest));
    assert_eq!(a.leave(&mut rig, -1).map(|told| told.epoch), Ok(-1));
    assert_eq!(a.leave(&mut rig, -1), Err(ErrorCode::UnknownMember));
}

#[test]
fn groups_follow_new_extended_and_deleted_topics() {
    let mut rig = Rig::new(1);
    rig.create_topic("__internal", 2, true);
    let mut a = Client::new("g", "a").matching("t.*|__internal|later");
    a.join(&mut rig).unwrap();
    assert_eq!(a.has.len(), 1, "a pattern never matches an internal topic");
    rig.grow("t", 3);
    settle(&mut rig, &mut [&mut a]);
    assert_eq!(a.has.len(), 3);
    assert_eq!(
        rig.committed("g"),
        [(1, 0), (2, 0)],
        "what is written there before a member has them is not skipped"
    );
    // Before that time, a topic that is new to the coordinator may be an old one.
    rig.pass(10_000);
    rig.create("t2", 2);
    rig.create("xt2", 2);
    settle(&mut rig, &mut [&mut a]);
    assert_eq!(a.has.len(), 5, "the whole name matches, or not at all");
    assert!(rig.group("g").offsets.keys().any(|(topic, _)| topic.as_str() == "t2"), "nor there");
    rig.delete("t");
    settle(&mut rig, &mut [&mut a]);
    assert_eq!(a.has.len(), 2);
    // If it is named, an internal topic is like any other. A topic need not exist yet.
    let mut b = Client::new("h", "b");
    b.topics = vec!["__internal".to_owned(), "later".to_owned()];
    b.join(&mut rig).unwrap();
    assert_eq!(b.has.len(), 2);
    rig.create("later", 1);
    settle(&mut rig, &mut [&mut b]);
    assert_eq!(b.has.len(), 3);
}

#[test]
fn bounds_are_kept() {
    let config = GroupConfig { max_group_size: 2, max_groups: 2, max_members: 3, ..GroupConfig::default() };
    let mut rig = Rig::with(2, config);
    for (group, id) in [("g", "a"), ("g", "b"), ("h", "a")] {
        Client::new(group, id).join(&mut rig).unwrap();
    }
    assert_eq!(Client::new("g", "c").join(&mut rig), Err(ErrorCode::Throttled), "the group is full");
    assert_eq!(Client::new("h", "b").join(&mut rig), Err(ErrorCode::Throttled), "the shard is full");
    let reply = rig.ask(ShardCall::CommitOffsets(commit("i", "t", &[(0, 1)])));
    assert_eq!(results(reply), Err(ErrorCode::Throttled), "there are too many groups");
    assert_eq!(Client::new("g", "a").join(&mut rig).map(|told| told.epoch > 0), Ok(true), "it is in already");
    assert_eq!(rig.shard.member_count(), 3);
}

#[test]
fn a_member_that_joins_again_keeps_its_partitions_and_fences_its_former_epoch() {
    let mut rig = Rig::new(4);
    let (mut a, mut b) = (Client::new("g", "a"), Client::new("g", "b"));
    a.join(&mut rig).unwrap();
    b.join(&mut rig).unwrap();
    settle(&mut rig, &mut [&mut a, &mut b]);
    let (former, others) = (a.clone(), b.has.clone());
    let first = former.partitions()[0];
    assert_eq!(former.commit(&mut rig, &[(first, 100)]), Ok(vec![None]));
    // Send it twice, because the first response may be lost. The second one is held only until the assignment
    // is computed.
    a.epoch = 0;
    a.has.clear();
    a.send(&mut rig, 0);
    let call = a.send(&mut rig, 0);
    rig.pass(21);
    let told = a.hear(&mut rig, call).expect("an answer with the next assignment").unwrap();
    assert!(told.epoch > former.epoch);
    assert_eq!(a.has, former.has);
    assert_eq!(former.commit(&mut rig, &[(first, 130)]), Ok(vec![Some(ErrorCode::StaleMemberEpoch)]));
    let goodbye = |epoch: i32| v1::HeartbeatRequest {
        member_epoch: -1,
        leaving_epoch: Some(epoch),
        ..former.request(0)
    };
    let say = |rig: &mut Rig, epoch: i32| {
        rig.ask(ShardCall::Heartbeat { request: goodbye(epoch), client: "h".into() }).map_err(|no| no.code)
    };
    assert_eq!(say(&mut rig, former.epoch).unwrap_err(), ErrorCode::FencedMemberEpoch);
    assert_eq!(a.commit(&mut rig, &[(first, 130)]), Ok(vec![None]));
    settle(&mut rig, &mut [&mut a, &mut b]);
    assert_eq!((&a.has, &b.has), (&former.has, &others), "nobody gave anything back");
    assert_eq!(rig.state("g"), v1::GroupState::Stable);
    assert!(say(&mut rig, a.epoch).is_ok());
}

#[test]
fn responses_state_the_session_timeout() {
    let mut rig = Rig::new(1);
    let mut stated = |id: &str, session_timeout_ms| {
        let request = v1::HeartbeatRequest { session_timeout_ms, ..Client::new("g", id).request(0) };
        let call = rig.call(ShardCall::Heartbeat { request, client: "h".into() });
        rig.pass(100);
        match rig.take(call) {
            Some(Ok(Reply::Heartbeat(response))) => response.session_timeout_ms,
            other => panic!("{other:?}"),
        }
    };
    let default = u32::try_from(GroupConfig::default().session_timeout.as_millis()).unwrap();
    assert_eq!([stated("a", Some(7_000)), stated("b", None)], [Some(7_000), Some(default)]);
}

#[test]
fn errors_of_invalid_heartbeats_name_the_field() {
    let mut rig = Rig::new(1);
    let good = Client::new("g", "a").request(0);
    let mut refused = |change: &dyn Fn(&mut v1::HeartbeatRequest)| {
        let mut request = good.clone();
        change(&mut request);
        let refusal = rig.ask(ShardCall::Heartbeat { request, client: "h".into() }).unwrap_err();
        assert_eq!(refusal.code, ErrorCode::InvalidRequest);
        refusal.field.unwrap()
    };
    assert_eq!(refused(&|beat| beat.group_id = String::new()), "group_id");
    assert_eq!(refused(&|beat| beat.member_id = "x".repeat(4_097)), "member_id");
    assert_eq!(refused(&|beat| beat.instance_id = "\n".to_owned()), "instance_id");
    assert_eq!(refused(&|beat| beat.session_timeout_ms = Some(999)), "session_timeout_ms");
    assert_eq!(refused(&|beat| beat.rebalance_timeout_ms = Some(86_400_001)), "rebalance_timeout_ms");
    assert_eq!(refused(&|beat| beat.member_epoch = -3), "member_epoch");
    assert_eq!(refused(&|beat| beat.subscription = None), "subscription");
    let wish = |beat: &mut v1::HeartbeatRequest| beat.subscription.take().unwrap();
    assert_eq!(
        refused(&|beat| beat.subscription = Some(v1::GroupSubscription { topics: vec![], ..wish(beat) })),
        "subscription.topics"
    );
    for bad in ["(", "a)|(b", "(?x)a #", &"x".repeat(5_000), "(a{1000}){1000}"] {
        let pattern = bad.to_owned();
        assert_eq!(
            refused(&|beat| {
                beat.subscription = Some(v1::GroupSubscription { pattern: pattern.clone(), ..wish(beat) });
            }),
            "subscription.pattern"
        );
    }
    assert_eq!(
        refused(&|beat| {
            beat.subscription = Some(v1::GroupSubscription { assignor: "best".to_owned(), ..wish(beat) });
        }),
        "subscription.assignor"
    );
    let short = v1::TopicPartitions { topic_id: vec![1].into(), topic: String::new(), partitions: vec![0] };
    let has = v1::AssignedPartitions { topics: vec![short] };
    assert_eq!(refused(&|beat| beat.has = Some(has.clone())), "has.topics.topic_id");
    assert!(!rig.has_group("g"), "what is refused leaves nothing behind");
}

#[test]
fn the_matches_of_a_pattern_follow_the_topics() {
    use thalweg_group_rules::TopicLookup;

    let mut rig = Rig::new(1);
    let matching = |rig: &Rig| rig.topics.matching("t.*").iter().map(ToString::to_string).collect::<Vec<_>>();
    let before = rig.topics.matching("t.*");
    rig.create("other", 1);
    rig.create_topic("t-internal", 1, true);
    rig.grow("t", 2);
    assert!(Arc::ptr_eq(&before, &rig.topics.matching("t.*")), "the topics were not searched again");
    rig.create("two", 1);
    assert_eq!(matching(&rig), ["t", "two"]);
    rig.delete("t");
    assert_eq!(matching(&rig), ["two"]);
}
