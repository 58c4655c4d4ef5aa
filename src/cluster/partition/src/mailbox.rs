//! A mailbox that keeps only the latest value for each key. Its size is bounded by the number of keys,
//! however often values are sent.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use tokio::sync::Notify;

/// The mailbox. It has one reader.
#[derive(Debug)]
pub struct Mailbox<K, V> {
    // Sorted, so that the order of events in a simulation does not depend on a hash.
    values: Mutex<BTreeMap<K, V>>,
    notify: Notify,
}

impl<K, V> Default for Mailbox<K, V> {
    fn default() -> Mailbox<K, V> {
        Mailbox { values: Mutex::default(), notify: Notify::new() }
    }
}

impl<K: Ord, V> Mailbox<K, V> {
    /// Stores a value. It replaces an unread value of the same key.
    pub fn put(&self, key: K, value: V) {
        self.values.lock().insert(key, value);
        self.notify.notify_one();
    }

    /// Like [`put`](Self::put), if `value` returns one. No other value is stored while it runs.
    pub fn put_with(&self, key: K, value: impl FnOnce() -> Option<V>) {
        let mut values = self.values.lock();
        let Some(value) = value() else { return };
        values.insert(key, value);
        drop(values);
        self.notify.notify_one();
    }

    /// Takes all values.
    pub fn take(&self) -> BTreeMap<K, V> {
        std::mem::take(&mut *self.values.lock())
    }

    /// Waits until there are values. Returns at once if there are some already. Cancel safe.
    pub async fn wait(&self) {
        loop {
            if !self.values.lock().is_empty() {
                return;
            }
            self.notify.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn only_the_latest_value_of_a_key_is_kept_and_wakes_the_reader() {
        let mailbox = Mailbox::default();
        assert!(mailbox.wait().now_or_never().is_none());
        mailbox.put(2, "old");
        mailbox.put(1, "one");
        mailbox.put(2, "new");
        assert!(mailbox.wait().now_or_never().is_some());
        assert!(mailbox.wait().now_or_never().is_some(), "wait() returns at once until the values are taken");
        assert_eq!(mailbox.take().into_iter().collect::<Vec<_>>(), [(1, "one"), (2, "new")]);
        assert!(mailbox.wait().now_or_never().is_none());
    }
}
