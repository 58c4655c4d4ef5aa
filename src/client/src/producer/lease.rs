//! The lease on a topic's partition count.
//!
//! A producer maps a key to a partition only with a count that it requested less than
//! [`PARTITION_COUNT_LEASE`] ago. The call that adds partitions waits that long before it responds, so all later
//! records use the new count. Records renew the lease: an idle producer makes no calls.

use super::error::SendError;
use super::shared::Shared;
use super::topics::TopicQueues;
use crate::ClientError;
use futures_util::future::OptionFuture;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use thalweg_types::backoff::Backoff;
use thalweg_types::partitioner::PARTITION_COUNT_LEASE;
use tokio::time::{Instant, timeout_at};

/// A record starts a renewal in the background if the lease ends within this time.
const RENEW_AHEAD: Duration = PARTITION_COUNT_LEASE.checked_div(2).expect("the divisor is not 0");

/// The time until which one partition count may be used.
#[derive(Debug)]
pub(super) struct Lease {
    created: Instant,
    /// The end of the lease, in microseconds since `created`.
    end: AtomicU64,
    /// Held during a renewal, so that all waiting records share one request.
    renewal: Arc<tokio::sync::Mutex<()>>,
}

impl Lease {
    /// A lease that has ended.
    pub(super) fn new() -> Lease {
        Lease { created: Instant::now(), end: AtomicU64::new(0), renewal: Arc::default() }
    }

    /// A broker has confirmed the count in response to a request that was made at this time.
    pub(super) fn extend(&self, requested: Instant) {
        let end = (requested + PARTITION_COUNT_LEASE).saturating_duration_since(self.created);
        self.end.fetch_max(u64::try_from(end.as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    #[inline]
    fn remaining(&self) -> Duration {
        Duration::from_micros(self.end.load(Ordering::Relaxed)).saturating_sub(self.created.elapsed())
    }
}

impl Shared {
    /// Whether the topic's partition count may be used now. Starts a renewal if the lease ends soon.
    #[inline]
    pub(super) fn use_lease(self: &Arc<Shared>, topic: &TopicQueues) -> bool {
        let remaining = topic.lease.remaining();
        if remaining < RENEW_AHEAD {
            self.renew_in_background(topic);
        }
        !remaining.is_zero()
    }

    /// Does nothing while another renewal runs.
    #[cold]
    fn renew_in_background(self: &Arc<Shared>, topic: &TopicQueues) {
        let Ok(renewal) = Arc::clone(&topic.lease.renewal).try_lock_owned() else { return };
        let shared = Arc::clone(self);
        let topic = topic.name.clone();
        self.runtime.spawn(async move {
            let _renewal = renewal;
            if let Some(Err(error)) = shared.closing.run_until_cancelled(shared.refresh(topic.as_str())).await
            {
                tracing::debug!(%topic, %error, "the partition count was not renewed");
                tokio::time::sleep(shared.config.retry_backoff).await;
            }
        });
    }

    /// Fetches a topic's metadata, unless its lease is valid. For a topic that the producer already uses, this
    /// retries until the deadline, like the delivery of its records.
    pub(super) async fn renew_lease(&self, topic: &str, deadline: Instant) -> Result<(), SendError> {
        let renewal = self.topics.with(topic, |known| Some(Arc::clone(&known?.lease.renewal)));
        let mut backoff = Backoff::new(self.config.retry_backoff, self.config.retry_backoff_max);
        let mut last_error = None;
        let attempts = async {
            loop {
                match self.renew_once(topic, renewal.as_deref()).await {
                    Err(error) if error.retriable() && renewal.is_some() => last_error = Some(error),
                    outcome => return outcome,
                }
                tokio::time::sleep(backoff.next_pause(rand::random())).await;
            }
        };
        let error = match timeout_at(deadline, attempts).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => Some(error),
            Err(_) => last_error,
        };
        let topic = topic.to_owned();
        Err(match error {
            Some(source) => SendError::Metadata { topic, source: Box::new(source) },
            None => SendError::MetadataNotReady { topic },
        })
    }

    async fn renew_once(
        &self,
        topic: &str,
        renewal: Option<&tokio::sync::Mutex<()>>,
    ) -> Result<(), ClientError> {
        let _renewal = OptionFuture::from(renewal.map(tokio::sync::Mutex::lock)).await;
        let is_valid = |known: &TopicQueues| !known.lease.remaining().is_zero();
        match self.topics.with(topic, |known| known.is_some_and(is_valid)) {
            true => Ok(()),
            false => self.refresh(topic).await,
        }
    }

    /// Fetches a topic's metadata, and extends its lease.
    pub(super) async fn refresh(&self, topic: &str) -> Result<(), ClientError> {
        let requested = Instant::now();
        let metadata = self.client.refresh_current(topic).await?;
        self.topics.update(&metadata).lease.extend(requested);
        Ok(())
    }
}
