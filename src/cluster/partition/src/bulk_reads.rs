//! Slows down consumers that read old data, and calls that create or delete topics, while producers wait for
//! a processor.
//!
//! ```text
//!   produce request ─► wrote(topic)         notes that producers are active
//!   read of old data ─► reserve(bytes)      how long to pause before the next read
//!   new topics ─► reserve_topics(count)     how long to pause before the answer
//!   monitor ─► sleeps for half a millisecond, again and again, and sees how late it wakes
//!                └─► late: lowers the rate of all bulk reads; in time: raises it
//! ```
//! On a machine with idle processors the monitor always wakes in time, so nobody is slowed down.

use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::thread::Thread;
use std::time::{Duration, Instant};
use thalweg_types::internal_topics::is_reserved;

/// The lowest rate of all bulk reads together, in bytes per second.
const MIN_RATE: u64 = 64 << 20;
/// Above this rate, in bytes per second, there is no limit.
const MAX_RATE: u64 = 8 << 30;
/// How long the monitor sleeps at a time.
const NAP: Duration = Duration::from_micros(500);
/// A nap that lasts longer by this time was late.
const LATE: Duration = Duration::from_micros(300);
/// The number of naps between two changes of the rate.
const NAPS: u32 = 32;
/// Without bulk reads for this many milliseconds, the monitor rests. Without writes, there is no limit.
const IDLE_MS: u64 = 200;
/// How often the monitor looks for writes while there are only bulk reads.
const WRITES_CHECK: Duration = Duration::from_millis(10);
/// The most bytes of one read while there is a limit. A long read would keep a processor from others.
const SMALL_READ: usize = 256 << 10;
/// A new topic takes about as much processor time as a read of this many bytes.
const TOPIC_COST: usize = 128 << 10;
/// The fixed cost of a call that creates or deletes topics. Controllers and brokers sync their disks for each
/// call.
const TOPICS_CALL_COST: usize = 1 << 20;
/// A shorter pause waits for the next read, because timers have a resolution of a millisecond.
const MIN_PAUSE: Duration = Duration::from_millis(1);
/// The longest pause of one reader.
const MAX_PAUSE: Duration = Duration::from_millis(200);

/// The limit for the bulk reads of one broker.
#[derive(Debug)]
pub struct BulkReads {
    begun: Instant,
    /// Bytes per second.
    rate: AtomicU64,
    /// Bytes of bulk reads since the last change of the rate.
    bytes: AtomicU64,
    /// The times of the last write and of the last bulk read, in milliseconds since `begun`. 0: never.
    last_write: AtomicU64,
    last_read: AtomicU64,
    /// The time from which on the next bulk read may happen.
    next: Mutex<Instant>,
    /// Wakes the monitor. `None` without a monitor.
    monitor: Mutex<Option<Thread>>,
}

impl Default for BulkReads {
    fn default() -> BulkReads {
        let now = Instant::now();
        BulkReads {
            begun: now,
            rate: AtomicU64::new(MAX_RATE),
            bytes: AtomicU64::new(0),
            last_write: AtomicU64::new(0),
            last_read: AtomicU64::new(0),
            next: Mutex::new(now),
            monitor: Mutex::new(None),
        }
    }
}

impl BulkReads {
    /// Starts the monitor. Without it there is no limit, as in a simulation. It ends after the last use of
    /// `self`.
    pub fn start_monitor(self: &Arc<Self>) {
        let reads = Arc::downgrade(self);
        let started =
            std::thread::Builder::new().name("bulk-reads".to_owned()).spawn(move || monitor(&reads));
        match started {
            Ok(thread) => *self.monitor.lock() = Some(thread.thread().clone()),
            Err(error) => tracing::warn!(%error, "bulk reads cannot be limited"),
        }
    }

    /// Notes a request of a producer, or batches from a leader: producers with acks=all wait for followers
    /// too. Internal topics do not count, or a consumer's commits would slow down its own reads.
    pub fn wrote(&self, topic: &str) {
        if !is_reserved(topic) {
            self.last_write.store(self.now(), Ordering::Relaxed);
        }
    }

    /// How many bytes a reader may read at once, if it wants `most`.
    pub fn read_size(&self, most: usize) -> usize {
        if self.rate.load(Ordering::Relaxed) < MAX_RATE { most.min(SMALL_READ) } else { most }
    }

    /// Notes that `bytes` of old data were read. Returns how long this reader must pause before it reads
    /// more.
    pub fn reserve(&self, bytes: usize) -> Duration {
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        let last = self.last_read.swap(self.now(), Ordering::Relaxed);
        if !self.is_recent(last)
            && let Some(monitor) = &*self.monitor.lock()
        {
            monitor.unpark();
        }
        let rate = self.rate.load(Ordering::Relaxed);
        if rate >= MAX_RATE {
            return Duration::ZERO;
        }
        let now = Instant::now();
        let mut next = self.next.lock();
        // No reader pauses for longer, so more must not be owed either.
        let from = (*next).clamp(now, now + MAX_PAUSE);
        *next = from + Duration::from_secs_f64(bytes as f64 / rate as f64);
        let pause = next.saturating_duration_since(now).min(MAX_PAUSE);
        if pause < MIN_PAUSE { Duration::ZERO } else { pause }
    }

    /// Notes that topics were created or deleted. Returns how long their client must wait for the answer.
    pub fn reserve_topics(&self, count: usize) -> Duration {
        self.reserve(count.saturating_mul(TOPIC_COST).saturating_add(TOPICS_CALL_COST))
    }

    fn now(&self) -> u64 {
        u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX).max(1)
    }

    fn is_recent(&self, time: u64) -> bool {
        time != 0 && self.now().saturating_sub(time) < IDLE_MS
    }

    /// Sets the rate after some naps, of which `late` were late.
    fn adjust(&self, late: u32, took: Duration) {
        let bytes = self.bytes.swap(0, Ordering::Relaxed);
        let rate = self.rate.load(Ordering::Relaxed);
        self.rate.store(next_rate(rate, late, bytes as f64 / took.as_secs_f64()), Ordering::Relaxed);
    }
}

/// The next rate of bulk reads. `measured` is the present one in bytes per second.
fn next_rate(rate: u64, late: u32, measured: f64) -> u64 {
    match late {
        0 => (rate / 32 * 33).min(MAX_RATE),
        // Only one nap in a hundred may be late, or the slowest writes are slow.
        1 => (rate / 16 * 15).max(MIN_RATE),
        _ => (rate.min(measured as u64) / 2).max(MIN_RATE),
    }
}

fn monitor(reads: &Weak<BulkReads>) {
    loop {
        let Some(shared) = reads.upgrade() else { return };
        if !shared.is_recent(shared.last_read.load(Ordering::Relaxed)) {
            drop(shared);
            std::thread::park_timeout(Duration::from_secs(1));
            continue;
        }
        if !shared.is_recent(shared.last_write.load(Ordering::Relaxed)) {
            shared.rate.store(MAX_RATE, Ordering::Relaxed);
            drop(shared);
            std::thread::sleep(WRITES_CHECK);
            continue;
        }
        let (begun, mut late) = (Instant::now(), 0);
        for _ in 0..NAPS {
            let nap = Instant::now();
            std::thread::sleep(NAP);
            late += u32::from(nap.elapsed() > NAP + LATE);
        }
        shared.adjust(late, begun.elapsed());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_falls_while_writes_wait_and_rises_again() {
        let gigabyte = 1e9;
        let limited = next_rate(MAX_RATE, 5, gigabyte);
        assert!(limited < 1_000_000_000, "{limited}");
        assert_eq!((0..1000).fold(limited, |rate, _| next_rate(rate, 9, gigabyte)), MIN_RATE);
        assert_eq!((0..1000).fold(limited, |rate, _| next_rate(rate, 0, gigabyte)), MAX_RATE);
    }

    #[test]
    fn readers_share_the_rate() {
        let reads = BulkReads::default();
        assert_eq!(reads.reserve(1 << 30), Duration::ZERO, "there is no limit without writes");
        reads.rate.store(100 << 20, Ordering::Relaxed);
        let begun = Instant::now();
        let (first, second) = (reads.reserve(1 << 20), reads.reserve(1 << 20));
        let second = second + begun.elapsed();
        assert!(first > Duration::from_millis(5) && second > first + Duration::from_millis(5));
        assert_eq!(reads.reserve(1 << 30), MAX_PAUSE);
    }
}
