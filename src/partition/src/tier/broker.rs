//! [`BrokerTier`]: the tiering state of one broker.

use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use thalweg_core::ClusterId;
use thalweg_tier::{ObjectStore, TierReader};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

/// How many partitions upload at the same time. Each holds up to 16 MiB.
const UPLOADS: usize = 4;
/// How many partitions list, delete or load objects at the same time. Readers do not count.
const OTHER_WORK: usize = 16;
/// The long interval, in intervals.
const LONG: u32 = 6;

/// The object store, with the cache, limits and counters that all partitions of a broker share.
pub struct BrokerTier {
    objects: Arc<dyn ObjectStore>,
    owner: ClusterId,
    reads: TierReader,
    interval: Duration,
    uploads: Semaphore,
    other_work: Semaphore,
    /// Until when objects may be deleted.
    deletes_until: Mutex<Option<Instant>>,
    counts: TierCounts,
}

/// The tiering counters of a broker.
#[derive(Debug, Default)]
pub struct TierCounts {
    /// The bytes of uploaded batches.
    pub uploaded_bytes: AtomicU64,
    /// The reads, uploads and other steps that have failed.
    pub failures: AtomicU64,
}

impl TierCounts {
    /// Counts a failure.
    pub fn failed(&self) {
        self.failures.fetch_add(1, Ordering::Relaxed);
    }
}

impl BrokerTier {
    /// The store of a cluster. Readers get `memory_bytes`. Each partition looks for work once in an `interval`.
    pub fn new(
        objects: Arc<dyn ObjectStore>,
        owner: ClusterId,
        memory_bytes: usize,
        interval: Duration,
    ) -> Arc<BrokerTier> {
        Arc::new(BrokerTier {
            reads: TierReader::new(Arc::clone(&objects), memory_bytes),
            objects,
            owner,
            interval,
            uploads: Semaphore::new(UPLOADS),
            other_work: Semaphore::new(OTHER_WORK),
            deletes_until: Mutex::default(),
            counts: TierCounts::default(),
        })
    }

    /// The objects.
    pub fn objects(&self) -> &dyn ObjectStore {
        &*self.objects
    }

    /// The name of this cluster's folder.
    pub fn owner(&self) -> &str {
        &self.owner.0
    }

    /// The reads of records, with their cache.
    pub fn reads(&self) -> &TierReader {
        &self.reads
    }

    /// The counters.
    pub fn counts(&self) -> &TierCounts {
        &self.counts
    }

    /// The time between two steps of a partition.
    pub fn interval(&self) -> Duration {
        self.interval
    }

    /// The time between two checks of who uses the cluster's folder. Readers also have this long to learn that an object
    /// will be deleted.
    pub fn long_interval(&self) -> Duration {
        self.interval * LONG
    }

    /// Says whether a check that began `at` has found this history of the cluster to be the only user of its folder.
    pub fn set_only_user(&self, is_only_user: bool, at: Instant) {
        let until = is_only_user.then(|| at + self.long_interval() * 2);
        *self.deletes_until.lock() = until;
    }

    /// Whether objects may be deleted now.
    pub fn may_delete(&self) -> bool {
        self.deletes_until.lock().is_some_and(|until| Instant::now() < until)
    }

    /// Waits until a partition may upload. Keep the result until it is done.
    pub(super) async fn turn_to_upload(&self) -> Option<SemaphorePermit<'_>> {
        self.uploads.acquire().await.ok()
    }

    /// Waits until a partition may send other requests. Keep the result until it is done.
    pub(super) async fn turn(&self) -> Option<SemaphorePermit<'_>> {
        self.other_work.acquire().await.ok()
    }
}

impl fmt::Debug for BrokerTier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The client of a store may print its credentials.
        f.debug_struct("BrokerTier").field("owner", &self.owner).finish_non_exhaustive()
    }
}
