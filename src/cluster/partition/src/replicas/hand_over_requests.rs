//! Partitions that this broker leads but cannot serve, so that another replica should lead them.

use super::Partition;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_types::{LeaderEpoch, TopicPartition};
use tokio::sync::Notify;

/// Why a leader cannot serve a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum HandOverReason {
    /// The disk has no space for more records.
    FullDisk,
    /// Committed records are missing or damaged in the leader's log. The replica can lead again only after it
    /// has joined the ISR again.
    Damaged,
}

/// A partition that another replica should lead.
#[derive(Debug, Clone)]
pub struct HandOver {
    /// The partition.
    pub partition: Arc<Partition>,
    /// The epoch in which this broker led it when it asked.
    pub leader_epoch: LeaderEpoch,
    /// Why.
    pub reason: HandOverReason,
}

impl HandOver {
    /// Whether this broker still leads in the epoch in which it asked.
    fn is_current(&self) -> bool {
        self.partition.leading().is_some_and(|role| role.leader_epoch == self.leader_epoch)
    }
}

/// The partitions that another replica should lead.
#[derive(Debug, Default)]
pub struct HandOverRequests {
    requests: Mutex<BTreeMap<TopicPartition, HandOver>>,
    notify: Notify,
}

impl HandOverRequests {
    /// Asks that another replica leads the partition. A request is removed once it is taken, so call this
    /// again for as long as the reason lasts. Does nothing for a partition that this broker does not lead.
    pub fn request(&self, partition: &Arc<Partition>, reason: HandOverReason) {
        let Some(leader_epoch) = partition.leading().map(|role| role.leader_epoch) else { return };
        let name = partition.topic_partition().clone();
        let request = HandOver { partition: Arc::clone(partition), leader_epoch, reason };
        let mut requests = self.requests.lock();
        match requests.get_mut(&name) {
            // Damage counts more than a full disk.
            Some(known) if known.leader_epoch == leader_epoch => known.reason = known.reason.max(reason),
            _ => drop(requests.insert(name, request)),
        }
        drop(requests);
        self.notify.notify_one();
    }

    /// Waits until there are requests. Safe to drop and call again.
    pub async fn requested(&self) {
        while self.requests.lock().is_empty() {
            self.notify.notified().await;
        }
    }

    /// Takes at most `most` requests that still apply.
    pub fn take(&self, most: usize) -> Vec<HandOver> {
        let mut requests = self.requests.lock();
        requests.retain(|_, request| request.is_current());
        let rest = match requests.keys().nth(most).cloned() {
            Some(first) => requests.split_off(&first),
            None => BTreeMap::new(),
        };
        std::mem::replace(&mut *requests, rest).into_values().collect()
    }
}
