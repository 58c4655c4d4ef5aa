//! Checks which voters answer, for `DescribeQuorum` and the metric `thalweg_raft_voter_heard`.

use crate::quorum::Quorum;
use crate::service::Voters;
use std::time::Duration;
use tokio::time::sleep;

/// Pause between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Stores the result while this controller leads.
pub async fn run(quorum: &Quorum, voters: &Voters) {
    let counters = &quorum.published().counters;
    // The result of an earlier leadership is outdated.
    counters.silent_voters(None);
    loop {
        match voters.find_silent().await {
            Ok(silent) => counters.silent_voters(Some(silent)),
            Err(error) => tracing::debug!(%error, "could not find out which voters answer"),
        }
        sleep(CHECK_INTERVAL).await;
    }
}
