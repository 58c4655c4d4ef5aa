//! What a leader knows about one follower.

use std::sync::Arc;
use std::time::Duration;
use thalweg_types::replication::{ReplicaProgress, may_join_isr};
use thalweg_types::{BrokerEpoch, BrokerId, Offset};
use tokio::time::Instant;

/// One follower, as the leader knows it.
#[derive(Debug, Clone)]
pub struct Follower {
    /// The broker's id.
    pub id: BrokerId,
    /// The incarnation that sent the latest message; `None` before the first one.
    pub epoch: Option<BrokerEpoch>,
    pub progress: Option<ReplicaProgress>,
    /// The first offset of its log after a crash; `None` if it has not reported one.
    pub stable_log_start: Option<Offset>,
    /// When the follower last had all records that the leader had at that time; `None` if it never had.
    pub caught_up_at: Option<Instant>,
    /// The leader's log end at an earlier time. When the follower reaches this offset, it counts as caught up
    /// at that time.
    pub mark: Option<(Offset, Instant)>,
    /// Since when the high watermark stops for this follower.
    pub held_since: Option<Instant>,
    /// The high watermark does not stop for this follower before then.
    pub no_hold_until: Option<Instant>,
    /// Why the follower takes no records, if it has reported that.
    pub paused: Option<Arc<str>>,
}

// === impl Follower ===

impl Follower {
    /// A follower that has sent no message.
    pub fn new(id: BrokerId) -> Follower {
        Follower {
            id,
            epoch: None,
            progress: None,
            stable_log_start: None,
            caught_up_at: None,
            mark: None,
            held_since: None,
            no_hold_until: None,
            paused: None,
        }
    }

    /// Takes a new position. It never goes back.
    pub fn advance_to(&mut self, at: ReplicaProgress, leader_end: Offset, write_caching: bool, now: Instant) {
        let at = match self.progress {
            Some(before) => ReplicaProgress {
                log_end: at.log_end.max(before.log_end),
                flushed: at.flushed.max(before.flushed),
            },
            None => at,
        };
        self.progress = Some(at);
        let safe = at.safe(write_caching);
        if safe >= leader_end {
            self.caught_up_at = Some(now);
            self.mark = Some((leader_end, now));
            return;
        }
        match self.mark {
            Some((end, seen)) if safe >= end => {
                self.caught_up_at = self.caught_up_at.max(Some(seen));
                self.mark = Some((leader_end, now));
            }
            Some(_) => {}
            None => self.mark = Some((leader_end, now)),
        }
    }

    /// Whether the follower has all committed records.
    pub fn has_all_committed(
        &self,
        write_caching: bool,
        high_watermark: Offset,
        epoch_start: Offset,
    ) -> bool {
        self.progress.is_some_and(|at| may_join_isr(at, high_watermark, epoch_start, write_caching))
    }

    /// Whether the follower has been behind for longer than `max_lag`.
    pub fn lags(&self, write_caching: bool, leader_end: Offset, max_lag: Duration, now: Instant) -> bool {
        let level = self.progress.is_some_and(|at| at.safe(write_caching) >= leader_end);
        !level && self.caught_up_at.is_none_or(|at| now.saturating_duration_since(at) > max_lag)
    }

    /// Stops the high watermark for this follower, if it is close.
    pub fn hold(&mut self, close: bool, now: Instant) {
        if close && self.held_since.is_none() {
            self.held_since = Some(now);
        }
    }
}
