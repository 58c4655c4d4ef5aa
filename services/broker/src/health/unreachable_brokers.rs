//! Reports the brokers that this broker cannot reach as problems.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::local::LocalBroker;
use thalweg_partition::problems::ProblemKind;
use thalweg_types::BrokerId;
use tokio::time::Instant;

/// The time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Checks the links to other brokers until the shutdown.
pub async fn watch(local: Arc<LocalBroker>) -> Result<(), Infallible> {
    let mut reported: BTreeSet<BrokerId> = BTreeSet::new();
    loop {
        tokio::select! {
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
            () = local.engine.shutdown.triggered() => return Ok(()),
        }
        let lost: BTreeSet<BrokerId> =
            local.engine.replicas.unreachable().lasting(Instant::now()).into_iter().collect();
        for id in reported.difference(&lost) {
            local.engine.problems.clear(ProblemKind::Unreachable, &subject(*id));
        }
        for id in &lost {
            let image = local.engine.metadata.image();
            let endpoint = image.broker(*id).map(|broker| broker.internal_endpoint.to_string());
            let endpoint = endpoint.unwrap_or_default();
            local.engine.problems.set(
                ProblemKind::Unreachable,
                &subject(*id),
                format!("it does not reach broker {id} at {endpoint}, and copies nothing from it"),
                "check the network between them, and the address that broker advertises to other services",
            );
        }
        reported = lost;
    }
}

fn subject(id: BrokerId) -> String {
    format!("broker {id}")
}
