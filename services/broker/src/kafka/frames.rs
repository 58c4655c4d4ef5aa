//! [`Frames`]: reads the requests of a connection, within the limits for incomplete ones.

use super::KafkaPort;
use super::connection::End;
use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use std::time::Duration;
use thalweg_kafka::{Head, Session};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::task::unconstrained;
use tokio::time::{Instant, timeout, timeout_at};

/// A connection that sends nothing for this long is closed. The Java client closes its own after 9 minutes.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// A request that is read although there is no room for it must be complete within this time.
const TURN_TIMEOUT: Duration = Duration::from_secs(5);
/// How many bytes are read before the length of a request is known. So many never wait for room.
pub const SMALL_BYTES: usize = 16 << 10;
/// The most memory that is reserved for a large request at first. More follows with the bytes that arrive.
const FIRST_RESERVED_BYTES: usize = 4 << 20;
/// A buffer grows by this factor.
const GROWTH: usize = 16;

/// The capacity of the buffer for a request of `len` bytes of which `received` have arrived. Growing copies
/// the buffer, so the last step is the largest.
fn capacity_for(len: usize, received: usize) -> usize {
    // A length alone gets no large buffer: the allocator makes a part of each one resident.
    if received < SMALL_BYTES {
        return len.min(SMALL_BYTES);
    }
    let mut capacity = len;
    while capacity > FIRST_RESERVED_BYTES.max(GROWTH * received) {
        capacity = capacity.div_ceil(GROWTH);
    }
    capacity
}

/// The requests of one connection.
pub struct Frames<'a, R> {
    port: &'a KafkaPort,
    from: R,
    buffer: BytesMut,
    /// Whether [`Frames::is_closed`] was called before.
    was_checked: bool,
}

impl<'a, R: AsyncRead + Unpin> Frames<'a, R> {
    /// Reads from a new connection.
    pub fn new(port: &'a KafkaPort, from: R) -> Frames<'a, R> {
        Frames { port, from, buffer: BytesMut::new(), was_checked: false }
    }

    /// Waits for the next request. Returns what its first bytes tell. Time counts as idle only after
    /// `is_busy` has become false.
    pub async fn head(&mut self, session: &Session, is_busy: impl Fn() -> bool) -> Result<Head, End> {
        loop {
            if let Some(head) = session.head(&self.buffer)? {
                return Ok(head);
            }
            if self.buffer.capacity() - self.buffer.len() < SMALL_BYTES / 16 {
                self.buffer.reserve(SMALL_BYTES);
            }
            match self.read(Instant::now() + IDLE_TIMEOUT).await {
                Err(End::Silent) if is_busy() => {}
                read => read?,
            }
        }
    }

    /// The API of the request whose first bytes have arrived, if it is known.
    pub fn api_name(&self) -> Option<&'static str> {
        thalweg_kafka::api_name(&self.buffer)
    }

    /// Returns when the peer has closed the connection, if that shows within [`SMALL_BYTES`].
    pub async fn closed(&mut self) {
        while self.buffer.len() < SMALL_BYTES {
            self.buffer.reserve(SMALL_BYTES - self.buffer.len());
            if let Ok(0) | Err(_) = self.from.read_buf(&mut self.buffer).await {
                return;
            }
        }
        std::future::pending().await
    }

    /// Whether the peer has closed the connection by now.
    pub async fn is_closed(&mut self) -> bool {
        if std::mem::replace(&mut self.was_checked, true) {
            return unconstrained(self.closed()).now_or_never().is_some();
        }
        // Tokio reads a new socket before it has asked the kernel for its state. A timer makes it ask.
        timeout(Duration::from_millis(1), self.closed()).await.is_ok()
    }

    /// The whole request of which [`Frames::head`] has returned the length.
    pub async fn whole(&mut self, len: usize) -> Result<Bytes, End> {
        if self.buffer.len() < len {
            self.read_rest(len).await?;
        }
        let frame = self.buffer.split_to(len).freeze();
        if len > SMALL_BYTES {
            // What follows must not keep the large buffer alive.
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        Ok(frame)
    }

    /// Reads until the buffer has `len` bytes.
    async fn read_rest(&mut self, len: usize) -> Result<(), End> {
        let budget = &self.port.half_received;
        let (mut held, mut turn) = (budget.charge(0), None);
        let stall_timeout = self.port.server.stall_timeout.unwrap_or(IDLE_TIMEOUT);
        while self.buffer.len() < len {
            if len > SMALL_BYTES && turn.is_none() && !budget.has_room() {
                turn = budget.room_or_turn().await.map(|permit| (permit, Instant::now() + TURN_TIMEOUT));
            }
            let received = self.buffer.len();
            self.buffer.reserve(capacity_for(len, received) - received);
            let until = turn.as_ref().map_or_else(|| Instant::now() + stall_timeout, |(_, until)| *until);
            match self.read(until).await {
                Err(End::Silent) if turn.is_some() => return Err(End::NoRoom),
                read => read?,
            }
            held.resize(self.buffer.len().saturating_sub(SMALL_BYTES));
        }
        Ok(())
    }

    async fn read(&mut self, until: Instant) -> Result<(), End> {
        match timeout_at(until, self.from.read_buf(&mut self.buffer)).await {
            Err(_) => Err(End::Silent),
            Ok(Ok(0) | Err(_)) => Err(End::Closed),
            Ok(Ok(_)) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_grows_with_the_received_bytes_and_copies_few_of_them() {
        for len in [5, FIRST_RESERVED_BYTES, FIRST_RESERVED_BYTES + 1, 17_000_001, 100 << 20] {
            let (mut received, mut copied) = (0, 0);
            while received < len {
                let capacity = capacity_for(len, received);
                assert!(capacity > received && capacity <= FIRST_RESERVED_BYTES.max(GROWTH * received));
                (copied, received) = (copied + received, capacity);
            }
            assert!(received == len && copied <= len / 10, "{len}: {copied} copied");
        }
    }
}
