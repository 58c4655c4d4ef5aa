//! Tests of offsets: committed, read, expired and deleted, and who may do it.

use super::client::settle;
use super::*;

const DAY: u64 = 24 * 3600 * 1000;

#[test]
fn catalogue_22_a_rightful_commit_during_an_epoch_bump_is_not_lost() {
    let mut rig = Rig::new(2);
    let (mut a, mut b) = (Client::new("g", "a"), Client::new("g", "b"));
    a.join(&mut rig).unwrap();
    let before = a.clone();
    b.join(&mut rig).unwrap();
    rig.pass(100);
    assert_eq!(before.commit(&mut rig, &[(0, 1), (1, 1)]), Ok(vec![None, None]));
    settle(&mut rig, &mut [&mut a, &mut b]);
    let (kept, moved) = (a.partitions()[0], b.partitions()[0]);
    // The member's epoch has changed. With the old epoch it can still commit partitions that it kept, but not
    // those that it released.
    let outcome = before.commit(&mut rig, &[(kept, 2), (moved, 2)]);
    assert_eq!(outcome, Ok(vec![None, Some(ErrorCode::StaleMemberEpoch)]));
    assert_eq!(
        rig.committed("g"),
        [(kept, 2), (moved, 1)].into_iter().collect::<BTreeMap<_, _>>().into_iter().collect::<Vec<_>>()
    );
    let ahead = Client { epoch: a.epoch + 1, ..a.clone() };
    assert_eq!(ahead.commit(&mut rig, &[(kept, 3)]), Err(ErrorCode::FencedMemberEpoch));
    let unknown = Client { id: "x".to_owned(), ..a.clone() };
    assert_eq!(unknown.commit(&mut rig, &[(kept, 3)]), Err(ErrorCode::UnknownMember));
}

#[test]
fn an_older_commit_that_arrives_late_is_ignored() {
    let mut rig = Rig::new(2);
    let mut a = Client::new("g", "a");
    a.join(&mut rig).unwrap();
    a.beat(&mut rig).unwrap();
    let numbered = |life, number, offsets: &[(i32, i64)]| v1::CommitOffsetsRequest {
        commit_life: Some(life),
        commit_number: Some(number),
        ..a.commit_request(offsets)
    };
    let commit = |rig: &mut Rig, request| {
        let reply = rig.ask(ShardCall::CommitOffsets(request));
        assert_eq!(results(reply).unwrap().into_iter().flatten().next(), None);
        rig.committed("g")
    };
    // The first commit was delayed by a broker that lost its connection. The caller has sent it again through
    // another broker and continued.
    let late = numbered(1, 1, &[(0, 100), (1, 100)]);
    assert_eq!(commit(&mut rig, numbered(1, 1, &[(0, 100)])), [(0, 100)]);
    assert_eq!(commit(&mut rig, numbered(1, 2, &[(0, 200)])), [(0, 200)]);
    assert_eq!(commit(&mut rig, late), [(0, 200), (1, 100)], "each partition counts by itself");
    // A later commit may contain a lower offset. A commit of another run of the consumer always counts.
    assert_eq!(commit(&mut rig, numbered(1, 3, &[(0, 50)])), [(0, 50), (1, 100)]);
    assert_eq!(commit(&mut rig, numbered(2, 1, &[(0, 60)])), [(0, 60), (1, 100)]);
}

#[test]
fn an_older_commit_of_a_consumer_that_is_no_member_is_ignored_too() {
    let mut rig = Rig::new(1);
    let commit = |rig: &mut Rig, life, number, offset| {
        let request = v1::CommitOffsetsRequest {
            commit_life: Some(life),
            commit_number: Some(number),
            ..commit("g", "t", &[(0, offset)])
        };
        rig.ask(ShardCall::CommitOffsets(request)).unwrap();
        rig.committed("g")
    };
    assert_eq!(commit(&mut rig, 1, 1, 100), [(0, 100)]);
    assert_eq!(commit(&mut rig, 1, 2, 200), [(0, 200)]);
    assert_eq!(commit(&mut rig, 1, 1, 100), [(0, 200)], "the first, once more");
    assert_eq!(commit(&mut rig, 2, 1, 50), [(0, 50)], "another consumer");
}

#[test]
fn consumers_that_are_no_members_can_only_change_an_empty_group() {
    let mut rig = Rig::new(2);
    assert_eq!(rig.commit_outside("g", &[(0, 5), (1, 6)]), [None, None]);
    let mut a = Client::new("g", "a");
    a.join(&mut rig).unwrap();
    let delete = ShardCall::DeleteGroup(v1::DeleteGroupsRequest { group_ids: vec!["g".to_owned()] });
    let topic = v1::TopicPartitions { topic: "t".to_owned(), partitions: vec![0], ..Default::default() };
    let forget = ShardCall::DeleteOffsets(v1::DeleteOffsetsRequest {
        group_id: "g".to_owned(),
        topics: vec![topic.clone()],
    });
    let outcome = rig.ask(ShardCall::CommitOffsets(commit("g", "t", &[(0, 1)])));
    assert_eq!(results(outcome), Err(ErrorCode::GroupNotEmpty));
    assert_eq!(rig.ask(forget.clone()).unwrap_err().code, ErrorCode::GroupNotEmpty);
    assert_eq!(deleted(rig.ask(delete.clone())), Some(ErrorCode::GroupNotEmpty));
    assert_eq!(rig.committed("g"), [(0, 5), (1, 6)]);
    // In an empty group, all of this is allowed.
    a.leave(&mut rig, -1).unwrap();
    assert_eq!(rig.commit_outside("g", &[(0, 1)]), [None]);
    for forgotten in [1, 0] {
        match rig.ask(forget.clone()) {
            Ok(Reply::DeleteOffsets(response)) => assert_eq!(response.results.len(), forgotten),
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(rig.committed("g"), [(1, 6)]);
    assert_eq!(deleted(rig.ask(delete.clone())), None);
    assert!(!rig.has_group("g") && rig.shard.offset_count() == 0);
    assert_eq!(deleted(rig.ask(delete)), Some(ErrorCode::UnknownGroup));
    assert_eq!(rig.committed("g"), [], "a group that is not known has committed nothing");
    let forget = v1::DeleteOffsetsRequest { group_id: "g".to_owned(), topics: vec![topic] };
    assert_eq!(rig.ask(ShardCall::DeleteOffsets(forget)).unwrap_err().code, ErrorCode::UnknownGroup);
    let describe = v1::DescribeGroupsRequest { group_ids: vec!["g".to_owned()] };
    match rig.ask(ShardCall::DescribeGroup(describe)) {
        Ok(Reply::DescribeGroup(response)) => {
            let error = response.groups[0].error.as_ref().unwrap();
            assert_eq!(error.code, ErrorCode::UnknownGroup as i32);
        }
        other => panic!("{other:?}"),
    }
}

fn deleted(reply: Result<Reply, Refusal>) -> Option<ErrorCode> {
    match reply {
        Ok(Reply::DeleteGroup(response)) => {
            let error = response.results[0].error.as_ref();
            error.map(|error| ErrorCode::from_number(error.code).unwrap())
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn each_invalid_commit_gets_its_own_error() {
    let mut rig = Rig::new(2);
    let good = commit("g", "t", &[(0, 1)]).offsets.remove(0);
    let offsets = vec![
        good.clone(),
        v1::OffsetToCommit { topic: "nowhere".to_owned(), ..good.clone() },
        v1::OffsetToCommit { topic: "a/b".to_owned(), ..good.clone() },
        v1::OffsetToCommit { partition: 2, ..good.clone() },
        v1::OffsetToCommit { partition: -1, ..good.clone() },
        v1::OffsetToCommit { offset: -1, ..good.clone() },
        v1::OffsetToCommit { metadata: "x".repeat(4_097), ..good.clone() },
        v1::OffsetToCommit { topic_id: vec![9; 16].into(), ..good.clone() },
        v1::OffsetToCommit { topic_id: vec![9; 3].into(), ..good.clone() },
        v1::OffsetToCommit { partition: 1, metadata: "x".repeat(4_096), leader_epoch: Some(3), ..good },
    ];
    let request = v1::CommitOffsetsRequest { offsets, ..commit("g", "t", &[]) };
    let reply = rig.ask(ShardCall::CommitOffsets(request));
    use ErrorCode::*;
    let wanted = [
        None,
        Some(UnknownTopic),
        Some(InvalidRequest),
        Some(UnknownPartition),
        Some(UnknownPartition),
        Some(InvalidRequest),
        Some(InvalidRequest),
        Some(UnknownTopic),
        Some(InvalidRequest),
        None,
    ];
    assert_eq!(results(reply), Ok(wanted.to_vec()));
    let fetch = v1::FetchOffsetsRequest { group_id: "g".to_owned(), ..Default::default() };
    match rig.ask(read(fetch)) {
        Ok(Reply::FetchOffsets(response)) => {
            let epochs: Vec<Option<i32>> = response.offsets.iter().map(|at| at.leader_epoch).collect();
            assert_eq!(epochs, [None, Some(3)]);
            assert_eq!(response.offsets[1].metadata.len(), 4_096);
            assert_eq!(response.offsets[0].committed_at_ms, rig.now.wall.as_millis());
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(results(rig.ask(ShardCall::CommitOffsets(commit("g", "t", &[])))), Err(InvalidRequest));
    let many = vec![(0, 1); 10_001];
    assert_eq!(results(rig.ask(ShardCall::CommitOffsets(commit("g", "t", &many)))), Err(InvalidRequest));
}

#[test]
fn a_shard_limits_its_offsets() {
    let mut rig = Rig::with(4, GroupConfig { max_offsets: 2, ..GroupConfig::default() });
    let outcome = rig.commit_outside("g", &[(0, 1), (1, 1), (2, 1)]);
    assert_eq!(outcome, [None, None, Some(ErrorCode::Throttled)]);
    assert_eq!(rig.commit_outside("g", &[(1, 2)]), [None], "what is there can be moved");
}

#[test]
fn catalogue_23_what_a_member_asks_under_an_old_epoch_is_an_error_never_nothing() {
    let mut rig = Rig::new(2);
    let (mut a, mut b) = (Client::new("g", "a"), Client::new("g", "b"));
    a.join(&mut rig).unwrap();
    assert_eq!(a.commit(&mut rig, &[(0, 7), (1, 8)]), Ok(vec![None, None]));
    let old = a.clone();
    for round in 0..2 {
        b.join(&mut rig).unwrap();
        settle(&mut rig, &mut [&mut a, &mut b]);
        if round == 0 {
            b.leave(&mut rig, -1).unwrap();
            settle(&mut rig, &mut [&mut a]);
        }
    }
    let fetch = |client: &Client| v1::FetchOffsetsRequest {
        group_id: "g".to_owned(),
        member_id: client.id.clone(),
        member_epoch: client.epoch,
        topics: vec![v1::TopicPartitions {
            topic_id: vec![1; 16].into(),
            topic: String::new(),
            partitions: vec![1, 0],
        }],
        ..Default::default()
    };
    assert_eq!(offsets(rig.ask(read(fetch(&a))).unwrap()), [(0, 7), (1, 8)]);
    let refused = |rig: &mut Rig, client: &Client| rig.ask(read(fetch(client))).unwrap_err().code;
    assert_eq!(refused(&mut rig, &old), ErrorCode::FencedMemberEpoch);
    let unknown = Client { id: "x".to_owned(), ..old };
    assert_eq!(refused(&mut rig, &unknown), ErrorCode::UnknownMember);
}

#[test]
fn catalogue_23_offsets_outlive_a_long_rebalance_and_expire_only_after_their_topic() {
    let mut rig = Rig::new(2);
    let (mut a, mut b) = (Client::new("g", "a"), Client::new("g", "b"));
    a.rebalance_ms = 86_400_000;
    a.session_ms = 1_800_000;
    b.session_ms = 1_800_000;
    a.join(&mut rig).unwrap();
    a.commit(&mut rig, &[(0, 7), (1, 8)]).unwrap();
    b.join(&mut rig).unwrap();
    rig.pass(100);
    a.beat(&mut rig).unwrap();
    // For eight days the member must release partitions again and again, and nobody commits.
    rig.commit_outside("simple", &[(0, 1)]);
    for _ in 0..(8 * 24 * 4) {
        rig.pass(900_000);
        let _ = a.beat(&mut rig).map(|_| a.says = false);
        if a.epoch > 0 && b.beat(&mut rig).is_err() {
            b.join(&mut rig).unwrap();
        }
    }
    assert_eq!(rig.committed("g"), [(0, 7), (1, 8)], "a group with members keeps its offsets");
    assert_eq!(rig.committed("simple"), [(0, 1)], "so does one that never had members");
    let id = a.id.clone();
    assert!(a.leave(&mut rig, -1).is_ok(), "{id}");
    b.leave(&mut rig, -1).unwrap();
    rig.delete("t");
    rig.pass(7 * DAY - 1);
    assert!(rig.has_group("g") && !rig.has_group("simple"));
    rig.pass(600_001);
    assert!(!rig.has_group("g"));
}

#[test]
fn an_idle_group_keeps_its_offsets_in_a_full_shard_and_after_a_failover() {
    let mut rig = Rig::with(2, GroupConfig { max_offsets: 2, ..GroupConfig::default() });
    let mut a = Client::new("g", "a");
    a.join(&mut rig).unwrap();
    a.commit(&mut rig, &[(0, 7), (1, 0)]).unwrap();
    a.leave(&mut rig, -1).unwrap();
    rig.pass(40 * DAY);
    rig.fail_over(rig.records().len());
    rig.pass(40 * DAY);
    assert_eq!(rig.committed("g"), [(0, 7), (1, 0)]);
}

#[test]
fn a_stored_offset_without_an_epoch_gets_one_that_kafkas_clients_do_not_see() {
    let mut rig = Rig::new(1);
    rig.pass(5_000);
    rig.commit_outside("g", &[(0, 5)]);
    let fetch = || read(v1::FetchOffsetsRequest { group_id: "g".to_owned(), ..Default::default() });
    let stored = |rig: &mut Rig, call| match rig.ask(call) {
        Ok(Reply::FetchOffsets(mut response)) => response.offsets.remove(0),
        other => panic!("{other:?}"),
    };
    rig.pass(5_000);
    let before = stored(&mut rig, fetch());
    assert_eq!(before.leader_epoch, None, "the image may still be older than the commit");
    rig.pass(600_000);
    rig.fail_over(rig.records().len());
    assert_eq!(stored(&mut rig, ShardCall::OfKafka(Box::new(fetch()))), before);
    assert_eq!(stored(&mut rig, fetch()), v1::CommittedOffset { leader_epoch: Some(0), ..before });
}

#[test]
fn a_changed_clock_expires_no_offsets() {
    let mut rig = Rig::new(1);
    rig.commit_outside("before", &[(0, 1)]);
    rig.now.wall = rig.now.wall.saturating_add_millis(400 * DAY as i64);
    rig.commit_outside("after", &[(0, 2)]);
    rig.delete("t");
    rig.pass(7 * DAY - 1);
    assert!(rig.has_group("before") && rig.has_group("after"));
    rig.pass(600_001);
    assert!(!rig.has_group("before") && rig.has_group("after"));
}

#[test]
fn a_group_without_members_and_offsets_is_removed() {
    let mut rig = Rig::new(1);
    let mut a = Client::new("g", "a");
    a.join(&mut rig).unwrap();
    a.leave(&mut rig, -1).unwrap();
    assert_eq!(rig.state("g"), v1::GroupState::Empty);
    rig.pass(600_000);
    assert!(!rig.has_group("g"));
}

#[test]
fn a_group_starts_from_the_beginning_of_a_recreated_topic() {
    let mut rig = Rig::new(2);
    rig.create("u", 1);
    rig.commit_outside("g", &[(0, 5), (1, 6)]);
    rig.ask(ShardCall::CommitOffsets(commit("g", "u", &[(0, 3)]))).unwrap();
    rig.delete("t");
    assert_eq!(rig.committed("g"), [(0, 3)], "what is left of it says nothing");
    assert_eq!(described(&mut rig, "g"), ["u-0"]);
    rig.create("t", 3);
    assert_eq!(rig.committed("g"), [(0, 0), (1, 0), (0, 3)]);
    rig.commit_outside("g", &[(0, 9)]);
    // While no coordinator serves the shard, the topic is deleted and created again with fewer partitions.
    let all = rig.records().len();
    let old = rig.topic_id("t");
    rig.delete_unseen("t");
    rig.create_unseen("t", 1);
    assert_ne!(rig.topic_id("t"), old);
    rig.fail_over(all);
    let fetch = v1::FetchOffsetsRequest { group_id: "g".to_owned(), ..Default::default() };
    let refusal = rig.ask(read(fetch)).unwrap_err();
    assert_eq!(refusal.code, ErrorCode::CoordinatorNotAvailable, "not yet known whose offsets these are");
    rig.pass(10_000);
    assert_eq!(rig.committed("g"), [(0, 0), (0, 3)]);
}

#[test]
fn a_member_is_not_told_that_a_missing_topic_of_its_own_has_no_offsets() {
    let mut rig = Rig::new(1);
    let mut a = Client::new("g", "a");
    a.join(&mut rig).unwrap();
    a.commit(&mut rig, &[(0, 5)]).unwrap();
    let by_id = v1::TopicPartitions { topic_id: rig.topic_id("t").0.to_vec().into(), ..Default::default() };
    let by_name = v1::TopicPartitions { topic: "t".to_owned(), ..Default::default() };
    let fetch = |a: &Client, topics| {
        let (group_id, member_id, member_epoch) = ("g".to_owned(), "a".to_owned(), a.epoch);
        read(v1::FetchOffsetsRequest { group_id, member_id, member_epoch, topics, require_stable: None })
    };
    rig.delete("t");
    for topics in [vec![], vec![by_id], vec![by_name]] {
        assert_eq!(rig.ask(fetch(&a, topics)).unwrap_err().code, ErrorCode::CoordinatorNotAvailable);
    }
    rig.pass(10_000);
    settle(&mut rig, &mut [&mut a]);
    assert_eq!(offsets(rig.ask(fetch(&a, vec![])).unwrap()), []);
}

#[test]
fn a_group_whose_members_are_away_restarts_all_partitions_of_a_recreated_topic() {
    let mut rig = Rig::new(2);
    let mut a = Client::new("g", "a");
    a.join(&mut rig).unwrap();
    a.commit(&mut rig, &[(0, 5)]).unwrap();
    a.leave(&mut rig, -1).unwrap();
    rig.grow("t", 3);
    assert_eq!(rig.committed("g"), [(0, 5), (2, 0)], "what was there already is left to the members");
    rig.delete("t");
    rig.pass(3_600_000);
    assert!(rig.has_group("g"));
    rig.create("t", 4);
    assert_eq!(rig.committed("g"), [(0, 0), (1, 0), (2, 0), (3, 0)]);
    // The offset expires in the end, even if the topic does not come back.
    rig.delete("t");
    rig.pass(8 * DAY);
    assert!(!rig.has_group("g") && rig.shard.offset_count() == 0);
}

#[test]
fn offsets_of_deleted_topics_are_removed_when_space_is_short() {
    let mut rig = Rig::with(4, GroupConfig { max_offsets: 4, ..GroupConfig::default() });
    rig.create("u", 4);
    rig.commit_outside("g", &[(0, 1), (1, 1), (2, 1)]);
    rig.delete("t");
    assert_eq!(rig.shard.offset_count(), 3);
    rig.pass(600_000);
    assert_eq!(rig.shard.offset_count(), 0);
}

#[test]
fn offsets_of_a_topic_that_may_be_set_aside_stay_when_space_is_short_and_while_the_group_runs() {
    let mut rig = Rig::with(4, GroupConfig { max_offsets: 5, ..GroupConfig::default() });
    for topic in ["aside", "deleted"] {
        rig.create(topic, 2);
        rig.ask(ShardCall::CommitOffsets(commit("g", topic, &[(0, 3), (1, 3)]))).unwrap();
    }
    rig.set_aside("aside");
    rig.delete("deleted");
    rig.pass(600_000);
    assert_eq!(rig.shard.offset_count(), 2);
    let mut a = Client::new("g", "a");
    a.session_ms = 1_800_000;
    a.join(&mut rig).unwrap();
    for _ in 0..8 * 96 {
        rig.pass(900_000);
        a.beat(&mut rig).unwrap();
    }
    assert_eq!(rig.shard.offset_count(), 2);
}

#[test]
fn offsets_of_a_topic_that_a_group_no_longer_reads_stay_until_it_is_deleted() {
    let mut rig = Rig::new(1);
    rig.create("u", 1);
    rig.commit_outside("g", &[(0, 5)]);
    rig.ask(ShardCall::CommitOffsets(commit("g", "u", &[(0, 3)]))).unwrap();
    let mut a = Client::new("g", "a");
    a.session_ms = 1_800_000;
    a.join(&mut rig).unwrap();
    let days = |rig: &mut Rig, a: &mut Client, days: u64| {
        for _ in 0..days * 96 {
            rig.pass(900_000);
            a.beat(rig).unwrap();
        }
    };
    days(&mut rig, &mut a, 8);
    assert_eq!(rig.committed("g"), [(0, 5), (0, 3)]);
    rig.delete("u");
    days(&mut rig, &mut a, 1);
    assert_eq!(rig.shard.offset_count(), 1);
    assert_eq!(rig.committed("g"), [(0, 5)], "a topic that it reads keeps its offset however quiet it is");
}

/// The partitions in a description.
fn described(rig: &mut Rig, group: &str) -> Vec<String> {
    let describe = v1::DescribeGroupsRequest { group_ids: vec![group.to_owned()] };
    let Ok(Reply::DescribeGroup(response)) = rig.ask(ShardCall::DescribeGroup(describe)) else {
        panic!("no description")
    };
    let group = response.groups[0].group.as_ref().unwrap();
    group.partitions.iter().map(|at| format!("{}-{}", at.topic, at.partition)).collect()
}
