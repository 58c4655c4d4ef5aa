//! [`BrokerTier`]: the tiering state of one broker.

use super::failures::{Failures, Work};
use crate::read::attempts::Attempts;
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;
use thalweg_object_store::{ObjectStore, TierReader};
use thalweg_types::ClusterId;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

/// How many partitions upload at the same time by default. Each holds up to 64 MiB.
const UPLOADS: usize = 4;
/// How many partitions list, delete or load objects at the same time. Readers do not count.
const OTHER_WORK: usize = 16;
/// The long interval, in intervals.
const LONG: u32 = 6;
/// The time between two scans of a partition's objects, in long intervals.
const SCAN: u32 = 10;
/// How many idle partitions a broker scans in an interval, on average. Stores charge for each listing.
const IDLE_SCANS: u32 = 2;

/// The object store, with the cache, limits and counters that all partitions of a broker share.
pub struct BrokerTier {
    objects: Arc<dyn ObjectStore>,
    owner: ClusterId,
    reads: TierReader,
    read_attempts: Attempts,
    interval: Duration,
    uploads: Semaphore,
    other_work: Semaphore,
    /// Until when objects may be deleted.
    deletes_until: Mutex<Option<Instant>>,
    counts: TierCounts,
    failures: Mutex<Failures>,
    /// The number of tiered partitions that this broker leads.
    led_partitions: AtomicU32,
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
            read_attempts: Attempts::default(),
            objects,
            owner,
            interval,
            uploads: Semaphore::new(UPLOADS),
            other_work: Semaphore::new(OTHER_WORK),
            deletes_until: Mutex::default(),
            counts: TierCounts::default(),
            failures: Mutex::new(Failures::new(interval)),
            led_partitions: AtomicU32::new(0),
        })
    }

    /// Sets how many partitions upload at the same time. Call it before the first upload.
    pub fn limit_uploads(&self, partitions: usize) {
        self.uploads.forget_permits(self.uploads.available_permits());
        self.uploads.add_permits(partitions);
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

    /// The downloads that readers wait for.
    pub(crate) fn read_attempts(&self) -> &Attempts {
        &self.read_attempts
    }

    /// The counters.
    pub fn counts(&self) -> &TierCounts {
        &self.counts
    }

    /// Notes the result of an attempt. `subject` names a partition, a topic or a group, or is empty.
    ///
    /// If the subject fails again after an interval or more, the failure becomes a problem of the broker, and
    /// so reaches `cluster health`, the log and an alert. The problem stays until the subject succeeds.
    pub fn report<T>(&self, work: Work, subject: &str, result: &Result<T, impl fmt::Display>) {
        match result {
            Ok(_) => self.forget_failure(work, subject),
            Err(error) => {
                self.counts.failed();
                self.note_failure(work, subject, error.to_string());
            }
        }
    }

    /// Forgets the failures of the subjects that are not tried any more.
    pub fn retain_failures(&self, work: Work, stays: impl Fn(&str) -> bool) {
        self.failures.lock().retain(work, stays);
    }

    /// One message for each kind of work that keeps failing.
    pub fn lasting_failures(&self) -> Vec<(Work, String)> {
        self.failures.lock().lasting()
    }

    pub(super) fn note_failure(&self, work: Work, subject: &str, error: String) {
        tracing::debug!(work = work.name, subject, error, "work with the object store has failed");
        self.failures.lock().add(work, subject, error, Instant::now());
    }

    pub(super) fn forget_failure(&self, work: Work, subject: &str) {
        self.failures.lock().remove(work, subject);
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

    /// The longest time from a commit to the next scan of the partition's objects.
    pub(super) fn scan_interval(&self) -> Duration {
        self.long_interval() * SCAN
    }

    /// The time between two scans of a partition that commits nothing.
    pub(super) fn idle_scan_interval(&self) -> Duration {
        let intervals = self.led_partitions.load(Ordering::Relaxed) / IDLE_SCANS;
        self.scan_interval().max(self.interval * intervals)
    }

    pub(super) fn set_led_partitions(&self, count: u32) {
        self.led_partitions.store(count, Ordering::Relaxed);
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
