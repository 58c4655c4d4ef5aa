//! What a producer does for its transactions: sends only while one is open, and ends one only when every
//! record has an outcome.

use super::Producer;
use super::config::ProducerConfig;
use super::error::DeliveryError;
use super::shared::Shared;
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

    /// Sends all buffered records, and waits until every record is written or one has failed.
    pub(crate) async fn flush_transaction(&self, outcomes: &Outcomes) -> Result<(), DeliveryError> {
        tokio::select! {
            () = outcomes.failure() => {}
            _ = self.flush() => {}
        }
        // The count is raised after the error is stored, and before the batch counts as finished.
        match outcomes.first_failure().filter(|_| outcomes.failed_records() > 0) {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }

    /// Tries to commit a transaction whose records are all written, on the stream that had the last of them. Returns the
    /// identity for the next transaction. `None`: it may or may not be committed.
    pub(crate) async fn commit_on_stream(&self, identity: Identity) -> Option<Identity> {
        let shared = self.shared();
        // With tracing on, use EndTransaction: a commit on a stream has no span.
        let id = shared.transactional_id.as_deref().filter(|_| !shared.client.tracing().is_on())?;
        shared.commit_route.commit(id, identity, shared.config.max_block).await
    }

    /// Sends nothing from now on, fails the records without an outcome, and waits until each has one.
    pub(crate) async fn end_transaction(&self) {
        let shared = self.shared();
        shared.set_identity(None);
        let open = shared.tracker.snapshot();
        if open.is_empty() {
            return;
        }
        shared.topics.wake_all();
        shared.dispatch.wake();
        for batch in open {
            batch.finished().await;
        }
    }
}
