//! [`LoginThrottle`]: throttles logins after repeated wrong passwords for one user.

use parking_lot::Mutex;
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::net::IpAddr;
use std::time::Duration;
use thalweg_types::access::Principal;
use tokio::time::Instant;

/// How many logins of a user may fail in a row before the next one has to wait.
const FREE: u32 = 5;
/// The longest time that a user has to wait. Short, because somebody else may have caused the failures.
const LONGEST_WAIT: Duration = Duration::from_secs(30);
/// After this time without a login, the failures of a user are forgotten.
const MEMORY: Duration = Duration::from_secs(15 * 60);
/// The number of counters.
const SLOTS: usize = 16_384;

/// Counts failed logins of a user from one address, so that a forgotten program with an old password does not
/// lock its user out elsewhere. All share a fixed number of counters, which a hash of name and address
/// selects. So the memory is bounded, and nobody can push out the counter of another user with many names.
/// The hash is random for each broker.
#[derive(Debug)]
pub struct LoginThrottle<S = RandomState> {
    slots: Mutex<Vec<Slot>>,
    hasher: S,
}

#[derive(Debug, Clone, Copy, Default)]
struct Slot {
    /// Logins since the last successful one, including those that are still being checked.
    count: u32,
    /// When the last one began.
    last: Option<Instant>,
}

impl Default for LoginThrottle {
    fn default() -> LoginThrottle {
        LoginThrottle::new(RandomState::new())
    }
}

impl<S: BuildHasher> LoginThrottle<S> {
    /// Selects the counters with `hasher`.
    pub fn new(hasher: S) -> LoginThrottle<S> {
        LoginThrottle { slots: Mutex::new(vec![Slot::default(); SLOTS]), hasher }
    }

    /// Counts a login as failed until [`succeeded`](Self::succeeded), so that many at the same time are no
    /// way around the limit. If the user has to wait, returns for how long, and counts nothing.
    pub fn begin(&self, user: &Principal, from: Option<IpAddr>, now: Instant) -> Result<(), Duration> {
        self.note(user, from, false, now)
    }

    /// Counts a login that is checked already. If the user has to wait, returns for how long, and counts nothing.
    pub fn note(
        &self,
        user: &Principal,
        from: Option<IpAddr>,
        is_right: bool,
        now: Instant,
    ) -> Result<(), Duration> {
        self.with_slot(user, from, |slot| {
            let since = slot.last.map_or(MEMORY, |last| now.saturating_duration_since(last));
            if since >= MEMORY {
                slot.count = 0;
            }
            match pause_after(slot.count).checked_sub(since) {
                Some(left) if !left.is_zero() => return Err(left),
                _ if is_right => *slot = Slot::default(),
                _ => *slot = Slot { count: slot.count.saturating_add(1), last: Some(now) },
            }
            Ok(())
        })
    }

    /// Forgets the failures of a user who has given the right password.
    pub fn succeeded(&self, user: &Principal, from: Option<IpAddr>) {
        self.with_slot(user, from, |slot| *slot = Slot::default());
    }

    fn with_slot<T>(&self, user: &Principal, from: Option<IpAddr>, change: impl FnOnce(&mut Slot) -> T) -> T {
        let at = self.hasher.hash_one((user.as_str(), from)) as usize % SLOTS;
        change(&mut self.slots.lock()[at])
    }
}

/// How long the next login has to wait after this number of failures: nothing, then 1 s, 2 s, 4 s and so on.
fn pause_after(failures: u32) -> Duration {
    match failures.checked_sub(FREE) {
        None => Duration::ZERO,
        Some(more) => Duration::from_secs(1 << more.min(16)).min(LONGEST_WAIT),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(name: &str) -> Principal {
        Principal::user(name).unwrap()
    }

    #[test]
    fn each_failure_after_the_first_ones_doubles_the_wait() {
        let (login_throttle, mut now) = (LoginThrottle::default(), Instant::now());
        let alice = user("alice");
        for _ in 0..FREE {
            assert_eq!(login_throttle.begin(&alice, None, now), Ok(()));
        }
        for seconds in [1, 2, 4, 8, 16, 30, 30] {
            let wait = Duration::from_secs(seconds);
            assert_eq!(login_throttle.begin(&alice, None, now), Err(wait));
            assert_eq!(login_throttle.begin(&alice, None, now), Err(wait), "a refused login does not count");
            now += wait;
            assert_eq!(login_throttle.begin(&alice, None, now), Ok(()));
        }
        assert_eq!(login_throttle.begin(&alice, Some([10, 0, 0, 1].into()), now), Ok(()), "another address");
        login_throttle.succeeded(&alice, None);
        assert_eq!(login_throttle.begin(&alice, None, now), Ok(()));
    }

    #[test]
    fn failures_are_forgotten_after_a_while() {
        let (login_throttle, now) = (LoginThrottle::default(), Instant::now());
        for _ in 0..FREE {
            login_throttle.begin(&user("a"), None, now).unwrap();
        }
        assert!(login_throttle.begin(&user("a"), None, now).is_err());
        for _ in 0..FREE {
            assert_eq!(login_throttle.begin(&user("a"), None, now + MEMORY), Ok(()));
        }
        assert!(login_throttle.begin(&user("a"), None, now + MEMORY).is_err());
    }

    #[test]
    fn the_failures_of_many_names_do_not_hide_those_of_one() {
        let (login_throttle, now) = (LoginThrottle::default(), Instant::now());
        for _ in 0..FREE {
            login_throttle.begin(&user("victim"), None, now).unwrap();
        }
        for n in 0..4 * SLOTS {
            let _ = login_throttle.begin(&user(&n.to_string()), None, now);
        }
        assert!(login_throttle.begin(&user("victim"), None, now).is_err());
        assert_eq!(login_throttle.slots.lock().len(), SLOTS);
    }
}
