//! Tests of the limits of connections, and of the calls of one connection.

use std::time::Duration;

use futures_util::StreamExt;
use http::uri::PathAndQuery;
use thalweg_runtime::ServerConfig;
use thalweg_runtime::observe::{Registry, Value};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::{Code, Request};
use tonic_prost::ProstCodec;

use crate::echo::{HANG, STUBBORN, Server, TIME_LIMIT, UNARY, open, read_out, unary};

/// The number of refusals because of a limit, from the metric.
fn refusals(server: &Server, limit: &str) -> f64 {
    let registry = Registry::new();
    registry.add("test", 1, server.metrics.source("public"));
    let gathered = registry.gather();
    let (_, points) = &gathered["thalweg_rpc_server_limit_refusals_total"];
    let is_of = |labels: &[(&str, String)]| labels.contains(&("limit", limit.to_owned()));
    match points.iter().find(|point| is_of(&point.labels)).unwrap().value {
        Value::Number(number) => number,
        Value::Histogram(_) => panic!("a number"),
    }
}

/// Opens a connection, and waits until the server closes it.
async fn assert_refused(server: &Server) {
    let mut socket = TcpStream::connect(server.address).await.unwrap();
    let closed = tokio::time::timeout(TIME_LIMIT, socket.read(&mut [0])).await;
    assert!(matches!(closed.expect("the server closes the connection"), Ok(0) | Err(_)));
}

/// Connects again and again until a call succeeds.
async fn assert_admitted_soon(server: &Server) {
    let admitted = async {
        loop {
            let endpoint =
                tonic::transport::Endpoint::try_from(format!("http://{}", server.address)).unwrap();
            if unary(&endpoint.connect_lazy(), UNARY, None).await.is_ok() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TIME_LIMIT, admitted).await.expect("there is room for a connection");
}

#[tokio::test]
async fn connections_above_the_limit_wait() {
    let server = Server::start(ServerConfig { max_connections: 1, ..ServerConfig::default() });
    let first = server.connect().await;
    let mut stubborn = open(&first, STUBBORN, None).await.unwrap();
    stubborn.next().await.unwrap().unwrap();

    // The connection waits in the operating system's backlog.
    let second = server.connect().await;
    let mut waiting = tokio::spawn(async move { unary(&second, UNARY, None).await });
    assert!(tokio::time::timeout(Duration::from_millis(200), &mut waiting).await.is_err());
    drop((stubborn, first));
    tokio::time::timeout(TIME_LIMIT, waiting).await.expect("its turn comes").unwrap().unwrap();
}

#[tokio::test]
async fn calls_above_a_connections_limit_wait_until_their_deadline() {
    let config = ServerConfig { concurrency_limit_per_connection: Some(1), ..ServerConfig::default() };
    let server = Server::start(config);
    let channel = server.connect().await;
    let hanging = tokio::spawn({
        let channel = channel.clone();
        async move { unary(&channel, HANG, None).await }
    });
    server.wait_live(1).await;

    // The wait counts towards the deadline. The client or the server may report it first.
    let status = unary(&channel, UNARY, Some("50m")).await.unwrap_err();
    assert!(matches!(status.code(), Code::DeadlineExceeded | Code::Cancelled), "{status}");
    // Another connection has its own limit.
    unary(&server.connect().await, UNARY, None).await.unwrap();
    // A cancelled call makes room for another one.
    hanging.abort();
    let freed = tokio::time::timeout(TIME_LIMIT, unary(&channel, UNARY, None)).await;
    freed.expect("the place is free").unwrap();
}

#[tokio::test]
async fn a_connection_is_closed_at_its_maximum_age() {
    let config = ServerConfig {
        max_connection_age: Some(Duration::from_millis(100)),
        max_connection_age_grace: Duration::from_millis(100),
        ..ServerConfig::default()
    };
    let server = Server::start(config);
    let mut stubborn = open(&server.connect().await, STUBBORN, None).await.unwrap();
    stubborn.next().await.unwrap().unwrap();
    let (_, ended) = read_out(stubborn).await;
    ended.unwrap_err();
    server.wait_live(0).await;
    unary(&server.connect().await, UNARY, None).await.unwrap();
}

#[tokio::test]
async fn connections_of_one_address_above_its_limit_are_closed() {
    let server = Server::start(ServerConfig { max_connections_per_address: 1, ..ServerConfig::default() });
    let first = server.connect().await;
    unary(&first, UNARY, None).await.unwrap();
    assert_refused(&server).await;
    assert_refused(&server).await;
    assert_eq!((refusals(&server, "connections"), refusals(&server, "handshakes")), (2.0, 0.0));

    // The open connection is not affected, and its end makes room for another one.
    unary(&first, UNARY, None).await.unwrap();
    drop(first);
    assert_admitted_soon(&server).await;
}

#[tokio::test]
async fn unfinished_handshakes_of_one_address_are_limited() {
    let server = Server::start(ServerConfig { max_handshakes_per_address: 1, ..ServerConfig::default() });
    let established = server.connect().await;
    unary(&established, UNARY, None).await.unwrap();
    let mut silent = TcpStream::connect(server.address).await.unwrap();
    assert_refused(&server).await;
    assert_eq!((refusals(&server, "connections"), refusals(&server, "handshakes")), (0.0, 1.0));

    silent.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
    assert_admitted_soon(&server).await;
    unary(&established, UNARY, None).await.unwrap();
}

#[tokio::test]
async fn an_idle_connection_without_a_credential_makes_room_after_a_time() {
    let server = Server::start(ServerConfig {
        max_handshakes_per_address: 1,
        handshake_needs_credential: true,
        handshake_timeout: Duration::from_secs(1),
        ..ServerConfig::default()
    });
    let idle = server.connect().await;
    unary(&idle, UNARY, None).await.unwrap();
    assert_admitted_soon(&server).await;
    drop(idle);
}

#[tokio::test]
async fn a_call_with_large_headers_is_refused() {
    let server = Server::start(ServerConfig { max_header_list_size: 4_096, ..ServerConfig::default() });
    let channel = server.connect().await;
    let call = async |header: usize| {
        let mut grpc = tonic::client::Grpc::new(channel.clone());
        grpc.ready().await.unwrap();
        let mut request = Request::new("hello".to_owned());
        request.metadata_mut().insert("x-large", "a".repeat(header).parse().unwrap());
        let codec = ProstCodec::<String, String>::default();
        grpc.unary(request, PathAndQuery::from_static(UNARY), codec).await.map(drop)
    };
    call(3_000).await.unwrap();
    let refused = call(5_000).await.unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted, "{refused}");
    assert!(refused.message().contains("accepts 4096"), "{refused}");
    // HTTP/2 itself refuses even larger ones. The connection stays usable.
    call(100_000).await.unwrap_err();
    call(3_000).await.unwrap();
    assert_eq!(refusals(&server, "headers"), 1.0);
}
