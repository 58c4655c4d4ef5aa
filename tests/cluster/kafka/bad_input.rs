//! What is no request, or too large a one.

use super::{address, connect, start};
use crate::harness::{Cli, eventually, within};
use kafka_wire::ApiVersionsRequest;
use thalweg_tests::kafka::code;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Sends bytes, and returns what comes back until the broker closes the connection.
async fn exchange(address: &str, bytes: &[u8]) -> Vec<u8> {
    let (mut stream, mut answer) = (TcpStream::connect(address).await.unwrap(), Vec::new());
    stream.write_all(bytes).await.unwrap();
    let _ = within("the broker closes the connection", stream.read_to_end(&mut answer)).await;
    answer
}

/// The beginning of a request.
fn head(len: i32, key: i16, version: i16) -> Vec<u8> {
    [&len.to_be_bytes()[..], &key.to_be_bytes(), &version.to_be_bytes(), &[0, 0, 0, 1, 0, 0]].concat()
}

#[tokio::test]
async fn a_connection_with_an_impossible_request_is_closed_and_others_go_on() {
    let (dev, api) = start().await;
    let address = address(&api).await;
    let billions = [head(14, 3, 1), i32::MAX.to_be_bytes().to_vec()].concat();
    let is_logged = |text: &str| String::from_utf8(dev.log()).unwrap().contains(text).then_some(());
    // Only the first of several warnings is logged, after its connection has closed.
    assert_eq!(exchange(&address, b"GET / HTTP/1.1\r\n\r\n").await, [0; 0]);
    eventually("the log names HTTP", || is_logged("the peer speaks HTTP"));
    let cases = [
        head(-1, 3, 1),
        head(3, 3, 1),
        head(i32::MAX, 0, 9),
        head(2 << 20, 3, 1),
        head(10, 999, 0),
        head(10, 0, 2),
        billions,
    ];
    for bytes in cases {
        assert_eq!(exchange(&address, &bytes).await, [0; 0], "{bytes:?}");
    }
    exchange(&dev.addr().to_string(), &head(10, 18, 0)).await;
    connect(&api).await.call(3, &ApiVersionsRequest::default()).await.unwrap();
    eventually("the log names the right port", || is_logged("use the port of --kafka-listen"));
}

#[tokio::test]
async fn the_log_names_a_grpc_client() {
    let (dev, api) = start().await;
    exchange(&address(&api).await, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await;
    eventually("the log has the cause", || {
        String::from_utf8(dev.log()).unwrap().contains("the peer speaks gRPC").then_some(())
    });
}

#[tokio::test]
async fn a_newer_client_learns_the_versions_of_api_versions() {
    let (_dev, api) = start().await;
    let mut kafka = connect(&api).await;
    kafka.stream.write_all(&head(10, 18, 99)).await.unwrap();
    let answer = kafka.receive::<ApiVersionsRequest>(0).await.unwrap();
    assert_eq!(
        (answer.error_code, Vec::from_iter(answer.api_keys.iter().map(|api| api.api_key))),
        (code::UNSUPPORTED_VERSION, vec![18])
    );
}

#[tokio::test]
async fn requests_that_only_claim_to_be_large_take_no_memory() {
    let (dev, api) = start().await;
    let (address, before, mut half_open) = (address(&api).await, dev.resident_bytes(), Vec::new());
    thalweg_runtime::process::raise_nofile_limit().unwrap();
    for _ in 0..3_000 {
        let mut stream = TcpStream::connect(&address).await.unwrap();
        stream.write_all(&head(100 << 20, 0, 9)).await.unwrap();
        half_open.push(stream);
    }
    connect(&api).await.call(3, &ApiVersionsRequest::default()).await.unwrap();
    assert!(
        dev.resident_bytes() < before + (200 << 20),
        "{before} bytes before, {} now",
        dev.resident_bytes()
    );
}

#[test]
fn dev_names_the_flags_whose_ports_overlap() {
    let folder = tempfile::tempdir().unwrap();
    Cli::new(&[
        "dev",
        "--brokers",
        "2",
        "--listen",
        "127.0.0.1:1",
        "--kafka-listen",
        "127.0.0.1:2",
        "--data-dir",
    ])
    .args([folder.path()])
    .run()
    .usage_error(&["--listen", "--kafka-listen", "overlap"]);
}

#[tokio::test]
async fn a_command_at_the_port_for_kafka_gets_a_hint() {
    let (_dev, api) = start().await;
    Cli::new(&["topic", "list", "--bootstrap", &address(&api).await]).run().refused(&["Kafka's protocol"]);
}
