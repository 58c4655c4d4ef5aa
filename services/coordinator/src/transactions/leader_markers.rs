//! Markers that a partition's leader writes without a request from the coordinator.
//!
//! ```text
//!   commit 1 ─► markers wait ─► join 2: the leader gets marker 1 ─► commit 2: "marker 1 is written" ─► markers wait
//!                    └── the delay has passed, or a call waits for them ──► they are sent as usual
//! ```
//! A producer whose short transactions follow each other then causes no calls for markers.

use super::TransactionShard;
use super::call::{End, Marked};
use crate::shard::Now;
use thalweg_transaction_rules::TransactionMetadata;
use thalweg_types::TopicPartition;
use thalweg_types::transaction::TransactionalId;

impl TransactionShard {
    /// Notes the markers of the previous transaction that the caller has written.
    pub(super) fn note_leader_markers(&mut self, id: &TransactionalId, end: &End, now: Now) {
        for (topic, partitions) in &end.leader.written {
            for partition in partitions {
                // A marker carries the next transaction's producer epoch.
                let at = TopicPartition::new(topic.clone(), *partition);
                tracing::trace!(%id, partition = %at, "the leader has written a marker");
                self.marked(
                    Marked { id: id.clone(), producer: end.who, number: None, at, is_refused: false },
                    now,
                );
            }
        }
    }

    /// Lets the markers of a transaction that is being decided wait, if the caller can write all of them.
    pub(super) fn allow_marker_delay(&mut self, id: &TransactionalId, end: &End, next: &TransactionMetadata) {
        if next.state.decided().is_some()
            && end.leader.partitions == next.partition_count()
            && let Some(entry) = self.ids.get_mut(id)
        {
            entry.marker_delay = end.leader.delay;
        }
    }

    /// Sends the markers of a transaction whose decision has become durable, now or after their delay.
    pub(super) fn send_or_delay_markers(&mut self, id: &TransactionalId, now: Now) {
        let Some(entry) = self.ids.get_mut(id) else { return };
        let delay = std::mem::take(&mut entry.marker_delay);
        if delay.is_zero() || entry.unmarked.is_empty() || !entry.held.is_empty() {
            return self.send_markers(id, now);
        }
        tracing::trace!(%id, ?delay, "markers wait for the next transaction");
        let at = now.mono.saturating_add(delay);
        entry.send_markers_at = Some(at);
        self.delayed_markers.insert((at, id.clone()));
    }

    /// Ends the wait of an id's markers. Returns whether they were waiting.
    pub(super) fn end_marker_delay(&mut self, id: &TransactionalId) -> bool {
        let at = self.ids.get_mut(id).and_then(|entry| entry.send_markers_at.take());
        at.is_some_and(|at| self.delayed_markers.remove(&(at, id.clone())))
    }

    /// Sends the markers whose delay has passed.
    pub(super) fn send_due_markers(&mut self, now: Now) {
        while self.delayed_markers.first().is_some_and(|(at, _)| *at <= now.mono)
            && let Some((_, id)) = self.delayed_markers.pop_first()
        {
            self.end_marker_delay(&id);
            self.send_markers(&id, now);
        }
    }
}
