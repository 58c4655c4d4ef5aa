//! The audit log: who logged in, who read, wrote and changed the cluster, and who was refused. Its lines have the target
//! `thalweg_audit`.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use thalweg_core::access::{Operation, Principal, Resource};
use thalweg_proto::ApiError;
use tokio::time::Instant;

/// Equal events within this time are one line.
const REPEAT_TIME: Duration = Duration::from_secs(60);
/// How many different refusals are remembered, and how many other events. Further ones are only counted.
const MAX_KINDS: usize = 4_096;
/// The shortest time between two searches for old events in a full table.
const SWEEP_PAUSE: Duration = Duration::from_secs(1);

/// Writes the audit log.
#[derive(Debug, Default)]
pub struct Audit {
    refusals: Events,
    /// What was allowed is counted separately, so that a busy broker still logs refusals.
    uses: Events,
}

/// Who makes a call, from where, and to which method.
#[derive(Debug, Clone, Copy, Hash)]
pub struct Origin<'a> {
    /// The caller, if the broker knows it.
    pub principal: Option<&'a Principal>,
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
    /// Events that were neither logged nor remembered.
    dropped: u64,
    swept_at: Option<Instant>,
}

#[derive(Debug)]
struct Logged {
    logged_at: Instant,
    /// How many followed the line in the log.
    repeated: u64,
}

/// What to log about an event.
#[derive(Debug, PartialEq, Eq)]
struct Repeats {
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
        if let Some(repeats) = self.uses.count((origin, operation, resource), Instant::now()) {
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
        if let Some(repeats) = self.refusals.count((origin, operation, resource), Instant::now()) {
            decided("denied", origin, (operation, resource), &rule(), &repeats);
        }
    }

    /// Logs that a credential is not valid.
    pub fn refused_credential(&self, address: Option<IpAddr>, why: &ApiError) {
        let key = (address, &why.message);
        if let Some(Repeats { repeated, dropped }) = self.refusals.count(key, Instant::now()) {
            let address = text(address);
            tracing::info!(
                target: "thalweg_audit",
                address, why = why.message, repeated, dropped, "credential refused"
            );
        }
    }

    /// Logs a login with a password. `user` is `None` if there is no such user: people sometimes type their password in
    /// the place of the name.
    pub fn login(&self, user: Option<&Principal>, address: Option<IpAddr>, outcome: Result<(), &ApiError>) {
        let (principal, address) = (name(user), text(address));
        let Err(error) = outcome else {
            tracing::info!(target: "thalweg_audit", principal, address, "logged in");
            return;
        };
        let key = (principal, &address, "login");
        if let Some(Repeats { repeated, dropped }) = self.refusals.count(key, Instant::now()) {
            let why = error.code.as_str();
            tracing::info!(target: "thalweg_audit", principal, address, why, repeated, dropped, "login refused");
        }
    }

    /// Logs a call that changes the cluster: how it ended, and the rights that it used.
    pub fn changed(
        &self,
        principal: Option<&Principal>,
        address: Option<IpAddr>,
        method: &str,
        outcome: &str,
        rights: &str,
    ) {
        let (principal, address) = (name(principal), text(address));
        tracing::info!(target: "thalweg_audit", principal, address, method, outcome, rights, "change");
    }

    /// Logs that a caller has opened a stream.
    pub fn opened(&self, origin: Origin<'_>, rule: &str) {
        if let Some(Repeats { repeated, dropped }) = self.uses.count(origin, Instant::now()) {
            let (principal, address, path) = (name(origin.principal), text(origin.address), origin.path);
            tracing::info!(target: "thalweg_audit", principal, address, path, rule, repeated, dropped, "stream opened");
        }
    }
}

impl Events {
    /// Counts an event. `None` if an equal one was logged a short time ago.
    fn count(&self, event: impl Hash, now: Instant) -> Option<Repeats> {
        let key = self.hasher.hash_one(event);
        let mut recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = recent.kinds.get_mut(&key) {
            if now.duration_since(known.logged_at) < REPEAT_TIME {
                known.repeated += 1;
                return None;
            }
            let repeated = std::mem::take(&mut known.repeated);
            known.logged_at = now;
            return Some(Repeats { repeated, dropped: std::mem::take(&mut recent.dropped) });
        }
        let may_sweep = recent.swept_at.is_none_or(|at| now.duration_since(at) >= SWEEP_PAUSE);
        if recent.kinds.len() >= MAX_KINDS && may_sweep {
            recent.swept_at = Some(now);
            recent.kinds.retain(|_, known| now.duration_since(known.logged_at) < REPEAT_TIME);
        }
        if recent.kinds.len() >= MAX_KINDS {
            recent.dropped += 1;
            return None;
        }
        recent.kinds.insert(key, Logged { logged_at: now, repeated: 0 });
        Some(Repeats { repeated: 0, dropped: std::mem::take(&mut recent.dropped) })
    }
}

/// Writes the line about a right that was allowed or denied.
fn decided(
    decision: &str,
    origin: Origin<'_>,
    (operation, resource): (Operation, Resource<'_>),
    rule: &str,
    &Repeats { repeated, dropped }: &Repeats,
) {
    let (principal, address, path) = (name(origin.principal), text(origin.address), origin.path);
    tracing::info!(
        target: "thalweg_audit",
        principal, address, path, %operation, %resource, rule, repeated, dropped, "{decision}"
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
        let (audit, now) = (Events::default(), Instant::now());
        let count = |key: &str, seconds| audit.count(key, now + Duration::from_secs(seconds));
        assert_eq!(count("a", 0), Some(Repeats { repeated: 0, dropped: 0 }));
        assert_eq!(count("a", 1), None);
        assert_eq!(count("a", 59), None);
        assert_eq!(count("b", 59), Some(Repeats { repeated: 0, dropped: 0 }));
        assert_eq!(count("a", 60), Some(Repeats { repeated: 2, dropped: 0 }));
        assert_eq!(count("a", 61), None);
    }

    #[test]
    fn many_different_refusals_take_a_bounded_amount_of_memory() {
        let (audit, now) = (Events::default(), Instant::now());
        for n in 0..MAX_KINDS {
            assert!(audit.count(n, now).is_some());
        }
        assert_eq!(audit.count("one more", now), None);
        assert_eq!(audit.recent.lock().unwrap().kinds.len(), MAX_KINDS);
        let later = now + REPEAT_TIME;
        assert_eq!(audit.count("later", later), Some(Repeats { repeated: 0, dropped: 1 }));
        assert_eq!(audit.recent.lock().unwrap().kinds.len(), 1);
    }
}
