//! The audit log: who logged in, who read, wrote and changed the cluster, and who was refused. Its lines have
//! the target `thalweg_audit`.

use super::request_text::shorten;
use parking_lot::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_runtime::Shutdown;
use thalweg_types::access::{Operation, Principal, Resource, Token};
use tokio::time::Instant;

/// Equal events within this time are one line.
const REPEAT_TIME: Duration = Duration::from_secs(60);
/// How many different events each table remembers. Further ones are only counted.
const MAX_KINDS: usize = 4_096;
/// How many events a caller can have in a full table, so that one caller's flood does not hide those of others.
const KINDS_OF_EACH_CALLER: usize = 64;
/// The size at which a table takes no such events either.
const MAX_KINDS_WITH_RESERVE: usize = 4 * MAX_KINDS;
/// The shortest time between two searches for old events in a full table.
const SWEEP_PAUSE: Duration = Duration::from_secs(1);

/// Writes the audit log.
#[derive(Debug, Default)]
pub struct Audit {
    /// The number of the last line that stands for equal events.
    last_event: AtomicU64,
    refusals: Events,
    /// What was allowed is counted separately, so that a busy broker still logs refusals.
    uses: Events,
    /// Changes that certainly had no effect.
    refused_changes: Events,
    refused_credentials: AtomicU64,
    denials: AtomicU64,
}

/// A call that changes the cluster, and how it has ended.
#[derive(Debug)]
pub struct EndedChange<'a> {
    /// The name of the method.
    pub method: &'a str,
    /// What the caller has asked for.
    pub request: &'a str,
    /// What the call has changed, if the request does not tell that.
    pub affected: &'a str,
    /// `ok`, `interrupted`, or the code of the error.
    pub outcome: &'a str,
    /// Whether the call has certainly changed nothing.
    pub is_refused: bool,
    /// The rights that the call has used, with their rules.
    pub rights: &'a str,
}

/// Who makes a call, from where, and to which method.
#[derive(Debug, Clone, Copy, Hash)]
pub struct Origin<'a> {
    /// The caller, if the broker knows it.
    pub principal: Option<&'a Principal>,
    /// The id of the caller's token; empty if it has none.
    pub token: &'a str,
    /// The caller's address.
    pub address: Option<IpAddr>,
    /// The path of the method.
    pub path: &'a str,
}

/// Counts equal events. It keeps only their hashes, so its memory does not depend on what callers send.
#[derive(Debug, Default)]
struct Events {
    hasher: RandomState,
    recent: Mutex<Recent>,
}

#[derive(Debug, Default)]
struct Recent {
    kinds: HashMap<u64, Logged>,
    /// For the hash of each caller: how many of `kinds` are its own.
    by_caller: HashMap<u64, usize>,
    /// Events that were neither logged nor remembered.
    dropped: u64,
    swept_at: Option<Instant>,
}

#[derive(Debug)]
struct Logged {
    /// The hash of the caller.
    caller: u64,
    /// The number of the line.
    event: u64,
    logged_at: Instant,
    /// How many followed the line in the log.
    repeated: u64,
}

/// What to log about an event.
#[derive(Debug, PartialEq, Eq)]
struct Repeats {
    /// The number by which a later line `repeated` refers to this one.
    event: u64,
    /// Equal events since the last line about them.
    repeated: u64,
    /// Other events that no line tells about.
    dropped: u64,
}

impl Audit {
    /// Logs that a call has used a right for the first time. `rule` names the rule that allows it.
    pub fn allowed(
        &self,
        origin: Origin<'_>,
        operation: Operation,
        resource: Resource<'_>,
        rule: impl FnOnce() -> String,
    ) {
        if let Some(repeats) = self.count(&self.uses, origin.principal, (origin, operation, resource)) {
            decided("allowed", origin, (operation, resource), &rule(), &repeats);
        }
    }

    /// Logs that a caller has no right to do something. `rule` names the rule that denies it.
    pub fn denied(
        &self,
        origin: Origin<'_>,
        operation: Operation,
        resource: Resource<'_>,
        rule: impl FnOnce() -> String,
    ) {
        self.denials.fetch_add(1, Ordering::Relaxed);
        if let Some(repeats) = self.count(&self.refusals, origin.principal, (origin, operation, resource)) {
            decided("denied", origin, (operation, resource), &rule(), &repeats);
        }
    }

    /// Logs that the caller's quota has refused a call.
    pub fn throttled(&self, origin: Origin<'_>, why: &ApiError) {
        if let Some(Repeats { event, repeated, dropped }) =
            self.count(&self.refusals, origin.principal, (origin, &why.message))
        {
            let principal = name(origin.principal);
            let address = text(origin.address);
            let path = origin.path;
            tracing::info!(
                target: "thalweg_audit",
                principal, token = origin.token, address, path, why = why.message, event, repeated, dropped, "throttled"
            );
        }
    }

    /// Logs that a credential is not valid.
    pub fn refused_credential(&self, address: Option<IpAddr>, why: &ApiError) {
        self.refused_credentials.fetch_add(1, Ordering::Relaxed);
        let key = (address, &why.message);
        if let Some(Repeats { event, repeated, dropped }) = self.count(&self.refusals, None, key) {
            let address = text(address);
            tracing::info!(
                target: "thalweg_audit",
                address, why = why.message, event, repeated, dropped, "credential refused"
            );
        }
    }

    /// Logs a login with a password. `user` is `None` if there is no such user: people sometimes type their
    /// password in the place of the name.
    pub fn login(&self, user: Option<&Principal>, address: Option<IpAddr>, outcome: Result<(), &ApiError>) {
        let (principal, address) = (name(user), text(address));
        let Err(error) = outcome else {
            tracing::info!(target: "thalweg_audit", principal, address, "logged in");
            return;
        };
        self.refused_credentials.fetch_add(1, Ordering::Relaxed);
        let key = (principal, &address, "login");
        if let Some(Repeats { event, repeated, dropped }) = self.count(&self.refusals, None, key) {
            let why = error.code.as_str();
            tracing::info!(target: "thalweg_audit", principal, address, why, event, repeated, dropped, "login refused");
        }
    }

    /// Logs a call that changes the cluster. Each call that may have had an effect gets its own line.
    pub fn changed(&self, origin: Origin<'_>, change: &EndedChange<'_>) {
        let EndedChange { method, request, affected, outcome, is_refused, rights } = *change;
        let (principal, token, address) = (name(origin.principal), origin.token, text(origin.address));
        if !is_refused {
            tracing::info!(target: "thalweg_audit", principal, token, address, method, request, affected, outcome, rights, "change");
            return;
        }
        let key = (principal, token, &address, method, request, outcome);
        if let Some(Repeats { event, repeated, dropped }) =
            self.count(&self.refused_changes, origin.principal, key)
        {
            let request = shorten(request);
            tracing::info!(
                target: "thalweg_audit",
                principal, token, address, method, request, outcome, rights, event, repeated, dropped, "change"
            );
        }
    }

    /// Logs a new token or login, so that the id in later lines can be traced back.
    pub fn created(&self, token: &Token) {
        tracing::info!(target: "thalweg_audit", principal = token.principal.as_str(), token = token.id.as_str(), "token created");
    }

    /// Logs whose token or login was deleted. The request has only its id.
    pub fn deleted(&self, token: &Token) {
        tracing::info!(target: "thalweg_audit", principal = token.principal.as_str(), token = token.id.as_str(), "token deleted");
    }

    /// How many calls and logins had no valid credential.
    pub fn refused_credentials(&self) -> u64 {
        self.refused_credentials.load(Ordering::Relaxed)
    }

    /// How often a caller lacked a right.
    pub fn denials(&self) -> u64 {
        self.denials.load(Ordering::Relaxed)
    }

    /// Logs that a caller has opened a stream.
    pub fn opened(&self, origin: Origin<'_>, rule: &str) {
        if let Some(Repeats { event, repeated, dropped }) = self.count(&self.uses, origin.principal, origin) {
            let principal = name(origin.principal);
            let address = text(origin.address);
            let path = origin.path;
            tracing::info!(target: "thalweg_audit", principal, token = origin.token, address, path, rule, event, repeated, dropped, "stream opened");
        }
    }

    /// Logs the counts of events that have stopped, so that no further line would tell them. Runs until
    /// `stopped`, and then logs all counts.
    pub async fn log_counts(&self, stopped: &Shutdown) {
        loop {
            tokio::select! {
                biased;
                () = stopped.triggered() => return self.log_counts_at(Instant::now() + REPEAT_TIME),
                () = tokio::time::sleep(REPEAT_TIME) => self.log_counts_at(Instant::now()),
            }
        }
    }

    fn log_counts_at(&self, now: Instant) {
        for events in [&self.refusals, &self.uses, &self.refused_changes] {
            let (counts, dropped) = events.take_counts(now);
            for (event, repeated) in counts {
                tracing::info!(target: "thalweg_audit", event, repeated, "repeated");
            }
            if dropped > 0 {
                tracing::info!(target: "thalweg_audit", dropped, "dropped");
            }
        }
    }

    fn count(&self, events: &Events, caller: Option<&Principal>, event: impl Hash) -> Option<Repeats> {
        let caller = events.hasher.hash_one(caller);
        let key = events.hasher.hash_one(event);
        events.count(caller, key, Instant::now(), &self.last_event)
    }
}

impl Drop for Audit {
    /// Logs the counts of the calls that have ended after the broker began to stop.
    fn drop(&mut self) {
        self.log_counts_at(Instant::now() + REPEAT_TIME);
    }
}

impl Events {
    fn recent(&self) -> MutexGuard<'_, Recent> {
        self.recent.lock()
    }

    /// Counts an event, given its hash and that of its caller. `None` if an equal one was logged a short time ago.
    fn count(&self, caller: u64, key: u64, now: Instant, last_event: &AtomicU64) -> Option<Repeats> {
        let mut recent = self.recent();
        if let Some(known) = recent.kinds.get_mut(&key) {
            if !known.is_old(now) {
                known.repeated += 1;
                return None;
            }
            let (event, repeated) = (known.event, std::mem::take(&mut known.repeated));
            known.logged_at = now;
            return Some(Repeats { event, repeated, dropped: std::mem::take(&mut recent.dropped) });
        }
        let may_sweep = recent.swept_at.is_none_or(|at| now.duration_since(at) >= SWEEP_PAUSE);
        if recent.kinds.len() >= MAX_KINDS && may_sweep {
            recent.swept_at = Some(now);
            recent.kinds.retain(|_, known| !known.is_old(now) || known.repeated > 0);
            recent.count_by_caller();
        }
        let has_few = recent.by_caller.get(&caller).is_none_or(|own| *own < KINDS_OF_EACH_CALLER);
        let limit = if has_few { MAX_KINDS_WITH_RESERVE } else { MAX_KINDS };
        if recent.kinds.len() >= limit {
            recent.dropped += 1;
            return None;
        }
        let event = last_event.fetch_add(1, Ordering::Relaxed) + 1;
        recent.kinds.insert(key, Logged { caller, event, logged_at: now, repeated: 0 });
        *recent.by_caller.entry(caller).or_default() += 1;
        Some(Repeats { event, repeated: 0, dropped: std::mem::take(&mut recent.dropped) })
    }

    /// Forgets the old events. Returns the numbers and counts of those that were repeated since their last
    /// line, and the count of dropped events.
    fn take_counts(&self, now: Instant) -> (Vec<(u64, u64)>, u64) {
        let mut recent = self.recent();
        let old = recent.kinds.extract_if(|_, known| known.is_old(now));
        let mut counts: Vec<_> = old
            .map(|(_, known)| (known.event, known.repeated))
            .filter(|(_, repeated)| *repeated > 0)
            .collect();
        counts.sort_unstable();
        recent.count_by_caller();
        (counts, std::mem::take(&mut recent.dropped))
    }
}

impl Recent {
    fn count_by_caller(&mut self) {
        self.by_caller.clear();
        for known in self.kinds.values() {
            *self.by_caller.entry(known.caller).or_default() += 1;
        }
    }
}

impl Logged {
    /// Whether an equal event would get a new line.
    fn is_old(&self, now: Instant) -> bool {
        now.duration_since(self.logged_at) >= REPEAT_TIME
    }
}

/// Writes the line about a right that was allowed or denied.
fn decided(
    decision: &str,
    origin: Origin<'_>,
    (operation, resource): (Operation, Resource<'_>),
    rule: &str,
    &Repeats { event, repeated, dropped }: &Repeats,
) {
    let principal = name(origin.principal);
    let address = text(origin.address);
    let path = origin.path;
    tracing::info!(
        target: "thalweg_audit",
        principal, token = origin.token, address, path, %operation, %resource, rule, event, repeated, dropped, "{decision}"
    );
}

fn name(principal: Option<&Principal>) -> &str {
    principal.map_or("", Principal::as_str)
}

fn text(address: Option<IpAddr>) -> String {
    address.map(|address| address.to_string()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_refusals_are_one_line_a_minute() {
        let (events, now, last) = (Events::default(), Instant::now(), AtomicU64::default());
        let count = |key, seconds| events.count(0, key, now + Duration::from_secs(seconds), &last);
        assert_eq!(count(7, 0), Some(Repeats { event: 1, repeated: 0, dropped: 0 }));
        assert_eq!(count(7, 1), None);
        assert_eq!(count(7, 59), None);
        assert_eq!(count(8, 59), Some(Repeats { event: 2, repeated: 0, dropped: 0 }));
        assert_eq!(count(7, 60), Some(Repeats { event: 1, repeated: 2, dropped: 0 }));
        assert_eq!(count(7, 61), None);
    }

    #[test]
    fn the_count_of_events_that_have_stopped_is_told_once() {
        let (events, now, last) = (Events::default(), Instant::now(), AtomicU64::default());
        for key in [7, 8, 8, 8] {
            events.count(0, key, now, &last);
        }
        assert_eq!(events.take_counts(now + REPEAT_TIME / 2), (vec![], 0));
        assert_eq!(events.take_counts(now + REPEAT_TIME), (vec![(2, 2)], 0));
        assert_eq!(events.take_counts(now + REPEAT_TIME), (vec![], 0));
    }

    #[test]
    fn a_flood_of_one_caller_does_not_hide_the_refusals_of_others() {
        let (events, now, last) = (Events::default(), Instant::now(), AtomicU64::default());
        let logged = |caller: u64, tries: u64| {
            (0..tries).filter_map(|key| events.count(caller, caller << 32 | key, now, &last)).count()
        };
        assert_eq!(logged(0, 5_000), MAX_KINDS);
        assert_eq!(logged(1, 100), KINDS_OF_EACH_CALLER);
        assert_eq!((2..300).map(|caller| logged(caller, 100)).min(), Some(0));
        assert_eq!(events.recent().kinds.len(), MAX_KINDS_WITH_RESERVE);
    }

    #[test]
    fn many_different_refusals_take_a_bounded_amount_of_memory() {
        let (events, now, last) = (Events::default(), Instant::now(), AtomicU64::default());
        let most = MAX_KINDS as u64;
        for key in 0..most {
            assert!(events.count(0, key, now, &last).is_some());
        }
        assert_eq!(events.count(0, 0, now, &last), None);
        assert_eq!(events.count(0, most, now, &last), None);
        assert_eq!(events.recent().kinds.len(), MAX_KINDS);
        let later = now + REPEAT_TIME;
        assert_eq!(
            events.count(0, most, later, &last),
            Some(Repeats { event: most + 1, repeated: 0, dropped: 1 })
        );
        assert_eq!(events.recent().kinds.len(), 2);
        assert_eq!(events.take_counts(later), (vec![(1, 1)], 0), "making room loses no count");
    }
}
