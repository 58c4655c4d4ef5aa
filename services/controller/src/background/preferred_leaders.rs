//! Moves leaderships back to the preferred replicas when too many are on other brokers, for example after a
//! restart of brokers.

use crate::quorum::{ProposeResult, Quorum};
use crate::reports::Reports;
use std::time::Duration;
use thalweg_metadata::balance::leader_imbalance;
use thalweg_metadata::command::ElectLeaders;
use thalweg_metadata::successors::{BrokerReports, is_preferred_worse};
use thalweg_metadata::{Command, MetadataImage, Response};

/// Pause after a command that the group did not accept.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// Checks every `interval` while this controller leads. Zero disables the task.
pub async fn run(quorum: &Quorum, reports: &Reports, interval: Duration, percent: u32) {
    if interval.is_zero() {
        return std::future::pending().await;
    }
    let mut pause = interval;
    loop {
        tokio::time::sleep(pause).await;
        let image = quorum.published().image();
        let command = back_to_preferred(&image, &reports.of(&image), percent);
        let done = match &command {
            Some(command) => note(quorum.propose(command).await),
            None => true,
        };
        pause = if done { interval } else { interval.min(RETRY_PAUSE) };
    }
}

/// The command that moves leaderships back to the preferred replicas. `None` if there is nothing to move.
/// Skips partitions that the preferred replica could serve worse.
pub fn back_to_preferred(image: &MetadataImage, reports: &BrokerReports, percent: u32) -> Option<Command> {
    let mut partitions = leader_imbalance(image, percent);
    partitions.retain(|at| image.partition(at).is_some_and(|now| !is_preferred_worse(image, reports, now)));
    // An empty list would mean all partitions.
    (!partitions.is_empty()).then_some(Command::ElectLeaders(ElectLeaders { partitions, unclean: false }))
}

/// Logs the outcome. Returns `false` if the command must be proposed again.
pub fn note(outcome: ProposeResult) -> bool {
    match outcome {
        Ok((_, Response::Elected(moved))) => {
            tracing::info!(partitions = moved.len(), "leaderships moved back to the preferred replicas");
            true
        }
        Ok(_) => true,
        Err(error) => {
            tracing::warn!(%error, "could not move leaderships back; retrying");
            false
        }
    }
}
