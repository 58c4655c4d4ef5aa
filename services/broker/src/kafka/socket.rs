//! Writes the pieces of responses to a connection.

use super::connection::End;
use bytes::{Buf, Bytes};
use std::collections::VecDeque;
use std::io::IoSlice;
use std::sync::Arc;
use std::time::Duration;
use thalweg_runtime::byte_budget::ByteBudget;
use thalweg_runtime::net::BoxedIo;
use tokio::io::{AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::time::{Instant, timeout};

/// The most pieces of responses in one write to the socket.
const MAX_PIECES: usize = 128;

/// The direction to the client.
pub struct Outgoing {
    to: WriteHalf<BoxedIo>,
    /// The longest time in which the client may read nothing.
    stall_timeout: Duration,
    /// The memory of the responses. While it is scarce, the client may read nothing for a shorter time.
    budget: Arc<ByteBudget>,
}

/// Splits a connection into its directions.
pub fn split(
    io: BoxedIo,
    stall_timeout: Option<Duration>,
    budget: Arc<ByteBudget>,
) -> (ReadHalf<BoxedIo>, Outgoing) {
    let (from, to) = tokio::io::split(io);
    (from, Outgoing { to, stall_timeout: stall_timeout.unwrap_or(Duration::MAX), budget })
}

impl Outgoing {
    /// The whole connection again.
    pub fn join(self, from: ReadHalf<BoxedIo>) -> BoxedIo {
        from.unsplit(self.to)
    }

    /// Sends the pieces, and removes them.
    pub async fn send(&mut self, pieces: &mut VecDeque<Bytes>) -> Result<(), End> {
        while !pieces.is_empty() {
            let slices = Vec::from_iter(pieces.iter().take(MAX_PIECES).map(|piece| IoSlice::new(piece)));
            let began = Instant::now();
            let written = tokio::select! {
                biased;
                written = timeout(self.stall_timeout, self.to.write_vectored(&slices)) => written,
                () = self.budget.reclaim(|| Some(began)) => return Err(End::Silent),
            };
            let mut sent =
                written.map_err(|_| End::Silent)?.ok().filter(|sent| *sent > 0).ok_or(End::Closed)?;
            while let Some(len) = pieces.front().map(Bytes::len).filter(|len| *len <= sent) {
                pieces.pop_front();
                sent -= len;
            }
            if let Some(begun) = pieces.front_mut() {
                begun.advance(sent);
            }
        }
        timeout(self.stall_timeout, self.to.flush()).await.map_err(|_| End::Silent)?.map_err(|_| End::Closed)
    }
}
