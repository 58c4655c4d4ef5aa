//! Limits the rate at which the catch-up streams of a broker copy their backlog: a token bucket.

use crate::replicas::CatchUpCounts;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// The smallest credit that is given at once, unless less is wanted. It is enough for a usual batch. Larger
/// pieces would delay the partitions that are written to meanwhile.
pub const PIECE_BYTES: u64 = 256 << 10;
/// The size of the bucket: the bytes of this time at the configured rate, but at least [`PIECE_BYTES`].
const BURST: Duration = Duration::from_millis(50);

/// The rate limit. All catch-up streams share it.
#[derive(Debug, Clone)]
pub struct Throttle {
    rate: Arc<AtomicU64>,
    bucket: Arc<Mutex<Bucket>>,
    counts: Arc<CatchUpCounts>,
}

#[derive(Debug, Default)]
struct Bucket {
    // Below 0 after more bytes came than the rate allows.
    bytes: i64,
    // When the bucket was filled last.
    at: Option<Instant>,
}

impl Throttle {
    /// A limit of `rate` bytes per second. `None`: no limit.
    pub fn new(rate: Option<u64>) -> Throttle {
        let throttle = Throttle { rate: Arc::default(), bucket: Arc::default(), counts: Arc::default() };
        throttle.set_rate(rate);
        throttle
    }

    /// The same limit, with these counters.
    pub fn counted(self, counts: Arc<CatchUpCounts>) -> Throttle {
        Throttle { counts, ..self }
    }

    /// The limit in bytes per second. `u64::MAX` if there is none.
    pub fn rate(&self) -> u64 {
        self.rate.load(Ordering::Relaxed)
    }

    /// Changes the limit for all streams. `None`: no limit.
    pub fn set_rate(&self, rate: Option<u64>) {
        self.rate.store(rate.unwrap_or(u64::MAX).max(1), Ordering::Relaxed);
    }

    /// Takes up to `wanted` bytes. Returns 0 until there is enough for a whole piece.
    pub fn take(&self, wanted: u64, now: Instant) -> u64 {
        let mut bucket = self.bucket.lock();
        bucket.fill(self.rate(), now);
        let there = u64::try_from(bucket.bytes).unwrap_or(0);
        if there < wanted.min(PIECE_BYTES) {
            self.counts.add_held_back();
            return 0;
        }
        let granted = wanted.min(there);
        self.counts.add_given(granted);
        bucket.spend(granted);
        granted
    }

    /// Counts bytes that come without credit from the bucket: the last bytes of a partition that moves back
    /// to the main stream. The catch-up streams wait for them.
    pub fn charge(&self, bytes: u64, now: Instant) {
        let mut bucket = self.bucket.lock();
        bucket.fill(self.rate(), now);
        bucket.spend(bytes);
        self.counts.add_given(bytes);
    }

    /// When [`take`](Throttle::take) will return some credit, if the rate stays the same.
    pub fn ready_at(&self, wanted: u64, now: Instant) -> Instant {
        let rate = self.rate();
        let mut bucket = self.bucket.lock();
        bucket.fill(rate, now);
        // This cannot overflow, because at most one piece is missing.
        let lacking = wanted.min(PIECE_BYTES).cast_signed().saturating_sub(bucket.bytes);
        let lacking = u64::try_from(lacking).unwrap_or(0);
        // One millisecond more than computed, because the bucket counts whole bytes.
        let millis = lacking.saturating_mul(1000).div_ceil(rate).saturating_add(1);
        if lacking == 0 { now } else { now + Duration::from_millis(millis) }
    }
}

impl Bucket {
    fn spend(&mut self, bytes: u64) {
        self.bytes = self.bytes.saturating_sub(i64::try_from(bytes).unwrap_or(i64::MAX));
    }

    fn fill(&mut self, rate: u64, now: Instant) {
        let most = (rate.saturating_mul(BURST.as_millis() as u64) / 1000).max(PIECE_BYTES);
        let most = i64::try_from(most).unwrap_or(i64::MAX);
        let Some(at) = self.at else {
            (self.at, self.bytes) = (Some(now), most);
            return;
        };
        let millis = now.saturating_duration_since(at).as_millis().min(u128::from(u64::MAX)) as u64;
        // Count whole milliseconds, so that frequent calls lose no fraction.
        if millis > 0 {
            let more = i64::try_from(rate.saturating_mul(millis) / 1000).unwrap_or(i64::MAX);
            self.bytes = self.bytes.saturating_add(more).min(most);
            self.at = Some(at + Duration::from_millis(millis));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_is_kept_over_time() {
        let rate = 10 << 20;
        let throttle = Throttle::new(Some(rate));
        let start = Instant::now();
        let (mut now, mut given) = (start, 0);
        while now < start + Duration::from_secs(10) {
            given += throttle.take(4 << 20, now);
            let ready = throttle.ready_at(4 << 20, now);
            assert!(ready > now, "the bucket is empty");
            now = ready;
        }
        assert_eq!(throttle.counts.given_bytes(), given);
        let wanted = 10 * rate;
        assert!(given >= wanted * 9 / 10 && given <= wanted * 11 / 10, "{given} of {wanted}");
    }

    #[test]
    fn bytes_without_credit_delay_later_credit() {
        let now = Instant::now();
        let throttle = Throttle::new(Some(1 << 20));
        assert_eq!(throttle.take(u64::MAX, now), PIECE_BYTES);
        throttle.charge(4 << 20, now);
        let later = now + Duration::from_secs(4);
        assert_eq!(throttle.take(1, later), 0);
        assert_eq!(throttle.counts.held_back(), 1);
        let ready = throttle.ready_at(PIECE_BYTES, later);
        assert!(ready > later && ready < later + Duration::from_millis(300), "{:?}", ready - later);
        assert_eq!(throttle.take(u64::MAX, ready), PIECE_BYTES);
        let free = Throttle::new(None);
        free.charge(1 << 40, now);
        assert_eq!((free.take(7 << 30, now), free.ready_at(1, now)), (7 << 30, now));
    }

    #[test]
    fn a_rate_below_a_piece_per_second_still_gives_credit() {
        let now = Instant::now();
        let throttle = Throttle::new(Some(1_000));
        assert_eq!(throttle.take(1 << 20, now), PIECE_BYTES);
        let ready = throttle.ready_at(1 << 20, now);
        assert!(throttle.take(1 << 20, ready) >= PIECE_BYTES);
    }
}
