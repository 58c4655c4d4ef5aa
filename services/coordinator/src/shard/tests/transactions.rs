//! Tests of offsets that are committed in transactions. Some names begin with the number of the bug that the
//! test excludes.

use super::client::settle;
use super::*;
use thalweg_proto::internal::v1 as internal;

const DAY: u64 = 24 * 3600 * 1000;

/// A producer in one of its transactions.
#[derive(Debug, Clone, Copy)]
pub(super) struct Producer(pub(super) i64, pub(super) i32);

impl Producer {
    /// Commits offsets in the transaction.
    pub(super) fn commit(self, commit: v1::CommitOffsetsRequest) -> ShardCall {
        ShardCall::CommitTransactionOffsets(internal::CommitTransactionOffsets {
            producer_id: self.0,
            producer_epoch: self.1,
            commit: Some(commit),
            last_marker: None,
            began_after: None,
        })
    }

    /// The marker that ends the transaction.
    pub(super) fn marker(self, commit: bool) -> internal::TransactionMarker {
        internal::TransactionMarker {
            producer_id: self.0,
            producer_epoch: self.1 + 1,
            commit,
            coordinator_epoch: 1,
            topics: Vec::new(),
            keeps_epoch: false,
            began_after: None,
        }
    }

    pub(super) fn end(self, commit: bool) -> ShardCall {
        ShardCall::EndOffsetTransactions(vec![self.marker(commit)])
    }

    /// Commits offsets of "t" as a consumer that is not a member.
    fn add(
        self,
        rig: &mut Rig,
        group: &str,
        offsets: &[(i32, i64)],
    ) -> Result<Vec<Option<ErrorCode>>, ErrorCode> {
        results(rig.ask(self.commit(commit(group, "t", offsets))))
    }

    fn ends(self, rig: &mut Rig, commit: bool) {
        assert_eq!(ended(rig.ask(self.end(commit))), [None]);
    }
}

/// The results of markers.
pub(super) fn ended(reply: Result<Reply, Refusal>) -> Vec<Option<ErrorCode>> {
    match reply {
        Ok(Reply::EndOffsetTransactions(response)) => {
            let code = |error: &v1::Error| ErrorCode::from_number(error.code).unwrap();
            response.results.iter().map(|result| result.error.as_ref().map(code)).collect()
        }
        other => panic!("{other:?}"),
    }
}

/// What a member reads before it continues with a partition.
fn start_of(client: &Client, partition: i32) -> v1::FetchOffsetsRequest {
    v1::FetchOffsetsRequest {
        group_id: client.group.clone(),
        member_id: client.id.clone(),
        member_epoch: client.epoch,
        topics: vec![v1::TopicPartitions {
            topic: "t".to_owned(),
            partitions: vec![partition],
            ..Default::default()
        }],
        ..Default::default()
    }
}

fn refused(reply: Option<Result<Reply, Refusal>>) -> Option<ErrorCode> {
    reply.map(|reply| reply.unwrap_err().code)
}

#[test]
fn t26_a_marker_gets_its_response_when_the_offsets_are_durable_and_can_be_read() {
    let mut rig = Rig::new(2);
    let producer = Producer(7, 0);
    rig.commit_outside("g", &[(0, 1)]);
    assert_eq!(producer.add(&mut rig, "g", &[(0, 5), (1, 6)]), Ok(vec![None, None]));
    assert_eq!(producer.add(&mut rig, "h", &[(0, 7)]), Ok(vec![None]));
    assert_eq!((rig.committed("g"), rig.committed("h")), (vec![(0, 1)], vec![]));
    rig.stuck = true;
    let first = rig.call(producer.end(true));
    // The coordinator of the transaction repeats the marker.
    let again = rig.call(producer.end(true));
    rig.pass(1_000);
    assert!(rig.take(first).is_none() && rig.take(again).is_none());
    rig.make_durable();
    for call in [first, again] {
        assert_eq!(ended(rig.take(call).unwrap()), [None]);
    }
    assert_eq!((rig.committed("g"), rig.committed("h")), (vec![(0, 5), (1, 6)], vec![(0, 7)]));
    assert_eq!(rig.shard.offset_count(), 3);
}

#[test]
fn t27_groups_and_offsets_stay_until_their_transactions_are_decided() {
    let mut rig = Rig::new(2);
    rig.commit_outside("g", &[(0, 1), (1, 1)]);
    let producer = Producer(7, 3);
    producer.add(&mut rig, "g", &[(0, 5)]).unwrap();
    producer.add(&mut rig, "new", &[(1, 6)]).unwrap();
    rig.pass(20 * DAY);
    assert!(rig.has_group("g") && rig.has_group("new"));
    let delete = |group: &str| v1::DeleteGroupsRequest { group_ids: vec![group.to_owned()] };
    let deleted = |rig: &mut Rig, group: &str| match rig.ask(ShardCall::DeleteGroup(delete(group))) {
        Ok(Reply::DeleteGroup(response)) => response.results[0].error.as_ref().map(|error| error.code),
        other => panic!("{other:?}"),
    };
    let forget = ShardCall::DeleteOffsets(v1::DeleteOffsetsRequest {
        group_id: "g".to_owned(),
        topics: vec![v1::TopicPartitions { topic: "t".to_owned(), ..Default::default() }],
    });
    for group in ["g", "new"] {
        assert_eq!(deleted(&mut rig, group), Some(ErrorCode::UnstableOffsets as i32));
    }
    assert_eq!(rig.ask(forget.clone()).unwrap_err().code, ErrorCode::UnstableOffsets);
    producer.ends(&mut rig, true);
    assert_eq!((rig.committed("g"), rig.committed("new")), (vec![(0, 5), (1, 1)], vec![(1, 6)]));
    assert!(rig.ask(forget).is_ok());
    assert_eq!((rig.committed("g"), deleted(&mut rig, "new")), (vec![], None));

    // A group with members keeps its pending offsets too, even of a topic that it does not read any more.
    rig.create("u", 1);
    let mut a = Client::new("g", "a");
    a.session_ms = 1_800_000;
    rig.ask(ShardCall::CommitOffsets(commit("g", "u", &[(0, 1)]))).unwrap();
    let next = Producer(7, 4);
    rig.ask(next.commit(commit("g", "u", &[(0, 2)]))).unwrap();
    a.join(&mut rig).unwrap();
    for _ in 0..8 * 96 {
        rig.pass(900_000);
        a.beat(&mut rig).unwrap();
    }
    assert_eq!(rig.committed("g"), [(0, 1)]);
    rig.delete("u");
    rig.pass(600_000);
    assert_eq!(rig.shard.offset_count(), 2, "the committed offset and the pending one");
    next.ends(&mut rig, false);
    rig.pass(600_000);
    assert_eq!(rig.shard.offset_count(), 0);
}

#[test]
fn t28_a_rebalance_and_a_failover_during_the_commit_do_not_stop_it() {
    for fails_over in [false, true] {
        let mut rig = Rig::new(2);
        let (mut a, mut b) = (Client::new("g", "a"), Client::new("g", "b"));
        a.join(&mut rig).unwrap();
        a.commit(&mut rig, &[(0, 1), (1, 1)]).unwrap();
        let producer = Producer(7, 0);
        let added = results(rig.ask(producer.commit(a.commit_request(&[(0, 5), (1, 5)]))));
        assert_eq!(added, Ok(vec![None, None]));
        b.join(&mut rig).unwrap();
        settle(&mut rig, &mut [&mut a, &mut b]);
        if fails_over {
            rig.fail_over(usize::MAX);
        }
        // The next owner of the partition waits.
        let moved = b.partitions()[0];
        let waiting = rig.call(read(start_of(&b, moved)));
        rig.pass(3_000);
        assert!(rig.take(waiting).is_none());
        // The member that began the transaction is gone.
        a.leave(&mut rig, -1).unwrap();
        producer.ends(&mut rig, true);
        assert_eq!(offsets(rig.take(waiting).unwrap().unwrap()), [(moved, 5)]);
        assert_eq!(rig.committed("g"), [(0, 5), (1, 5)]);
        b.beat(&mut rig).unwrap();
        assert!(rig.ask(read(start_of(&b, moved))).is_ok(), "and nobody waits any more");
    }
}

#[test]
fn only_callers_that_begin_to_read_wait_and_not_longer_than_they_want() {
    let mut rig = Rig::new(3);
    let mut a = Client::new("g", "a");
    rig.commit_outside("g", &[(0, 1), (1, 1)]);
    let producer = Producer(7, 0);
    producer.add(&mut rig, "g", &[(0, 5)]).unwrap();
    a.join(&mut rig).unwrap();
    let until = |rig: &Rig, millis| Some(rig.now.mono + Duration::from_millis(millis));
    let ask = |rig: &mut Rig, request: &v1::FetchOffsetsRequest, millis| {
        let until = until(rig, millis);
        rig.call(ShardCall::FetchOffsets { request: request.clone(), until })
    };
    let first = start_of(&a, 0);
    let held = ask(&mut rig, &first, 2_000);
    rig.pass(1_999);
    assert!(rig.take(held).is_none());
    rig.pass(1);
    assert_eq!(refused(rig.take(held)), Some(ErrorCode::UnstableOffsets));
    let late = ask(&mut rig, &first, 0);
    assert_eq!(refused(rig.take(late)), Some(ErrorCode::UnstableOffsets));
    // Other partitions, descriptions and callers that only look do not wait.
    assert_eq!(offsets(rig.ask(read(start_of(&a, 1))).unwrap()), [(1, 1)]);
    let looks = v1::FetchOffsetsRequest { require_stable: Some(false), ..first.clone() };
    assert_eq!(offsets(rig.ask(read(looks)).unwrap()), [(0, 1)]);
    assert_eq!(rig.committed("g"), [(0, 1), (1, 1)]);
    assert_eq!(rig.state("g"), v1::GroupState::Stable);
    // A reader that is not a member waits if it says so. All three ways to name partitions count.
    let whole = v1::TopicPartitions { topic: "t".to_owned(), ..Default::default() };
    let reader = |topics| v1::FetchOffsetsRequest {
        group_id: "g".to_owned(),
        topics,
        require_stable: Some(true),
        ..Default::default()
    };
    let all = [reader(vec![]), reader(vec![whole]), reader(first.topics.clone())];
    let all = all.map(|request| rig.call(read(request)));
    let gone = ask(&mut rig, &first, 5_000);
    let mut out = Output::default();
    rig.shard.handle(gone, ShardCall::Cancel, &rig.topics, rig.now, &mut out);
    let fenced = rig.call(read(first.clone()));
    rig.pass(100);
    assert!(all.iter().all(|call| !rig.replies.contains_key(call)));
    // The member leaves while it waits.
    a.leave(&mut rig, -1).unwrap();
    producer.ends(&mut rig, false);
    for (call, count) in all.into_iter().zip([2, 2, 1]) {
        assert_eq!(offsets(rig.take(call).unwrap().unwrap()), [(0, 1), (1, 1)][..count]);
    }
    assert_eq!(refused(rig.take(fenced)), Some(ErrorCode::UnknownMember));
    rig.pass(10_000);
    assert!(rig.take(gone).is_none());
}

#[test]
fn held_reads_are_limited() {
    let mut rig = Rig::with(1, GroupConfig { max_held: 3, ..GroupConfig::default() });
    Producer(7, 0).add(&mut rig, "g", &[(0, 5)]).unwrap();
    let request = v1::FetchOffsetsRequest {
        group_id: "g".to_owned(),
        require_stable: Some(true),
        ..Default::default()
    };
    let topic =
        v1::TopicPartitions { topic: "t".to_owned(), partitions: vec![1_000; 199_000], ..Default::default() };
    let large = v1::FetchOffsetsRequest {
        topics: vec![topic, v1::TopicPartitions { topic: "t".to_owned(), ..Default::default() }],
        ..request.clone()
    };
    let large: Vec<_> = (0..3).map(|_| rig.call(read(large.clone()))).collect();
    let refused_large = large.iter().filter(|call| rig.replies.contains_key(call)).count();
    assert_eq!(refused_large, 1, "two of 400 KB fit");
    let small: Vec<_> = (0..3).map(|_| rig.call(read(request.clone()))).collect();
    assert_eq!(small.iter().filter(|call| rig.replies.contains_key(call)).count(), 2);
}

#[test]
fn a_consumer_that_was_replaced_cannot_commit_in_a_transaction() {
    let mut rig = Rig::new(2);
    let (mut a, mut b) = (Client::new("g", "a"), Client::new("g", "b"));
    a.join(&mut rig).unwrap();
    let before = a.clone();
    b.join(&mut rig).unwrap();
    settle(&mut rig, &mut [&mut a, &mut b]);
    let (kept, moved) = (a.partitions()[0], b.partitions()[0]);
    let producer = Producer(7, 0);
    let add = |rig: &mut Rig, client: &Client| {
        results(rig.ask(producer.commit(client.commit_request(&[(kept, 2), (moved, 2)]))))
    };
    assert_eq!(add(&mut rig, &before), Ok(vec![None, Some(ErrorCode::StaleMemberEpoch)]));
    assert_eq!(add(&mut rig, &before), Ok(vec![None, Some(ErrorCode::StaleMemberEpoch)]), "repeated");
    assert_eq!(producer.add(&mut rig, "g", &[(kept, 3)]), Err(ErrorCode::GroupNotEmpty));
    let unknown = Client { id: "x".to_owned(), ..a.clone() };
    assert_eq!(add(&mut rig, &unknown), Err(ErrorCode::UnknownMember));
    producer.ends(&mut rig, true);
    assert_eq!(rig.committed("g"), [(kept, 2)]);
}

#[test]
fn a_late_commit_of_an_ended_transaction_is_refused_for_a_day() {
    let mut rig = Rig::new(1);
    let (producer, next) = (Producer(7, 4), Producer(7, 5));
    // The marker comes first, to a group that does not exist yet.
    producer.ends(&mut rig, true);
    for _ in 0..2 {
        assert_eq!(producer.add(&mut rig, "g", &[(0, 5)]), Err(ErrorCode::ProducerFenced));
        rig.fail_over(usize::MAX);
    }
    assert_eq!(next.add(&mut rig, "g", &[(0, 6)]), Ok(vec![None]));
    // A late marker of the first transaction, or a repeated one, does not end the next one.
    producer.ends(&mut rig, false);
    Producer(7, 1).ends(&mut rig, false);
    assert!(rig.has_group("g"));
    next.ends(&mut rig, true);
    assert_eq!(rig.committed("g"), [(0, 6)]);
    rig.pass(DAY - 1);
    assert_eq!(next.add(&mut rig, "g", &[(0, 7)]), Err(ErrorCode::ProducerFenced));
    rig.pass(600_001);
    assert_eq!(next.add(&mut rig, "g", &[(0, 7)]), Ok(vec![None]), "it is forgotten");
    let shard = load(&compacted(&rig.records(), true), &rig.config, rig.now);
    assert_eq!(shard.transactions, rig.shard.transactions);
}

#[test]
fn the_oldest_of_too_many_ended_transactions_are_forgotten() {
    let mut rig = Rig::with(1, GroupConfig { max_ended_transactions: 2, ..GroupConfig::default() });
    for id in [1, 2, 3] {
        Producer(id, 0).ends(&mut rig, true);
        rig.pass(1);
    }
    let outcomes = [1, 2, 3].map(|id| Producer(id, 0).add(&mut rig, &format!("g{id}"), &[(0, 5)]));
    assert_eq!(outcomes, [Ok(vec![None]), Err(ErrorCode::ProducerFenced), Err(ErrorCode::ProducerFenced)]);
}

#[test]
fn invalid_calls_and_markers_of_a_former_coordinator_are_refused() {
    let mut rig = Rig::new(1);
    let producer = Producer(7, 0);
    for wrong in [Producer(-1, 0), Producer(7, -1), Producer(7, 32_768)] {
        assert_eq!(wrong.add(&mut rig, "g", &[(0, 5)]), Err(ErrorCode::InvalidRequest));
    }
    assert_eq!(producer.add(&mut rig, "g", &[]), Err(ErrorCode::InvalidRequest));
    assert_eq!(
        producer.add(&mut rig, "g", &[(1, 5), (0, -1)]).unwrap(),
        [Some(ErrorCode::UnknownPartition), Some(ErrorCode::InvalidRequest)]
    );
    producer.add(&mut rig, "g", &[(0, 5)]).unwrap();
    let marker = |coordinator_epoch, epoch| internal::TransactionMarker {
        coordinator_epoch,
        ..Producer(7, epoch).marker(true)
    };
    let markers = vec![marker(3, 0), marker(2, 1), Producer(7, 32_767).marker(true), marker(4, 0)];
    let outcome = ended(rig.ask(ShardCall::EndOffsetTransactions(markers)));
    let wanted = [None, Some(ErrorCode::StaleCoordinatorEpoch), Some(ErrorCode::InvalidRequest), None];
    assert_eq!(outcome, wanted);
    assert_eq!(rig.committed("g"), [(0, 5)]);
    for count in [0, 10_001] {
        let markers = ShardCall::EndOffsetTransactions(vec![producer.marker(true); count]);
        assert_eq!(rig.ask(markers).unwrap_err().code, ErrorCode::InvalidRequest);
    }
}

#[test]
fn a_later_commit_stays_whatever_becomes_of_the_transaction() {
    for is_committed in [true, false] {
        let mut rig = Rig::new(2);
        let producer = Producer(7, 0);
        producer.add(&mut rig, "g", &[(0, 5), (1, 5)]).unwrap();
        // Another transaction must wait for the first one.
        let other = Producer(8, 0);
        assert_eq!(other.add(&mut rig, "g", &[(0, 6)]), Ok(vec![Some(ErrorCode::UnstableOffsets)]));
        assert_eq!(
            Producer(7, 1).add(&mut rig, "g", &[(0, 6)]),
            Ok(vec![Some(ErrorCode::ConcurrentTransactions)])
        );
        // An operator resets the offset.
        rig.commit_outside("g", &[(0, 2)]);
        let reader =
            v1::FetchOffsetsRequest { require_stable: Some(true), ..start_of(&Client::new("g", ""), 0) };
        assert_eq!(
            offsets(rig.ask(read(reader)).unwrap()),
            [(0, 2)],
            "nobody waits for the first transaction"
        );
        rig.fail_over(usize::MAX);
        producer.ends(&mut rig, is_committed);
        let wanted = if is_committed { vec![(0, 2), (1, 5)] } else { vec![(0, 2)] };
        assert_eq!(rig.committed("g"), wanted);
        assert_eq!(rig.shard.offset_count(), wanted.len());
    }
}

#[test]
fn pending_offsets_count_towards_the_limit() {
    let mut rig = Rig::with(4, GroupConfig { max_offsets: 2, ..GroupConfig::default() });
    let producer = Producer(7, 0);
    let outcome = producer.add(&mut rig, "g", &[(0, 1), (1, 1), (2, 1)]);
    assert_eq!(outcome, Ok(vec![None, None, Some(ErrorCode::Throttled)]));
    assert_eq!(rig.commit_outside("h", &[(0, 1)]), [Some(ErrorCode::Throttled)]);
    assert_eq!(producer.add(&mut rig, "g", &[(1, 2)]), Ok(vec![None]), "what is there can be moved");
    producer.ends(&mut rig, false);
    assert!(!rig.has_group("g"));
    assert_eq!(rig.commit_outside("h", &[(0, 1), (1, 1)]), [None, None]);
}

#[test]
fn pending_offsets_of_a_topic_that_was_created_again_do_not_count() {
    for is_seen in [true, false] {
        let mut rig = Rig::new(3);
        let producer = Producer(7, 0);
        rig.commit_outside("g", &[(0, 1)]);
        producer.add(&mut rig, "g", &[(0, 5), (2, 5)]).unwrap();
        if is_seen {
            rig.delete("t");
            rig.create("t", 2);
        } else {
            rig.delete_unseen("t");
            rig.create_unseen("t", 2);
            rig.fail_over(usize::MAX);
            rig.pass(10_000);
        }
        producer.ends(&mut rig, true);
        assert_eq!(rig.committed("g"), [(0, 0)]);
    }
}

#[test]
fn the_offsets_of_a_transaction_count_together_or_not_at_all_wherever_the_log_ends() {
    let mut rig = Rig::new(3);
    let (first, second) = (Producer(7, 0), Producer(7, 1));
    rig.commit_outside("g", &[(0, 1), (1, 1), (2, 1)]);
    for (producer, offset) in [(first, 5), (second, 9)] {
        producer.add(&mut rig, "g", &[(0, offset), (1, offset)]).unwrap();
        producer.add(&mut rig, "h", &[(2, offset)]).unwrap();
        producer.ends(&mut rig, offset == 5);
    }
    let all = rig.records();
    let mut seen = BTreeSet::new();
    for keep in 3..=all.len() {
        for records in [all[..keep].to_vec(), compacted(&all[..keep], true), compacted(&all[..keep], false)] {
            rig.older = records;
            rig.log.clear();
            rig.fail_over(usize::MAX);
            let (g, h) = (rig.committed("g"), rig.committed("h"));
            match h.first() {
                None => assert_eq!(g, [(0, 1), (1, 1), (2, 1)], "after {keep} records"),
                Some(at) => {
                    assert_eq!((*at, g), ((2, 5), vec![(0, 5), (1, 5), (2, 1)]), "after {keep} records")
                }
            }
            seen.insert(h);
            // What the next owner has finished stays so, even if the log is compacted.
            let again = load(&compacted(&rig.records(), false), &rig.config, rig.now);
            assert!(again.groups().eq(rig.shard.groups()), "after {keep} records");
        }
    }
    assert_eq!(seen.len(), 2);
}
