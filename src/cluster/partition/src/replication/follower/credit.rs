//! The credit of one stream: how many more bytes of batches the leader may send.
//!
//! The main stream returns every byte that it has received. A catch-up stream has two sources of credit: the
//! [`Throttle`], and the bytes that were written to its partitions meanwhile. So its backlog shrinks at the throttled
//! rate, however fast the producers are.

use super::throttle::{PIECE_BYTES, Throttle};
use std::time::Duration;
use tokio::time::Instant;

/// The follower returns credit when it owes the leader `1 / PARTS` of the window. A request that it sends for another
/// reason returns all credit that it can.
const PARTS: u64 = 4;
/// A leader holds at most the throttle's credit of this time, in milliseconds. An idle stream collects credit, and every
/// leader can use all of it at once when there are records again.
const THROTTLED_WINDOW_MS: u64 = 250;
/// The longest wait for the throttle. Its rate may be raised meanwhile.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// The credit of one connection.
#[derive(Debug)]
pub struct Credit {
    /// The most credit that the leader may hold.
    window: u64,
    /// `None` on the main stream.
    throttle: Option<Throttle>,
    /// The part of the window that the leader does not hold. It exceeds the window after a batch that was larger than
    /// the leader's credit.
    owed: u64,
    /// Bytes that were written to the stream's partitions, and not given as credit yet.
    written: u64,
    /// Credit from the throttle that the leader has not used yet.
    throttled: u64,
}

impl Credit {
    /// The credit of a stream without a connection.
    pub fn new(window: u64, throttle: Option<Throttle>) -> Credit {
        Credit { window, throttle, owed: window, written: 0, throttled: 0 }
    }

    /// Starts again for a new connection, on which the leader holds no credit.
    pub fn reset(&mut self) {
        *self = Credit::new(self.window, self.throttle.take());
    }

    /// Counts bytes of batches that came.
    pub fn received(&mut self, bytes: u64) {
        self.owed = self.owed.saturating_add(bytes);
        self.throttled = self.throttled.saturating_sub(bytes);
    }

    /// Counts bytes that the leader has appended to the stream's partitions.
    pub fn written(&mut self, bytes: u64) {
        self.written = self.written.saturating_add(bytes);
    }

    /// When to ask again, or `now` if a request should be sent for the credit alone. `None` while the leader holds
    /// enough.
    pub fn due_at(&self, now: Instant) -> Option<Instant> {
        let Some(throttle) = &self.throttle else {
            return (self.owed >= (self.window / PARTS).max(1)).then_some(now);
        };
        // Small pieces keep the rate even.
        let enough = (self.throttled_window(throttle) / PARTS).clamp(1, PIECE_BYTES);
        let free = self.written.min(self.owed);
        if free >= enough {
            return Some(now);
        }
        let wanted = self.wanted_from(throttle);
        (wanted >= enough).then(|| throttle.ready_at(wanted, now).min(now + MAX_WAIT))
    }

    /// Takes the credit for the next request.
    pub fn take(&mut self, now: Instant) -> u64 {
        let Some(throttle) = &self.throttle else { return std::mem::take(&mut self.owed) };
        // The written bytes come first. Otherwise a slow link would save them up, and exceed a lower rate for long.
        let free = self.written.min(self.owed);
        let wanted = self.wanted_from(throttle).min(self.owed - free);
        let throttled = if wanted > 0 { throttle.take(wanted, now) } else { 0 };
        self.throttled += throttled;
        self.written -= free;
        self.owed -= throttled + free;
        throttled + free
    }

    fn wanted_from(&self, throttle: &Throttle) -> u64 {
        // Credit that has only paid for a large batch is not held any more.
        let held = self.throttled.min(self.window.saturating_sub(self.owed));
        self.throttled_window(throttle).saturating_sub(held).min(self.owed)
    }

    fn throttled_window(&self, throttle: &Throttle) -> u64 {
        let at_rate = throttle.rate().saturating_mul(THROTTLED_WINDOW_MS) / 1000;
        self.window.min(at_rate.max(PIECE_BYTES))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn throttled(rate: u64) -> (Credit, Throttle) {
        let throttle = Throttle::new(Some(rate));
        (Credit::new(16 * MIB, Some(throttle.clone())), throttle)
    }

    /// The seconds that it takes to copy a backlog in batches of `batch` bytes, while producers write `write_rate` bytes
    /// per second. Credit and batches travel for 10 ms each.
    fn seconds_to_copy(backlog: u64, rate: u64, write_rate: u64, batch: u64) -> u64 {
        let (mut credit, _) = throttled(rate);
        let start = Instant::now();
        let (mut held, mut copied, mut reported) = (0, 0, 0);
        for millis in (0..1_000_000).step_by(20) {
            let now = start + Duration::from_millis(millis);
            if credit.due_at(now) == Some(now) {
                held += credit.take(now).cast_signed();
            }
            assert!(held <= (16 * MIB).cast_signed(), "the leader holds more than the window");
            let written = write_rate * millis / 1000;
            while held > 0 {
                held -= batch.cast_signed();
                copied += batch;
                credit.received(batch);
                credit.written(written - reported);
                reported = written;
                if copied >= backlog + written {
                    return (millis + 500) / 1000;
                }
            }
        }
        panic!("the copy does not end");
    }

    #[test]
    fn the_backlog_shrinks_at_the_throttled_rate_however_fast_producers_write() {
        for rate in [MIB, 50 * MIB] {
            for write_rate in [0, MIB / 2, 70 * MIB, 300 * MIB] {
                for batch in [16 << 10, MIB] {
                    let seconds = seconds_to_copy(100 * rate, rate, write_rate, batch);
                    // The writes of the last round trip are part of the backlog.
                    let late = write_rate / rate / 50;
                    assert!(
                        (98..=108 + late).contains(&seconds),
                        "{seconds} s at {rate} B/s, with writes of {write_rate} B/s and batches of {batch} B"
                    );
                }
            }
        }
    }

    #[test]
    fn an_idle_stream_collects_little_credit() {
        for (rate, most) in [(4 * MIB, MIB), (10_000, PIECE_BYTES)] {
            let (mut credit, _) = throttled(rate);
            let start = Instant::now();
            let given = (0..60_000).map(|millis| credit.take(start + Duration::from_millis(millis)));
            assert_eq!(given.sum::<u64>(), most);
        }
    }

    #[test]
    fn a_stream_on_a_slow_link_follows_a_lower_rate() {
        let (mut credit, throttle) = throttled(50 * MIB);
        let mut now = Instant::now();
        // The link carries only the throttled rate, and producers write half as fast.
        for _ in 0..1_000 {
            now += Duration::from_millis(20);
            credit.take(now);
            credit.received(MIB);
            credit.written(MIB / 2);
        }
        throttle.set_rate(Some(1));
        let mut copied = 0;
        for _ in 0..100 {
            let given = credit.take(now);
            credit.received(given);
            copied += given;
        }
        assert!(copied < 16 * MIB, "{copied}");
    }

    #[test]
    fn a_waiting_stream_follows_a_higher_rate() {
        let (mut credit, throttle) = throttled(1);
        let now = Instant::now();
        let first = credit.take(now);
        credit.received(first);
        let later = credit.due_at(now).unwrap();
        assert_eq!((later - now, credit.take(now)), (MAX_WAIT, 0));
        throttle.set_rate(None);
        assert_eq!((credit.due_at(later), credit.take(later)), (Some(later), 16 * MIB));
    }
}
