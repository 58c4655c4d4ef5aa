//! Sends the answers of a stream without copying the record batches. Batches that were read from the log, or
//! that are still in memory, go to HTTP/2 as the same bytes.
//!
//! The generated server encodes each message into one buffer and so copies the batches again. Here, only the
//! few fields around the batches are encoded:
//!
//! ```text
//!   | gRPC prefix | Response { Inner { offsets .. | batches: <len> |   one small frame
//!   | the batches, as they were read                               |   the next frames, one for each large piece
//! ```
//! The bytes on the wire are those of the generated server, apart from the order of fields. Any client can
//! decode them.

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::Stream;
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body::{Body as HttpBody, Frame};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use thalweg_proto::v1;
use thalweg_proto::v1::partition_data::Data;
use thalweg_runtime::byte_budget::Charge;
use tonic::body::Body;
use tonic::{Code, Status};
use tonic_prost::prost::Message;
use tonic_prost::prost::encoding::{encode_varint, encoded_len_varint};

/// Pieces of at least this many bytes are not copied. For smaller pieces, a copy is cheaper than a separate
/// frame.
pub const COPY_BELOW: usize = 16 * 1024;
/// Small messages and pieces are collected into a frame of up to this many bytes.
const MAX_GATHERED: usize = 64 * 1024;
/// The length of a gRPC message's prefix: one byte that tells whether the message is compressed, and its
/// length in four bytes.
const PREFIX_BYTES: usize = 5;

/// A response whose only field is an inner message, which may contain record batches.
pub trait ZeroCopyMessage {
    /// The response type of the protocol.
    type Message: Message;
    /// The inner message.
    type Inner: Message;
    /// The tag byte of the inner message's field: field number and wire type.
    const TAG_INNER: u8;
    /// The tag byte of the field with the batches in the inner message. This field is always encoded last,
    /// even if other fields have higher numbers. Decoders accept any order.
    const TAG_BATCHES: u8;

    /// Takes the batches out of the message, and returns them with the remaining fields. `None` if there are
    /// no batches; the message is then unchanged.
    fn take_batches(&mut self) -> Option<(Batches, &Self::Inner)>;

    /// The response, if it has no batches.
    fn message(&self) -> &Self::Message;
}

/// Takes the batches out of a partition's data, for [`ZeroCopyMessage::take_batches`].
pub fn take_batches(data: &mut v1::PartitionData) -> Option<(Batches, &v1::PartitionData)> {
    match data.data.take() {
        Some(Data::RecordBatches(batches)) => Some((Batches::One(batches), data)),
        other => {
            data.data = other;
            None
        }
    }
}

/// The record batches of one message, in order.
#[derive(Debug)]
pub enum Batches {
    /// All in one piece.
    One(Bytes),
    /// In several pieces. A piece can end inside a batch.
    Pieces(Vec<Bytes>),
}

impl Batches {
    fn bytes(&self) -> usize {
        match self {
            Batches::One(batches) => batches.len(),
            Batches::Pieces(pieces) => pieces.iter().map(Bytes::len).sum(),
        }
    }
}

/// The batches that must be sent directly after an encoded message.
#[derive(Debug, Default)]
pub struct RemainingBatches {
    next: Option<Bytes>,
    others: std::vec::IntoIter<Bytes>,
}

impl RemainingBatches {
    fn of(batches: Batches) -> RemainingBatches {
        match batches {
            Batches::One(next) => RemainingBatches { next: Some(next), others: Vec::new().into_iter() },
            Batches::Pieces(pieces) => {
                let mut others = pieces.into_iter();
                RemainingBatches { next: others.next(), others }
            }
        }
    }

    /// Copies small pieces to `gathered`, until a frame is full or a large piece follows.
    fn gather(&mut self, gathered: &mut BytesMut) {
        while let Some(piece) =
            self.next.take_if(|piece| piece.len() < COPY_BELOW && gathered.len() < MAX_GATHERED)
        {
            gathered.put_slice(&piece);
            self.next = self.others.next();
        }
    }

    fn is_empty(&self) -> bool {
        self.next.is_none()
    }

    fn bytes(&self) -> usize {
        self.next.iter().chain(self.others.as_slice()).map(Bytes::len).sum()
    }

    fn pop(&mut self) -> Option<Bytes> {
        let piece = self.next.take()?;
        self.next = self.others.next();
        Some(piece)
    }
}

/// Whether a request is uncompressed.
pub fn is_plain(request: &Request<Body>) -> bool {
    request.headers().get("grpc-encoding").is_none_or(|encoding| encoding == "identity")
}

/// Builds the response from a stream of messages.
pub fn respond<M, W>(messages: M) -> Response<Body>
where
    M: Stream<Item = Result<W, Status>> + Send + 'static,
    W: ZeroCopyMessage + 'static,
{
    response(messages, None)
}

/// Like [`respond`]. `charge` counts the batches that wait behind a frame: the server counts only the frames.
pub fn respond_counted<M, W>(messages: M, charge: Charge) -> Response<Body>
where
    M: Stream<Item = Result<W, Status>> + Send + 'static,
    W: ZeroCopyMessage + 'static,
{
    response(messages, Some(charge))
}

fn response<M, W>(messages: M, charge: Option<Charge>) -> Response<Body>
where
    M: Stream<Item = Result<W, Status>> + Send + 'static,
    W: ZeroCopyMessage + 'static,
{
    let body = ZeroCopyBody {
        messages: Box::pin(messages),
        gathered: BytesMut::new(),
        remaining: RemainingBatches::default(),
        charge,
        end: None,
    };
    let mut response = Response::new(Body::new(body));
    let grpc = HeaderValue::from_static("application/grpc");
    response.headers_mut().insert(http::header::CONTENT_TYPE, grpc);
    response
}

struct ZeroCopyBody<M> {
    messages: Pin<Box<M>>,
    // Encoded data that is not sent yet.
    gathered: BytesMut,
    // The batches to send after `gathered`.
    remaining: RemainingBatches,
    // The bytes of `remaining`.
    charge: Option<Charge>,
    // The trailers, once there are no more messages. `Some(None)` after they were sent.
    end: Option<Option<HeaderMap>>,
}

impl<M, W> HttpBody for ZeroCopyBody<M>
where
    M: Stream<Item = Result<W, Status>>,
    W: ZeroCopyMessage,
{
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let body = self.get_mut();
        let Some(frame) = ready!(body.poll_next_frame(context)) else { return Poll::Ready(None) };
        if let Some(charge) = &mut body.charge {
            charge.resize(body.remaining.bytes());
        }
        Poll::Ready(Some(Ok(frame)))
    }
}

impl<M, W> ZeroCopyBody<M>
where
    M: Stream<Item = Result<W, Status>>,
    W: ZeroCopyMessage,
{
    fn poll_next_frame(&mut self, context: &mut Context<'_>) -> Poll<Option<Frame<Bytes>>> {
        let frame = |bytes| Poll::Ready(Some(Frame::data(bytes)));
        loop {
            self.remaining.gather(&mut self.gathered);
            if self.gathered.len() >= MAX_GATHERED
                || (!self.remaining.is_empty() && !self.gathered.is_empty())
            {
                return frame(self.gathered.split().freeze());
            }
            if let Some(piece) = self.remaining.pop() {
                return frame(piece);
            }
            if let Some(end) = &mut self.end {
                if !self.gathered.is_empty() {
                    return frame(self.gathered.split().freeze());
                }
                return Poll::Ready(end.take().map(Frame::trailers));
            }
            let message = match self.messages.as_mut().poll_next(context) {
                Poll::Pending if !self.gathered.is_empty() => return frame(self.gathered.split().freeze()),
                Poll::Pending => {
                    // The empty buffer still owns the memory of the last message.
                    self.gathered = BytesMut::new();
                    return Poll::Pending;
                }
                Poll::Ready(message) => message,
            };
            match message {
                Some(Ok(message)) => self.remaining = encode(message, &mut self.gathered),
                Some(Err(status)) => self.end = Some(Some(trailers(&status))),
                None => self.end = Some(Some(trailers(&Status::new(Code::Ok, "")))),
            }
        }
    }
}

fn trailers(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    if status.add_header(&mut trailers).is_err() {
        trailers.insert("grpc-status", HeaderValue::from(Code::Internal as i32));
    }
    trailers
}

/// Encodes a message with its prefix. The returned batches must be sent directly after it.
pub fn encode<W: ZeroCopyMessage>(mut message: W, out: &mut BytesMut) -> RemainingBatches {
    let Some((batches, around)) = message.take_batches() else {
        let message = message.message();
        let length = message.encoded_len();
        out.reserve(PREFIX_BYTES + length);
        prefix(length, out);
        // A `BytesMut` grows as needed, so this cannot fail.
        message.encode(out).expect("a BytesMut takes what it is given");
        return RemainingBatches::default();
    };
    let size = batches.bytes();
    let inner = around.encoded_len() + 1 + encoded_len_varint(size as u64) + size;
    let length = 1 + encoded_len_varint(inner as u64) + inner;
    let copied = size < COPY_BELOW;
    out.reserve(PREFIX_BYTES + length - if copied { 0 } else { size });
    prefix(length, out);
    out.put_u8(W::TAG_INNER);
    encode_varint(inner as u64, out);
    around.encode(out).expect("a BytesMut takes what it is given");
    out.put_u8(W::TAG_BATCHES);
    encode_varint(size as u64, out);
    RemainingBatches::of(batches)
}

fn prefix(length: usize, out: &mut BytesMut) {
    out.put_u8(0);
    // The limits on messages are far below 4 GiB.
    out.put_u32(u32::try_from(length).expect("a message is shorter than 4 GiB"));
}

/// Checks that a message is encoded as the generated server encodes it, apart from the order of its fields.
#[cfg(test)]
pub fn assert_same_wire<W: ZeroCopyMessage + Message + Clone + Default + PartialEq>(message: &W) {
    assert_wire(message.clone(), message);
}

/// Checks that a message is encoded as the generated server encodes `expected`, apart from the order of its
/// fields.
#[cfg(test)]
pub fn assert_wire<W: ZeroCopyMessage, E: Message + Default + PartialEq>(message: W, expected: &E) {
    let mut bytes = BytesMut::new();
    let mut remaining = encode(message, &mut bytes);
    while let Some(piece) = remaining.pop() {
        bytes.extend_from_slice(&piece);
    }
    let length = expected.encoded_len();
    assert_eq!((bytes[0], bytes.len()), (0, 5 + length));
    assert_eq!(bytes[1..5], u32::try_from(length).unwrap().to_be_bytes());
    assert!(E::decode(&bytes[5..]).unwrap() == *expected);
}
