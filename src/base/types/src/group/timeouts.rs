//! The timeouts that a member may request, and the defaults. Coordinators can be configured with narrower
//! ranges and another default session timeout. They remove the members whose timeout has passed.

use std::ops::RangeInclusive;
use std::time::Duration;

/// The session timeouts (`session.timeout.ms`) that a member may request.
pub const SESSION_TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(1_800);
/// The default session timeout of coordinators, for members that request none.
pub const DEFAULT_SESSION_TIMEOUT: Duration = Duration::from_secs(45);
/// The rebalance timeouts (`max.poll.interval.ms`) that a member may request.
pub const REBALANCE_TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(86_400);
/// The rebalance timeout of a member that requests none.
pub const DEFAULT_REBALANCE_TIMEOUT: Duration = Duration::from_secs(300);
