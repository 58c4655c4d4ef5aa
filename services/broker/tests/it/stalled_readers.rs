//! Readers that stop reading share one budget, and give up their memory to readers that do read.

use crate::brokers::{Brokers, Member, connect};
use crate::coordinator::Groups;
use crate::gate::GatedStorage;
use crate::harness::{TEST_TIMEOUT, batch, metric, produce_batch, run};
use std::net::SocketAddr;
use std::time::Duration;
use thalweg_broker::{HttpConfig, KafkaConfig};
use thalweg_proto::codec::Codec;
use thalweg_proto::v1;
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
use thalweg_proto::v1::fetch_stream_request::Command;
use thalweg_proto::v1::group_service_client::GroupServiceClient;
use thalweg_proto::v1::partition_data::Data;
use thalweg_runtime::Shutdown;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::prost::Message;

const LIMIT: usize = 4 << 20;
const CHUNK_BYTES: u32 = 256 << 10;
/// The records of each partition. They are larger than the buffers of a socket.
const RECORDS: i64 = 96;
const RECORD_BYTES: usize = 64 << 10;
const READERS: usize = 8;
const ALL_CREDIT: v1::FetchStreamCredit = v1::FetchStreamCredit { bytes: 1 << 30, records: None };

/// Three brokers with a small budget. Each leads one partition of the topic `t`. Readers use broker 0.
async fn start() -> Brokers {
    let mut brokers = Brokers::start(0).await;
    let listen = SocketAddr::from(([127, 0, 0, 1], 0));
    for id in 0..3 {
        let mut config = brokers.config(id);
        config.limits.fetch_answers_bytes = LIMIT;
        config.http = Some(HttpConfig {
            listen,
            or_free_port: false,
            hosts: Vec::new(),
            origins: Vec::new(),
            path_prefix: String::new(),
        });
        config.kafka = Some(KafkaConfig {
            listen,
            or_free_port: false,
            advertise: None,
            auto_create_topics: false,
            external: None,
        });
        let storage = GatedStorage::new();
        let shutdown = Shutdown::new();
        let handle = run(config, &storage, &shutdown).await.unwrap();
        let channel = connect(&handle.listen_addr().to_string()).await;
        brokers.members.insert(id, Member { storage, handle: Some(handle), shutdown, channel });
    }
    brokers.topic("t", &[&[0], &[1], &[2]]).await;
    brokers.topic("replicated", &[&[0, 1, 2], &[1, 2, 0]]).await;
    let record = batch(&[&"x".repeat(RECORD_BYTES)]);
    for partition in 0..3 {
        for _ in 0..RECORDS {
            let request = produce_batch("t", partition, record.clone(), v1::Acks::All);
            brokers.produce(partition, request).await.unwrap();
        }
    }
    brokers
}

fn used(brokers: &Brokers) -> usize {
    metric(brokers.handle(0), "thalweg_broker_budget_bytes", &["fetch"]) as usize
}

fn reclaimed(brokers: &Brokers) -> usize {
    metric(brokers.handle(0), "thalweg_broker_throttled_total", &["fetch", "reclaimed"]) as usize
}

async fn wait_until(what: &str, is_reached: impl Fn() -> bool) {
    let waiting = async {
        while !is_reached() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, waiting).await.expect(what);
}

/// Checks that the stalled readers count against the budget, hold up nobody, and leave nothing behind.
async fn others_are_served<T>(brokers: &Brokers, stalled: Vec<T>) {
    // On a busy machine, the first readers may lose their memory before the last ones have begun.
    let was_filled = || used(brokers) >= LIMIT - LIMIT / 4 || reclaimed(brokers) > 0;
    wait_until("the stalled readers fill the budget", was_filled).await;

    // The second write is forwarded.
    for partition in 0..2 {
        brokers
            .produce(0, produce_batch("replicated", partition, batch(&["a"]), v1::Acks::All))
            .await
            .unwrap();
    }
    // Coordinators load their shards with this call.
    let mut internal =
        ConsumerServiceClient::new(connect(&brokers.handle(0).internal_addr().to_string()).await);
    assert_eq!(internal.fetch(fetch_request()).await.unwrap().into_inner().partitions.len(), 1);

    let too_much = async {
        while used(brokers) < 3 * LIMIT {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let values = tokio::select! {
        values = brokers.values(0, "t", &[]) => values,
        () = too_much => panic!("the readers hold {} bytes", used(brokers)),
    };
    let expected = (0..3).flat_map(|partition| (0..RECORDS).map(move |offset| (partition, offset)));
    assert!(values.iter().map(|(partition, offset, _)| (*partition, *offset)).eq(expected));
    wait_until("a stalled reader gives up its memory", || reclaimed(brokers) > 0).await;

    drop(stalled);
    wait_until("all memory is returned", || used(brokers) == 0).await;
}

/// A connection of its own, which accepts little data that is not read.
async fn narrow_channel(brokers: &Brokers) -> Channel {
    let endpoint = Endpoint::from_shared(format!("http://{}", brokers.handle(0).listen_addr())).unwrap();
    endpoint.initial_stream_window_size(16 << 10).connect().await.unwrap()
}

/// Connections that have sent `request`, and read nothing.
async fn stalled_sockets(address: Option<SocketAddr>, request: &[u8]) -> Vec<TcpStream> {
    let mut sockets = Vec::new();
    for _ in 0..READERS {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(16 << 10).unwrap();
        let mut socket = socket.connect(address.unwrap()).await.unwrap();
        socket.write_all(request).await.unwrap();
        sockets.push(socket);
    }
    sockets
}

/// The requests of a call. Without its sender, the call ends. Dropping only the responses would leave it open.
fn requests<T>(first: impl IntoIterator<Item = T>) -> (mpsc::Sender<T>, ReceiverStream<T>) {
    let (sender, receiver) = mpsc::channel(4);
    for request in first {
        sender.try_send(request).unwrap();
    }
    (sender, ReceiverStream::new(receiver))
}

fn fetch_request() -> v1::FetchRequest {
    let partitions = vec![v1::FetchPartition { topic: "t".into(), ..Default::default() }];
    v1::FetchRequest { partitions, ..Default::default() }
}

fn tail_request() -> v1::TailRequest {
    v1::TailRequest { topic: "t".into(), start: v1::TailStart::Earliest.into(), ..Default::default() }
}

/// The commands of a FetchStream that reads all partitions.
fn fetch_stream_commands(
    format: v1::RecordFormat,
    credit: v1::FetchStreamCredit,
) -> [v1::FetchStreamRequest; 3] {
    let start = v1::FetchStreamStart {
        format: format.into(),
        max_chunk_bytes: Some(CHUNK_BYTES),
        ..Default::default()
    };
    let wanted = |partition| v1::FetchStreamPartition { topic: "t".into(), partition, ..Default::default() };
    let assign = v1::FetchStreamAssign { partitions: (0..3).map(wanted).collect(), ..Default::default() };
    [Command::Start(start), Command::Assign(assign), Command::Credit(credit)]
        .map(|command| v1::FetchStreamRequest { command: Some(command) })
}

#[tokio::test]
#[ignore = "slow"]
async fn stalled_fetch_streams() {
    let brokers = start().await;
    let mut stalled = Vec::new();
    for _ in 0..READERS {
        let (sender, commands) = requests(fetch_stream_commands(v1::RecordFormat::Batches, ALL_CREDIT));
        let mut client = ConsumerServiceClient::new(narrow_channel(&brokers).await);
        stalled.push((sender, client.fetch_stream(commands).await.unwrap()));
    }
    others_are_served(&brokers, stalled).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn stalled_tails() {
    let brokers = start().await;
    let mut stalled = Vec::new();
    for _ in 0..READERS {
        stalled.push(
            ConsumerServiceClient::new(narrow_channel(&brokers).await).tail(tail_request()).await.unwrap(),
        );
    }
    others_are_served(&brokers, stalled).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn stalled_members() {
    let brokers = start().await;
    let groups = Groups::new(&brokers.controller, 1);
    let _coordinator = groups.coordinator(1).await;
    let mut stalled = Vec::new();
    for number in 0..READERS {
        let options = v1::MemberOptions { group_id: format!("g{number}"), ..crate::group::options("m") };
        let start = v1::SubscribeStart {
            options: Some(options),
            max_chunk_bytes: Some(CHUNK_BYTES),
            ..Default::default()
        };
        let commands = [
            v1::subscribe_request::Command::Start(start),
            v1::subscribe_request::Command::Credit(ALL_CREDIT),
        ]
        .map(|command| v1::SubscribeRequest { command: Some(command), dealt_with: None });
        let (sender, commands) = requests(commands);
        let mut client = GroupServiceClient::new(narrow_channel(&brokers).await);
        stalled.push((sender, client.subscribe(commands).await.unwrap()));
    }
    others_are_served(&brokers, stalled).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn stalled_fetches() {
    let brokers = start().await;
    let mut stalled = Vec::new();
    for _ in 0..READERS {
        // Call the unary method as a stream, so that the response is not read. The last calls are refused.
        let mut raw = tonic::client::Grpc::new(narrow_channel(&brokers).await);
        raw.ready().await.unwrap();
        let path = http::uri::PathAndQuery::from_static("/thalweg.v1.ConsumerService/Fetch");
        let codec = Codec::<v1::FetchRequest, v1::FetchResponse>::default();
        stalled.push(raw.server_streaming(tonic::Request::new(fetch_request()), path, codec).await);
    }
    others_are_served(&brokers, stalled).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn stalled_http_streams() {
    let brokers = start().await;
    let request = b"GET /topics/t/records?follow=true&from=earliest HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n";
    let stalled = stalled_sockets(brokers.handle(0).http_listen_addr(), request).await;
    others_are_served(&brokers, stalled).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn stalled_grpc_web_streams() {
    let brokers = start().await;
    let message = tail_request().encode_to_vec();
    let head = format!(
        "POST /thalweg.v1.ConsumerService/Tail HTTP/1.1\r\nHost: 127.0.0.1\r\n\
         Content-Type: application/grpc-web+proto\r\nContent-Length: {}\r\n\r\n",
        5 + message.len()
    );
    let request = [head.as_bytes(), &[0], &(message.len() as u32).to_be_bytes(), &message].concat();
    let stalled = stalled_sockets(brokers.handle(0).http_listen_addr(), &request).await;
    others_are_served(&brokers, stalled).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn stalled_kafka_consumers() {
    let brokers = start().await;
    let max_bytes = (1i32 << 20).to_be_bytes();
    let fetch = [
        // Fetch, version 4, a correlation id and an empty client id.
        &[0, 1, 0, 4, 0, 0, 0, 1, 0, 0][..],
        // A consumer that waits for 10 s, for one byte.
        &(-1i32).to_be_bytes(),
        &10_000i32.to_be_bytes(),
        &1i32.to_be_bytes(),
        &max_bytes,
        // read_uncommitted, and partition 0 of `t` from offset 0.
        &[0, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 1, 0, 0, 0, 0],
        &0i64.to_be_bytes(),
        &max_bytes,
    ]
    .concat();
    // Requests that find the budget full get an empty response at once. Enough must be left to fill the socket.
    let requests = [&(fetch.len() as i32).to_be_bytes()[..], &fetch].concat().repeat(128);
    let stalled = stalled_sockets(brokers.handle(0).kafka_listen_addr(), &requests).await;
    others_are_served(&brokers, stalled).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_fetch_that_waits_for_more_bytes_responds_when_others_need_its_memory() {
    let brokers = start().await;
    let mut request = v1::FetchRequest {
        min_bytes: Some(32 << 20),
        max_bytes: Some(32 << 20),
        max_wait_ms: Some(300_000),
        ..fetch_request()
    };
    request.partitions[0].max_bytes = Some(32 << 20);
    let response = tokio::time::timeout(TEST_TIMEOUT, brokers.consumer(0).fetch(request)).await.unwrap();
    assert_eq!(response.unwrap().into_inner().partitions[0].next_offset, RECORDS);
}

#[tokio::test]
#[ignore = "slow"]
async fn streams_without_credit_lose_their_relayed_messages_and_skip_no_record() {
    let brokers = start().await;
    let mut streams = Vec::new();
    for _ in 0..READERS {
        let one_message = v1::FetchStreamCredit { bytes: 1, records: None };
        let (commands, queued) = requests(fetch_stream_commands(v1::RecordFormat::Records, one_message));
        let mut client =
            ConsumerServiceClient::new(connect(&brokers.handle(0).listen_addr().to_string()).await);
        streams.push((commands, client.fetch_stream(queued).await.unwrap().into_inner()));
    }
    wait_until("messages are dropped", || reclaimed(&brokers) > 0).await;

    for (commands, mut messages) in streams {
        commands.send(v1::FetchStreamRequest { command: Some(Command::Credit(ALL_CREDIT)) }).await.unwrap();
        let mut next = [0; 3];
        while next != [RECORDS; 3] {
            let message = tokio::time::timeout(TEST_TIMEOUT, messages.message()).await.unwrap();
            let data = message.unwrap().unwrap().data.unwrap();
            let Some(Data::Records(set)) = data.data else { panic!("{:?}", data.error) };
            for record in set.records {
                assert_eq!(record.offset, next[data.partition as usize]);
                next[data.partition as usize] += 1;
            }
        }
    }
}
