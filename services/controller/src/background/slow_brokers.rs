//! Marks the brokers that are alive but very slow, so that writes do not wait for them.

use crate::quorum::Quorum;
use crate::reports::Reports;
use std::time::Duration;
use thalweg_metadata::slow_brokers::{command, judge};
use thalweg_types::BrokerId;
use thalweg_types::feature_level::BALANCER_LEVEL;

/// Pause between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The number of consecutive checks that must find the same brokers. After a stall of all brokers, their reports arrive
/// at different times.
const CONFIRMATIONS: u32 = 4;

/// Checks the brokers' reports while this controller leads. After one `session`, each broker has reported or is fenced.
pub async fn run(quorum: &Quorum, reports: &Reports, session: Duration) {
    tokio::time::sleep(session).await;
    let mut found: Vec<BrokerId> = Vec::new();
    let mut checks: u32 = 0;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let image = quorum.published().image();
        let slow = judge(&image, &reports.of(&image));
        checks = if slow == found { checks.saturating_add(1) } else { 1 };
        found = slow;
        if checks < CONFIRMATIONS || image.feature_level() < BALANCER_LEVEL {
            continue;
        }
        let Some(command) = command(&image, &found) else { continue };
        if let Err(error) = quorum.propose(&command).await {
            tracing::warn!(%error, "could not mark the slow brokers; retrying");
            continue;
        }
        for broker in image.brokers() {
            match (broker.slow, found.contains(&broker.id)) {
                (false, true) => {
                    tracing::warn!(broker = %broker.id, "a broker is very slow; other replicas take over")
                }
                (true, false) => tracing::info!(broker = %broker.id, "a broker is no longer slow"),
                (false, false) | (true, true) => {}
            }
        }
    }
}
