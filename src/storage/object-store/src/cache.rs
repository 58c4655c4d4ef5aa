//! [`Cache`]: runs downloads, and keeps those that were used last.
//!
//! ```text
//!   waits for room ─► is downloaded ─► waits for its reader ─► may be evicted
//! ```
//! These steps run in a task of their own. So they go on after a reader's deadline, and its next call finds
//! the bytes. All readers make progress, however small the cache is.
//!
//! Readers that take turns would evict each other's entries before they have finished them. So up to half of
//! the cache is *protected* from eviction.

use crate::TierError;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

/// The least size that an entry counts as. It covers the key, and limits the number of small downloads.
const MIN_WEIGHT: usize = 8 << 10;
/// The most downloads that wait for room.
const MAX_WAITING: usize = 1024;
/// How long a finished download is kept for a reader that is between two calls.
const KEPT_FOR_READER: Duration = Duration::from_secs(2);
/// A reader counts as gone if it has read nothing for this long.
pub const READER_TIMEOUT: Duration = Duration::from_secs(30);

/// The name of an entry.
pub trait Key: Ord + Clone + Send + Sync + 'static {
    /// The size of the entry's bytes.
    fn bytes(&self) -> usize;
}

/// Downloads and checks the bytes of an entry.
pub type Load = BoxFuture<'static, Result<Bytes, TierError>>;

/// The downloads of one broker.
pub struct Cache<K> {
    state: Mutex<State<K>>,
    /// Downloads wait for room in the order of their arrival.
    turn: tokio::sync::Mutex<()>,
    has_room: Notify,
    downloaded_bytes: AtomicU64,
}

struct State<K> {
    /// The most bytes of kept entries and running downloads. A single larger entry is allowed.
    limit: usize,
    entries: BTreeMap<K, Entry>,
    /// The finished downloads that no reader waits for, in the order of their eviction.
    evictable: BTreeMap<Rank, K>,
    uses: u64,
    /// The number of downloads that wait for room. `bytes` does not count them.
    waiting: usize,
    bytes: usize,
    protected_bytes: usize,
}

/// An entry's place in the order of eviction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_protected: bool,
    last_use: u64,
}

struct Entry {
    download: Download,
    /// Its key in `evictable`, if it is there.
    rank: Option<Rank>,
    used_at: Instant,
    is_protected: bool,
    /// Whether a reader has asked for it. Otherwise it was only read ahead.
    is_requested: bool,
}

/// A running or finished download.
#[derive(Clone)]
pub struct Download {
    result: Shared<Load>,
    /// Notified when a reader has the result.
    taken: Arc<Notify>,
}

impl Download {
    /// Waits for the download, and leaves it to a reader that comes soon. Cancel safe.
    pub async fn wait(self) -> Result<(), TierError> {
        self.result.await.map(drop)
    }

    /// Waits for the bytes. Cancel safe.
    pub async fn take(self) -> Result<Bytes, TierError> {
        let result = self.result.await;
        self.taken.notify_one();
        result
    }
}

fn weight(key: &impl Key) -> usize {
    MIN_WEIGHT.max(key.bytes())
}

impl<K: Key> State<K> {
    /// Finds an entry, and counts that as a use.
    fn find(&mut self, key: &K) -> Option<&mut Entry> {
        if self.entries.get(key)?.rank.is_some() {
            self.rank_last(key);
        }
        self.entries.get_mut(key)
    }

    /// Makes an entry the last one to be evicted, among those with the same protection.
    fn rank_last(&mut self, key: &K) {
        let Some(entry) = self.entries.get_mut(key) else { return };
        self.uses += 1;
        entry.used_at = Instant::now();
        let rank = Rank { is_protected: entry.is_protected, last_use: self.uses };
        if let Some(earlier) = entry.rank.replace(rank) {
            self.evictable.remove(&earlier);
        }
        self.evictable.insert(rank, key.clone());
    }

    fn end_protection(&mut self, key: &K) {
        if self.entries.get_mut(key).is_some_and(|entry| std::mem::take(&mut entry.is_protected)) {
            self.protected_bytes -= weight(key);
            self.find(key);
        }
    }

    /// Whether so many more bytes can be protected. Entries whose readers are gone make room.
    fn can_protect(&mut self, bytes: usize) -> bool {
        let first_protected = Rank { is_protected: true, last_use: 0 };
        while let Some((_, oldest)) = self.evictable.range(first_protected..).next()
            && self.entries[oldest].used_at.elapsed() >= READER_TIMEOUT
        {
            let oldest = oldest.clone();
            self.end_protection(&oldest);
        }
        self.waiting == 0 && self.protected_bytes.saturating_add(bytes) <= self.limit / 2
    }

    fn remove(&mut self, key: &K) {
        let Some(entry) = self.entries.remove(key) else { return };
        self.bytes -= weight(key);
        if entry.is_protected {
            self.protected_bytes -= weight(key);
        }
    }

    /// Evicts entries until a new one fits, and counts it. Returns `false` if it must wait.
    fn reserve(&mut self, key: &K) -> bool {
        while self.bytes > 0 && self.bytes + weight(key) > self.limit {
            let Some(oldest) = self.evictable.first_entry() else { return false };
            // The unprotected bytes belong to running downloads, which will make room.
            if oldest.key().is_protected && self.bytes > self.protected_bytes {
                return false;
            }
            let oldest = oldest.remove();
            self.remove(&oldest);
        }
        self.bytes += weight(key);
        true
    }
}

impl<K: Key> Cache<K> {
    /// An empty cache of `limit` bytes.
    pub fn new(limit: usize) -> Arc<Cache<K>> {
        let state = State {
            limit,
            entries: BTreeMap::new(),
            evictable: BTreeMap::new(),
            uses: 0,
            waiting: 0,
            bytes: 0,
            protected_bytes: 0,
        };
        Arc::new(Cache {
            state: Mutex::new(state),
            turn: Default::default(),
            has_room: Notify::new(),
            downloaded_bytes: AtomicU64::new(0),
        })
    }

    /// The bytes of kept entries and running downloads.
    pub fn bytes(&self) -> usize {
        self.state.lock().bytes
    }

    /// The bytes of all successful downloads so far.
    pub fn downloaded_bytes(&self) -> u64 {
        self.downloaded_bytes.load(Ordering::Relaxed)
    }

    /// Whether a new entry of this size would be protected.
    pub fn can_protect(&self, bytes: usize) -> bool {
        self.state.lock().can_protect(bytes)
    }

    /// Ends the protection of an entry that its reader has finished.
    pub fn end_protection(&self, key: &K) {
        self.state.lock().end_protection(key);
        self.has_room.notify_one();
    }

    /// The highest key below this one.
    pub fn key_before(&self, key: &K) -> Option<K> {
        self.state.lock().entries.range(..key).next_back().map(|(key, _)| key.clone())
    }

    /// The lowest key from this one on.
    pub fn key_from(&self, key: &K) -> Option<K> {
        self.state.lock().entries.range(key..).next().map(|(key, _)| key.clone())
    }

    /// The bytes of an entry, if they are there. This counts as a use.
    pub fn peek(&self, key: &K) -> Option<Bytes> {
        let result = self.state.lock().find(key)?.download.result.clone();
        result.now_or_never()?.ok()
    }

    /// Adds bytes that need no download, if there is room.
    pub fn insert(&self, key: &K, bytes: Bytes) {
        let mut state = self.state.lock();
        if state.find(key).is_none() && state.reserve(key) {
            state.entries.insert(key.clone(), Entry::new(std::future::ready(Ok(bytes)).boxed()));
            state.rank_last(key);
        }
    }

    /// Finds or begins the download of an entry that a reader needs now. A new entry is protected if possible.
    pub fn request(self: &Arc<Self>, key: &K, load: impl FnOnce() -> Load) -> Result<Download, TierError> {
        let mut state = self.state.lock();
        if let Some(entry) = state.find(key) {
            entry.is_requested = true;
            return Ok(entry.download.clone());
        }
        if state.waiting >= MAX_WAITING {
            return Err(TierError::Unavailable(format!("{MAX_WAITING} downloads wait for memory")));
        }
        let can_protect = state.can_protect(weight(key));
        let has_room = state.waiting == 0 && state.reserve(key);
        let is_protected = can_protect && has_room;
        if is_protected {
            state.protected_bytes += weight(key);
        }
        state.waiting += usize::from(!has_room);
        let entry = Entry { is_protected, is_requested: true, ..self.spawn(key.clone(), load(), has_room) };
        let download = entry.download.clone();
        state.entries.insert(key.clone(), entry);
        Ok(download)
    }

    /// Finds or begins the download of an entry that a reader will need. Returns `false`, and downloads
    /// nothing, if a new entry cannot be protected.
    pub fn read_ahead(self: &Arc<Self>, key: &K, load: impl FnOnce() -> Load) -> bool {
        let mut state = self.state.lock();
        if state.find(key).is_some() {
            return true;
        }
        if !state.can_protect(weight(key)) || !state.reserve(key) {
            return false;
        }
        state.protected_bytes += weight(key);
        state
            .entries
            .insert(key.clone(), Entry { is_protected: true, ..self.spawn(key.clone(), load(), true) });
        true
    }

    /// Starts the task of a download. The caller holds the lock until it has inserted the returned entry.
    fn spawn(self: &Arc<Self>, key: K, load: Load, has_room: bool) -> Entry {
        let (sender, result) = oneshot::channel();
        let stopped = |_| Err(TierError::Unavailable("the download was stopped".to_owned()));
        let entry = Entry::new(result.map(move |result| result.unwrap_or_else(stopped)).boxed());
        let cache = Arc::clone(self);
        let taken = Arc::clone(&entry.download.taken);
        tokio::spawn(async move {
            if !has_room {
                cache.wait_for_room(&key).await;
            }
            let result = load.await;
            // An error is not kept, so the next reader tries again.
            if result.is_err() {
                cache.state.lock().remove(&key);
                let _ = sender.send(result);
            } else {
                cache.downloaded_bytes.fetch_add(key.bytes() as u64, Ordering::Relaxed);
                let _ = sender.send(result);
                if cache.state.lock().entries.get(&key).is_some_and(|entry| entry.is_requested) {
                    let _ = tokio::time::timeout(KEPT_FOR_READER, taken.notified()).await;
                }
                cache.state.lock().rank_last(&key);
            }
            cache.has_room.notify_one();
        });
        entry
    }

    async fn wait_for_room(&self, key: &K) {
        let _turn = self.turn.lock().await;
        while !self.state.lock().reserve(key) {
            // Only the holder of the turn waits here, and a notification without a waiter is kept.
            self.has_room.notified().await;
        }
        self.state.lock().waiting -= 1;
    }
}

impl Entry {
    fn new(result: Load) -> Entry {
        let download = Download { result: result.shared(), taken: Arc::default() };
        Entry { download, rank: None, used_at: Instant::now(), is_protected: false, is_requested: false }
    }
}
