//! Many streams each send almost all of a large message. The server's memory must stay bounded, the streams
//! must end, and other clients must be served.

use super::canary::Canary;
use crate::harness::{Api, Dev, batch, within};
use bytes::Bytes;
use http_body::Frame;
use std::collections::HashMap;
use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use thalweg_proto::codec::Codec as ProtoCodec;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::body::Body;
use tonic::codec::{Codec, Streaming};
use tonic::codegen::{Service, http};
use tonic::{Code, Status};

/// Number of connections with incomplete messages. `STREAMS` is the number of streams on each.
const CONNECTIONS: usize = 4;
const STREAMS: usize = 60;
/// Size of each message in bytes. All bytes except the last one are sent, as far as the server accepts them.
const MESSAGE: usize = 8 << 20;
const PIECE: usize = 256 << 10;
/// Maximum growth of the server's memory. Half-received messages: 64 MiB, at most twice that, in buffers that
/// grow by doubling. Unread data: a window of 32 MiB for each connection. The rest is for the streams and the
/// allocator. The complete messages would need 1,920 MiB.
const MAX_GROWTH: u64 = (2 * 2 * 64 + CONNECTIONS as u64 * 32 + 64) << 20;
/// Size of a batch that needs several frames, so that it is half received for some time.
const LARGE: usize = 900_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn half_messages_cost_bounded_memory_and_keep_nobody_out() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    let mut canary = Canary::new(&api).await;
    api.create_topic("t", 1, &[]).await;
    let idle = Upload::start(&api, &[]);
    let before = dev.resident_bytes();

    let mut ends = JoinSet::new();
    for _ in 0..CONNECTIONS {
        let hostile = Api::connect(&dev).await;
        for _ in 0..STREAMS {
            let upload = Upload::start(&hostile, &half_message());
            ends.spawn(upload.end());
        }
    }
    let mut how: HashMap<Code, usize> = HashMap::new();
    let (mut peak, mut large, mut refused) = (0, 0, 0);
    let honest = Api::connect(&dev).await;
    while !ends.is_empty() {
        peak = peak.max(dev.resident_bytes());
        // Small requests are never refused. Large ones may be refused with a retriable error.
        honest.produce_values("t", 0, &["small"]).await.expect("small requests are served");
        match honest.produce_batch("t", 0, batch(&[&[b'x'; LARGE]])).await {
            Ok(_) => large += 1,
            Err(status) => {
                let error = ApiError::from_status(&status).unwrap_or_else(|| panic!("{status:?}"));
                assert_eq!(error.code, ErrorCode::Throttled, "{error}");
                refused += 1;
            }
        }
        while let Ok(Some(end)) = tokio::time::timeout(Duration::from_millis(20), ends.join_next()).await {
            let status = end.unwrap();
            *how.entry(status.code()).or_default() += 1;
        }
    }
    println!("resident: {} MiB before, {} MiB at most", before >> 20, peak >> 20);
    println!("the streams ended with {how:?}; {large} large requests served, {refused} refused meanwhile");
    assert!(peak < before + MAX_GROWTH, "{before} bytes before, {peak} at most");
    assert!(large > 0, "large requests are served in between");
    // Throttled streams end with RESOURCE_EXHAUSTED. The others end after the stall timeout.
    assert_eq!(how.values().sum::<usize>(), CONNECTIONS * STREAMS);
    assert!(how.contains_key(&Code::ResourceExhausted), "{how:?}");
    assert!(
        how.keys().all(|code| [Code::ResourceExhausted, Code::DeadlineExceeded].contains(code)),
        "{how:?}"
    );

    // A stream without an incomplete message may stay silent for the same time, and then continue.
    idle.pieces
        .send(message(&v1::ProduceStreamRequest { correlation_id: 7, produce: None, ..Default::default() }))
        .unwrap();
    let mut answers = within("an answer", idle.answers).await.unwrap();
    for _ in 0..2 {
        within("a message", answers.message()).await.unwrap().expect("the stream continues");
    }
    canary.check(&api).await;
}

/// Returns a message without its last byte.
fn half_message() -> Vec<Bytes> {
    let mut prefix = vec![0];
    prefix.extend_from_slice(&u32::try_from(MESSAGE).unwrap().to_be_bytes());
    // All streams share these bytes, to save memory in the test.
    let piece = Bytes::from_static(&[0; PIECE]);
    let mut pieces = vec![prefix.into()];
    pieces.extend(std::iter::repeat_n(piece.clone(), MESSAGE / PIECE - 1));
    pieces.push(piece.slice(1..));
    pieces
}

fn message(request: &v1::ProduceStreamRequest) -> Bytes {
    assert!(request.produce.is_none() && request.correlation_id < 128);
    let field = [1 << 3, request.correlation_id as u8];
    [&[0, 0, 0, 0, 2][..], &field].concat().into()
}

/// A ProduceStream call whose bytes the test writes itself.
struct Upload {
    pieces: mpsc::UnboundedSender<Bytes>,
    answers: Pin<Box<dyn Future<Output = Result<Streaming<v1::ProduceStreamResponse>, Status>> + Send>>,
}

impl Upload {
    fn start(api: &Api, first: &[Bytes]) -> Upload {
        let (pieces, inbound) = mpsc::unbounded_channel();
        first.iter().for_each(|piece| pieces.send(piece.clone()).unwrap());
        let request = http::Request::post("http://test/thalweg.v1.ProducerService/ProduceStream")
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(Body::new(Pieces(inbound)))
            .unwrap();
        let mut channel = api.channel.clone();
        let answers = tokio::spawn(async move {
            std::future::poll_fn(|context| channel.poll_ready(context)).await.unwrap();
            let response = channel.call(request).await.map_err(|error| Status::from_error(error.into()))?;
            if let Some(status) = Status::from_header_map(response.headers()) {
                return Err(status);
            }
            let decoder =
                ProtoCodec::<v1::ProduceStreamRequest, v1::ProduceStreamResponse>::default().decoder();
            let code = response.status();
            Ok(Streaming::new_response(decoder, response.into_body(), code, None, None))
        });
        Upload { pieces, answers: Box::pin(async move { answers.await.unwrap() }) }
    }

    /// Waits until the server ends the call, and returns the status.
    async fn end(self) -> Status {
        // Keep the request open until the call ends.
        let _pieces = self.pieces;
        let mut answers = match within("an answer", self.answers).await {
            Ok(answers) => answers,
            Err(status) => return status,
        };
        loop {
            match within("the end", answers.message()).await {
                Ok(Some(_)) => {}
                Ok(None) => panic!("an incomplete message is not a clean end"),
                Err(status) => return status,
            }
        }
    }
}

/// A request body that sends the received bytes until the sender is dropped.
struct Pieces(mpsc::UnboundedReceiver<Bytes>);

impl http_body::Body for Pieces {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.0.poll_recv(context).map(|piece| piece.map(|piece| Ok(Frame::data(piece))))
    }
}
