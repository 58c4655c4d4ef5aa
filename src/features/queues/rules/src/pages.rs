//! [`Pages`]: which parts of a partition's state must be written, and under which keys.
//!
//! The state is stored in pages of [`PAGE_OFFSETS`] offsets, so a settlement writes little however many records wait.
//! The key of a page is a slot number. Slots are used again, so the number of keys in the compacted log follows the
//! size of the state, and not the number of records that have passed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The number of offsets in a page.
pub(super) const PAGE_OFFSETS: i64 = 256;

/// The offsets of the page with this number.
pub(super) fn offsets_of(page: i64) -> Range<i64> {
    page * PAGE_OFFSETS..(page * PAGE_OFFSETS).saturating_add(PAGE_OFFSETS)
}

/// The parts of a range that lie in one page each. The range must not be empty.
pub(super) fn split(offsets: Range<i64>) -> impl Iterator<Item = Range<i64>> {
    let pages = (offsets.start / PAGE_OFFSETS..=(offsets.end - 1) / PAGE_OFFSETS).map(offsets_of);
    pages.map(move |page| page.start.max(offsets.start)..page.end.min(offsets.end))
}

/// The pages of one partition.
#[derive(Debug, Default)]
pub(super) struct Pages {
    changed: BTreeSet<i64>,
    slots: BTreeMap<i64, u32>,
    /// The slots below `slot_count` that have no page.
    free: BTreeSet<u32>,
    /// The free slots that still have a value in the log.
    to_clear: BTreeSet<u32>,
    slot_count: u32,
}

impl Pages {
    /// Notes that the state of these offsets has changed.
    pub(super) fn change(&mut self, offsets: &Range<i64>) {
        self.changed.extend(offsets.start / PAGE_OFFSETS..=(offsets.end - 1) / PAGE_OFFSETS);
    }

    /// Notes that the log has a page in a slot. Call it in the order of the slots. Returns `false` if another slot has
    /// the page already.
    pub(super) fn load(&mut self, slot: u32, page: i64) -> bool {
        self.free.extend(self.slot_count..slot);
        self.slot_count = slot + 1;
        if self.slots.contains_key(&page) {
            self.release(slot);
            return false;
        }
        self.slots.insert(page, slot);
        true
    }

    /// The slots that have a value in the log.
    pub(super) fn stored_slots(&self) -> impl Iterator<Item = u32> {
        self.slots.values().chain(&self.to_clear).copied()
    }

    /// The slots to write, each with its new value. `read` returns the value of a page, or `None` if it is empty.
    pub(super) fn take_changes<T>(&mut self, read: impl Fn(i64) -> Option<T>) -> Vec<(u32, Option<T>)> {
        let mut changes = Vec::new();
        for page in std::mem::take(&mut self.changed) {
            match (read(page), self.slots.get(&page).copied()) {
                (None, None) => {}
                (None, Some(slot)) => {
                    self.slots.remove(&page);
                    self.release(slot);
                }
                (value, slot) => changes.push((slot.unwrap_or_else(|| self.assign(page)), value)),
            }
        }
        // Cleared first: a page that moves to another slot is never in two.
        std::mem::take(&mut self.to_clear).into_iter().map(|slot| (slot, None)).chain(changes).collect()
    }

    fn release(&mut self, slot: u32) {
        self.free.insert(slot);
        self.to_clear.insert(slot);
    }

    fn assign(&mut self, page: i64) -> u32 {
        let slot = self.free.pop_first().unwrap_or(self.slot_count);
        self.slot_count = self.slot_count.max(slot + 1);
        self.to_clear.remove(&slot);
        self.slots.insert(page, slot);
        slot
    }
}
