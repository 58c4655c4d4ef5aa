//! Calls that are open while their caller loses a right or its credential.

use super::*;
use v1::fetch_stream_request::Command::{Assign, Start};
use v1::subscribe_response::Event;

/// The two ways to take access from [`member`].
fn revocations() -> [AccessChange; 2] {
    [
        AccessChange::RemoveRule(rule("a", Operation::All, ResourceType::Topic, "t")),
        AccessChange::RemoveToken(TokenId::new(1)),
    ]
}

/// Subscribes to the topic `t`, and reads up to its first record.
async fn subscribe(
    channel: &Channel,
    token: &str,
    session_timeout_ms: u32,
) -> Streaming<v1::SubscribeResponse> {
    let options =
        v1::MemberOptions { session_timeout_ms: Some(session_timeout_ms), ..crate::group::options("m") };
    let commands = [
        v1::subscribe_request::Command::Start(crate::subscribe::start(options)),
        v1::subscribe_request::Command::Credit(v1::FetchStreamCredit { bytes: 1 << 30, records: None }),
    ];
    let requests = commands.map(|command| v1::SubscribeRequest { command: Some(command), dealt_with: None });
    let mut events =
        groups(channel, token).subscribe(open_stream(requests.into())).await.unwrap().into_inner();
    let first =
        async { while !matches!(events.message().await.unwrap().unwrap().event, Some(Event::Records(_))) {} };
    tokio::time::timeout(TEST_TIMEOUT, first).await.unwrap();
    events
}

/// Bug s08, for the streams on which the client sends too.
#[tokio::test]
async fn s08_streams_of_producers_readers_and_members_end() {
    for (revocation, code) in
        revocations().into_iter().zip([ErrorCode::PermissionDenied, ErrorCode::AccessChanged])
    {
        let cluster = start().await;
        let _coordinator = Groups::new(&cluster.controller, 1).coordinator(1).await;
        create_topic(&cluster, "t").await;
        let token = member(&cluster).await;

        let produce = Some(produce_records("t", Some(0), vec![record(None, "v")]));
        let requests = vec![v1::ProduceStreamRequest { correlation_id: 1, produce, ..Default::default() }];
        let mut producer =
            ProducerServiceClient::with_interceptor(cluster.channel.clone(), with_token(&token));
        let mut acks = producer.produce_stream(open_stream(requests)).await.unwrap().into_inner();
        while !matches!(
            acks.message().await.unwrap().unwrap().event,
            Some(v1::produce_stream_response::Event::Ack(_))
        ) {}

        let partitions = vec![v1::FetchStreamPartition { topic: "t".into(), ..Default::default() }];
        let commands = [
            Start(v1::FetchStreamStart { format: 1, ..Default::default() }),
            Assign(v1::FetchStreamAssign { partitions, ..Default::default() }),
            v1::fetch_stream_request::Command::Credit(v1::FetchStreamCredit {
                bytes: 1 << 30,
                records: None,
            }),
        ];
        let requests = commands.map(|command| v1::FetchStreamRequest { command: Some(command) });
        let fetched = consumer(&cluster, &token).fetch_stream(open_stream(requests.into())).await;
        let mut fetched = fetched.unwrap().into_inner();
        while fetched.message().await.unwrap().unwrap().data.is_none() {}

        let events = subscribe(&cluster.channel, &token, 600_000).await;

        change(&cluster, vec![revocation]);
        assert_eq!(end_of(acks).await, code);
        assert_eq!(end_of(fetched).await, code);
        // The member uses two rights, so only its next stream tells which one is missing.
        assert_eq!(end_of(events).await, ErrorCode::AccessChanged);
    }
}

/// Begins a Fetch that waits for the first record of the topic `t`. The result is its error.
async fn waiting_fetch(cluster: &Cluster, token: &str) -> tokio::task::JoinHandle<ErrorCode> {
    let partitions = vec![v1::FetchPartition { topic: "t".into(), ..Default::default() }];
    let request = v1::FetchRequest { partitions, max_wait_ms: Some(300_000), ..Default::default() };
    let mut client = consumer(cluster, token);
    let fetch = tokio::spawn(async move { api_error(&client.fetch(request).await.unwrap_err()).code });
    // If the call arrives later than this, it is refused at its start.
    tokio::time::sleep(QUIET).await;
    fetch
}

#[tokio::test]
async fn a_waiting_fetch_gets_no_records_after_a_revocation() {
    let codes = [&[ErrorCode::PermissionDenied][..], &[ErrorCode::AccessChanged, ErrorCode::Unauthenticated]];
    for (revocation, codes) in revocations().into_iter().zip(codes) {
        let cluster = start().await;
        create_topic(&cluster, "t").await;
        let fetch = waiting_fetch(&cluster, &member(&cluster).await).await;
        change(&cluster, vec![revocation]);
        applied(&cluster).await;
        write(&cluster, "secret").await;
        let code = fetch.await.unwrap();
        assert!(codes.contains(&code), "{code:?}");
    }
}

#[tokio::test]
async fn a_waiting_fetch_gets_no_records_after_its_token_has_expired() {
    let cluster = start().await;
    create_topic(&cluster, "t").await;
    member(&cluster).await;
    let expires = now().saturating_add_millis(1_000);
    let token = token_until(&cluster, "a", 2, Some(expires));
    applied(&cluster).await;
    let fetch = waiting_fetch(&cluster, &token).await;
    while now() <= expires.saturating_add_millis(500) {
        tokio::time::sleep(QUIET).await;
    }
    write(&cluster, "secret").await;
    let code = fetch.await.unwrap();
    assert!(matches!(code, ErrorCode::AccessChanged | ErrorCode::Unauthenticated), "{code:?}");
}

#[tokio::test]
async fn the_heartbeats_of_a_revoked_member_end_even_if_it_does_not_read() {
    const SESSION_MS: u32 = 3_000;
    let cluster = start().await;
    let coordinator = Groups::new(&cluster.controller, 1).coordinator(1).await;
    create_topic(&cluster, "t").await;
    let token = member(&cluster).await;
    for _ in 0..20 {
        write(&cluster, &"x".repeat(200_000)).await;
    }
    // The records do not fit into this window, so the broker stops asking the stream for messages.
    let address = format!("http://{}", cluster.broker.as_ref().unwrap().listen_addr());
    let endpoint = Channel::from_shared(address).unwrap().initial_stream_window_size(16_384);
    let _events = subscribe(&endpoint.connect().await.unwrap(), &token, SESSION_MS).await;
    tokio::time::sleep(QUIET).await;

    change(&cluster, vec![AccessChange::RemoveToken(TokenId::new(1))]);
    let calls = || coordinator.shared.messages.lock().unwrap().len();
    let silent_for_a_session = async {
        loop {
            let before = calls();
            tokio::time::sleep(Duration::from_millis(SESSION_MS.into())).await;
            if calls() == before {
                return;
            }
        }
    };
    tokio::time::timeout(2 * TEST_TIMEOUT, silent_for_a_session).await.expect("the heartbeats end");
}

/// No rule changes here, but the fact on which the decision depends.
#[tokio::test]
async fn a_wildcard_opens_a_users_topic_with_a_reserved_name_only_while_it_exists() {
    let cluster = start().await;
    // This controller accepts the name, as older versions did.
    create_topic(&cluster, "__delayed").await;
    change(&cluster, vec![AccessChange::AddRule(rule("a", Operation::All, ResourceType::Topic, "*"))]);
    let token = token(&cluster, "a", 1);
    applied(&cluster).await;

    let partitions = vec![v1::FetchStreamPartition { topic: "__delayed".into(), ..Default::default() }];
    let commands = [
        Start(v1::FetchStreamStart { format: 1, ..Default::default() }),
        Assign(v1::FetchStreamAssign { partitions, ..Default::default() }),
        v1::fetch_stream_request::Command::Credit(v1::FetchStreamCredit { bytes: 1 << 30, records: None }),
    ];
    let requests = commands.map(|command| v1::FetchStreamRequest { command: Some(command) });
    let mut fetched =
        consumer(&cluster, &token).fetch_stream(open_stream(requests.into())).await.unwrap().into_inner();
    let mut producer = ProducerServiceClient::with_interceptor(cluster.channel.clone(), with_token(&token));
    producer.produce(produce_records("__delayed", Some(0), vec![record(None, "own")])).await.unwrap();
    let data = loop {
        if let Some(data) = fetched.message().await.unwrap().unwrap().data {
            break data;
        }
    };
    assert_eq!(data.error, None);

    let mut admin = AdminServiceClient::with_interceptor(cluster.channel.clone(), with_token(&token));
    admin
        .delete_topics(v1::DeleteTopicsRequest { names: vec!["__delayed".into()], ..Default::default() })
        .await
        .unwrap();
    assert_eq!(end_of(fetched).await, ErrorCode::PermissionDenied);
}
