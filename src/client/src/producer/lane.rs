//! A partition's state in the task that sends it.

use super::batch::Batch;
use super::delivery::Written;
use super::error::DeliveryError;
use super::inbox::LaneOwner;
use super::queue::PartitionQueue;
use super::window::{Identity, Item, Window};
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::ErrorCode;
use thalweg_types::backoff::Backoff;
use tokio::time::Instant;

/// Without acks, a burst of records counts as in flight for this long. Otherwise a fast caller would get a request
/// for every few records.
const IN_FLIGHT_WITHOUT_ACKS: Duration = Duration::from_millis(1);
/// A batch with so many records is a burst. Fewer may come from callers that wait for each record.
const BURST_RECORDS: i32 = 16;

/// A partition's queue and window. Exactly one task has it: the sender of the partition's leader, or the
/// dispatcher while the leader is unknown. If the task ends without passing the lane on, the lane's records
/// fail.
#[derive(Debug)]
pub(crate) struct Lane {
    pub(crate) queue: Arc<PartitionQueue>,
    pub(crate) window: Window<Batch>,
    pub(crate) backoff: Backoff,
    /// The last failure, for the error of a record whose time limit passes.
    pub(crate) last_failure: Option<(Arc<str>, Option<ErrorCode>)>,
    /// What the dispatcher must do before it passes the lane to a sender.
    pub(crate) reroute: Reroute,
    /// Whether the lane is in the sender's `ready` queue.
    pub(crate) in_ready: bool,
    /// Whether the lane is in the sender's `lingering` queue. One entry is enough: the linger of a newer
    /// batch ends later, and the lane is checked then anyway.
    pub(crate) in_lingering: bool,
    /// Until when the last batch without acks counts as in flight.
    pub(crate) in_flight_until: Option<Instant>,
    /// With `stop_after_refusal`: the error of all batches after a refused one.
    pub(crate) stopped: Option<DeliveryError>,
}

/// Why a lane is at the dispatcher.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Reroute {
    /// The metadata must be fetched to find the leader.
    pub(crate) refresh: bool,
    /// A pause must come first.
    pub(crate) pause: bool,
    /// An answer named a leader that is at least as new as the known one.
    pub(crate) leader_named: bool,
}

impl Lane {
    pub(crate) fn new(queue: Arc<PartitionQueue>, identity: Option<Identity>, backoff: Backoff) -> Lane {
        let reroute = Reroute::default();
        Lane {
            queue,
            window: Window::new(identity),
            backoff,
            last_failure: None,
            reroute,
            in_ready: false,
            in_lingering: false,
            in_flight_until: None,
            stopped: None,
        }
    }

    /// Reports the batch that was just sent without acks as delivered.
    pub(crate) fn sent_without_acks(&mut self, now: Instant) {
        let is_burst = self.window.batches_mut().any(|batch| batch.count() >= BURST_RECORDS);
        self.in_flight_until = is_burst.then(|| now + IN_FLIGHT_WITHOUT_ACKS);
        self.deliver(Written::UNKNOWN);
    }

    pub(crate) fn failed(&mut self, why: impl Into<Arc<str>>, code: Option<ErrorCode>) {
        self.last_failure = Some((why.into(), code));
    }

    /// Returns how long the lane pauses, and whether its metadata must be fetched. This is decided once for
    /// all answers since the lane's last time at the dispatcher. The first time an answer names another
    /// leader, the lane goes there without a pause.
    pub(crate) fn plan_reroute(&mut self) -> (Duration, bool) {
        let Reroute { refresh, pause, leader_named } = std::mem::take(&mut self.reroute);
        let at_once = leader_named && !pause && self.backoff.is_fresh();
        let next =
            if pause || leader_named { self.backoff.next_pause(rand::random()) } else { Duration::ZERO };
        (if at_once { Duration::ZERO } else { next }, refresh && !leader_named)
    }

    /// Fails all batches that are older than `limit`, or than a few seconds if the caller is refused. Returns whether there were any.
    pub(crate) fn expire(&mut self, now: Instant, limit: Duration) -> bool {
        // A new token or rule reaches all brokers within this time.
        const WITHOUT_RIGHTS: Duration = Duration::from_secs(5);
        let limit = match self.last_failure {
            Some((_, Some(ErrorCode::Unauthenticated | ErrorCode::PermissionDenied))) => {
                limit.min(WITHOUT_RIGHTS)
            }
            _ => limit,
        };
        let error = || {
            let (last, code) = self.last_failure.clone().unwrap_or_else(|| {
                let never =
                    "the record was not sent yet, or no answer came; check whether the cluster is overloaded";
                (Arc::from(never), None)
            });
            DeliveryError::TimedOut { after: limit, last, code }
        };
        let error = error();
        let mut expired = false;
        for batch in self.window.batches_mut() {
            if now.duration_since(batch.created()) >= limit {
                batch.fail(error.clone());
                expired = true;
            }
        }
        let waiting = self.queue.lock().expire(now, limit);
        for mut batch in waiting {
            batch.fail(error.clone());
            expired = true;
        }
        expired
    }

    /// Fails all records without an outcome, because their transaction is over or cannot be committed.
    pub(crate) fn abandon(&mut self) {
        let error = DeliveryError::TransactionAborted;
        self.window.batches_mut().for_each(|batch| batch.fail(error.clone()));
        self.window.drop_retries();
        self.queue.fail_all(&error);
    }

    pub(crate) fn set_owner(&self, owner: LaneOwner) {
        self.queue.lock().owner = owner;
    }
}

impl Drop for Lane {
    fn drop(&mut self) {
        // The window's batches fail when they are dropped. The queue is shared with callers and must be
        // closed.
        self.queue.close(&DeliveryError::SenderGone);
    }
}
