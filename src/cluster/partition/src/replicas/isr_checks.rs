//! Partitions whose ISR should be checked soon, because a follower caught up or stopped.

use super::Partition;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use thalweg_types::{PartitionId, TopicId};
use tokio::sync::Notify;

/// Requests to check the ISR of partitions; each partition counts once.
#[derive(Debug, Default)]
pub struct IsrChecks {
    requested: Mutex<HashMap<(TopicId, PartitionId), Arc<Partition>>>,
    notify: Notify,
}

impl IsrChecks {
    /// Requests a check.
    pub fn request(&self, partition: &Arc<Partition>) {
        let key = (partition.topic_id(), partition.topic_partition().partition);
        self.requested.lock().insert(key, Arc::clone(partition));
        self.notify.notify_one();
    }

    /// Waits for requests and takes them. Safe to drop and call again.
    pub async fn next(&self) -> HashMap<(TopicId, PartitionId), Arc<Partition>> {
        self.notify.notified().await;
        std::mem::take(&mut *self.requested.lock())
    }
}
