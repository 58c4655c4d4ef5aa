//! What a producer does for its transactions: sends only while one is open, and ends one only when every
//! record has an outcome.

use super::Producer;
use super::config::ProducerConfig;
use super::delivery::BatchState;
use super::error::DeliveryError;
use super::queue::QueueState;
use super::shared::Shared;
use super::stream_commit::CommitIdentities;
use super::tracker::Outcomes;
use super::window::Identity;
use crate::{Acks, Client, ConfigError};
use std::sync::Arc;

impl ProducerConfig {
    /// Refuses settings with which a transaction could lose or repeat records.
    pub(crate) fn check_transactional(&self) -> Result<(), ConfigError> {
        self.check()?;
        if self.acks != Acks::All {
            return Err(ConfigError::new("acks", "transactions need acks=all"));
        }
        if !self.enable_idempotence {
            return Err(ConfigError::new("enable_idempotence", "transactions need it; set it to true"));
        }
        Ok(())
    }
}

/// The batches of a transaction that had no outcome when its commit began.
pub(crate) struct Flush {
    batches: Vec<Arc<BatchState>>,
    outcomes: Arc<Outcomes>,
}

impl Flush {
    /// Waits until every record of the transaction is written, or one has failed.
    pub(crate) async fn written(&self) -> Result<(), DeliveryError> {
        let finished = async {
            for batch in &self.batches {
                Arc::clone(batch).finished().await;
            }
        };
        tokio::select! {
            () = self.outcomes.failure() => {}
            () = finished => {}
        }
        // The count is raised after the error is stored, and before the batch counts as finished.
        match self.outcomes.first_failure().filter(|_| self.outcomes.failed_records() > 0) {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }
}

impl Producer {
    /// Starts a producer that sends records only while a transaction is open.
    pub(crate) fn start_transactional(client: Client, config: ProducerConfig, id: Arc<str>) -> Producer {
        Producer::spawn(Shared::new(client, config, None, Some(id)))
    }

    /// Lets records be sent as a part of the transaction with this producer epoch. Every record of the
    /// previous transaction must have its outcome. Returns the outcomes of the new transaction.
    pub(crate) fn begin_transaction(&self, identity: Identity) -> Arc<Outcomes> {
        self.shared().begin_transaction(identity)
    }

    /// Sends all buffered records at once. Later records get new batches.
    pub(crate) fn flush_transaction(&self) -> Flush {
        let shared = self.shared();
        // Before the signal, because it gives room to partitions with a full window.
        shared.tracker.note_commit();
        shared.topics.signal_waiting(QueueState::close_open);
        Flush { batches: shared.tracker.snapshot(), outcomes: shared.tracker.outcomes() }
    }

    /// Begins a transaction while the previous one is being committed. Its records are held in the buffer
    /// until [`release_held`](Self::release_held). Call [`flush_transaction`](Self::flush_transaction) first,
    /// so that no batch gets records of both. Returns the outcomes of the new transaction.
    pub(crate) fn begin_held_transaction(&self) -> Arc<Outcomes> {
        self.shared().tracker.begin_held_transaction()
    }

    /// Lets the held transaction fail. Its records are then not sent after the commit of the previous one.
    pub(crate) fn fail_held(&self) {
        self.shared().tracker.fail_held();
    }

    /// Sends the held records with this producer epoch. The previous transaction must be committed.
    pub(crate) fn release_held(&self, identity: Identity) {
        self.shared().release_held(identity);
    }

    /// Tries to commit a transaction whose records are all written, on the stream that had the last of them.
    /// Returns the identity for the next transaction. `None`: it may or may not be committed.
    pub(crate) async fn commit_on_stream(&self, identity: Identity) -> Option<Identity> {
        let shared = self.shared();
        // With tracing on, use EndTransaction: a commit on a stream has no span.
        let id = shared.transactional_id.as_deref().filter(|_| !shared.client.tracing().is_on())?;
        let ahead = CommitIdentities::of(identity).filter(|_| shared.tracker.has_held());
        shared.commit_route.commit(id, identity, ahead, shared.config.max_block).await
    }

    /// Sends nothing from now on, and lets the records without an outcome fail.
    pub(crate) fn stop_sending(&self) {
        let shared = self.shared();
        shared.set_identity(None);
        if !shared.tracker.is_empty() {
            shared.topics.wake_all();
            shared.dispatch.wake();
        }
    }

    /// [Stops sending](Self::stop_sending), and waits until each record has an outcome.
    pub(crate) async fn end_transaction(&self) {
        self.stop_sending();
        for batch in self.shared().tracker.snapshot() {
            batch.finished().await;
        }
    }
}
