//! Tests of how a handler sees the end of a request stream.

use std::convert::Infallible;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::{Ready, ready};
use thalweg_runtime::{GrpcServer, ServerConfig, Shutdown, bind};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tonic::Code;
use tonic::body::Body;
use tonic::codec::{Codec, Streaming};
use tonic::server::NamedService;
use tonic_prost::ProstCodec;
use tower::Service;

use crate::echo::{TIME_LIMIT, read_out};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// Hands each request stream to the test, as a handler hands it to a task of its own.
#[derive(Clone)]
struct Listen(mpsc::UnboundedSender<Body>);

impl NamedService for Listen {
    const NAME: &'static str = "Listen";
}

impl Service<http::Request<Body>> for Listen {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        self.0.send(request.into_body()).unwrap();
        ready(Ok(http::Response::new(Body::empty())))
    }
}

/// A frame of the stream 1.
fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
    [&[0, 0, payload.len().try_into().unwrap(), kind, flags, 0, 0, 0, 1], payload].concat()
}

/// Opens a stream, sends `last`, and then answers no ping. Returns how the handler's stream ends.
async fn end_after(last: &[u8], keepalive: Duration) -> Result<(), Code> {
    let (sender, mut requests) = mpsc::unbounded_channel();
    let config = ServerConfig {
        keepalive_interval: keepalive,
        keepalive_timeout: keepalive,
        stall_timeout: None,
        ..ServerConfig::default()
    };
    let server = GrpcServer::builder("test").config(config).service(Listen(sender)).build().unwrap();
    let listener = bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let mut socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    tokio::spawn(server.serve_listener(listener, Shutdown::new()));

    // The preface, empty SETTINGS, and POST, http and the path.
    let opening = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    let headers = frame(HEADERS, END_HEADERS, b"\x83\x86\x04\x09/Listen/x");
    socket.write_all(&[&opening[..], &headers].concat()).await.unwrap();
    let body = tokio::time::timeout(TIME_LIMIT, requests.recv()).await.unwrap().unwrap();
    socket.write_all(last).await.unwrap();
    let decoder = ProstCodec::<String, String>::default().decoder();
    read_out(Streaming::new_request(decoder, body, None, None)).await.1.map_err(|status| status.code())
}

#[tokio::test]
async fn only_a_half_close_ends_a_request_without_an_error() {
    let reset = |reason: u8| frame(RST_STREAM, 0, &[0, 0, 0, reason]);
    let (half_close, no_error, cancel) = (frame(DATA, END_STREAM, &[]), reset(0), reset(8));
    assert_eq!(end_after(&half_close, TIME_LIMIT).await, Ok(()));
    assert_eq!(end_after(&[half_close, cancel.clone()].concat(), TIME_LIMIT).await, Ok(()));
    assert_eq!(end_after(&no_error, TIME_LIMIT).await, Err(Code::Aborted));
    assert_eq!(end_after(&cancel, TIME_LIMIT).await, Err(Code::Aborted));
}

#[tokio::test]
async fn a_ping_without_an_answer_is_no_half_close() {
    assert_eq!(end_after(&[], Duration::from_millis(200)).await, Err(Code::Aborted));
}
