//! [`ReadAhead`]: reads busy connections in large pieces. rustls asks for 4 KiB at a time, so without this a large
//! transfer would spend much of its processor time in system calls.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::io::poll_read_buf;

/// The most that is read at once.
const READ_BYTES: usize = 128 << 10;

/// A byte stream that is read in large pieces while much arrives. An idle connection has no buffer.
pub struct ReadAhead<T> {
    io: T,
    /// What was read and not yet asked for.
    ahead: BytesMut,
    /// Whether the last read got all that it had space for, so that more has probably arrived.
    is_busy: bool,
}

impl<T> ReadAhead<T> {
    pub(crate) fn new(io: T) -> ReadAhead<T> {
        ReadAhead { io, ahead: BytesMut::new(), is_busy: false }
    }

    /// The byte stream, without what was read ahead.
    pub(crate) fn into_inner(self) -> T {
        self.io
    }
}

// === impl ReadAhead ===

impl<T: AsyncRead + Unpin> AsyncRead for ReadAhead<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.ahead.is_empty() {
            if !this.is_busy {
                let before = buf.filled().len();
                ready!(Pin::new(&mut this.io).poll_read(cx, buf))?;
                this.is_busy = buf.filled().len() > before && buf.remaining() == 0;
                return Poll::Ready(Ok(()));
            }
            this.ahead.reserve(READ_BYTES);
            let read = poll_read_buf(Pin::new(&mut this.io), cx, &mut this.ahead);
            // Nothing has arrived, or less than there was space for: the next read needs no buffer.
            this.is_busy = matches!(read, Poll::Ready(Ok(len)) if len >= READ_BYTES / 2);
            if this.ahead.is_empty() {
                this.ahead = BytesMut::new();
            }
            ready!(read)?;
        }
        let len = this.ahead.len().min(buf.remaining());
        buf.put_slice(&this.ahead[..len]);
        this.ahead.advance(len);
        if this.ahead.is_empty() && !this.is_busy {
            this.ahead = BytesMut::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for ReadAhead<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use tokio::io::AsyncReadExt;

    use super::*;

    /// Returns pieces of data, and `Pending` once for each empty piece. Remembers the space of each read.
    struct Pieces {
        left: VecDeque<Vec<u8>>,
        asked: Vec<usize>,
    }

    impl AsyncRead for Pieces {
        fn poll_read(
            mut self: Pin<&mut Self>,
            cx: &mut Context<'_>,
            buf: &mut ReadBuf<'_>,
        ) -> Poll<io::Result<()>> {
            let space = buf.remaining();
            self.asked.push(space);
            let Some(mut piece) = self.left.pop_front() else { return Poll::Ready(Ok(())) };
            if piece.is_empty() {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            let rest = piece.split_off(piece.len().min(space));
            buf.put_slice(&piece);
            if !rest.is_empty() {
                self.left.push_front(rest);
            }
            Poll::Ready(Ok(()))
        }
    }

    #[tokio::test]
    async fn busy_streams_are_read_in_large_pieces_and_nothing_changes() {
        let data: Vec<u8> = (0..1_000_000_u32).map(|at| at.to_le_bytes()[at as usize % 3]).collect();
        let (first, rest) = data.split_at(500_000);
        let left = VecDeque::from([first.to_vec(), vec![], rest.to_vec(), vec![], b"end".to_vec()]);
        let mut stream = ReadAhead::new(Pieces { left, asked: Vec::new() });
        let mut got = Vec::new();
        let mut piece = [0; 4096];
        loop {
            let len = stream.read(&mut piece).await.unwrap();
            if len == 0 {
                break;
            }
            got.extend_from_slice(&piece[..len]);
        }
        assert_eq!(got, [&data[..], b"end"].concat());
        let reads = stream.io.asked.len();
        assert!(reads < 30, "{reads} reads for {} bytes", got.len());
        assert_eq!(stream.ahead.capacity(), 0, "an idle stream keeps no buffer");
    }
}
