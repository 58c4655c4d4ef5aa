//! The two directions of a connection, and how the pieces of responses are written to it.

use super::connection::End;
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::os::fd::AsFd;
use std::time::Duration;
use thalweg_core::stored_read::Piece;
use thalweg_runtime::net::{BoxedIo, into_tcp};
use tokio::io::{AsyncRead, AsyncWriteExt, Interest, WriteHalf};
use tokio::net::tcp::OwnedWriteHalf;
use tokio::time::timeout;
use tokio_util::either::Either;

/// The most pieces of responses in one write to the socket.
const MAX_PIECES: usize = 128;

/// The direction to the client.
pub struct Outgoing {
    /// Left: the bytes go to a socket unchanged.
    to: Either<OwnedWriteHalf, WriteHalf<BoxedIo>>,
    /// The longest time in which the client may read nothing.
    stall_timeout: Duration,
}

/// Splits a connection into its directions.
pub fn split(io: BoxedIo, stall_timeout: Option<Duration>) -> (impl AsyncRead + Unpin, Outgoing) {
    let (from, to) = match into_tcp(io) {
        Ok(socket) => {
            let (from, to) = socket.into_split();
            (Either::Left(from), Either::Left(to))
        }
        Err(io) => {
            let (from, to) = tokio::io::split(io);
            (Either::Right(from), Either::Right(to))
        }
    };
    (from, Outgoing { to, stall_timeout: stall_timeout.unwrap_or(Duration::MAX) })
}

impl Outgoing {
    /// Whether responses may contain [`Piece::File`].
    pub fn sends_files(&self) -> bool {
        matches!(self.to, Either::Left(_))
    }

    /// Sends the pieces, and removes them.
    pub async fn send(&mut self, pieces: &mut VecDeque<Piece>) -> Result<(), End> {
        // The bytes of the first piece that are sent.
        let mut sent = 0;
        while !pieces.is_empty() {
            let written = timeout(self.stall_timeout, self.write(pieces, sent)).await;
            let written = written.map_err(|_| End::Silent)?;
            let written = written.inspect_err(|error| match error.kind() {
                io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset => {}
                _ if pieces[0].in_memory().is_some() => {}
                _ => tracing::warn!(%error, "records could not be sent from their file; the connection is closed"),
            });
            sent += written.ok().filter(|written| *written > 0).ok_or(End::Closed)?;
            while let Some(size) = pieces.front().map(Piece::size).filter(|size| *size <= sent) {
                pieces.pop_front();
                sent -= size;
            }
        }
        timeout(self.stall_timeout, self.to.flush()).await.map_err(|_| End::Silent)?.map_err(|_| End::Closed)
    }

    /// Writes some of the bytes that follow the first `sent`. Returns their number.
    async fn write(&mut self, pieces: &VecDeque<Piece>, sent: usize) -> io::Result<usize> {
        match (&pieces[0], &self.to) {
            (Piece::File(range), Either::Left(to)) => {
                let socket = to.as_ref();
                socket.async_io(Interest::WRITABLE, || range.send(sent, socket.as_fd())).await
            }
            (Piece::File(_), Either::Right(_)) => Err(io::ErrorKind::Unsupported.into()),
            (Piece::Memory(_), _) => {
                let in_memory = pieces.iter().take(MAX_PIECES).map_while(Piece::in_memory);
                let mut slices = Vec::from_iter(in_memory.map(IoSlice::new));
                slices[0].advance(sent);
                match &mut self.to {
                    Either::Left(to) => to.write_vectored(&slices).await,
                    Either::Right(to) => to.write_vectored(&slices).await,
                }
            }
        }
    }
}
