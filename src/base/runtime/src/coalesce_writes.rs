//! [`WriteCoalescer`]: combines small writes to one connection that are due at the same time.
//!
//! HTTP/2 writes its frames to the socket as soon as one task has produced some. For a small frame, the
//! system call costs more than the gRPC call that it answers. So a small write waits for one turn of the
//! scheduler, in which other tasks can add their frames. gRPC's writer for Go does the same.
//!
//! The wait also costs time, which is wasted if the connection has only one active caller. So after several
//! waits without a benefit, most writes are sent at once.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A write of this size or larger is sent at once, because waiting would hardly reduce the cost.
const MIN_IMMEDIATE_BYTES: usize = 8 * 1024;
/// After this many consecutive waits without a benefit, most writes do not wait.
const MAX_USELESS_WAITS: u8 = 4;
/// This many small writes are then sent at once before one waits again, to check whether other callers are
/// active.
const IMMEDIATE_WRITES: u8 = 32;

/// A connection that combines small writes.
pub(crate) struct WriteCoalescer<T> {
    io: T,
    // The size of the write that waits.
    waiting: Option<usize>,
    // The number of consecutive waits without a benefit, up to `MAX_USELESS_WAITS`.
    useless_waits: u8,
    // The number of small writes since the last wait.
    immediate_writes: u8,
}

impl<T> WriteCoalescer<T> {
    pub(crate) fn new(io: T) -> WriteCoalescer<T> {
        WriteCoalescer { io, waiting: None, useless_waits: 0, immediate_writes: 0 }
    }

    /// Ready if a write of `bytes` bytes may be sent now.
    fn poll_may_write(&mut self, cx: &Context<'_>, bytes: usize) -> Poll<()> {
        if let Some(before) = self.waiting.take() {
            self.useless_waits =
                if bytes > before { 0 } else { MAX_USELESS_WAITS.min(self.useless_waits + 1) };
            self.immediate_writes = 0;
            return Poll::Ready(());
        }
        if bytes >= MIN_IMMEDIATE_BYTES {
            return Poll::Ready(());
        }
        if self.useless_waits == MAX_USELESS_WAITS && self.immediate_writes < IMMEDIATE_WRITES {
            self.immediate_writes += 1;
            return Poll::Ready(());
        }
        self.waiting = Some(bytes);
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

// === impl WriteCoalescer ===

impl<T: AsyncRead + Unpin> AsyncRead for WriteCoalescer<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buf)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for WriteCoalescer<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        std::task::ready!(self.poll_may_write(cx, buf.len()));
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        // Several pieces mean a frame that is too large to be copied into the buffer. HTTP/2 adds nothing
        // after it.
        let bytes = if let [one] = bufs { one.len() } else { MIN_IMMEDIATE_BYTES };
        std::task::ready!(self.poll_may_write(cx, bytes));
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
    use super::{IMMEDIATE_WRITES, MAX_USELESS_WAITS, MIN_IMMEDIATE_BYTES, WriteCoalescer};
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Context, Poll, Wake, Waker};
    use std::{io::IoSlice, pin::Pin};
    use tokio::io::AsyncWrite;

    #[derive(Default)]
    struct Woken(AtomicUsize);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn a_small_write_waits_one_turn_for_others() {
        let woken = Arc::new(Woken::default());
        let waker = Waker::from(Arc::clone(&woken));
        let mut context = Context::from_waker(&waker);
        let mut connection = WriteCoalescer::new(Vec::new());
        for round in 1..=2 {
            connection.io.clear();
            let mut write =
                |bytes| Pin::new(&mut connection).poll_write_vectored(&mut context, &[IoSlice::new(bytes)]);
            assert!(write(b"one").is_pending());
            assert_eq!(woken.0.load(Ordering::Relaxed), round, "it is polled again without anybody's doing");
            assert!(matches!(write(b"onetwo"), Poll::Ready(Ok(6))));
            assert_eq!(connection.io, b"onetwo");
        }
    }

    #[test]
    fn a_single_caller_stops_waiting_until_others_are_active() {
        let mut context = Context::from_waker(Waker::noop());
        let mut connection = WriteCoalescer::new(Vec::new());
        let mut has_waited = |first: &[u8], then: &[u8]| {
            let mut write = |bytes| Pin::new(&mut connection).poll_write(&mut context, bytes).is_pending();
            let waited = write(first);
            assert!(!waited || !write(then));
            waited
        };
        let waits = (0..1_000).filter(|_| has_waited(b"one", b"one")).count();
        assert!((MAX_USELESS_WAITS.into()..40).contains(&waits), "{waits}");
        // One of the next writes is combined with another. After that, all writes wait again.
        let waits = (0..1_000).filter(|_| has_waited(b"one", b"onetwo")).count();
        assert!(waits >= 1_000 - usize::from(IMMEDIATE_WRITES), "{waits}");
    }

    #[test]
    fn large_and_vectored_writes_do_not_wait() {
        let mut context = Context::from_waker(Waker::noop());
        let mut connection = WriteCoalescer::new(Vec::new());
        let parts = [IoSlice::new(b"head"), IoSlice::new(b"data")];
        let written = Pin::new(&mut connection).poll_write_vectored(&mut context, &parts);
        assert!(matches!(written, Poll::Ready(Ok(_))));
        let bytes = [0; MIN_IMMEDIATE_BYTES];
        assert!(matches!(
            Pin::new(&mut connection).poll_write(&mut context, &bytes),
            Poll::Ready(Ok(MIN_IMMEDIATE_BYTES))
        ));
    }
}
