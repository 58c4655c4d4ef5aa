//! Replaces partition leaders that their followers cannot reach, even if the controllers still hear from
//! them.

use crate::quorum::{ProposeResult, Quorum};
use crate::reports::Reports;
use std::collections::BTreeMap;
use std::time::Duration;
use thalweg_metadata::successors::unreachable_leaders;
use thalweg_metadata::{Command, Response};
use thalweg_types::BrokerId;

/// Pause between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// In how many consecutive checks a leader must be unreachable before it is replaced. Brokers notice a broken
/// network at different times, so the first reports do not show which replica is reached best.
const CONFIRMATIONS: u32 = 3;

/// Checks the brokers' reports while this controller leads.
pub async fn run(quorum: &Quorum, reports: &Reports) {
    let mut found: BTreeMap<BrokerId, u32> = BTreeMap::new();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let image = quorum.published().image();
        let commands = unreachable_leaders(&image, &reports.of(&image));
        found.retain(|leader, _| commands.iter().any(|command| command.broker.id == *leader));
        for command in commands {
            let (leader, partitions) = (command.broker.id, command.partitions.len());
            let count = found.entry(leader).or_default();
            *count += 1;
            if *count < CONFIRMATIONS {
                continue;
            }
            tracing::warn!(%leader, partitions, "followers cannot reach their leader; another replica takes over");
            note(quorum.propose(&Command::HandOverPartitions(command)).await);
        }
    }
}

fn note(outcome: ProposeResult) {
    match outcome {
        Ok((_, Response::Partitions(outcomes))) => {
            let refused = outcomes.iter().filter_map(|outcome| outcome.as_ref().err()).next();
            if let Some(refusal) = refused {
                tracing::info!(%refusal, "some partitions were not moved");
            }
        }
        Ok(_) => {}
        // The next check tries again.
        Err(error) => tracing::warn!(%error, "could not move leaderships"),
    }
}
