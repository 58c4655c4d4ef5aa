//! Closes a connection so that the peer receives everything that was written, even if the peer is still
//! sending.
//!
//! When a socket with unread data is closed, the operating system sends a reset. The reset can arrive before
//! data that was written earlier, and the peer would lose the last answers of its calls. So the write half is
//! closed first. Then incoming data is read and discarded until the peer closes its half, within limits of
//! time and size.

use crate::net::Io;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::sync::oneshot;
use tokio::time::timeout;

/// How long to wait until the peer closes its half.
const LINGER: Duration = Duration::from_secs(1);
/// The most bytes to discard: a little more than a connection's window.
const MAX_DISCARDED: usize = 64 << 20;

/// An IO object that is lent to a protocol implementation which does not return it. When the protocol drops
/// this value, the IO object is sent back.
pub(super) struct Lent<T> {
    // `None` only while `drop` runs.
    io: Option<T>,
    back: Option<oneshot::Sender<T>>,
}

/// Lends `io`. The receiver gets `io` back.
pub(super) fn lend<T: Io>(io: T) -> (Lent<T>, oneshot::Receiver<T>) {
    let (back, returned) = oneshot::channel();
    (Lent { io: Some(io), back: Some(back) }, returned)
}

/// Closes the write half, and waits for a limited time until the peer closes its half.
pub(crate) async fn close<T: Io>(mut io: T) {
    let drained = timeout(LINGER, async {
        io.shutdown().await?;
        let mut scratch = [0; 16 * 1024];
        let mut discarded = 0;
        while discarded < MAX_DISCARDED {
            match io.read(&mut scratch).await? {
                0 => break,
                read => discarded += read,
            }
        }
        io::Result::Ok(())
    });
    if let Ok(Err(error)) = drained.await {
        tracing::trace!(%error, "connection closed by its peer");
    }
}

// === impl Lent ===

impl<T: Unpin> Lent<T> {
    fn io(&mut self) -> Pin<&mut T> {
        Pin::new(self.io.as_mut().expect("the IO is taken only when this is dropped"))
    }
}

impl<T> Drop for Lent<T> {
    fn drop(&mut self) {
        if let (Some(io), Some(back)) = (self.io.take(), self.back.take()) {
            // If the connection was closed by force, nobody waits for the IO object, and it is dropped here.
            drop(back.send(io));
        }
    }
}

impl<T: Io> AsyncRead for Lent<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.io().poll_read(cx, buf)
    }
}

impl<T: Io> AsyncWrite for Lent<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.io().poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.io().poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.as_ref().is_some_and(AsyncWrite::is_write_vectored)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io().poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io().poll_shutdown(cx)
    }
}
