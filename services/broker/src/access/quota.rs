//! Slows down callers that use more than their quota.

use super::authenticate::AccessControl;
use super::connections::Connections;
use super::methods::Method;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_runtime::server::RequestConnection;
use thalweg_types::ErrorCode;
use thalweg_types::access::{Principal, Quota};
use tokio::time::Instant;

/// How much of its quota a caller can save up while it uses less.
const SAVED: Duration = Duration::from_secs(1);
/// A call that would have to wait longer is refused, and a poll gets no records.
const LONGEST_WAIT: Duration = Duration::from_secs(1);
/// Polls and heartbeats wait no longer than this, and are never refused: the member would lose its
/// partitions.
const LONGEST_MEMBER_WAIT: Duration = Duration::from_secs(3);
/// Calls with schemas wait this long for a quota of bytes. A consumer at its quota is always a little ahead of
/// it, and its deserializer may not retry.
const LONGEST_SCHEMA_WAIT: Duration = Duration::from_secs(5);
/// How often a waiting call checks whether its quota was raised.
const QUOTA_CHECK: Duration = Duration::from_secs(1);
/// From this number of callers on, those without open calls are forgotten.
const MANY_CALLERS: usize = 1_000;

/// What a quota limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Use {
    /// Bytes that the caller sends.
    BytesIn,
    /// Bytes that the caller receives.
    BytesOut,
    /// Calls.
    Calls,
}

/// When each caller has used up its quota. All calls of a principal share one entry.
#[derive(Debug, Default)]
pub struct QuotaUsages(Mutex<HashMap<Principal, Arc<QuotaUsage>>>);

/// The use of one caller.
#[derive(Debug, Default)]
pub struct QuotaUsage {
    /// One entry for each [`Use`].
    paid: Mutex<[Option<QuotaDebt>; 3]>,
    connections: Connections,
}

/// When everything used so far is paid for by the quota.
#[derive(Debug, Clone, Copy)]
struct QuotaDebt {
    paid_at: Instant,
    /// The quota with which the time was computed.
    per_second: u64,
}

impl QuotaDebt {
    /// The time with another quota. So a higher quota also helps a caller that has a large debt.
    fn with_quota(self, per_second: u64, now: Instant) -> Instant {
        if per_second == self.per_second || self.paid_at <= now {
            return self.paid_at;
        }
        now + (self.paid_at - now).mul_f64(self.per_second as f64 / per_second as f64)
    }
}

impl QuotaUsages {
    /// The entry of a caller.
    pub fn of(&self, principal: &Principal) -> Arc<QuotaUsage> {
        let mut callers = self.0.lock();
        if let Some(usage) = callers.get(principal) {
            return Arc::clone(usage);
        }
        if callers.len() >= MANY_CALLERS {
            let now = Instant::now();
            callers.retain(|_, usage| Arc::strong_count(usage) > 1 || usage.is_behind(now));
        }
        Arc::clone(callers.entry(principal.clone()).or_default())
    }
}

impl QuotaUsage {
    /// Counts what a caller has used.
    fn charge(&self, what: Use, amount: u64, per_second: u64, now: Instant) {
        let mut paid = self.paid.lock();
        let earliest = now.checked_sub(SAVED).unwrap_or(now);
        let from =
            paid[what as usize].map_or(earliest, |paid| paid.with_quota(per_second, now).max(earliest));
        let cost = Duration::from_secs_f64(amount as f64 / per_second as f64);
        paid[what as usize] = Some(QuotaDebt { paid_at: from + cost, per_second });
    }

    /// When the caller may go on; `None`: at once.
    fn wait_until(&self, what: Use, now: Instant) -> Option<Instant> {
        let paid = self.paid.lock();
        paid[what as usize].map(|paid| paid.paid_at).filter(|at| *at > now)
    }

    fn is_behind(&self, now: Instant) -> bool {
        [Use::BytesIn, Use::BytesOut, Use::Calls].into_iter().any(|what| self.wait_until(what, now).is_some())
    }
}

/// The quota of one caller on this broker.
#[derive(Debug, Clone)]
pub struct Throttle {
    control: Arc<AccessControl>,
    principal: Principal,
    usage: Arc<QuotaUsage>,
}

impl Throttle {
    /// The quota of `principal`.
    pub fn new(control: &Arc<AccessControl>, principal: &Principal) -> Throttle {
        let usage = control.quota_usages().of(principal);
        Throttle { control: Arc::clone(control), principal: principal.clone(), usage }
    }

    /// The limit per second; `None` if there is none.
    pub fn limit(&self, what: Use) -> Option<u64> {
        self.limit_of(|quota| match what {
            Use::BytesIn => quota.bytes_in,
            Use::BytesOut => quota.bytes_out,
            Use::Calls => quota.calls,
        })
    }

    fn limit_of(&self, limit: impl FnOnce(&Quota) -> u64) -> Option<u64> {
        let found = self.control.with_image(|image| image.quota_of(self.principal.as_str()).map(limit));
        found.filter(|limit| *limit > 0)
    }

    /// Counts the connection of a call. Super users have no limit, so that they can always change a quota.
    ///
    /// Errors: `THROTTLED` if the caller has too many others.
    pub fn admit(&self, connection: &RequestConnection) -> Result<(), ApiError> {
        if self.control.is_super_user(&self.principal) {
            return Ok(());
        }
        let Some(limit) = self.limit_of(|quota| quota.connections) else { return Ok(()) };
        if self.usage.connections.admit(&connection.0, limit) {
            return Ok(());
        }
        let message =
            format!("{} has reached its quota of {limit} connections to this broker", self.principal);
        Err(ApiError::new(ErrorCode::Throttled, message))
    }

    /// Counts what the caller has used. Returns when it may go on; `None`: at once.
    pub fn charge(&self, what: Use, amount: usize) -> Option<Instant> {
        let (limit, now) = (self.limit(what)?, Instant::now());
        self.usage.charge(what, amount as u64, limit, now);
        self.usage.wait_until(what, now)
    }

    /// Whether the caller would have to wait for so long that single calls are refused.
    pub fn is_used_up(&self, what: Use) -> bool {
        self.charge(what, 0).is_some_and(|until| until > Instant::now() + LONGEST_WAIT)
    }

    /// Waits until the quota covers the caller's use so far. Later calls do not extend the wait, and a higher
    /// quota shortens it.
    pub async fn wait_until_paid(&self, what: Use) {
        let mut until = self.charge(what, 0);
        while let Some(at) = until.filter(|at| *at > Instant::now()) {
            tokio::time::sleep_until(at.min(Instant::now() + QUOTA_CHECK)).await;
            until = until.min(self.charge(what, 0));
        }
    }

    /// Counts a call, and waits until it may begin. A call with records or schemas also waits until the bytes
    /// of earlier ones are paid for. Heartbeats and other small calls never wait for that.
    ///
    /// Errors: `THROTTLED` if it would have to wait for too long, or comes on one connection too many.
    pub async fn begin_call(
        &self,
        method: Method,
        connection: Option<&RequestConnection>,
    ) -> Result<(), ApiError> {
        if let Some(connection) = connection
            && let Err(error) = self.admit(connection)
            && !method.keeps_a_session()
        {
            return Err(error);
        }
        let now = Instant::now();
        let mut latest = None;
        for &what in [Use::Calls].iter().chain(method.byte_quotas()) {
            let Some(limit) = self.limit(what) else { continue };
            let Some(until) = self.charge(what, 0) else { continue };
            let longest = match method {
                Method::Poll | Method::Heartbeat => LONGEST_MEMBER_WAIT,
                Method::Lookup | Method::Exchange if what != Use::Calls => LONGEST_SCHEMA_WAIT,
                _ => LONGEST_WAIT,
            };
            if until - now > longest && !method.keeps_a_session() {
                let message =
                    format!("{} has used up its quota of {limit} {what} per second", self.principal);
                return Err(ApiError::new(ErrorCode::Throttled, message));
            }
            latest = latest.max(Some(until.min(now + longest)));
        }
        // Heartbeats and polls are never refused. If those above the quota counted, their debt would grow
        // without end.
        if self.usage.wait_until(Use::Calls, now).is_none_or(|until| until - now <= LONGEST_MEMBER_WAIT) {
            self.charge(Use::Calls, 1);
        }
        if let Some(until) = latest {
            tokio::time::sleep_until(until).await;
        }
        Ok(())
    }
}

impl fmt::Display for Use {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Use::BytesIn => "sent bytes",
            Use::BytesOut => "received bytes",
            Use::Calls => "calls",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_gets_its_rate_and_what_it_has_saved_in_a_second() {
        let (usage, now) = (QuotaUsage::default(), Instant::now() + Duration::from_secs(10));
        let wait = |seconds: u64| {
            let at = now + Duration::from_secs(seconds);
            usage.wait_until(Use::BytesIn, at).map(|until| until - at)
        };
        usage.charge(Use::BytesIn, 1_000, 1_000, now);
        assert_eq!(wait(0), None, "saved up");
        usage.charge(Use::BytesIn, 3_000, 1_000, now);
        assert_eq!(wait(0), Some(Duration::from_secs(3)));
        assert_eq!(wait(2), Some(Duration::from_secs(1)));
        assert_eq!(wait(3), None);
        usage.charge(Use::BytesIn, 2_000, 1_000, now + Duration::from_secs(100));
        assert_eq!(wait(100), Some(Duration::from_secs(1)), "only one second is saved");
        assert_eq!(usage.wait_until(Use::BytesOut, now), None, "the others do not matter");
        let later = now + Duration::from_secs(200);
        (0..100).for_each(|_| usage.charge(Use::BytesIn, 5_000, 1_000, later));
        assert_eq!(wait(200), Some(Duration::from_secs(499)), "the debts of parallel calls add up");
        usage.charge(Use::BytesIn, 0, 2_000, later);
        assert_eq!(wait(200), Some(Duration::from_millis(249_500)), "a higher quota pays them sooner");
    }

    #[test]
    fn callers_without_open_calls_are_forgotten() {
        let quota_usages = QuotaUsages::default();
        let caller = |n: usize| Principal::user(&n.to_string()).unwrap();
        let open = quota_usages.of(&caller(0));
        for n in 1..3 * MANY_CALLERS {
            quota_usages.of(&caller(n));
        }
        assert!(quota_usages.0.lock().len() <= MANY_CALLERS);
        assert!(Arc::ptr_eq(&open, &quota_usages.of(&caller(0))));
    }
}
