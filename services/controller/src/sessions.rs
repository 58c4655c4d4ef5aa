//! The session rules for one kind of process. Pure, with the time as an argument.

use crate::process_kind::{Incarnation, ProcessKind};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// If more time than this passes between two checks, this controller stood still (its process or machine was
/// frozen). It could not receive heartbeats then, so missing heartbeats prove nothing.
const MAX_CHECK_GAP: Duration = Duration::from_secs(2);

/// When a session expires.
#[derive(Debug, Clone, Copy)]
pub struct SessionTimeouts {
    /// How long a process may send no heartbeat.
    pub session: Duration,
    /// How long a process may stay without a stream after its session stream ended.
    pub grace: Duration,
}

/// The last heartbeat of each process. Only the leader has it, and each leadership starts with an empty one.
/// So a new leader gives every process a whole session before it fences any.
#[derive(Debug)]
pub struct Sessions<K: ProcessKind> {
    seen: BTreeMap<K::Id, Seen<K::Epoch>>,
    /// The number of open streams of each process. Streams end on their own, so this is kept when the
    /// leadership ends.
    streams: BTreeMap<Incarnation<K>, usize>,
    last_check: Option<Instant>,
}

impl<K: ProcessKind> Default for Sessions<K> {
    fn default() -> Self {
        Sessions { seen: BTreeMap::new(), streams: BTreeMap::new(), last_check: None }
    }
}

#[derive(Debug, Clone, Copy)]
struct Seen<E> {
    epoch: E,
    at: Instant,
    /// When the last stream broke, if no heartbeat came since.
    broke: Option<Instant>,
}

impl<K: ProcessKind> Sessions<K> {
    /// Renews the session of a process.
    pub fn touch(&mut self, (id, epoch): Incarnation<K>, now: Instant) {
        self.seen.insert(id, Seen { epoch, at: now, broke: None });
    }

    /// A process has opened a session stream.
    pub fn opened(&mut self, who: Incarnation<K>) {
        *self.streams.entry(who).or_default() += 1;
    }

    /// A session stream has ended. `broke`: the other side ended it without saying that it stops. Returns
    /// whether a grace period begins: only if the process has no other stream.
    pub fn closed(&mut self, who: Incarnation<K>, broke: bool, now: Instant) -> bool {
        let left = match self.streams.get_mut(&who) {
            Some(count) => {
                *count = count.saturating_sub(1);
                *count
            }
            None => 0,
        };
        if left > 0 {
            return false;
        }
        self.streams.remove(&who);
        let (id, epoch) = who;
        match self.seen.get_mut(&id) {
            Some(seen) if broke && seen.epoch == epoch => {
                seen.broke = Some(now);
                true
            }
            _ => false,
        }
    }

    /// Drops all sessions, because this controller does not lead.
    pub fn clear(&mut self) {
        self.seen.clear();
        self.last_check = None;
    }

    /// When the next grace period ends. Periods that ended before the last check do not count.
    pub fn next_grace(&self, timeouts: SessionTimeouts) -> Option<Instant> {
        let ends = self.seen.values().filter_map(|seen| seen.broke).map(|broke| broke + timeouts.grace);
        ends.filter(|end| self.last_check.is_none_or(|last_check| *end > last_check)).min()
    }

    /// The processes in `alive` whose session has expired. The session of an unknown process begins now. If
    /// the last check was too long ago, all sessions begin again.
    pub fn expired(
        &mut self,
        alive: impl Iterator<Item = Incarnation<K>>,
        timeouts: SessionTimeouts,
        now: Instant,
    ) -> Vec<Incarnation<K>> {
        let late = |last_check| now.saturating_duration_since(last_check) > MAX_CHECK_GAP;
        if self.last_check.replace(now).is_some_and(late) {
            tracing::warn!(kind = K::NAME, "this controller stood still; all sessions start again");
            self.seen.clear();
        }
        let mut expired = Vec::new();
        let mut kept = BTreeMap::new();
        for (id, epoch) in alive {
            let seen = match self.seen.get(&id) {
                Some(seen) if seen.epoch == epoch => *seen,
                _ => Seen { epoch, at: now, broke: None },
            };
            let for_long = |since: Instant, limit| now.saturating_duration_since(since) >= limit;
            let broken = seen.broke.is_some_and(|broke| for_long(broke, timeouts.grace));
            if broken || for_long(seen.at, timeouts.session) {
                // Returned by every check until the process is fenced.
                expired.push((id, epoch));
            }
            kept.insert(id, seen);
        }
        self.seen = kept;
        expired
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process_kind::Brokers;
    use thalweg_types::{BrokerEpoch, BrokerId};

    const TIMEOUTS: SessionTimeouts =
        SessionTimeouts { session: Duration::from_secs(9), grace: Duration::from_millis(500) };
    const ONE: (BrokerId, BrokerEpoch) = (BrokerId(1), BrokerEpoch(7));

    fn check(sessions: &mut Sessions<Brokers>, at: Instant) -> Vec<(BrokerId, BrokerEpoch)> {
        sessions.expired([ONE].into_iter(), TIMEOUTS, at)
    }

    #[test]
    fn a_silent_broker_expires_after_a_whole_session() {
        let start = Instant::now();
        let at = |secs| start + Duration::from_secs(secs);
        let mut sessions = Sessions::<Brokers>::default();
        assert!(check(&mut sessions, at(0)).is_empty(), "an unknown one begins its session");
        for secs in 1..=16 {
            assert!(check(&mut sessions, at(secs)).is_empty(), "{secs}");
            if secs == 8 {
                sessions.touch(ONE, at(8));
            }
        }
        assert_eq!(check(&mut sessions, at(17)), [ONE]);
        assert_eq!(check(&mut sessions, at(18)), [ONE], "until it is fenced");
        let again = (BrokerId(1), BrokerEpoch(8));
        assert!(
            sessions.expired([again].into_iter(), TIMEOUTS, at(18)).is_empty(),
            "a new incarnation begins again"
        );
    }

    #[test]
    fn all_sessions_start_again_after_a_standstill() {
        let start = Instant::now();
        let at = |secs| start + Duration::from_secs(secs);
        let mut sessions = Sessions::<Brokers>::default();
        assert!(check(&mut sessions, at(0)).is_empty());
        assert!(check(&mut sessions, at(60)).is_empty(), "nobody could be heard");
        for secs in 61..69 {
            assert!(check(&mut sessions, at(secs)).is_empty(), "{secs}");
        }
        assert_eq!(check(&mut sessions, at(69)), [ONE]);
    }

    #[test]
    fn a_broken_stream_shortens_the_session_to_the_grace_period() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let mut sessions = Sessions::<Brokers>::default();
        sessions.touch(ONE, at(0));
        sessions.opened(ONE);
        assert!(check(&mut sessions, at(100)).is_empty());
        assert!(sessions.closed(ONE, true, at(200)));
        assert_eq!(sessions.next_grace(TIMEOUTS), Some(at(700)));
        assert!(check(&mut sessions, at(699)).is_empty());
        assert_eq!(check(&mut sessions, at(700)), [ONE]);
        assert_eq!(check(&mut sessions, at(701)), [ONE], "until it is fenced");
        assert_eq!(sessions.next_grace(TIMEOUTS), None, "but without a timer that has passed");
    }

    #[test]
    fn other_events_do_not_shorten_the_session() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let fenced = |change: fn(&mut Sessions<Brokers>, Instant)| {
            let mut sessions = Sessions::<Brokers>::default();
            sessions.touch(ONE, at(0));
            sessions.opened(ONE);
            change(&mut sessions, at(100));
            !check(&mut sessions, at(1_000)).is_empty()
        };
        assert!(fenced(|sessions, now| _ = sessions.closed(ONE, true, now)), "the test can fail");
        assert!(!fenced(|sessions, now| _ = sessions.closed(ONE, false, now)), "it said goodbye");
        assert!(
            !fenced(|sessions, now| {
                sessions.opened(ONE);
                sessions.closed(ONE, true, now);
            }),
            "it has another stream"
        );
        assert!(
            !fenced(|sessions, now| {
                sessions.closed(ONE, true, now);
                sessions.touch(ONE, now + Duration::from_millis(300));
            }),
            "it came back"
        );
        assert!(
            !fenced(|sessions, now| {
                sessions.opened((ONE.0, BrokerEpoch(6)));
                sessions.closed((ONE.0, BrokerEpoch(6)), true, now);
            }),
            "that was an earlier life"
        );
    }
}
