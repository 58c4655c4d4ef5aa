//! Reads the messages of a request stream from its HTTP/2 body.
//!
//! Tonic's own reader keeps a buffer of the size of the largest message until the stream ends, and does not
//! count incomplete messages. This reader counts them, and frees its buffer when the peer pauses. It does not
//! copy a message that arrives in one piece.

use super::half_received::HalfReceived;
use bytes::{Buf, Bytes, BytesMut};
use futures_util::Stream;
use http_body::Body as HttpBody;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use thalweg_proto::codec;
use thalweg_runtime::byte_budget::ByteBudget;
use thalweg_runtime::framing::PREFIX_BYTES;
use tonic::body::Body;
use tonic::{Code, Status};
use tonic_prost::prost::Message;

/// The buffer for a message of up to this many bytes is allocated as soon as the length is known.
const MAX_INITIAL_BUFFER: usize = 2 * 1024 * 1024;
/// The buffer of a longer message gets its full size when 1/32 of the message has arrived. So only that part
/// is copied twice, and a peer cannot get much memory by naming a length.
const PART_BEFORE_GROWTH: usize = 32;

/// The messages of one request stream.
pub struct Messages<T> {
    // `None` after the stream ended or failed.
    body: Option<Body>,
    // Received data that is not processed yet.
    unread: Bytes,
    prefix: [u8; PREFIX_BYTES],
    prefix_len: usize,
    // The length of the current message, once its prefix is complete.
    length: Option<usize>,
    buffer: BytesMut,
    held: HalfReceived,
    max_message_bytes: usize,
    // Whether a cancelled stream ends with an error. Otherwise it ends like a complete one.
    reports_cancel: bool,
    message: PhantomData<fn() -> T>,
}

impl<T> Messages<T> {
    /// Reads `body`. Incomplete messages count against `budget`. A message may have at most
    /// `max_message_bytes`.
    pub fn new(body: Body, budget: &Arc<ByteBudget>, max_message_bytes: usize) -> Messages<T> {
        Messages {
            body: Some(body),
            unread: Bytes::new(),
            prefix: [0; PREFIX_BYTES],
            prefix_len: 0,
            length: None,
            buffer: BytesMut::new(),
            held: HalfReceived::new(budget),
            max_message_bytes,
            reports_cancel: false,
            message: PhantomData,
        }
    }

    /// Makes the stream end with an error if the peer cancels the call. By default the stream then ends as if
    /// it were complete.
    pub fn reporting_cancel(self) -> Messages<T> {
        Messages { reports_cancel: true, ..self }
    }

    /// The next complete message. If it is `None`, all received data has been moved to the buffer.
    fn take_message(&mut self) -> Result<Option<Bytes>, Status> {
        let length = match self.length {
            Some(length) => length,
            None => {
                let taken = (PREFIX_BYTES - self.prefix_len).min(self.unread.len());
                self.unread.copy_to_slice(&mut self.prefix[self.prefix_len..self.prefix_len + taken]);
                self.prefix_len += taken;
                if self.prefix_len < PREFIX_BYTES {
                    return Ok(None);
                }
                let [compressed, length @ ..] = self.prefix;
                let length = u32::from_be_bytes(length) as usize;
                if compressed != 0 {
                    return Err(Status::internal(
                        "a message is marked as compressed, but the call does not use compression",
                    ));
                }
                if length > self.max_message_bytes {
                    let max_message_bytes = self.max_message_bytes;
                    let text = format!("a message of {length} bytes, the limit is {max_message_bytes} bytes");
                    return Err(Status::out_of_range(text));
                }
                *self.length.insert(length)
            }
        };
        let missing = length - self.buffer.len();
        let message = if self.buffer.is_empty() && missing <= self.unread.len() {
            self.unread.split_to(length)
        } else if missing <= self.unread.len() {
            self.buffer.extend_from_slice(&self.unread.split_to(missing));
            self.buffer.split().freeze()
        } else {
            let received = self.buffer.len() + self.unread.len();
            let wanted =
                if received >= length / PART_BEFORE_GROWTH { length } else { length.min(MAX_INITIAL_BUFFER) };
            if self.buffer.capacity() < wanted {
                // An empty buffer is kept, so that `reserve` reuses the memory of the last message. Otherwise
                // copy by hand: `reserve` would also copy the unused capacity.
                let arrived =
                    if self.buffer.is_empty() { BytesMut::new() } else { std::mem::take(&mut self.buffer) };
                self.buffer.reserve(wanted);
                self.buffer.extend_from_slice(&arrived);
            }
            self.buffer.extend_from_slice(&self.unread);
            self.unread = Bytes::new();
            return Ok(None);
        };
        (self.prefix_len, self.length) = (0, None);
        Ok(Some(message))
    }

    fn half_received(&self) -> usize {
        self.prefix_len + self.buffer.len()
    }

    /// Ends the stream and frees its memory.
    fn end(&mut self) {
        self.body = None;
        (self.unread, self.buffer) = (Bytes::new(), BytesMut::new());
        (self.prefix_len, self.length) = (0, None);
        self.held.clear();
    }

    fn poll_bytes(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Bytes, Status>>> {
        loop {
            if let Some(message) = self.take_message()? {
                self.held.clear();
                return Poll::Ready(Some(Ok(message)));
            }
            let half = self.half_received();
            let Some(body) = &mut self.body else { return Poll::Ready(None) };
            if half > 0 {
                self.held.hold(half)?;
                ready!(self.held.poll_room(context))?;
            }
            let Poll::Ready(frame) = Pin::new(body).poll_frame(context) else {
                if half > 0 {
                    return self.held.poll_overdue(context).map(|status| Some(Err(status)));
                }
                // Keep the memory of the last message only if the next one arrives immediately.
                self.unread = Bytes::new();
                self.buffer = BytesMut::new();
                return Poll::Pending;
            };
            match frame {
                Some(Ok(frame)) => {
                    if let Ok(data) = frame.into_data() {
                        self.unread = data;
                    }
                }
                // The peer cancelled the call, so nobody waits for an answer.
                Some(Err(status)) if status.code() == Code::Cancelled && !self.reports_cancel => {
                    return Poll::Ready(None);
                }
                Some(Err(status)) => return Poll::Ready(Some(Err(status))),
                None if half > 0 => {
                    let status = Status::internal("the request ended in the middle of a message");
                    return Poll::Ready(Some(Err(status)));
                }
                None => return Poll::Ready(None),
            }
        }
    }
}

impl<T: Message + Default + 'static> Stream for Messages<T> {
    type Item = Result<T, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let bytes = ready!(self.poll_bytes(context));
        let message = bytes.map(|bytes| bytes.and_then(codec::decode::<T>));
        if !matches!(message, Some(Ok(_))) {
            self.end();
        }
        Poll::Ready(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::{FutureExt, StreamExt, stream};
    use http_body::Frame;
    use thalweg_proto::{ApiError, v1};
    use thalweg_types::ErrorCode;

    const MAX_MESSAGE_BYTES: usize = 1 << 20;

    /// A body that delivers these pieces.
    struct Pieces<S>(S);

    impl<S: Stream<Item = Bytes> + Unpin> HttpBody for Pieces<S> {
        type Data = Bytes;
        type Error = Status;
        fn poll_frame(
            mut self: Pin<&mut Self>,
            context: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            self.0.poll_next_unpin(context).map(|piece| piece.map(|piece| Ok(Frame::data(piece))))
        }
    }

    fn messages(
        bytes: &[u8],
        step: usize,
        ends: bool,
        budget: &Arc<ByteBudget>,
    ) -> Messages<v1::ProduceStreamRequest> {
        let pieces: Vec<_> = bytes.chunks(step).map(Bytes::copy_from_slice).collect();
        let pieces = stream::iter(pieces);
        let body = match ends {
            true => Body::new(Pieces(pieces)),
            false => Body::new(Pieces(pieces.chain(stream::pending()))),
        };
        Messages::new(body, budget, MAX_MESSAGE_BYTES)
    }

    fn request(id: u64, size: usize) -> v1::ProduceStreamRequest {
        let payload = Some(v1::produce_request::Payload::RecordBatch(vec![7; size].into()));
        let produce = Some(v1::ProduceRequest { topic: "t".into(), payload, ..Default::default() });
        v1::ProduceStreamRequest { correlation_id: id, produce, ..Default::default() }
    }

    fn framed(requests: &[v1::ProduceStreamRequest]) -> Vec<u8> {
        let mut out = Vec::new();
        for request in requests {
            let bytes = request.encode_to_vec();
            out.push(0);
            out.extend_from_slice(&u32::try_from(bytes.len()).unwrap().to_be_bytes());
            out.extend_from_slice(&bytes);
        }
        out
    }

    #[tokio::test]
    async fn messages_are_complete_wherever_the_body_is_split() {
        let requests =
            [request(1, 0), request(2, 300), v1::ProduceStreamRequest::default(), request(3, 5000)];
        let bytes = framed(&requests);
        for step in [1, 2, 5, 7, 300, 311, 5000, bytes.len()] {
            let budget = ByteBudget::new(MAX_MESSAGE_BYTES);
            let read: Vec<_> = messages(&bytes, step, true, &budget).map(Result::unwrap).collect().await;
            assert_eq!(read, requests, "{step}");
            assert_eq!(budget.used(), 0);
        }
    }

    #[tokio::test]
    async fn an_incomplete_message_counts_until_it_is_complete_or_dropped() {
        let bytes = framed(&[request(1, 100_000)]);
        let budget = ByteBudget::new(MAX_MESSAGE_BYTES);
        let mut half = messages(&bytes[..60_000], 1000, false, &budget);
        assert!(half.next().now_or_never().is_none());
        assert_eq!(budget.used(), 60_000);
        drop(half);
        assert_eq!(budget.used(), 0);

        let mut whole = messages(&bytes, 1000, false, &budget);
        assert!(whole.next().await.unwrap().is_ok());
        assert_eq!(budget.used(), 0);
        assert!(whole.next().now_or_never().is_none(), "a pause is allowed");
        assert_eq!((whole.buffer.capacity(), whole.half_received()), (0, 0), "and costs no memory");
    }

    #[tokio::test]
    async fn the_buffer_of_a_long_message_grows_once() {
        let bytes = framed(&[request(1, 8 << 20)]);
        let capacity_after = |received: usize| {
            let mut half = messages(&bytes[..received], 16 << 10, false, &ByteBudget::new(bytes.len()));
            half.max_message_bytes = bytes.len();
            assert!(half.next().now_or_never().is_none());
            half.buffer.capacity()
        };
        assert_eq!(capacity_after(100_000), MAX_INITIAL_BUFFER);
        assert_eq!(capacity_after(300_000), bytes.len() - PREFIX_BYTES);
        assert_eq!(capacity_after(bytes.len() - 1), bytes.len() - PREFIX_BYTES);
    }

    #[tokio::test]
    async fn a_message_beyond_the_budget_is_refused_and_frees_its_memory() {
        let bytes = framed(&[request(1, 100_000)]);
        let budget = ByteBudget::new(20_000);
        let others = budget.charge(10_000);
        let mut half = messages(&bytes, 60_000, false, &budget);
        let status = half.next().await.unwrap().unwrap_err();
        assert_eq!(ApiError::from_status(&status).unwrap().code, ErrorCode::Throttled);
        assert_eq!((budget.used(), half.buffer.capacity()), (10_000, 0));
        assert!(half.next().await.is_none(), "it has ended");
        // A message that arrives in one piece is never incomplete, so it needs no room.
        let _full = budget.charge(100_000);
        assert!(messages(&bytes, bytes.len(), true, &budget).next().await.unwrap().is_ok());
        drop(others);
    }

    #[tokio::test]
    async fn bad_bodies_are_refused() {
        let bytes = framed(&[request(1, 1000)]);
        let code = |bytes: Vec<u8>| async move {
            let budget = ByteBudget::new(MAX_MESSAGE_BYTES);
            messages(&bytes, 100, true, &budget).next().await.unwrap().unwrap_err().code()
        };
        assert_eq!(code(bytes[..500].to_vec()).await, Code::Internal);
        assert_eq!(code(bytes[..3].to_vec()).await, Code::Internal);
        assert_eq!(code([&[1], &bytes[1..]].concat()).await, Code::Internal);
        assert_eq!(code(vec![0, 0xff, 0xff, 0xff, 0xff]).await, Code::OutOfRange);
        assert_eq!(code(vec![0, 0, 0, 0, 1, 0xff]).await, Code::Internal);
    }
}
