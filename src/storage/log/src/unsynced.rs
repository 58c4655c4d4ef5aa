//! Counts the bytes that are appended and not synced yet, over all logs of a broker.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The default limit of unsynced bytes.
pub const DEFAULT_MAX_UNSYNCED_BYTES: u64 = 1 << 30;

/// The unsynced bytes of all logs. The logs only count them, and ask for syncs. Their owner must pause the writers.
#[derive(Debug)]
pub struct Unsynced {
    limit: u64,
    bytes: AtomicU64,
    appended: AtomicU64,
}

impl Unsynced {
    pub(crate) fn new(limit: u64) -> Arc<Unsynced> {
        Arc::new(Unsynced { limit, bytes: AtomicU64::new(0), appended: AtomicU64::new(0) })
    }

    /// The most bytes that may be unsynced.
    pub fn limit(&self) -> u64 {
        self.limit
    }

    /// The bytes that are not synced.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// All bytes that were ever appended.
    pub fn appended(&self) -> u64 {
        self.appended.load(Ordering::Relaxed)
    }

    /// Whether each log that gets an append must be synced. So logs that nobody syncs never hold more than a quarter
    /// of the limit.
    pub(crate) fn needs_syncs(&self) -> bool {
        self.bytes() > self.limit / 4
    }
}

/// Bytes of one log. They count as unsynced until this is dropped.
#[derive(Debug)]
pub(crate) struct UnsyncedPart {
    all: Arc<Unsynced>,
    bytes: u64,
}

impl UnsyncedPart {
    pub fn new(all: &Arc<Unsynced>) -> UnsyncedPart {
        UnsyncedPart { all: Arc::clone(all), bytes: 0 }
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn add(&mut self, bytes: u64) {
        self.bytes += bytes;
        self.all.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.all.appended.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Moves the bytes to a part of their own, for the sync that covers them.
    pub fn take(&mut self) -> UnsyncedPart {
        std::mem::replace(self, UnsyncedPart::new(&self.all))
    }
}

impl Drop for UnsyncedPart {
    fn drop(&mut self) {
        self.all.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
