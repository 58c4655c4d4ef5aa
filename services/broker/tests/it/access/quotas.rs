//! What a caller at its limit can still do.

use super::*;
use thalweg_types::access::Quota;
use tokio::time::Instant;

/// The lowest quota of bytes per second.
const RATE: u64 = 64 << 10;

/// A quota of `user:a` without limits.
fn unlimited() -> Quota {
    Quota::unlimited(Principal::user("a").unwrap())
}

async fn set_quota(cluster: &Cluster, quota: Quota) {
    change(cluster, vec![AccessChange::SetQuota(quota)]);
    applied(cluster).await;
}

#[tokio::test]
async fn only_calls_with_records_wait_for_the_bytes_of_others() {
    let cluster = start().await;
    let [a, b] = ["a", "b"].map(|user| {
        change(&cluster, vec![AccessChange::AddRule(rule(user, Operation::All, ResourceType::Topic, "*"))]);
        token(&cluster, user, u64::from(user.as_bytes()[0]))
    });
    let quota = Quota { bytes_in: 64 << 10, ..Quota::unlimited(Principal::user("a").unwrap()) };
    change(&cluster, vec![AccessChange::SetQuota(quota)]);
    applied(&cluster).await;
    let mut admin = AdminServiceClient::with_interceptor(cluster.channel.clone(), with_token(&b));
    let topic = v1::NewTopic { name: "t".into(), partitions: Some(1), ..Default::default() };
    admin.create_topics(v1::CreateTopicsRequest { topics: vec![topic], validate_only: false }).await.unwrap();

    let write = |token: &str| {
        let mut client = ProducerServiceClient::with_interceptor(cluster.channel.clone(), with_token(token));
        let records = vec![record(None, &"x".repeat(900_000))];
        async move { client.produce(produce_records("t", Some(0), records)).await }
    };
    write(&a).await.unwrap();
    // It takes a while until these bytes are paid for.
    assert_eq!(api_error(&write(&a).await.unwrap_err()).code, ErrorCode::Throttled);
    write(&b).await.unwrap();
    let mut caller = AccessServiceClient::with_interceptor(cluster.channel.clone(), with_token(&a));
    assert_eq!(
        caller.describe_caller(v1::DescribeCallerRequest {}).await.unwrap().into_inner().principal,
        "user:a"
    );
    let mut reader = consumer(&cluster, &a);
    let tail = reader.tail(v1::TailRequest {
        topic: "t".into(),
        start: v1::TailStart::Earliest as i32,
        ..Default::default()
    });
    tail.await.unwrap().into_inner().message().await.unwrap().unwrap();
}

#[tokio::test]
async fn one_connection_too_many_can_make_no_calls() {
    let cluster = start().await;
    let quota = Quota { connections: 1, ..Quota::unlimited(Principal::user("a").unwrap()) };
    change(&cluster, vec![AccessChange::SetQuota(quota)]);
    let [a, b] = ["a", "b"].map(|user| token(&cluster, user, u64::from(user.as_bytes()[0])));
    applied(&cluster).await;
    let call = async |channel: &Channel, token: &str| {
        let mut client = AccessServiceClient::with_interceptor(channel.clone(), with_token(token));
        client.describe_caller(v1::DescribeCallerRequest {}).await.map(drop)
    };
    call(&cluster.channel, &a).await.unwrap();
    let address = cluster.broker.as_ref().unwrap().listen_addr();
    let second = crate::brokers::connect(&address.to_string()).await;
    let refused = call(&second, &a).await.unwrap_err();
    assert_eq!(api_error(&refused).code, ErrorCode::Throttled);
    assert!(refused.message().contains("quota of 1 connections"), "{refused}");
    call(&second, &b).await.unwrap();
    call(&cluster.channel, &a).await.unwrap();
}

#[tokio::test]
async fn a_quota_slows_a_stream_down_without_an_error() {
    let cluster = start().await;
    create_topic(&cluster, "t").await;
    let token = member(&cluster).await;
    set_quota(&cluster, Quota { bytes_out: RATE, ..unlimited() }).await;
    for _ in 0..3 {
        write(&cluster, &"x".repeat(RATE as usize)).await;
    }
    let began = Instant::now();
    let start = v1::TailStart::Earliest as i32;
    let request = v1::TailRequest { topic: "t".into(), start, until_end: true, ..Default::default() };
    let mut tail = consumer(&cluster, &token).tail(request).await.unwrap().into_inner();
    let mut records = 0;
    while let Some(message) = tail.message().await.unwrap() {
        records += message.records.len();
    }
    assert_eq!(records, 3);
    // One second of the quota was saved up, and the last message is not waited for.
    assert!(began.elapsed() >= Duration::from_secs(1), "it took only {:?}", began.elapsed());
}

#[tokio::test]
async fn a_quota_slows_a_stream_of_writes_down_without_an_error() {
    use v1::produce_stream_ack::Outcome;
    use v1::produce_stream_response::Event;
    let cluster = start().await;
    create_topic(&cluster, "t").await;
    let token = member(&cluster).await;
    set_quota(&cluster, Quota { bytes_in: RATE, ..unlimited() }).await;
    let requests = (0..4).map(|correlation_id| v1::ProduceStreamRequest {
        correlation_id,
        produce: Some(produce_records("t", Some(0), vec![record(None, &"x".repeat(RATE as usize))])),
        ..Default::default()
    });
    let mut client = ProducerServiceClient::with_interceptor(cluster.channel.clone(), with_token(&token));
    let began = Instant::now();
    let mut answers = client.produce_stream(open_stream(requests.collect())).await.unwrap().into_inner();
    let mut offsets = Vec::new();
    while offsets.len() < 4 {
        let answer = tokio::time::timeout(TEST_TIMEOUT, answers.message()).await.unwrap();
        if let Some(Event::Ack(ack)) = answer.unwrap().unwrap().event {
            let Some(Outcome::Response(written)) = ack.outcome else { panic!("{ack:?}") };
            offsets.push(written.results[0].base_offset);
        }
    }
    assert_eq!(offsets, [0, 1, 2, 3]);
    // One second of the quota was saved up, and the last message is not waited for.
    assert!(began.elapsed() >= Duration::from_secs(2), "it took only {:?}", began.elapsed());
}

#[tokio::test]
async fn calls_above_the_quota_wait_or_are_refused() {
    let cluster = start().await;
    let token = member(&cluster).await;
    set_quota(&cluster, Quota { calls: 2, ..unlimited() }).await;
    let call = async |token: &str| {
        let mut client = AccessServiceClient::with_interceptor(cluster.channel.clone(), with_token(token));
        client.describe_caller(v1::DescribeCallerRequest {}).await.map_err(|status| api_error(&status))
    };
    let began = Instant::now();
    let outcomes = futures_util::future::join_all((0..50).map(|_| call(&token))).await;
    let served = outcomes.iter().filter(|outcome| outcome.is_ok()).count();
    // Two calls were saved up, and one is not paid for yet.
    let allowed = 3.0 + 2.0 * began.elapsed().as_secs_f64();
    assert!(served > 0 && served as f64 <= allowed.ceil(), "{served} calls in {:?}", began.elapsed());
    for refused in outcomes.into_iter().filter_map(Result::err) {
        assert_eq!(refused.code, ErrorCode::Throttled);
        assert!(refused.message.contains("quota of 2 calls"), "{refused}");
    }
    call(ADMIN).await.unwrap();
}

#[tokio::test]
async fn a_poll_above_the_quota_is_answered_without_records() {
    let cluster = start().await;
    let _coordinator = Groups::new(&cluster.controller, 1).coordinator(1).await;
    create_topic(&cluster, "t").await;
    let token = member(&cluster).await;
    for _ in 0..10 {
        write(&cluster, &"x".repeat(900_000)).await;
    }
    let mut client = groups(&cluster.channel, &token);
    let options = v1::MemberOptions { session_timeout_ms: Some(600_000), ..crate::group::options("m") };
    let cursor = client.join(v1::JoinRequest { options: Some(options) }).await.unwrap().into_inner().cursor;
    let request = v1::PollRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        cursor,
        max_records: Some(1),
        ..Default::default()
    };

    // The answer of this call takes more than two minutes to pay for.
    set_quota(&cluster, Quota { bytes_out: RATE, ..unlimited() }).await;
    let most = Some(16 << 20);
    let partitions = vec![v1::FetchPartition { topic: "t".into(), max_bytes: most, ..Default::default() }];
    let fetch = v1::FetchRequest { partitions, max_bytes: most, ..Default::default() };
    let fetched = consumer(&cluster, &token).max_decoding_message_size(64 << 20).fetch(fetch).await.unwrap();
    assert_eq!(fetched.into_inner().partitions[0].next_offset, 10);

    let answer = client.poll(request.clone()).await.unwrap().into_inner();
    assert_eq!(answer.partition_count, 1, "the member keeps its partition");
    assert!(crate::group::values(&answer.partitions).is_empty());

    set_quota(&cluster, unlimited()).await;
    let request = v1::PollRequest { cursor: answer.cursor, max_wait_ms: Some(30_000), ..request };
    let answer = client.poll(request).await.unwrap().into_inner();
    assert_eq!(crate::group::values(&answer.partitions).len(), 1);
}
