//! The order of a shutdown: first the leaderships move to other brokers while this one still serves, then the
//! servers and all other tasks end.

use crate::controller::HeartbeatHandle;
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use thalweg_partition::replicas::{Partition, ReplicaManager};
use thalweg_runtime::Shutdown;
use thalweg_types::BrokerId;

/// What a registered broker needs for a controlled shutdown.
pub struct ControlledShutdown {
    /// This broker's id.
    pub node_id: BrokerId,
    /// The link to the broker's heartbeats, which carry the request to stop.
    pub heartbeats: HeartbeatHandle,
    /// The replicas on this broker.
    pub replicas: Arc<ReplicaManager>,
    /// How long to wait for the controllers' permission and for the new leaders.
    pub within: Duration,
}

/// Waits for `asked`, runs the controlled shutdown if the broker was registered, and then triggers `tasks`.
/// Ends early if the tasks end by themselves.
pub async fn run(asked: Shutdown, tasks: Shutdown, controlled_shutdown: Arc<OnceLock<ControlledShutdown>>) {
    tokio::select! {
        () = asked.triggered() => {}
        () = tasks.triggered() => return,
    }
    if let Some(controlled_shutdown) = controlled_shutdown.get() {
        tokio::select! {
            () = controlled_shutdown.run() => {}
            () = tasks.triggered() => {}
        }
    }
    tasks.trigger();
}

impl ControlledShutdown {
    /// Asks the controllers for permission to stop. Waits until it is given and the metadata names the new
    /// leaders, or until the configured time is over.
    async fn run(&self) {
        tracing::info!(broker = %self.node_id, "stopping: asking the controllers to move leaderships");
        self.heartbeats.stop.send_replace(true);
        let mut status = self.heartbeats.status.clone();
        let released = async {
            // The channel stays open, because the heartbeats end after this.
            let _ = status.wait_for(|status| status.may_shutdown).await;
            // The permission can arrive before the metadata with the new leaders. Without that metadata, the
            // broker cannot tell producers who leads, and the last writes keep waiting for followers that
            // already follow another leader.
            let mut applied = self.replicas.watch();
            while self.replicas.led_partitions().iter().any(|partition| others_may_lead(partition)) {
                if applied.changed().await.is_err() {
                    return;
                }
            }
        };
        if tokio::time::timeout(self.within, released).await.is_err() {
            tracing::warn!(broker = %self.node_id, "stopping without the controllers' permission, which did not arrive in time");
        }
    }
}

/// Whether the controllers can give the leadership to another replica. Without another replica in the ISR it
/// stays here.
fn others_may_lead(partition: &Partition) -> bool {
    partition.leading().is_some_and(|role| role.isr.iter().any(|broker| *broker != role.leader))
}

impl fmt::Debug for ControlledShutdown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ControlledShutdown").field("node_id", &self.node_id).finish_non_exhaustive()
    }
}
