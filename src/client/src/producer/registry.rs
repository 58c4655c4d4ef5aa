//! The producers of one client, for calls that must not overtake their records.

use super::failure_log::FailureLog;
use super::shared::Shared;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};

/// The producers of a client. A dropped producer stays here while it sends its buffered records.
#[derive(Default)]
pub(crate) struct Producers {
    all: Mutex<Vec<Weak<Shared>>>,
    failure_log: Arc<FailureLog>,
}

impl Producers {
    pub(super) fn add(&self, producer: &Arc<Shared>) {
        let mut all = self.all.lock();
        all.retain(|known| known.strong_count() > 0);
        all.push(Arc::downgrade(producer));
    }

    /// The log that these producers share.
    pub(super) fn failure_log(&self) -> Arc<FailureLog> {
        Arc::clone(&self.failure_log)
    }

    /// Waits until each record that was sent to the topic before this call has an outcome.
    pub(crate) async fn flush_topic(&self, topic: &str) {
        let producers = Vec::from_iter(self.all.lock().iter().filter_map(Weak::upgrade));
        let mut earlier = Vec::new();
        for producer in producers {
            let mut batches = producer.tracker.snapshot();
            batches.retain(|batch| batch.at().topic.as_str() == topic);
            if !batches.is_empty() {
                producer.topics.flush_all();
            }
            earlier.append(&mut batches);
        }
        for batch in earlier {
            batch.finished().await;
        }
    }
}
