//! [`Cache`]: downloads ranges of objects, and keeps those that were used last.
//!
//! ```text
//!   waits for room ─► is downloaded ─► waits for its reader ─► may be dropped
//! ```
//! These steps run in a task of their own. So they go on after a reader's deadline, and its next call finds the bytes.
//! All readers make progress, however small the cache is.

use crate::TierError;
use crate::encoding::Extent;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use object_store::ObjectStore;
use object_store::path::Path;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};

/// The least size that a range counts as. It covers the entry itself, and limits the number of small downloads.
const MIN_WEIGHT: usize = 16 << 10;
/// The most downloads that wait for room.
const MAX_WAITING: usize = 1024;
/// How long a finished download is kept for a reader that is between two calls.
const KEPT_FOR_READER: Duration = Duration::from_secs(2);

/// A range of an object.
pub type Range = (Path, Extent);

/// The downloads of one broker.
pub struct Cache {
    store: Arc<dyn ObjectStore>,
    /// The most bytes of kept ranges and running downloads. A single larger range is allowed.
    limit: usize,
    state: Mutex<State>,
    /// Downloads wait for room in the order of their arrival.
    turn: tokio::sync::Mutex<()>,
    has_room: Notify,
}

#[derive(Default)]
struct State {
    entries: HashMap<Range, Entry>,
    /// The ranges that may be dropped, by their last use.
    droppable: BTreeMap<u64, Range>,
    uses: u64,
    /// The number of downloads that wait for room. `bytes` does not count them.
    waiting: usize,
    bytes: usize,
    /// The bytes that were read ahead, and that no reader has asked for.
    unread_bytes: usize,
}

struct Entry {
    download: Download,
    /// Its key in `droppable`, if it is there.
    used: Option<u64>,
    is_unread: bool,
}

#[derive(Clone)]
struct Download {
    result: Shared<BoxFuture<'static, Result<Bytes, TierError>>>,
    /// Notified when a reader has the result.
    taken: Arc<Notify>,
}

fn weight((_, extent): &Range) -> usize {
    MIN_WEIGHT.max(extent.len as usize)
}

impl State {
    /// Finds a range for a reader.
    fn find(&mut self, range: &Range) -> Option<Download> {
        let entry = self.entries.get_mut(range)?;
        if std::mem::take(&mut entry.is_unread) {
            self.unread_bytes -= weight(range);
        }
        let download = entry.download.clone();
        if entry.used.is_some() {
            self.note_use(range);
        }
        Some(download)
    }

    /// Makes a range the last one to be dropped.
    fn note_use(&mut self, range: &Range) {
        let Some(entry) = self.entries.get_mut(range) else { return };
        self.uses += 1;
        if let Some(earlier) = entry.used.replace(self.uses) {
            self.droppable.remove(&earlier);
        }
        self.droppable.insert(self.uses, range.clone());
    }

    fn remove(&mut self, range: &Range) {
        let Some(entry) = self.entries.remove(range) else { return };
        self.bytes -= weight(range);
        self.unread_bytes -= if entry.is_unread { weight(range) } else { 0 };
    }

    /// Counts a range, after those that were used longest ago have made room. Returns `false` if they cannot.
    fn reserve(&mut self, range: &Range, limit: usize) -> bool {
        while self.bytes > 0 && self.bytes + weight(range) > limit {
            let Some((_, oldest)) = self.droppable.pop_first() else { return false };
            self.remove(&oldest);
        }
        self.bytes += weight(range);
        true
    }
}

impl Cache {
    /// An empty cache of `limit` bytes.
    pub fn new(store: Arc<dyn ObjectStore>, limit: usize) -> Arc<Cache> {
        let (state, turn, has_room) = Default::default();
        Arc::new(Cache { store, limit, state, turn, has_room })
    }

    /// The bytes of kept ranges and running downloads.
    pub fn bytes(&self) -> usize {
        self.state.lock().bytes
    }

    /// Returns the checked bytes of a range. Cancel safe.
    pub async fn get(self: &Arc<Self>, range: &Range) -> Result<Bytes, TierError> {
        if range.1.len == 0 {
            return Ok(Bytes::new());
        }
        let download = {
            let mut state = self.state.lock();
            match state.find(range) {
                Some(download) => download,
                None if state.waiting >= MAX_WAITING => {
                    return Err(TierError::Unavailable(format!("{MAX_WAITING} downloads wait for memory")));
                }
                None => self.begin(&mut state, range, false),
            }
        };
        let result = download.result.await;
        download.taken.notify_one();
        result
    }

    /// Begins to download a range that a reader will need, unless other downloads wait, or half of the cache is unread.
    /// Returns the bytes if they are there already.
    pub fn read_ahead(self: &Arc<Self>, range: &Range) -> Option<Bytes> {
        let mut state = self.state.lock();
        if let Some(entry) = state.entries.get(range) {
            return entry.download.result.clone().now_or_never()?.ok();
        }
        let may_begin = state.waiting == 0 && state.unread_bytes + weight(range) <= self.limit / 2;
        if range.1.len > 0 && may_begin && state.reserve(range, self.limit) {
            state.unread_bytes += weight(range);
            self.begin(&mut state, range, true);
        }
        None
    }

    /// Starts the task of a range. An unread range has its room already.
    fn begin(self: &Arc<Self>, state: &mut State, range: &Range, is_unread: bool) -> Download {
        let (sender, result) = oneshot::channel();
        let stopped = |_| Err(TierError::Unavailable("the download was stopped".to_owned()));
        let result = result.map(move |result| result.unwrap_or_else(stopped)).boxed().shared();
        let download = Download { result, taken: Arc::default() };
        state.entries.insert(range.clone(), Entry { download: download.clone(), used: None, is_unread });
        let has_room = is_unread || (state.waiting == 0 && state.reserve(range, self.limit));
        state.waiting += usize::from(!has_room);
        let (cache, range, taken) = (Arc::clone(self), range.clone(), Arc::clone(&download.taken));
        tokio::spawn(async move {
            if !has_room {
                cache.wait_for_room(&range).await;
            }
            let result = range.1.get(&*cache.store, &range.0).await;
            // An error is not kept, so the next reader tries again.
            if result.is_err() {
                cache.state.lock().remove(&range);
                let _ = sender.send(result);
            } else {
                let _ = sender.send(result);
                if cache.state.lock().entries.get(&range).is_some_and(|entry| !entry.is_unread) {
                    let _ = tokio::time::timeout(KEPT_FOR_READER, taken.notified()).await;
                }
                cache.state.lock().note_use(&range);
            }
            cache.has_room.notify_one();
        });
        download
    }

    async fn wait_for_room(&self, range: &Range) {
        let _turn = self.turn.lock().await;
        while !self.state.lock().reserve(range, self.limit) {
            // Only the holder of the turn waits here, and a notification without a waiter is kept.
            self.has_room.notified().await;
        }
        self.state.lock().waiting -= 1;
    }
}
