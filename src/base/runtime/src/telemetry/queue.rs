//! [`Queue`]: collects items until they are exported together.

use parking_lot::Mutex;
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::sleep;

use super::counts::{Counts, Reason, Signal};
use super::settings::Batching;
use crate::Shutdown;

/// A bounded queue of items to export. Adding an item never waits. If the queue is full, the item is dropped
/// and counted.
pub(super) struct Queue<T> {
    waiting: Mutex<Waiting<T>>,
    bound: usize,
    batch: usize,
    delay: Duration,
    /// Notified when there are enough items for a batch.
    full: Notify,
    signal: Signal,
    counts: Arc<Counts>,
}

struct Waiting<T> {
    items: VecDeque<T>,
    /// Whether the process is ending and the queue accepts no more items. Otherwise the end could be delayed
    /// by code that keeps adding items.
    closed: bool,
}

impl<T> fmt::Debug for Queue<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Queue").field("signal", &self.signal).finish_non_exhaustive()
    }
}

impl<T> Queue<T> {
    pub(super) fn new(signal: Signal, batching: Batching, counts: Arc<Counts>) -> Arc<Self> {
        Arc::new(Self {
            waiting: Mutex::new(Waiting { items: VecDeque::new(), closed: false }),
            bound: batching.queue,
            batch: batching.batch,
            delay: batching.delay,
            full: Notify::new(),
            signal,
            counts,
        })
    }

    /// Adds `item` if there is room.
    pub(super) fn push(&self, item: T) {
        let mut waiting = self.waiting.lock();
        if waiting.closed {
            return;
        }
        if waiting.items.len() >= self.bound {
            drop(waiting);
            return self.counts.dropped(self.signal, Reason::QueueFull, 1);
        }
        waiting.items.push_back(item);
        let length = waiting.items.len();
        drop(waiting);
        self.counts.queued(self.signal, length);
        if length == self.batch {
            self.full.notify_one();
        }
    }

    /// Takes the oldest items, at most one batch. `last` closes the queue.
    fn take(&self, last: bool) -> Vec<T> {
        let mut waiting = self.waiting.lock();
        waiting.closed = last;
        let count = waiting.items.len().min(self.batch);
        let taken = waiting.items.drain(..count).collect();
        self.counts.queued(self.signal, waiting.items.len());
        taken
    }

    /// Waits for the next batch: until the delay has passed or there are enough items for a full batch. After
    /// `closing` is triggered, this returns the remaining items, and then `None`. Items that are added later
    /// are dropped.
    pub(super) async fn next(&self, closing: &Shutdown) -> Option<Vec<T>> {
        loop {
            if !closing.is_triggered() && self.waiting.lock().items.len() < self.batch {
                tokio::select! {
                    () = sleep(self.delay) => {}
                    () = self.full.notified() => {}
                    () = closing.triggered() => {}
                }
            }
            let last = closing.is_triggered();
            let batch = self.take(last);
            if !batch.is_empty() {
                return Some(batch);
            }
            if last {
                return None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(queue: usize, batch: usize) -> (Arc<Queue<u32>>, Arc<Counts>) {
        let counts = Arc::new(Counts::default());
        let hour = Duration::from_secs(3_600);
        let batching = Batching { delay: hour, timeout: hour, queue, batch };
        (Queue::new(Signal::Traces, batching, Arc::clone(&counts)), counts)
    }

    #[test]
    fn items_above_the_limit_are_dropped_and_counted() {
        let (queue, counts) = queue(3, 2);
        (0..10).for_each(|item| queue.push(item));
        assert_eq!(counts.dropped_so_far(Signal::Traces, Reason::QueueFull), 7);
        let take = || queue.take(false);
        assert_eq!((take(), take(), take()), (vec![0, 1], vec![2], vec![]));
    }

    #[tokio::test]
    async fn a_full_batch_does_not_wait_and_the_rest_is_returned_at_the_end() {
        let (queue, _) = queue(100, 2);
        let closing = Shutdown::new();
        let whole = async {
            let first = queue.next(&closing).await;
            (first, queue.next(&closing).await)
        };
        let put = async {
            tokio::task::yield_now().await;
            (0..5).for_each(|item| queue.push(item));
        };
        let ((first, second), ()) = tokio::join!(whole, put);
        assert_eq!((first.unwrap(), second.unwrap()), (vec![0, 1], vec![2, 3]));
        closing.trigger();
        assert_eq!(queue.next(&closing).await.unwrap(), [4]);
        // This item is too late.
        queue.push(5);
        assert_eq!(queue.next(&closing).await, None);
    }

    #[tokio::test]
    async fn an_incomplete_batch_waits_for_the_delay() {
        let batching =
            Batching { delay: Duration::from_millis(1), timeout: Duration::ZERO, queue: 9, batch: 2 };
        let queue = Queue::new(Signal::Logs, batching, Arc::default());
        queue.push(1);
        assert_eq!(queue.next(&Shutdown::new()).await.unwrap(), [1]);
    }
}
