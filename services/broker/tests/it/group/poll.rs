//! Members that use Poll.

use super::*;

#[tokio::test]
async fn polling_members_share_partitions_and_lose_no_records() {
    let setup = setup(1).await;
    let (cluster, groups) = (&setup.cluster, &setup.groups);
    cluster.topic("t", 2, &[]).await;
    for partition in 0..2 {
        fill(cluster, partition, &["a", "b", "c"]).await;
    }
    let auto =
        |member: &str| v1::MemberOptions { auto_commit_interval_ms: Some(86_400_000), ..options(member) };
    let mut first = Poller::join(cluster, auto("")).await;
    assert_eq!(first.member.len(), 36, "it got a name");
    let answer = first.poll(cluster).await;
    assert_eq!((count(&answer.assigned), answer.partition_count), (2, 2));
    assert_eq!(values(&answer.partitions).len(), 6);
    // The client lost the answer and repeats the poll. It gets the same records again.
    let mut second = Poller::join(cluster, auto("second")).await;
    assert_eq!(values(&second.poll(cluster).await.partitions).len(), 0, "nothing is free yet");
    let told = first.poll(cluster).await;
    assert_eq!((count(&told.revoking), told.partition_count), (1, 1));
    assert_eq!(groups.committed("g", "t", 0).max(groups.committed("g", "t", 1)), -1);
    // The next poll commits the partition that the member was told to give back, and gives it back.
    first.poll(cluster).await;
    let gone = told.revoking[0].partitions[0];
    assert_eq!(groups.committed("g", "t", gone), 3);
    let answer = second.poll(cluster).await;
    assert_eq!(answer.assigned[0].partitions, [gone]);
    assert_eq!(values(&answer.partitions), [] as [String; 0], "the other has read it");
    fill(cluster, gone, &["d"]).await;
    let wait = v1::PollRequest { max_wait_ms: Some(10_000), ..second.request() };
    assert_eq!(values(&second.poll_with(cluster, wait).await.partitions), ["d"]);
    // One member leaves. The other one waits in a long poll, and wakes up when it gets the partition.
    let wait = v1::PollRequest { max_wait_ms: Some(25_000), ..second.request() };
    let waiting = tokio::spawn({
        let mut client = client(cluster);
        async move { client.poll(wait).await.unwrap().into_inner() }
    });
    let before = setup.coordinator.shared.messages.lock().unwrap().len();
    groups
        .until("a held heartbeat", |_| setup.coordinator.shared.messages.lock().unwrap().len() >= before + 2)
        .await;
    let leave =
        v1::LeaveRequest { group_id: "g".into(), member_id: first.member.clone(), ..Default::default() };
    call!(cluster, leave, leave).unwrap();
    let answer = tokio::time::timeout(TEST_TIMEOUT, waiting).await.unwrap().unwrap();
    assert_eq!((count(&answer.assigned), answer.partition_count), (1, 2));
    assert_eq!(refused(call!(cluster, poll, first.request())).0, ErrorCode::UnknownMember);
}

/// One partition has no leader, so its start offset is unknown. The client's wait is shorter than the time
/// for which the broker looks for a leader.
#[tokio::test]
async fn a_partition_without_a_leader_does_not_block_a_poll() {
    let brokers = Brokers::start(2).await;
    let groups = Groups::new(&brokers.controller, 1);
    let _coordinator = groups.coordinator(1).await;
    brokers.topic("t", &[&[0], &[1]]).await;
    brokers.controller.keeps_fenced.store(true, Ordering::Relaxed);
    brokers.controller.fence(1);
    brokers.wait_applied(brokers.controller.image().version().get()).await;
    let mut client = GroupServiceClient::new(brokers.members[&0].channel.clone());
    let options = v1::JoinRequest { options: Some(options("m")) };
    let member = client.join(options).await.unwrap().into_inner();
    let mut cursor = member.cursor;
    for value in ["a", "b", "c"] {
        brokers.produce(0, produce_batch("t", 0, batch(&[value]), v1::Acks::All)).await.unwrap();
        let mut seen = Vec::new();
        while seen.is_empty() {
            let mut poll = tonic::Request::new(v1::PollRequest {
                group_id: "g".into(),
                member_id: member.member_id.clone(),
                cursor: cursor.clone(),
                ..Default::default()
            });
            poll.set_timeout(Duration::from_secs(3));
            let answer = client.poll(poll).await.unwrap().into_inner();
            seen = values(&answer.partitions);
            cursor = answer.cursor;
        }
        assert_eq!(seen, [value]);
    }
}

#[tokio::test]
async fn a_waiting_poll_ends_when_the_broker_stops() {
    let mut setup = setup(1).await;
    setup.cluster.topic("t", 1, &[]).await;
    let mut member = Poller::join(&setup.cluster, options("m")).await;
    member.poll(&setup.cluster).await;
    let wait = v1::PollRequest { max_wait_ms: Some(25_000), ..member.request() };
    let mut client = client(&setup.cluster);
    let waiting = tokio::spawn(async move { client.poll(wait).await });
    let messages = &setup.coordinator.shared.messages;
    let before = messages.lock().unwrap().len();
    setup.groups.until("a held heartbeat", |_| messages.lock().unwrap().len() >= before + 2).await;
    setup.cluster.stop().await.unwrap();
    assert_eq!(api_error(&waiting.await.unwrap().unwrap_err()).code, ErrorCode::ShuttingDown);
}

#[tokio::test]
async fn a_poll_seeks_limits_resets_and_commits_by_cursor() {
    let setup = setup(1).await;
    let (cluster, groups) = (&setup.cluster, &setup.groups);
    cluster.topic("t", 1, &[]).await;
    cluster.produce(produce_batch("t", 0, batch(&["a", "b", "c", "d"]), v1::Acks::All)).await.unwrap();
    let mut member = Poller::join(cluster, options("m")).await;
    let two = v1::PollRequest { max_records: Some(2), ..member.request() };
    let again = two.clone();
    assert_eq!(values(&member.poll_with(cluster, two).await.partitions), ["a", "b"]);
    assert_eq!(
        values(&member.poll_with(cluster, again).await.partitions),
        ["a", "b"],
        "the same cursor, the same records"
    );
    let by_cursor =
        v1::CommitOffsetsRequest { cursor: member.cursor.clone(), offsets: vec![], ..commit("m", 0, vec![]) };
    let results = call!(cluster, commit_offsets, by_cursor.clone()).unwrap().results;
    assert_eq!((results.len(), results[0].error.clone()), (1, None));
    assert_eq!(groups.committed("g", "t", 0), 2);
    assert_eq!(values(&member.poll(cluster).await.partitions), ["c", "d"]);
    let seek = |offset| vec![v1::PartitionPosition { topic: "t".into(), partition: 0, offset }];
    let back = v1::PollRequest { seek: seek(3), ..member.request() };
    assert_eq!(values(&member.poll_with(cluster, back).await.partitions), ["d"]);
    let outside = v1::PollRequest { seek: seek(99), ..member.request() };
    assert_eq!(refused(call!(cluster, poll, outside)), (ErrorCode::OffsetOutOfRange, "seek.offset".into()));
    let outcome = |request| async { refused(call!(cluster, poll, request)).1 };
    assert_eq!(outcome(v1::PollRequest { seek: seek(-1), ..member.request() }).await, "seek.offset");
    let other = v1::PartitionPosition { partition: 7, ..seek(1).remove(0) };
    assert_eq!(outcome(v1::PollRequest { seek: vec![other], ..member.request() }).await, "seek");
    assert_eq!(outcome(v1::PollRequest { max_records: Some(0), ..member.request() }).await, "max_records");
    assert_eq!(
        outcome(v1::PollRequest { max_wait_ms: Some(300_001), ..member.request() }).await,
        "max_wait_ms"
    );
    assert_eq!(outcome(v1::PollRequest { max_bytes: Some(u32::MAX), ..member.request() }).await, "max_bytes");
    assert_eq!(outcome(v1::PollRequest { min_bytes: Some(u32::MAX), ..member.request() }).await, "min_bytes");
    assert_eq!(outcome(v1::PollRequest { cursor: "x".into(), ..member.request() }).await, "cursor");
    assert_eq!(outcome(v1::PollRequest { member_id: "n".into(), ..member.request() }).await, "cursor");
    let both = v1::CommitOffsetsRequest { offsets: vec![offset(0, 1)], ..by_cursor };
    assert_eq!(refused(call!(cluster, commit_offsets, both)).1, "offsets");
    // Without an offset reset, the client must seek.
    let none = v1::MemberOptions {
        offset_reset: v1::OffsetReset::None as i32,
        group_id: "h".into(),
        ..options("n")
    };
    let mut strict = Poller::join(cluster, none).await;
    let request = |strict: &Poller| v1::PollRequest { group_id: "h".into(), ..strict.request() };
    let first = request(&strict);
    let answer = strict.poll_with(cluster, first).await;
    assert_eq!(answer.partitions[0].error.as_ref().unwrap().code(), v1::ErrorCode::OffsetOutOfRange);
    let sought = v1::PollRequest { seek: seek(3), ..request(&strict) };
    assert_eq!(values(&strict.poll_with(cluster, sought).await.partitions), ["d"]);
    // The topic is deleted.
    let names = vec!["t".to_owned()];
    cluster.admin().delete_topics(v1::DeleteTopicsRequest { names, ..Default::default() }).await.unwrap();
    tokio::time::sleep(Duration::from_millis(1)).await;
}

#[tokio::test]
async fn a_poll_returns_records_that_replaced_lost_ones() {
    let mut setup = setup(1).await;
    setup.cluster.topic("t", 1, &[]).await;
    let [first, _] = crate::fetch::in_two_epochs(&mut setup.cluster).await;
    let cluster = &setup.cluster;
    let read = v1::OffsetToCommit { leader_epoch: Some(first), ..offset(0, 5) };
    assert_eq!(call!(cluster, commit_offsets, commit("", 0, vec![read])).unwrap().results[0].error, None);
    let mut member = Poller::join(cluster, options("m")).await;
    let one = v1::PollRequest { max_records: Some(1), ..member.request() };
    assert_eq!(values(&member.poll_with(cluster, one).await.partitions), ["d"]);
    assert_eq!(values(&member.poll(cluster).await.partitions), ["e", "f"]);
}

#[tokio::test]
async fn a_poll_skips_paused_partitions_and_keeps_their_position() {
    let setup = setup(1).await;
    let cluster = &setup.cluster;
    cluster.topic("t", 2, &[]).await;
    fill(cluster, 0, &["a"]).await;
    fill(cluster, 1, &["b"]).await;
    let mut member = Poller::join(cluster, options("m")).await;
    let named = |topic: &str, partition| v1::TopicPartitions {
        topic: topic.into(),
        partitions: vec![partition],
        ..Default::default()
    };
    // Paused partitions that the member does not have, or that do not exist, are ignored.
    let paused = vec![named("t", 0), named("t", 9), named("gone", 0)];
    let first = v1::PollRequest { paused, ..member.request() };
    let answer = member.poll_with(cluster, first).await;
    assert_eq!((count(&answer.assigned), answer.partition_count), (2, 2), "it stays assigned");
    assert_eq!(values(&answer.partitions), ["b"]);
    let by_id = v1::TopicPartitions { topic_id: answer.assigned[0].topic_id.clone(), ..named("", 0) };
    let still = v1::PollRequest { paused: vec![by_id], ..member.request() };
    assert_eq!(values(&member.poll_with(cluster, still).await.partitions), [] as [String; 0]);
    assert_eq!(values(&member.poll(cluster).await.partitions), ["a"], "it goes on when nothing is said");
    let short = v1::TopicPartitions { topic_id: "x".into(), ..named("", 0) };
    let many = v1::TopicPartitions { partitions: vec![0; 100_001], ..named("t", 0) };
    for (paused, field) in [(short, "paused.topic_id"), (many, "paused")] {
        let request = v1::PollRequest { paused: vec![paused], ..member.request() };
        assert_eq!(refused(call!(cluster, poll, request)), (ErrorCode::InvalidRequest, field.into()));
    }
}

#[tokio::test]
async fn a_poll_can_change_the_subscription() {
    let setup = setup(1).await;
    let cluster = &setup.cluster;
    cluster.topic("t", 2, &[]).await;
    cluster.topic("u", 1, &[]).await;
    cluster.produce(produce_batch("u", 0, batch(&["x"]), v1::Acks::All)).await.unwrap();
    let mut member = Poller::join(cluster, options("m")).await;
    assert_eq!(count(&member.poll(cluster).await.assigned), 2);
    let wish = |topics: &[&str]| Some(subscription(topics));
    let nothing = v1::PollRequest { subscription: wish(&[]), ..member.request() };
    assert_eq!(refused(call!(cluster, poll, nothing)).1, "subscription.topics");
    // The poll that changes the subscription waits, and wakes up when its result arrives.
    let changed =
        v1::PollRequest { subscription: wish(&["u"]), max_wait_ms: Some(25_000), ..member.request() };
    assert_eq!(count(&member.poll_with(cluster, changed).await.revoking), 2);
    let again = v1::PollRequest { subscription: wish(&["u"]), ..member.request() };
    let answer = member.poll_with(cluster, again).await;
    assert_eq!((answer.assigned[0].topic.as_str(), answer.partition_count), ("u", 1));
    assert_eq!(values(&answer.partitions), ["x"]);
    // This also works with the first poll.
    let hasty = v1::MemberOptions { group_id: "h".into(), ..options("n") };
    let mut hasty = Poller::join(cluster, hasty).await;
    let mut wanted = wish(&["u"]);
    let reads = async {
        loop {
            let poll =
                v1::PollRequest { group_id: "h".into(), subscription: wanted.take(), ..hasty.request() };
            if values(&hasty.poll_with(cluster, poll).await.partitions) == ["x"] {
                return;
            }
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, reads).await.expect("it reads the other topic");
}

#[tokio::test]
async fn a_member_heartbeats_between_polls_with_the_last_epoch() {
    let setup = setup(1).await;
    let cluster = &setup.cluster;
    cluster.topic("t", 2, &[]).await;
    fill(cluster, 0, &["a"]).await;
    fill(cluster, 1, &["b"]).await;
    let mut member = Poller::join(cluster, options("m")).await;
    assert_eq!(values(&member.poll(cluster).await.partitions).len(), 2);
    let alive = |member: &Poller| v1::HeartbeatRequest {
        group_id: "g".into(),
        member_id: member.member.clone(),
        member_epoch: member.epoch,
        ..Default::default()
    };
    // The group's epoch rises several times in the meantime.
    for other in ["x", "y", "z"] {
        let elsewhere =
            v1::HeartbeatRequest { subscription: Some(subscription(&["elsewhere"])), ..joining(other) };
        call!(cluster, heartbeat, elsewhere).unwrap();
        assert!(call!(cluster, heartbeat, alive(&member)).unwrap().member_epoch > member.epoch);
    }
    let done = v1::CommitOffsetsRequest { cursor: member.cursor.clone(), ..commit("m", 0, vec![]) };
    let results = call!(cluster, commit_offsets, done).unwrap().results;
    assert!(results.len() == 2 && results.iter().all(|result| result.error.is_none()), "{results:?}");
    assert_eq!(member.poll(cluster).await.partition_count, 2);
    // If a heartbeat tells the member to give back a partition, the next poll tells it too.
    call!(cluster, heartbeat, joining("second")).unwrap();
    for _ in 0..2 {
        call!(cluster, heartbeat, alive(&member)).unwrap();
    }
    let told = member.poll(cluster).await;
    assert_eq!((count(&told.revoking), told.partition_count), (1, 1));
}

/// Creates the topic `t`, and a member that has all its partitions.
async fn only_member(cluster: &Cluster, partitions: u32) -> Poller {
    cluster.topic("t", partitions.try_into().unwrap(), &[]).await;
    let mut member = Poller::join(cluster, options("")).await;
    assert_eq!(member.poll(cluster).await.partition_count, partitions);
    member
}

#[tokio::test]
async fn a_short_poll_gets_the_records_of_a_slow_disk() {
    let setup = setup(1).await;
    let (cluster, mut member) = (&setup.cluster, only_member(&setup.cluster, 2).await);
    fill(cluster, 0, &["slow"]).await;
    cluster.storage.close_gate_for_reads("t-0");
    let open_later = async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        cluster.storage.open_gate();
    };
    let short = v1::PollRequest { max_wait_ms: Some(50), ..member.request() };
    let (answer, ()) = tokio::join!(member.poll_with(cluster, short), open_later);
    assert_eq!(Vec::from_iter(answer.partitions.iter().map(|data| data.next_offset)), [1]);
}

#[tokio::test]
async fn a_poll_waits_for_min_bytes_and_then_returns_what_is_there() {
    let setup = setup(1).await;
    let (cluster, mut member) = (&setup.cluster, only_member(&setup.cluster, 1).await);
    fill(cluster, 0, &["small"]).await;
    let request = v1::PollRequest { min_bytes: Some(500), max_wait_ms: Some(20_000), ..member.request() };
    let write_later = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        fill(cluster, 0, &[&"x".repeat(500)]).await;
    };
    let (answer, ()) = tokio::join!(member.poll_with(cluster, request), write_later);
    assert_eq!(values(&answer.partitions).len(), 2);
    for _ in 0..10 {
        fill(cluster, 0, &["small"]).await;
        let request = v1::PollRequest { min_bytes: Some(500), max_wait_ms: Some(20), ..member.request() };
        assert_eq!(values(&member.poll_with(cluster, request).await.partitions).len(), 1);
    }
}

/// The bytes that a broker remembers between polls.
fn watch_bytes(broker: &thalweg_broker::BrokerHandle) -> usize {
    crate::harness::metric(broker, "thalweg_broker_budget_bytes", &["fetch_sessions"]) as usize
}

#[tokio::test]
async fn a_member_with_many_partitions_gets_all_news_through_its_watch() {
    let brokers = Brokers::start(2).await;
    let groups = Groups::new(&brokers.controller, 1);
    let _coordinator = groups.coordinator(1).await;
    brokers.topic("t", &Vec::from_iter([&[0][..], &[1]].into_iter().cycle().take(200))).await;
    let client = GroupServiceClient::new(brokers.members[&0].channel.clone());
    let member =
        client.clone().join(v1::JoinRequest { options: Some(options("m")) }).await.unwrap().into_inner();
    let poll = |cursor: &bytes::Bytes, max_wait_ms: u32, seek: Vec<v1::PartitionPosition>| {
        let (group_id, member_id, cursor) = ("g".into(), member.member_id.clone(), cursor.clone());
        let request = v1::PollRequest {
            group_id,
            member_id,
            cursor,
            max_wait_ms: Some(max_wait_ms),
            seek,
            ..Default::default()
        };
        let mut client = client.clone();
        async move { client.poll(request).await.unwrap().into_inner() }
    };
    let write = async |partition: i32, value: &str| {
        brokers.produce(0, produce_batch("t", partition, batch(&[value]), v1::Acks::All)).await.unwrap();
    };
    let mut cursor = poll(&member.cursor, 0, vec![]).await.cursor;
    assert_eq!(watch_bytes(brokers.handle(0)), 0, "a poll that does not wait needs no watch");
    while watch_bytes(brokers.handle(0)) < 200 * 800 {
        cursor = poll(&cursor, 200, vec![]).await.cursor;
    }
    // On this broker and on the other one: during a poll, and between two polls.
    for partition in [6, 7] {
        let waiting = tokio::spawn(poll(&cursor, 25_000, vec![]));
        write(partition, "during").await;
        let answer = waiting.await.unwrap();
        assert_eq!(values(&answer.partitions), ["during"]);
        cursor = poll(&answer.cursor, 50, vec![]).await.cursor;
        write(partition, "between").await;
        assert_eq!(values(&poll(&cursor, 0, vec![]).await.partitions), ["between"]);
        let answer = poll(&cursor, 25_000, vec![]).await;
        assert_eq!(values(&answer.partitions), ["between"]);
        let before = std::mem::replace(&mut cursor, poll(&answer.cursor, 50, vec![]).await.cursor);
        assert_eq!(values(&poll(&before, 25_000, vec![]).await.partitions), ["between"], "a repeated poll");
    }
    let seek = vec![v1::PartitionPosition { topic: "t".into(), partition: 7, offset: 1 }];
    assert_eq!(values(&poll(&cursor, 25_000, seek).await.partitions), ["between"]);
    futures_util::future::join_all((0..200).map(|partition| write(partition, "all"))).await;
    let mut seen = 0;
    while seen < 200 {
        let answer = poll(&cursor, 25_000, vec![]).await;
        assert!(!answer.partitions.is_empty());
        (seen, cursor) = (seen + values(&answer.partitions).len(), answer.cursor);
    }
    assert_eq!(seen, 200);
}
