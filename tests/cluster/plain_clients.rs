//! What the servers do for clients that have only generated stubs, or only one address.

use crate::harness::{Api, Cluster, Dev, RunningCommand, Setup, free_ports, records, refused, within};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_proto::error::{MAYBE_WRITTEN_TRAILER, WARNING_HEADER};
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::v1::{self, subscribe_request::Command, subscribe_response::Event};
use thalweg_types::ErrorCode;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Streaming};

fn write(topic: &str, values: &[&str]) -> v1::ProduceRequest {
    let payload = Some(Payload::Records(records(values)));
    v1::ProduceRequest { topic: topic.into(), partition: Some(0), payload, ..Default::default() }
}

fn options(group: &str, topics: &[&str]) -> Option<v1::MemberOptions> {
    let topics = topics.iter().map(ToString::to_string).collect();
    let subscription = Some(v1::GroupSubscription { topics, ..Default::default() });
    Some(v1::MemberOptions {
        group_id: group.into(),
        member_id: "m".into(),
        subscription,
        offset_reset: v1::OffsetReset::Latest.into(),
        ..Default::default()
    })
}

/// A Subscribe stream. Dropping it breaks the stream.
struct Subscriber {
    events: Streaming<v1::SubscribeResponse>,
    _commands: mpsc::Sender<v1::SubscribeRequest>,
}

impl Subscriber {
    async fn open(api: &Api, topics: &[&str]) -> Subscriber {
        let (commands, queue) = mpsc::channel(1);
        let start =
            Command::Start(v1::SubscribeStart { options: options("g", topics), ..Default::default() });
        commands.send(v1::SubscribeRequest { command: Some(start), dealt_with: None }).await.unwrap();
        let events = api.groups.clone().subscribe(ReceiverStream::new(queue)).await.unwrap().into_inner();
        Subscriber { events, _commands: commands }
    }

    async fn next<T>(&mut self, pick: impl Fn(Event) -> Option<T>) -> T {
        let found = async {
            loop {
                if let Some(found) = self.events.message().await.unwrap().unwrap().event.and_then(&pick) {
                    return found;
                }
            }
        };
        within("an event", found).await
    }

    async fn start_offset(&mut self) -> i64 {
        self.next(|event| match event {
            Event::Assigned(assigned) => Some(assigned.partitions[0].offset),
            _ => None,
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_member_that_returns_before_its_first_commit_skips_nothing() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic("t", 1, &[]).await;
    api.produce(write("t", &["before"])).await.unwrap();
    assert_eq!(Subscriber::open(&api, &["t"]).await.start_offset().await, 1);
    // Joins, polls until the group has an offset, and returns that offset.
    let poll = async || {
        let mut groups = api.groups.clone();
        let joined = groups.join(v1::JoinRequest { options: options("polls", &["t"]) }).await.unwrap();
        let (group_id, member_id, cursor) = ("polls".into(), "m".into(), joined.into_inner().cursor);
        let mut request = v1::PollRequest { group_id, member_id, cursor, ..Default::default() };
        loop {
            let answer = groups.poll(request.clone()).await.unwrap().into_inner();
            let offsets = v1::FetchOffsetsRequest { group_id: "polls".into(), ..Default::default() };
            if let Some(committed) = groups.fetch_offsets(offsets).await.unwrap().into_inner().offsets.pop() {
                return committed.offset;
            }
            request.cursor = answer.cursor;
        }
    };
    assert_eq!(within("a start offset", poll()).await, 1);
    api.produce(write("t", &["in between"])).await.unwrap();
    assert_eq!(Subscriber::open(&api, &["t"]).await.start_offset().await, 1);
    assert_eq!(within("a start offset", poll()).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_topics_and_ignored_fields_are_named() {
    let dev = Dev::start();
    let mut api = Api::connect(&dev).await;
    api.create_topic("t", 1, &[]).await;
    let joined =
        api.groups.join(v1::JoinRequest { options: options("polls", &["t", "typo"]) }).await.unwrap();
    let warnings: Vec<_> = joined.metadata().get_all(WARNING_HEADER).iter().collect();
    assert_eq!(warnings, ["topic typo does not exist; the member reads it when it is created"]);
    let offsets = v1::FetchOffsetsRequest { group_id: "polls".into(), member_epoch: 3, ..Default::default() };
    let error =
        refused(api.groups.fetch_offsets(offsets).await, Code::InvalidArgument, ErrorCode::InvalidRequest);
    assert_eq!(error.message, "member_epoch has no effect without member_id");
    let mut member = Subscriber::open(&api, &["t", "typo"]).await;
    let missing = member.next(|event| match event {
        Event::Heartbeat(heartbeat) => Some(heartbeat.missing_topics),
        _ => None,
    });
    assert_eq!(missing.await, ["typo"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn records_that_exceed_one_batch_are_written_in_order_and_once() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic("t", 1, &[("max.message.bytes", "1000")]).await;
    let values: Vec<String> = (0..40).map(|n| format!("{n:0>300}")).collect();
    let values: Vec<&str> = values.iter().map(String::as_str).collect();
    let large = "x".repeat(1_000);
    refused(
        api.produce(write("t", &["small", &large])).await,
        Code::InvalidArgument,
        ErrorCode::MessageTooLarge,
    );

    let mut late = records(&values);
    late.records[39].timestamp_ms = Some(99_999_999_999_999);
    api.create_topic(
        "strict",
        1,
        &[("max.message.bytes", "1000"), ("message.timestamp.after.max.ms", "1000")],
    )
    .await;
    let request = v1::ProduceRequest { payload: Some(Payload::Records(late)), ..write("strict", &[]) };
    refused(api.produce(request).await, Code::InvalidArgument, ErrorCode::InvalidTimestamp);
    assert_eq!(api.end_offset("strict", 0).await, 0);

    let (producer_id, producer_epoch) = api.init_producer(None).await;
    let idempotent = |range: std::ops::Range<usize>| v1::ProduceRequest {
        producer: Some(v1::ProducerSequence { producer_id, producer_epoch, sequence: range.start as i32 }),
        ..write("t", &values[range])
    };
    for is_duplicate in [false, true] {
        let answer = api.produce(idempotent(0..6)).await.unwrap();
        let [result] = &answer.results[..] else { panic!("{answer:?}") };
        assert_eq!((result.base_offset, result.last_offset, result.duplicate), (0, 5, is_duplicate));
        assert!(answer.positions.iter().map(|position| position.offset).eq(0..6));
    }
    // The leader remembers the offsets of only five batches.
    api.produce(idempotent(6..30)).await.unwrap();
    refused(api.produce(idempotent(6..30)).await, Code::FailedPrecondition, ErrorCode::DuplicateSequence);
    api.produce(v1::ProduceRequest { partition: None, ..write("t", &values[30..35]) }).await.unwrap();
    api.produce(v1::ProduceRequest { acks: v1::Acks::None.into(), ..write("t", &values[35..39]) })
        .await
        .unwrap();
    api.produce(write("t", &values[39..])).await.unwrap();
    assert_eq!(api.values("t", 0).await, values.iter().map(|value| value.as_bytes()).collect::<Vec<_>>());
}

#[test]
fn http_1_gets_a_sentence() {
    let dev = Dev::start();
    let (mut stream, mut answer) = (TcpStream::connect(dev.addr()).unwrap(), String::new());
    stream.write_all(b"GET / HTTP/1.1\r\nHost: here\r\n\r\n").unwrap();
    stream.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 505") && answer.contains("speaks gRPC"), "{answer}");
}

/// No HTTP/2 library for Rust can send such an authority, so this test writes the frames.
#[test]
fn a_list_of_addresses_is_accepted_as_the_authority() {
    const HEADERS: u8 = 1;
    const RESET: u8 = 3;
    let frame = |kind, flags, stream, payload: &[u8]| {
        [&[0, 0, u8::try_from(payload.len()).unwrap(), kind, flags, 0, 0, 0, stream], payload].concat()
    };
    let field =
        |index, value: &str| [&[index, u8::try_from(value.len()).unwrap()], value.as_bytes()].concat();
    let fields = [
        vec![0x83, 0x86],
        field(0x41, "10.0.0.1:9292,10.0.0.2:9292"),
        field(0x44, "/thalweg.v1.AdminService/ListTopics"),
        field(0x5f, "application/grpc"),
    ];
    let dev = Dev::start();
    let mut stream = TcpStream::connect(dev.addr()).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    stream.write_all(&[b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(), frame(4, 0, 0, &[])].concat()).unwrap();
    // The second call takes the same fields from the connection's table.
    for (id, fields) in [(1, fields.concat()), (3, vec![0x83, 0x86, 0xc0, 0xbf, 0xbe])] {
        stream.write_all(&[frame(HEADERS, 4, id, &fields), frame(0, 1, id, &[0; 5])].concat()).unwrap();
        loop {
            let mut header = [0; 9];
            stream.read_exact(&mut header).unwrap();
            stream.read_exact(&mut vec![0; usize::from(u16::from_be_bytes([header[1], header[2]]))]).unwrap();
            assert_ne!(header[3], RESET);
            // Only a call that succeeds gets a message.
            if (header[3], header[8]) == (0, id) {
                break;
            }
        }
    }
}

#[test]
fn keys_from_a_windows_file_are_those_that_the_user_sees() {
    let dev = Dev::start();
    dev.cli(&["topic", "create", "t"]).run().ok();
    dev.cli(&["produce", "t", "--key-separator", ":"]).input("\u{feff}a:1\r\n").run().ok();
    dev.cli(&["produce", "t", "--null-value"]).input("\u{feff}a\r\nb\r\n").run().ok();
    let keys = dev.cli(&["consume", "t", "--from-beginning", "--until-end", "--format", "%k|"]).run().ok();
    assert_eq!(keys.text(), "a|a|b|");
}

/// Writes numbers to one partition until `is_over`, and repeats each until it is acknowledged. Returns how many.
async fn write_numbers(api: Api, partition: i32, is_idempotent: bool, is_over: Arc<AtomicBool>) -> i32 {
    let (producer_id, producer_epoch) = api.init_producer(None).await;
    let mut sequence = 0;
    while !is_over.load(Ordering::Relaxed) {
        let producer =
            is_idempotent.then_some(v1::ProducerSequence { producer_id, producer_epoch, sequence });
        let topic = if is_idempotent { "once" } else { "plain" };
        let request = write(topic, &[&sequence.to_string()]);
        match api.produce(v1::ProduceRequest { partition: Some(partition), producer, ..request }).await {
            Ok(_) => sequence += 1,
            Err(status) => {
                assert_eq!(status.code(), Code::Unavailable, "{status:?}");
                assert!(status.metadata().contains_key(MAYBE_WRITTEN_TRAILER), "{status:?}");
                let code = ApiError::from_status(&status).unwrap().code;
                assert!(!is_idempotent || code != ErrorCode::WriteInterrupted, "{status:?}");
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
    }
    sequence
}

#[test]
#[ignore = "slow"]
fn a_change_of_the_leader_gives_no_final_status() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let mut cluster = Cluster::start_with(Setup { controllers: 1, ..Setup::default() });
    cluster.create_topic("once", 3, &[]);
    cluster.create_topic("plain", 3, &[]);
    let is_over = Arc::new(AtomicBool::new(false));
    let start = |partition, is_idempotent| {
        let api = runtime.block_on(cluster.api(1));
        runtime.spawn(write_numbers(api, partition, is_idempotent, Arc::clone(&is_over)))
    };
    let writers = [0, 1, 2].map(|partition| (start(partition, true), start(partition, false)));
    for id in [2, 3] {
        cluster.broker(id).stop();
        cluster.broker(id).start();
        cluster.await_in_sync("once");
        cluster.await_in_sync("plain");
        cluster.cli(&["topic", "elect-leaders"]).run().ok();
    }
    is_over.store(true, Ordering::Relaxed);
    runtime.block_on(async {
        let api = cluster.api(1).await;
        for (partition, (once, plain)) in (0..).zip(writers) {
            assert!(plain.await.unwrap() > 0);
            let numbers: Vec<_> = (0..once.await.unwrap()).map(|n| n.to_string().into_bytes()).collect();
            assert_eq!(api.values("once", partition).await, numbers);
        }
    });
}

#[test]
fn an_advertised_address_with_a_proxy_and_no_broker_counts_as_closed() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let proxy = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let dev = Dev::start_with_variables(vec![("THALWEG_ADVERTISE", proxy.local_addr().unwrap().to_string())]);
    let unavailable =
        hyper::service::service_fn(|_| async { http::Response::builder().status(503).body(String::new()) });
    runtime.spawn(async move {
        while let Ok((connection, _)) = proxy.accept().await {
            let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            tokio::spawn(server.serve_connection(TokioIo::new(connection), unavailable));
        }
    });
    dev.cli(&["topic", "create", "t"]).run().ok();
    dev.cli(&["produce", "t"]).input("x\n").run().ok();
    assert_eq!(dev.cli(&["consume", "t", "--from-beginning", "--until-end"]).run().ok().text(), "x\n");
}

#[test]
#[ignore = "slow"]
fn the_command_line_works_behind_one_address() {
    let mut cluster = Cluster::start_with(Setup { controllers: 1, coordinators: 1, ..Setup::default() });
    cluster.create_topic("t", 3, &[]);
    for (id, closed) in (1..).zip(free_ports(3)) {
        cluster.broker(id).stop();
        cluster.broker(id).set_flag("--advertise", &format!("127.0.0.1:{closed}"));
        cluster.broker(id).start();
    }
    cluster.await_in_sync("t");
    let only = cluster.endpoint(1).to_owned();
    let mut member =
        RunningCommand::start(&["consume", "t", "--group", "g", "--from-beginning", "--bootstrap", &only]);
    let mut producer = RunningCommand::start(&["produce", "t", "--key-separator", ":", "--bootstrap", &only]);
    let mut read = std::collections::BTreeSet::new();
    for round in 0..4 {
        if round > 0 {
            cluster.broker(round).stop();
        }
        let lines: String = (round * 20..round * 20 + 20).map(|n| format!("{n}:{n}\n")).collect();
        assert!(producer.write(lines.as_bytes()));
        if round > 0 {
            cluster.broker(round).start();
            cluster.await_in_sync("t");
        }
        while read.len() < (round as usize + 1) * 20 {
            read.insert(member.line());
        }
    }
    producer.close_stdin();
    assert!(producer.wait().success(), "{}", producer.stderr_text());
    assert_eq!(producer.stderr_text().matches("forwards its records").count(), 1);

    let in_transactions = ["produce", "t", "--transactional-id", "a", "--transaction-records", "1"];
    cluster.cli_at(2, &in_transactions).input("x\ny\nz\n").run().ok();
    let all = ["consume", "t", "--from-beginning", "--until-end", "--isolation", "read_committed"];
    assert_eq!(cluster.cli_at(3, &all).run().ok().text().lines().count(), 83);

    // The reader does not take the silence of a forwarded partition for its end.
    cluster.cli(&["topic", "create", "single", "--partitions", "3", "--replication-factor", "1"]).run().ok();
    let idle = ["consume", "single", "--timeout-ms", "3000"];
    cluster.cli_at(1, &idle).run().ok();
    let mut reader = RunningCommand::start(&[
        "consume",
        "single",
        "--from-beginning",
        "--timeout-ms",
        "8000",
        "--bootstrap",
        &only,
    ]);
    for partition in ["0", "1", "2"] {
        cluster.cli(&["produce", "single", "--partition", partition]).input("x\n").run().ok();
        reader.line();
    }
    cluster.broker(3).kill();
    assert_eq!(reader.wait().code(), Some(1));
    assert!(reader.stderr_text().contains("some records may be unread"), "{}", reader.stderr_text());
}
