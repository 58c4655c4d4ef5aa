//! [`PacedBody`]: a body that is read no faster than the caller's quota allows. HTTP/2's flow control then stops the
//! sender.

use crate::access::{Throttle, Use};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http_body::{Body as HttpBody, Frame, SizeHint};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tonic::Status;
use tonic::body::Body;

/// The length of the head of a gRPC message: a flag, and the message's length.
const HEAD: usize = 5;

/// Counts the bytes of a body, and can slow it down.
pub struct PacedBody {
    body: Body,
    /// `None`: the caller has no quota, because the broker does not know it.
    throttle: Option<Throttle>,
    what: Use,
    /// Whether to wait between messages. Within a message there is no wait: half a message takes memory that
    /// all callers share.
    waits: bool,
    pause: Option<BoxFuture<'static, ()>>,
    message: Message,
    /// What was received after the end of a message, and is passed on after the pause.
    held: Bytes,
}

/// How far the current message has been received.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Message {
    head: Vec<u8>,
    /// How many bytes are missing after the head.
    left: usize,
}

impl Message {
    /// Takes data up to the end of the current message, and returns how much that is. `None` if the message
    /// goes on.
    fn take(&mut self, data: &[u8]) -> Option<usize> {
        let head = (HEAD - self.head.len()).min(data.len());
        self.head.extend_from_slice(&data[..head]);
        if let (&[_, a, b, c, d], true) = (self.head.as_slice(), head > 0) {
            self.left = u32::from_be_bytes([a, b, c, d]) as usize;
        }
        if self.head.len() < HEAD {
            return None;
        }
        let body = self.left.min(data.len() - head);
        self.left -= body;
        if self.left > 0 {
            return None;
        }
        self.head.clear();
        Some(head + body)
    }

    /// Takes all data.
    fn skip(&mut self, mut data: &[u8]) {
        while let Some(len) = self.take(data).filter(|len| *len > 0) {
            data = &data[len..];
        }
    }

    fn is_at_start(&self) -> bool {
        self.head.is_empty()
    }
}

impl PacedBody {
    /// Counts the bytes of `body` as `what`.
    pub fn new(body: Body, throttle: Option<Throttle>, what: Use) -> PacedBody {
        let (message, held) = (Message::default(), Bytes::new());
        PacedBody { body, throttle, what, waits: false, pause: None, message, held }
    }

    /// Also waits between messages if `waits`.
    #[must_use]
    pub fn waiting(self, waits: bool) -> PacedBody {
        PacedBody { waits, ..self }
    }

    /// Counts the data, and returns what may be passed on at once.
    fn pace(&mut self, mut data: Bytes) -> Bytes {
        let Some(throttle) = &self.throttle else { return data };
        let until = throttle.charge(self.what, data.len());
        if !self.waits {
            return data;
        }
        if until.is_none() {
            self.message.skip(&data);
            return data;
        }
        let end = if self.message.is_at_start() { Some(0) } else { self.message.take(&data) };
        if let Some(end) = end {
            self.held = data.split_off(end);
            self.message.skip(&self.held);
            let throttle = throttle.clone();
            let what = self.what;
            self.pause = Some(Box::pin(async move { throttle.wait_until_paid(what).await }));
        }
        data
    }
}

impl HttpBody for PacedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        loop {
            if let Some(pause) = &mut this.pause {
                ready!(pause.poll_unpin(context));
                this.pause = None;
            }
            if !this.held.is_empty() {
                return Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut this.held)))));
            }
            let frame = match ready!(Pin::new(&mut this.body).poll_frame(context)) {
                Some(Ok(frame)) => frame,
                end => return Poll::Ready(end),
            };
            match frame.into_data() {
                Ok(data) if data.is_empty() => return Poll::Ready(Some(Ok(Frame::data(data)))),
                Ok(data) => {
                    let data = this.pace(data);
                    if !data.is_empty() {
                        return Poll::Ready(Some(Ok(Frame::data(data))));
                    }
                }
                Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.held.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        if self.held.is_empty() { self.body.size_hint() } else { SizeHint::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(len: u8) -> Vec<u8> {
        [&[0, 0, 0, 0, len][..], &vec![7; len.into()]].concat()
    }

    #[test]
    fn the_ends_of_messages_are_found_however_the_data_is_cut() {
        let data = [message(3), message(0), message(200), message(1)].concat();
        for size in 1..data.len() {
            let (mut found, mut ends, mut at) = (Message::default(), Vec::new(), 0);
            for mut piece in data.chunks(size) {
                while !piece.is_empty() {
                    match found.take(piece) {
                        Some(len) => {
                            at += len;
                            ends.push(at);
                            piece = &piece[len..];
                        }
                        None => {
                            at += piece.len();
                            break;
                        }
                    }
                }
            }
            assert_eq!(ends, [8, 13, 218, 224], "pieces of {size} bytes");
            let mut skipped = Message::default();
            data[..data.len() - 1].chunks(size).for_each(|piece| skipped.skip(piece));
            assert_eq!(skipped.left, 1);
        }
    }
}
