//! [`Cache`]: downloads parts of objects, and keeps those that were used last.
//!
//! A download runs in a task of its own. So it goes on when its reader gives up, and the reader's next call finds it.
//! A reader that waits for a part gets it even if the part is dropped at once. So all readers make progress, however
//! small the cache is.

use crate::TierError;
use crate::encoding::Extent;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use object_store::ObjectStore;
use object_store::path::Path;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{Notify, oneshot};

/// The least size that a part counts as. It covers the entry itself, and limits the number of small downloads.
const MIN_WEIGHT: usize = 16 << 10;

/// A part of an object.
pub type Part = (Path, Extent);
type Download = Shared<BoxFuture<'static, Result<Bytes, TierError>>>;

/// The downloads of one broker.
pub struct Cache {
    store: Arc<dyn ObjectStore>,
    /// The most bytes of kept parts and running downloads. A single larger part is allowed.
    limit: usize,
    state: Mutex<State>,
    /// Readers wait for room in the order of their arrival.
    turn: tokio::sync::Mutex<()>,
    finished: Notify,
}

#[derive(Default)]
struct State {
    entries: HashMap<Part, Entry>,
    /// The parts whose download has ended, by their last use.
    finished: BTreeMap<u64, Part>,
    uses: u64,
    bytes: usize,
    /// The bytes of parts that were read ahead, and that no reader has asked for.
    unread_bytes: usize,
}

struct Entry {
    download: Download,
    /// Its key in `finished`. `None` during the download.
    used: Option<u64>,
    is_unread: bool,
}

fn weight((_, extent): &Part) -> usize {
    MIN_WEIGHT.max(extent.len as usize)
}

impl State {
    /// Finds a part for a reader.
    fn find(&mut self, part: &Part) -> Option<Download> {
        let entry = self.entries.get_mut(part)?;
        if std::mem::take(&mut entry.is_unread) {
            self.unread_bytes -= weight(part);
        }
        let download = entry.download.clone();
        if entry.used.is_some() {
            self.note_use(part);
        }
        Some(download)
    }

    fn note_use(&mut self, part: &Part) {
        let Some(entry) = self.entries.get_mut(part) else { return };
        self.uses += 1;
        entry.used.replace(self.uses).and_then(|earlier| self.finished.remove(&earlier));
        self.finished.insert(self.uses, part.clone());
    }

    fn remove(&mut self, part: &Part) {
        let Some(entry) = self.entries.remove(part) else { return };
        self.bytes -= weight(part);
        self.unread_bytes -= if entry.is_unread { weight(part) } else { 0 };
    }

    /// Drops the parts that were used longest ago, until this one fits. Returns whether it does.
    fn make_room(&mut self, part: &Part, limit: usize) -> bool {
        while self.bytes > 0 && self.bytes + weight(part) > limit {
            let Some((_, oldest)) = self.finished.pop_first() else { return false };
            self.remove(&oldest);
        }
        true
    }
}

impl Cache {
    /// An empty cache of `limit` bytes.
    pub fn new(store: Arc<dyn ObjectStore>, limit: usize) -> Arc<Cache> {
        let (state, turn, finished) = Default::default();
        Arc::new(Cache { store, limit, state, turn, finished })
    }

    /// The bytes of kept parts and running downloads.
    pub fn bytes(&self) -> usize {
        self.state().bytes
    }

    /// Returns the checked bytes of a part. Cancel safe.
    pub async fn get(self: &Arc<Self>, part: &Part) -> Result<Bytes, TierError> {
        if part.1.len == 0 {
            return Ok(Bytes::new());
        }
        let found = self.state().find(part);
        match found {
            Some(download) => download.await,
            None => self.begin_in_turn(part).await.await,
        }
    }

    async fn begin_in_turn(self: &Arc<Self>, part: &Part) -> Download {
        let _turn = self.turn.lock().await;
        loop {
            {
                let mut state = self.state();
                if let Some(download) = state.find(part) {
                    return download;
                }
                if state.make_room(part, self.limit) {
                    return self.begin(&mut state, part, false);
                }
            }
            // Only the holder of the turn waits here, and a notification without a waiter is kept.
            self.finished.notified().await;
        }
    }

    /// Begins to download a part that a reader will need, unless readers wait, or half of the cache is unread. Returns
    /// the part if it is there already.
    pub fn read_ahead(self: &Arc<Self>, part: &Part) -> Option<Bytes> {
        let mut state = self.state();
        if let Some(entry) = state.entries.get(part) {
            return entry.download.clone().now_or_never()?.ok();
        }
        let may_begin = part.1.len > 0
            && self.turn.try_lock().is_ok()
            && state.unread_bytes + weight(part) <= self.limit / 2;
        if may_begin && state.make_room(part, self.limit) {
            drop(self.begin(&mut state, part, true));
        }
        None
    }

    fn begin(self: &Arc<Self>, state: &mut State, part: &Part, is_unread: bool) -> Download {
        let (sender, result) = oneshot::channel();
        let stopped = |_| Err(TierError::Unavailable("the download was stopped".to_owned()));
        let download = result.map(move |result| result.unwrap_or_else(stopped)).boxed().shared();
        state.entries.insert(part.clone(), Entry { download: download.clone(), used: None, is_unread });
        state.bytes += weight(part);
        state.unread_bytes += if is_unread { weight(part) } else { 0 };
        let (cache, part) = (Arc::clone(self), part.clone());
        tokio::spawn(async move {
            let result = part.1.get(&*cache.store, &part.0).await;
            // An error is not kept, so the next reader tries again.
            if result.is_ok() {
                cache.state().note_use(&part)
            } else {
                cache.state().remove(&part)
            }
            let _ = sender.send(result);
            cache.finished.notify_one();
        });
        download
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // No code panics halfway through a change.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
