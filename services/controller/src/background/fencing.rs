//! Fences brokers and coordinators whose session has expired.

use crate::process_kind::{Incarnation, ProcessKind};
use crate::quorum::ProposeResult;
use crate::session_tracker::SessionTracker;
use crate::sessions::SessionTimeouts;
use futures_util::stream::{FuturesUnordered, StreamExt};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// How often the leader checks for expired sessions.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Fence commands in flight at the same time. Further expired members are found again by the next check.
const MAX_FENCINGS: usize = 64;

/// Fences expired members of one kind while this controller leads.
pub async fn run<K: ProcessKind>(tracker: &SessionTracker<K>, timeouts: SessionTimeouts) {
    watch(&Leading { tracker, timeouts }).await;
}

/// What the loop needs from the controller. Tests replace it.
trait Members {
    /// The kind of process.
    type Kind: ProcessKind;
    /// When the next grace period after a broken stream ends.
    fn next_grace(&self) -> Option<Instant>;
    /// Completes when a session stream breaks and its grace period begins.
    fn broken(&self) -> impl Future<Output = ()>;
    /// Members that are not fenced and whose session has expired.
    fn expired(&self, now: Instant) -> Vec<Incarnation<Self::Kind>>;
    /// Fences one member.
    fn fence(&self, who: Incarnation<Self::Kind>) -> impl Future<Output = ProposeResult>;
}

struct Leading<'a, K: ProcessKind> {
    tracker: &'a SessionTracker<K>,
    timeouts: SessionTimeouts,
}

impl<K: ProcessKind> Members for Leading<'_, K> {
    type Kind = K;

    fn next_grace(&self) -> Option<Instant> {
        self.tracker.next_grace(self.timeouts)
    }

    fn broken(&self) -> impl Future<Output = ()> {
        self.tracker.broken()
    }

    fn expired(&self, now: Instant) -> Vec<Incarnation<K>> {
        self.tracker.expired(self.timeouts, now)
    }

    fn fence(&self, who: Incarnation<K>) -> impl Future<Output = ProposeResult> {
        self.tracker.fence(who)
    }
}

/// Checks for expired sessions at regular intervals. Broken streams do not delay a check, and the loop does
/// not wait until a fence command is committed. This matters because a long gap between two checks counts as
/// a standstill of this controller, and then all sessions start again.
async fn watch<W: Members>(members: &W) {
    let mut regular = Instant::now() + CHECK_INTERVAL;
    let mut under_way = BTreeSet::new();
    let mut fencings = FuturesUnordered::new();
    loop {
        let grace = members.next_grace();
        tokio::select! {
            biased;
            () = sleep_until(grace.map_or(regular, |grace| grace.min(regular))) => {}
            Some((who, outcome)) = fencings.next() => {
                under_way.remove(&who);
                note::<W::Kind>(who, outcome);
                continue;
            }
            // The next grace period may now end earlier than the next regular check.
            () = members.broken() => continue,
        }
        let now = Instant::now();
        regular = now + CHECK_INTERVAL;
        for who in members.expired(now) {
            if under_way.len() < MAX_FENCINGS && under_way.insert(who) {
                fencings.push(async move { (who, members.fence(who).await) });
            }
        }
    }
}

fn note<K: ProcessKind>((id, epoch): Incarnation<K>, outcome: ProposeResult) {
    match outcome {
        Ok(_) => tracing::warn!(kind = K::NAME, %id, %epoch, "fenced: its session expired"),
        Err(error) => tracing::warn!(kind = K::NAME, %id, %epoch, %error, "could not fence; retrying"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process_kind::Brokers;
    use std::cell::{Cell, RefCell};
    use thalweg_proto::ApiError;
    use thalweg_types::{BrokerEpoch, BrokerId, ErrorCode};

    /// Three brokers that fail one second apart, sessions that break all the time, and a group that commits
    /// nothing.
    struct FailingGroup {
        begun: Instant,
        breaks_every: Duration,
        looks: RefCell<Vec<Instant>>,
        asked: RefCell<Vec<i32>>,
        ended: Cell<usize>,
    }

    impl Members for FailingGroup {
        type Kind = Brokers;

        fn next_grace(&self) -> Option<Instant> {
            None
        }

        async fn broken(&self) {
            tokio::time::sleep(self.breaks_every).await;
        }

        fn expired(&self, now: Instant) -> Vec<(BrokerId, BrokerEpoch)> {
            self.looks.borrow_mut().push(now);
            let dead = (now - self.begun).as_secs().min(3) as i32;
            (1..=dead).map(|id| (BrokerId(id), BrokerEpoch(7))).collect()
        }

        async fn fence(&self, (id, _): Incarnation<Brokers>) -> ProposeResult {
            self.asked.borrow_mut().push(id.get());
            tokio::time::sleep(Duration::from_secs(10)).await;
            self.ended.set(self.ended.get() + 1);
            Err(ApiError::new(ErrorCode::RequestTimedOut, "nobody agrees"))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_delays_a_check() {
        let members = FailingGroup {
            begun: Instant::now(),
            breaks_every: Duration::from_millis(120),
            looks: RefCell::default(),
            asked: RefCell::default(),
            ended: Cell::new(0),
        };
        tokio::select! {
            () = watch(&members) => {}
            () = tokio::time::sleep(Duration::from_millis(9_900)) => {}
        }
        // The test's clock is paused, so these numbers are exact on a slow machine too.
        let looks = members.looks.take();
        assert_eq!(looks.len(), 19);
        assert!(looks.windows(2).all(|pair| pair[1] - pair[0] <= CHECK_INTERVAL + Duration::from_millis(5)));
        assert_eq!(members.asked.take(), [1, 2, 3], "each at once, and once while it is under way");
        assert_eq!(members.ended.get(), 0);
        tokio::select! {
            () = watch(&members) => {}
            () = tokio::time::sleep(Duration::from_secs(25)) => {}
        }
        assert_eq!(members.asked.borrow().len(), 3 * 3, "what fails is tried again");
    }
}
