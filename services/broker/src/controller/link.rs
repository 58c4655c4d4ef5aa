//! The broker's link to the controllers: the calls, and the epoch of the broker's registration.

use super::metadata_read_index::VersionReads;
use crate::config::{BrokerConfig, BrokerIntervals, ConfigError};
use parking_lot::Mutex;
use std::sync::Arc;
use thalweg_controller_client::{Controllers, Timing};
use thalweg_proto::ApiError;
use thalweg_runtime::Dialer;
use thalweg_types::{BrokerEpoch, MetadataVersion};
use tokio::sync::watch;
use tokio::time::Instant;

/// One broker's link to the controllers of its cluster.
#[derive(Debug)]
pub struct ControllerLink {
    controllers: Arc<Controllers>,
    epoch: watch::Sender<Option<BrokerEpoch>>,
    intervals: BrokerIntervals,
    version_reads: VersionReads,
    confirmed: Mutex<Option<Instant>>,
}

impl ControllerLink {
    /// Creates the link. It connects with the first call.
    pub fn new(config: &BrokerConfig, dialer: Dialer) -> Result<ControllerLink, ConfigError> {
        let wrong = |problem| ConfigError { setting: "controllers", problem };
        let dial = move |address: &str| dialer.channel(address).map_err(|error| error.to_string());
        let intervals = config.intervals;
        let timing = Timing {
            call: intervals.controller_call,
            session_answer: intervals.heartbeat_answer,
            backoff: intervals.backoff(),
        };
        let controllers = Controllers::new(&config.controllers, Arc::new(dial), timing).map_err(wrong)?;
        let controllers = Arc::new(controllers);
        let (epoch, version_reads) = (watch::Sender::new(None), VersionReads::default());
        Ok(ControllerLink { controllers, epoch, intervals, version_reads, confirmed: Mutex::default() })
    }

    /// The connections to the controllers.
    pub fn controllers(&self) -> &Arc<Controllers> {
        &self.controllers
    }

    /// The epoch of this broker's registration; `None` before it is registered.
    pub fn epoch(&self) -> Option<BrokerEpoch> {
        *self.epoch.borrow()
    }

    /// Watches this epoch. It changes when the controllers forgot this broker and it registered again.
    pub fn watch_epoch(&self) -> watch::Receiver<Option<BrokerEpoch>> {
        self.epoch.subscribe()
    }

    pub(super) fn set_epoch(&self, epoch: BrokerEpoch) {
        self.epoch.send_replace(Some(epoch));
    }

    /// Whether the controllers count this broker as alive, as far as the broker knows: the last heartbeat
    /// that was due got this answer. It proves less than [`current_version`](Self::current_version): another
    /// broker may already lead partitions that this one led.
    pub fn is_confirmed(&self) -> bool {
        let due = self.intervals.heartbeat + self.intervals.heartbeat / 2;
        self.lock_confirmed().is_some_and(|at| at.elapsed() < due)
    }

    /// Records the answer to a heartbeat. It counts from when that was `sent`, because the process may have been
    /// frozen since then.
    pub(super) fn answered(&self, fenced: bool, sent: Instant) {
        *self.lock_confirmed() = (!fenced).then_some(sent);
    }

    fn lock_confirmed(&self) -> parking_lot::MutexGuard<'_, Option<Instant>> {
        self.confirmed.lock()
    }

    /// The metadata version at some time after this call began, confirmed by a majority of the controllers.
    /// So the answer cannot come from a former leader that does not know that it was replaced.
    ///
    /// Errors: `CONTROLLER_NOT_AVAILABLE`, `REQUEST_TIMED_OUT`, after 1.25 seconds at most.
    pub async fn current_version(&self) -> Result<MetadataVersion, ApiError> {
        self.version_reads.current(Arc::clone(&self.controllers)).await
    }

    pub(super) fn intervals(&self) -> &BrokerIntervals {
        &self.intervals
    }
}
