//! Reports a problem when this machine's clock is wrong. A wrong clock does not cause early deletions (see
//! [`ClusterClock`]), but new records get wrong timestamps and are kept for longer.

use std::convert::Infallible;
use std::sync::Arc;
use thalweg_controller_client::{ClockDifference, ClusterClock};
use thalweg_partition::problems::{ProblemKind, Problems};
use thalweg_runtime::Shutdown;

/// Checks each comparison with the leading controller's clock until the shutdown.
pub async fn watch_clock(
    clock: Arc<ClusterClock>,
    problems: Arc<Problems>,
    shutdown: Shutdown,
) -> Result<(), Infallible> {
    loop {
        tokio::select! {
            () = clock.compared_again() => {}
            () = shutdown.triggered() => return Ok(()),
        }
        match clock.difference().filter(ClockDifference::is_wrong) {
            Some(difference) => problems.set(ProblemKind::WrongClock, "", message(difference), REMEDY),
            None if clock.has_jumped() => problems.set(ProblemKind::WrongClock, "", JUMPED, JUMPED_REMEDY),
            None => problems.clear(ProblemKind::WrongClock, ""),
        }
    }
}

const REMEDY: &str = "set the machine's clock and synchronise it with NTP; if every broker reports this, the leading controller's clock is wrong";
const JUMPED: &str = "its clock and the leading controller's have jumped; delayed records go by the earlier time for 1/500 of the jump";
const JUMPED_REMEDY: &str =
    "set the clocks back if they are wrong; if they are right, wait or restart the broker";

fn message(difference: ClockDifference) -> String {
    let (far, way) =
        (approximate(difference.at_least_ms()), if difference.ahead_ms > 0 { "ahead of" } else { "behind" });
    format!("its clock is {far} {way} the leading controller's")
}

/// Formats a duration in its largest whole unit. A duration up to 2% short of a unit counts as the whole
/// unit: clocks are often wrong by whole hours, and the text must not change with every comparison.
fn approximate(millis: i64) -> String {
    let millis = millis.saturating_add(millis / 50);
    const UNITS: [(i64, &str); 4] =
        [(86_400_000, "day"), (3_600_000, "hour"), (60_000, "minute"), (1_000, "second")];
    let (unit, name) = UNITS.into_iter().find(|(unit, _)| millis >= *unit).unwrap_or((1_000, "second"));
    let count = millis / unit;
    format!("{count} {name}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use thalweg_types::{Clock, Timestamp};
    use tokio::time::Instant;

    struct Noon;

    impl Clock for Noon {
        fn now(&self) -> Timestamp {
            Timestamp(1_800_000_000_000)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_wrong_clock_is_a_problem_until_it_is_corrected() {
        let (clock, problems) = (Arc::new(ClusterClock::new(Arc::new(Noon))), Arc::new(Problems::default()));
        let shutdown = Shutdown::new();
        let watching = tokio::spawn(watch_clock(Arc::clone(&clock), Arc::clone(&problems), shutdown.clone()));
        let told = async |theirs: i64| {
            tokio::time::sleep(Duration::from_millis(1)).await;
            clock.heard(Some(Noon.now().as_millis() + theirs), Instant::now());
            tokio::time::sleep(Duration::from_millis(1)).await;
            problems.list(10).pop().map(|problem| problem.message)
        };
        assert_eq!(told(-9_000).await, None);
        let ahead = "its clock is 1 hour ahead of the leading controller's";
        assert_eq!(told(-3_700_000).await.as_deref(), Some(ahead));
        let behind = "its clock is 2 days behind the leading controller's";
        assert_eq!(told(2 * 86_400_000 + 5_000).await.as_deref(), Some(behind));
        assert_eq!(told(2 * 86_400_000 - 5_000).await.as_deref(), Some(behind));
        assert_eq!(told(3).await, None);
        shutdown.trigger();
        watching.await.unwrap().unwrap();
    }
}
