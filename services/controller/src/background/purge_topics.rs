//! Purges deleted topics at the end of their grace period.

use crate::quorum::Quorum;
use std::collections::BTreeMap;
use std::time::Duration;
use thalweg_metadata::Command;
use thalweg_metadata::deleted::{Deletion, GracePeriod};
use thalweg_runtime::SystemClock;
use thalweg_types::{MetadataVersion, Timestamp};
use tokio::time::{Instant, sleep};

/// The pause between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Purges topics while this controller leads. The wall clock is read once for each deletion, so a later jump
/// of it purges nothing.
pub async fn run(quorum: &Quorum, retention: Duration) {
    let started = Instant::now();
    // The time since `started` at which each deletion becomes final.
    let mut deadlines = BTreeMap::<MetadataVersion, Duration>::new();
    loop {
        sleep(CHECK_INTERVAL).await;
        let now = started.elapsed();
        let wall = Timestamp(SystemClock.now_millis());
        let known = std::mem::take(&mut deadlines);
        let mut due = Vec::new();
        for deleted in quorum.published().image().deleted_topics() {
            let by_wall_clock = now.saturating_add(time_left(deleted.grace, retention, wall));
            let deadline = known.get(&deleted.version).copied().unwrap_or(by_wall_clock);
            deadlines.insert(deleted.version, deadline);
            if deadline <= now {
                due.push(deleted.topic.id);
            }
        }
        let topics = due.len();
        if topics == 0 {
            continue;
        }
        match quorum.propose(&Command::Deletion(Deletion::Purge(due))).await {
            Ok(_) => tracing::info!(topics, "deleted topics purged at the end of their grace period"),
            Err(error) => tracing::warn!(topics, %error, "could not purge deleted topics; retrying"),
        }
    }
}

/// The rest of a grace period. A `retention` that was lowered since the deletion shortens it.
fn time_left(grace: GracePeriod, retention: Duration, now: Timestamp) -> Duration {
    let since_start = |time: Timestamp| Duration::from_millis(time.millis_since(grace.start).max(0) as u64);
    since_start(grace.end).min(retention).saturating_sub(since_start(now))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grace_period_survives_a_failover_and_can_only_get_shorter() {
        let grace = GracePeriod { start: Timestamp(1_000), end: Timestamp(1_100) };
        let left = |retention, now| time_left(grace, Duration::from_millis(retention), Timestamp(now));
        assert_eq!(left(100, 1_030).as_millis(), 70);
        assert_eq!(left(500, 1_030).as_millis(), 70);
        assert_eq!(left(50, 1_030).as_millis(), 20);
        assert_eq!(left(100, 2_000).as_millis(), 0);
        assert_eq!(left(100, 0).as_millis(), 100, "the clock is behind");
    }
}
