//! Tells the user when a command waits because the controllers have no leader.

use crate::error::CliError;
use std::time::{Duration, Instant};
use thalweg_client::{Admin, Client, ClientError, proto};

/// How often the controllers are checked during a change.
const CONTROLLER_CHECK: Duration = Duration::from_secs(1);
/// A change fails if the controllers have had no leader for this time. An election takes less time.
const LEADERLESS_LIMIT: Duration = Duration::from_secs(5);

/// Waits for a change of the metadata. Fails early, and with the reason, if the controllers have no leader.
/// Other errors are converted with `refuse`.
pub async fn change<T>(
    admin: &Admin,
    request: impl Future<Output = Result<T, ClientError>>,
    refuse: impl FnOnce(ClientError) -> CliError,
) -> Result<T, CliError> {
    tokio::select! {
        result = request => result.map_err(refuse),
        () = leader_is_missing(admin) => {
            let error = CliError::failed("the controllers have no leader: topics and brokers cannot be changed");
            Err(error.with_hint(
                "start the missing controllers; a majority must run. Check them: thalweg cluster health",
            ))
        }
    }
}

/// Waits for something that the controllers must do, and says so if they have no leader.
pub async fn warn_without_leader<T>(client: &Client, request: impl Future<Output = T>) -> T {
    let mut request = std::pin::pin!(request);
    let admin = client.admin();
    tokio::select! {
        done = &mut request => return done,
        () = leader_is_missing(&admin) => {}
    }
    eprintln!("warning: waiting, because the controllers have no leader; check them: thalweg cluster health");
    request.await
}

/// Returns when the controllers have had no leader for [`LEADERLESS_LIMIT`].
async fn leader_is_missing(admin: &Admin) {
    let mut since = None;
    loop {
        tokio::time::sleep(CONTROLLER_CHECK).await;
        // If no controller runs, the broker takes several seconds to answer.
        let begun = Instant::now();
        match admin.describe_cluster().await {
            Ok(cluster) if !have_leader(&cluster) => {
                if since.get_or_insert(begun).elapsed() >= LEADERLESS_LIMIT {
                    return;
                }
            }
            _ => since = None,
        }
    }
}

/// Whether one of the controllers leads them.
pub fn have_leader(cluster: &proto::DescribeClusterResponse) -> bool {
    cluster.controllers.iter().any(|one| one.id == cluster.controller_leader_id && one.voter)
}
