//! Removes coordinators that are gone from the metadata: at once if they asked to stop, otherwise after they
//! have been fenced for some time. Coordinators store no data of their own, so nothing is lost. A coordinator
//! that comes back registers again.

use crate::quorum::Quorum;
use std::collections::BTreeMap;
use std::time::Duration;
use thalweg_metadata::command::CoordinatorRef;
use thalweg_metadata::{Command, MetadataImage};
use thalweg_types::{CoordinatorEpoch, CoordinatorId};
use tokio::time::{Instant, sleep_until};

/// How often to check if the metadata does not change.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Minimum pause between two checks. A failed command is proposed again after it.
const MIN_PAUSE: Duration = Duration::from_secs(1);

/// Since when each coordinator has been fenced. A new leader starts to count again.
type FencedSince = BTreeMap<(CoordinatorId, CoordinatorEpoch), Instant>;

/// Removes coordinators while this controller leads. If `after` is zero, removes only those that asked to
/// stop.
pub async fn run(quorum: &Quorum, after: Duration) {
    let mut changed = quorum.published().feed.version();
    let mut fenced_since = FencedSince::new();
    loop {
        changed.borrow_and_update();
        let image = quorum.published().image();
        let now = Instant::now();
        for coordinator in due(&image, &mut fenced_since, after, now) {
            let command = Command::UnregisterCoordinator(coordinator);
            match quorum.propose(&command).await {
                Ok(_) => {
                    tracing::info!(coordinator = %coordinator.id, "coordinator removed")
                }
                Err(error) => {
                    tracing::warn!(coordinator = %coordinator.id, %error, "could not remove the coordinator; retrying");
                }
            }
        }
        tokio::time::sleep(MIN_PAUSE).await;
        tokio::select! {
            ended = changed.changed() => if ended.is_err() {
                // The Raft node has ended. This task ends with the leadership.
                return std::future::pending().await;
            },
            () = sleep_until(now + CHECK_INTERVAL) => {}
        }
    }
}

/// The coordinators to remove.
fn due(
    image: &MetadataImage,
    fenced_since: &mut FencedSince,
    after: Duration,
    now: Instant,
) -> Vec<CoordinatorRef> {
    let fenced = |(id, epoch): &(CoordinatorId, CoordinatorEpoch)| {
        image.coordinator(*id).is_some_and(|one| one.epoch == *epoch && one.fenced)
    };
    fenced_since.retain(|who, _| fenced(who));
    let mut due = Vec::new();
    for one in image.coordinators().filter(|one| one.fenced) {
        let since = *fenced_since.entry((one.id, one.epoch)).or_insert(now);
        let is_over = !after.is_zero() && now.saturating_duration_since(since) >= after;
        if one.in_controlled_shutdown || is_over {
            due.push(CoordinatorRef { id: one.id, epoch: one.epoch });
        }
    }
    due
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_metadata::command::{InitCluster, RegisterCoordinator};
    use thalweg_metadata::{Response, apply};
    use thalweg_types::feature_level::FEATURE_LEVEL;
    use thalweg_types::{ClusterId, MetadataVersion};

    fn run(image: &mut MetadataImage, command: Command) -> Response {
        let version = MetadataVersion(image.version().get() + 1);
        apply(image, version, &command).unwrap()
    }

    fn come(image: &mut MetadataImage, id: i32, incarnation: u8) -> CoordinatorRef {
        let register = RegisterCoordinator {
            id: CoordinatorId(id),
            cluster_id: None,
            incarnation: [incarnation; 16],
            endpoint: "c:1".parse().unwrap(),
            rack: None,
        };
        let Response::CoordinatorRegistered { epoch } = run(image, Command::RegisterCoordinator(register))
        else {
            panic!("a registration");
        };
        CoordinatorRef { id: CoordinatorId(id), epoch }
    }

    #[test]
    fn stopped_coordinators_are_removed_at_once_and_failed_ones_after_a_while() {
        let mut image = MetadataImage::new();
        let cluster_id = ClusterId("c".into());
        run(&mut image, Command::InitCluster(InitCluster { cluster_id, feature_level: FEATURE_LEVEL }));
        let (lost, polite, alive) = (come(&mut image, 1, 1), come(&mut image, 2, 1), come(&mut image, 3, 1));
        run(&mut image, Command::FenceCoordinator(lost));
        run(&mut image, Command::BeginCoordinatorShutdown(polite));
        let (mut fenced_since, begun) = (FencedSince::new(), Instant::now());
        let after = Duration::from_secs(600);
        let at = |seconds| begun + Duration::from_secs(seconds);
        assert_eq!(due(&image, &mut fenced_since, after, at(0)), [], "one that stops is not gone yet");
        run(&mut image, Command::FenceCoordinator(polite));
        assert_eq!(due(&image, &mut fenced_since, after, at(1)), [polite]);
        run(&mut image, Command::UnregisterCoordinator(polite));
        assert_eq!(due(&image, &mut fenced_since, after, at(599)), []);
        assert_eq!(due(&image, &mut fenced_since, Duration::ZERO, at(9_999)), []);
        assert_eq!(due(&image, &mut fenced_since, after, at(600)), [lost]);
        // A coordinator that came back and is fenced again gets the whole time again.
        let again = come(&mut image, 1, 2);
        assert_eq!(due(&image, &mut fenced_since, after, at(601)), []);
        run(&mut image, Command::FenceCoordinator(again));
        assert_eq!(due(&image, &mut fenced_since, after, at(700)), []);
        assert_eq!(due(&image, &mut fenced_since, after, at(1_300)), [again]);
        assert!(image.coordinator(alive.id).is_some());
    }
}
