//! Wakes streams and calls that wait for a partition, for example for its high watermark. There is no polling
//! and no timer, and a partition without waiters costs nothing.
//!
//! ```text
//!   stream ── owns ──► Waiter { ready: [slot indexes], notify }
//!                        ▲ push index, wake (at most once before the slot is acknowledged)
//!   Partition.waiters ──► Slot
//! ```
//!
//! A stream registers one [`Slot`] for each partition and keeps it. A mark means "look at this partition
//! again". The reason can be a new high watermark, a new leader, a deleted topic or a failed log.

use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering, fence};
use tokio::sync::Notify;

/// A waiting stream or call. Only one task may use it to wait.
#[derive(Debug, Default)]
pub struct Waiter {
    ready: Mutex<Vec<u32>>,
    notify: Notify,
}

impl Waiter {
    /// A waiter without slots.
    pub fn new() -> Arc<Waiter> {
        Arc::new(Waiter::default())
    }

    /// A slot of this waiter. [`take_ready`](Waiter::take_ready) reports it by its `index`.
    pub fn slot(self: &Arc<Waiter>, index: u32) -> Arc<Slot> {
        Arc::new(Slot {
            waiter: Arc::clone(self),
            index,
            queued: AtomicBool::new(false),
            is_requested: AtomicBool::new(false),
        })
    }

    /// Wakes the waiting task without a mark, for events that do not come from a partition.
    pub fn wake(&self) {
        self.notify.notify_one();
    }

    /// Waits until a slot is marked or [`wake`](Waiter::wake) is called. Returns at once if that happened
    /// before the call. Cancel safe.
    pub async fn marked(&self) {
        self.notify.notified().await;
    }

    /// Moves the indexes of the marked slots to `out`. [Acknowledge](Slot::acknowledge) each slot before you
    /// look at its partition; otherwise it is never marked again.
    pub fn take_ready(&self, out: &mut Vec<u32>) {
        out.append(&mut self.ready.lock());
    }
}

/// One partition's place in a waiter.
#[derive(Debug)]
pub struct Slot {
    waiter: Arc<Waiter>,
    index: u32,
    queued: AtomicBool,
    is_requested: AtomicBool,
}

impl Slot {
    /// Asks the waiter to look at the partition again. Several marks count as one until the slot is
    /// acknowledged.
    pub fn mark(&self) {
        if !self.queued.swap(true, Ordering::AcqRel) {
            self.waiter.ready.lock().push(self.index);
            self.waiter.notify.notify_one();
        }
    }

    /// The next call of `Slots::mark_requested` marks this slot.
    pub fn request_mark(&self) {
        self.is_requested.store(true, Ordering::Release);
        // With the fence of `mark_requested`: either this thread sees the change, or the other one sees the request.
        fence(Ordering::SeqCst);
    }

    /// Call this before you look at the partition. Later changes mark the slot again.
    pub fn acknowledge(&self) {
        // A read-modify-write operation, so that this thread sees everything that happened before the mark
        // that it clears.
        self.queued.swap(false, Ordering::AcqRel);
    }
}

/// The slots that a partition marks.
#[derive(Debug, Default)]
pub struct Slots {
    slots: Mutex<Vec<Arc<Slot>>>,
}

impl Slots {
    /// Marks every slot.
    pub fn mark_all(&self) {
        for slot in self.slots.lock().iter() {
            slot.mark();
        }
    }

    /// Marks the slots that have asked for it since the last call.
    pub fn mark_requested(&self) {
        fence(Ordering::SeqCst);
        for slot in self.slots.lock().iter() {
            // A plain load first, because nearly always no slot has asked.
            if slot.is_requested.load(Ordering::Relaxed) && slot.is_requested.swap(false, Ordering::AcqRel) {
                slot.mark();
            }
        }
    }

    /// Adds a slot. Look at the partition after this call, not before: earlier changes do not mark the slot.
    pub fn add(&self, slot: Arc<Slot>) {
        self.slots.lock().push(slot);
    }

    /// Removes a slot.
    pub fn remove(&self, slot: &Arc<Slot>) {
        let mut slots = self.slots.lock();
        if let Some(at) = slots.iter().position(|other| Arc::ptr_eq(other, slot)) {
            slots.swap_remove(at);
        }
        // Free the memory after a burst of waiters.
        if slots.is_empty() {
            slots.shrink_to_fit();
        }
    }

    /// How many slots there are.
    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.slots.lock().len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    fn taken(waiter: &Waiter) -> Vec<u32> {
        let mut out = Vec::new();
        waiter.take_ready(&mut out);
        out
    }

    #[test]
    fn several_marks_count_as_one_until_the_slot_is_acknowledged() {
        let (waiters, waiter) = (Slots::default(), Waiter::new());
        let slot = waiter.slot(7);
        waiters.add(Arc::clone(&slot));
        assert!(waiter.marked().now_or_never().is_none());
        waiters.mark_all();
        waiters.mark_all();
        assert!(waiter.marked().now_or_never().is_some());
        assert_eq!(taken(&waiter), [7]);
        waiters.mark_all();
        assert!(taken(&waiter).is_empty(), "the slot is not acknowledged");
        slot.acknowledge();
        waiters.mark_all();
        assert_eq!(taken(&waiter), [7]);
    }

    #[test]
    fn a_removed_slot_is_not_marked() {
        let (waiters, waiter) = (Slots::default(), Waiter::new());
        let (first, second) = (waiter.slot(0), waiter.slot(1));
        waiters.add(Arc::clone(&first));
        waiters.add(Arc::clone(&second));
        waiters.remove(&first);
        waiters.remove(&first);
        waiters.mark_all();
        assert_eq!(taken(&waiter), [1]);
        waiters.remove(&second);
        assert_eq!(waiters.len(), 0);
    }

    #[test]
    fn no_mark_is_lost_between_threads() {
        use std::sync::atomic::AtomicU64;
        const ROUNDS: u64 = 20_000;
        let (waiters, waiter, value) =
            (Arc::new(Slots::default()), Waiter::new(), Arc::new(AtomicU64::new(0)));
        let slot = waiter.slot(0);
        waiters.add(Arc::clone(&slot));
        let writer = std::thread::spawn({
            let (waiters, value) = (Arc::clone(&waiters), Arc::clone(&value));
            move || {
                for round in 1..=ROUNDS {
                    value.store(round, Ordering::Release);
                    waiters.mark_all();
                }
            }
        });
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async {
            // This ends only if no mark is lost: the last value must mark the slot even if an older value is
            // read at the same time.
            loop {
                waiter.marked().await;
                taken(&waiter);
                slot.acknowledge();
                if value.load(Ordering::Acquire) == ROUNDS {
                    break;
                }
            }
        });
        writer.join().unwrap();
    }
}
