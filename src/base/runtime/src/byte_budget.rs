//! A byte budget that many requests share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// How long a holder may be stalled when just over half of the budget is used.
const LONGEST_STALL: Duration = Duration::from_secs(30);
/// How long a holder may be stalled when the budget has no spare room.
const SHORTEST_STALL: Duration = Duration::from_secs(2);
/// How often a holder checks that, while over half of the budget is used.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Counts bytes in memory against a limit, over all connections.
///
/// A stream waits for [room](ByteBudget::room) before it reads its next message, and cannot know how large
/// that message is. So the count can exceed the limit, but by at most one message for each stream that reads
/// at the same moment.
#[derive(Debug)]
pub struct ByteBudget {
    limit: usize,
    used: AtomicUsize,
    freed: Notify,
    over_half: Notify,
    // One permit; see `room_or_turn`.
    turn: Arc<Semaphore>,
    refused: AtomicU64,
    held_back: AtomicU64,
    reclaimed: AtomicU64,
}

impl ByteBudget {
    /// A budget of `limit` bytes.
    pub fn new(limit: usize) -> Arc<ByteBudget> {
        Arc::new(ByteBudget {
            limit,
            used: AtomicUsize::new(0),
            freed: Notify::new(),
            over_half: Notify::new(),
            turn: Arc::new(Semaphore::new(1)),
            refused: AtomicU64::new(0),
            held_back: AtomicU64::new(0),
            reclaimed: AtomicU64::new(0),
        })
    }

    /// How many requests were refused because there was no room.
    pub fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }

    /// How many times a caller had to wait for room.
    pub fn held_back(&self) -> u64 {
        self.held_back.load(Ordering::Relaxed)
    }

    /// How many stalled holders had to give up their bytes.
    pub fn reclaimed(&self) -> u64 {
        self.reclaimed.load(Ordering::Relaxed)
    }

    /// Counts one request as refused.
    pub fn refuse(&self) {
        self.refused.fetch_add(1, Ordering::Relaxed);
    }

    /// The limit, in bytes. There is no room once this many bytes are counted.
    pub fn limit(&self) -> usize {
        self.limit
    }

    /// The bytes that are counted at the moment.
    pub fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    /// Whether another request may be read.
    pub fn has_room(&self) -> bool {
        self.used() < self.limit
    }

    /// Waits until another request may be read. Cancel safe.
    pub async fn room(&self) {
        self.wait_until_below(self.limit).await;
    }

    /// Whether less than three quarters are used. Callers that can wait use only this much, and leave the rest to
    /// those that would be refused.
    pub fn has_spare_room(&self) -> bool {
        self.used() < self.spare_limit()
    }

    /// Waits until there is [spare room](ByteBudget::has_spare_room). Cancel safe.
    pub async fn spare_room(&self) {
        self.wait_until_below(self.spare_limit()).await;
    }

    fn spare_limit(&self) -> usize {
        self.limit - self.limit / 4
    }

    /// Waits until a holder must give up its bytes, because it is stalled and others need them. `stalled_since`
    /// returns the time of its last progress, or `None` if it holds nothing. Cancel safe.
    pub async fn reclaim(&self, stalled_since: impl Fn() -> Option<Instant>) {
        loop {
            // It gets the wake-ups from its creation on, so none is lost after the check.
            let over_half = self.over_half.notified();
            let Some(allowed) = self.allowed_stall() else {
                over_half.await;
                continue;
            };
            let stalled = stalled_since().map_or(Duration::ZERO, |since| since.elapsed());
            if stalled >= allowed {
                break;
            }
            tokio::time::sleep(SHORTEST_STALL.saturating_sub(stalled).max(STALL_CHECK_INTERVAL)).await;
        }
        self.reclaimed.fetch_add(1, Ordering::Relaxed);
    }

    /// How long a holder may be stalled. `None`: for any time. The time shrinks as the budget fills, so those
    /// that have been stalled longest go first.
    fn allowed_stall(&self) -> Option<Duration> {
        let used = self.used();
        let half = self.limit / 2;
        if used <= half {
            return None;
        }
        let part_left = self.spare_limit().saturating_sub(used) as f64 / (self.spare_limit() - half) as f64;
        Some(SHORTEST_STALL + (LONGEST_STALL - SHORTEST_STALL).mul_f64(part_left))
    }

    async fn wait_until_below(&self, bytes: usize) {
        let mut waits = false;
        loop {
            let freed = self.freed.notified();
            tokio::pin!(freed);
            // Register for the wake-up before the check below. Otherwise a wake-up between the two would be
            // lost.
            freed.as_mut().enable();
            if self.used() < bytes {
                return;
            }
            if !std::mem::replace(&mut waits, true) {
                self.held_back.fetch_add(1, Ordering::Relaxed);
            }
            freed.await;
        }
    }

    /// Waits until there is room, or until it is this caller's turn to go on without room. One caller at a
    /// time has the turn, until it drops the permit. This is for callers that free their bytes only after
    /// they got more: otherwise they would wait for each other. Cancel safe.
    pub async fn room_or_turn(&self) -> Option<OwnedSemaphorePermit> {
        tokio::select! {
            biased;
            () = self.room() => None,
            turn = Arc::clone(&self.turn).acquire_owned() => turn.ok(),
        }
    }

    /// Counts `bytes` until the charge is dropped. It also counts them beyond the limit, because they are in
    /// memory already.
    pub fn charge(self: &Arc<ByteBudget>, bytes: usize) -> Charge {
        self.add(bytes);
        Charge { budget: Arc::clone(self), bytes }
    }

    fn add(&self, bytes: usize) {
        let before = self.used.fetch_add(bytes, Ordering::AcqRel);
        let half = self.limit / 2;
        if before <= half && before + bytes > half {
            self.over_half.notify_waiters();
        }
    }

    fn free(&self, bytes: usize) {
        let before = self.used.fetch_sub(bytes, Ordering::AcqRel);
        // Callers wait for one of two limits, so only a step below one of them must wake them.
        let falls_below = |limit| before >= limit && before - bytes < limit;
        if falls_below(self.limit) || falls_below(self.spare_limit()) {
            self.freed.notify_waiters();
        }
    }

    /// Counts `bytes` until the charge is dropped; `None` if there was no room.
    pub fn try_charge(self: &Arc<ByteBudget>, bytes: usize) -> Option<Charge> {
        if !self.has_room() {
            self.refuse();
            return None;
        }
        Some(self.charge(bytes))
    }
}

/// Bytes that are counted against a budget until the charge is dropped.
#[derive(Debug)]
pub struct Charge {
    budget: Arc<ByteBudget>,
    bytes: usize,
}

impl Charge {
    /// How many bytes are counted.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The budget that the bytes are counted against.
    pub fn budget(&self) -> &Arc<ByteBudget> {
        &self.budget
    }

    /// Changes the count to `bytes`, even beyond the limit.
    pub fn resize(&mut self, bytes: usize) {
        if bytes < self.bytes {
            self.budget.free(self.bytes - bytes);
            self.bytes = bytes;
        } else {
            self.grow(bytes - self.bytes);
        }
    }

    /// Counts `bytes` more, even beyond the limit, because they are in memory already.
    pub fn grow(&mut self, bytes: usize) {
        self.budget.add(bytes);
        self.bytes += bytes;
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.budget.free(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn dropped_charges_free_their_bytes() {
        let budget = ByteBudget::new(100);
        let first = budget.charge(60);
        let second = budget.charge(60);
        assert_eq!((budget.used(), second.bytes()), (120, 60));
        assert!(budget.try_charge(1).is_none());
        let mut room = Box::pin(budget.room());
        assert!(room.as_mut().now_or_never().is_none());
        assert_eq!((budget.refused(), budget.held_back()), (1, 1));
        drop(first);
        assert!(room.now_or_never().is_some());
        assert!(budget.try_charge(1).is_some());
        let mut third = budget.charge(10);
        third.resize(50);
        assert!(!budget.has_room());
        let room = budget.room();
        third.resize(5);
        assert!(room.now_or_never().is_some());
        assert_eq!((budget.used(), third.bytes()), (65, 5));
        drop((second, third));
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn callers_that_wait_for_spare_room_leave_a_quarter() {
        let budget = ByteBudget::new(100);
        let mut charge = budget.charge(75);
        let mut spare_room = Box::pin(budget.spare_room());
        assert!(spare_room.as_mut().now_or_never().is_none());
        assert!(budget.has_room());
        charge.resize(74);
        assert!(spare_room.now_or_never().is_some());
    }

    #[test]
    fn the_allowed_stall_shrinks_as_the_budget_fills() {
        let budget = ByteBudget::new(400);
        let allowed = |used| {
            let _charge = budget.charge(used);
            budget.allowed_stall().map(|time| time.as_secs())
        };
        assert_eq!([200, 250, 300, 900].map(allowed), [None, Some(16), Some(2), Some(2)]);
    }
}
