//! A simulated controller: the real service, with its Raft log on an in-memory disk.

use crate::net::{self, ADDRESS};
use std::cell::RefCell;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use thalweg_controller::{Controller, ControllerConfig, ControllerSeams, ControllerStore, Voter};
use thalweg_memory_raft_store::MemDisk;
use thalweg_runtime::Shutdown;
use thalweg_types::{ClusterId, NodeId};
use tokio::time::sleep;

/// Port for other services.
pub const PORT: u16 = 9490;
/// Number of partitions of `__consumer_offsets`.
const OFFSETS_PARTITIONS: i32 = 4;
/// Number of partitions of `__transaction_state`.
const TRANSACTIONS_PARTITIONS: i32 = 2;
/// Time until a process that has ended by itself is started again.
const RESTART_PAUSE: Duration = Duration::from_secs(1);

/// The parts of a controller that survive a crash.
#[derive(Clone)]
pub struct ControllerNode {
    id: u64,
    name: String,
    endpoints: Vec<String>,
    /// Replication factor of the internal topics.
    internal_replicas: i32,
    /// Whether the balancer's waiting times are shorter than the faults.
    pub balances_soon: bool,
    disk: Rc<RefCell<MemDisk>>,
    /// The cluster that it founds again, after a loss of all disks.
    cluster_id: Rc<RefCell<Option<ClusterId>>>,
}

impl ControllerNode {
    /// Creates a controller. All founding controllers get the same endpoints; its own endpoint is number
    /// `id`, counted from 1. `internal_replicas` is the replication factor of internal topics.
    pub fn new(id: u64, name: String, endpoints: Vec<String>, internal_replicas: i32) -> ControllerNode {
        ControllerNode {
            id,
            name,
            endpoints,
            internal_replicas,
            balances_soon: false,
            disk: Rc::default(),
            cluster_id: Rc::default(),
        }
    }

    /// Returns a copy of the disk.
    pub fn copy_disk(&self) -> MemDisk {
        self.disk.borrow().copy()
    }

    /// Gives the stopped controller of this cluster another disk.
    pub fn replace_disk(&self, disk: MemDisk, cluster_id: Option<ClusterId>) {
        self.disk.replace(disk);
        self.cluster_id.replace(cluster_id);
    }

    /// Runs the process, and restarts it whenever it ends by itself.
    pub async fn run(self) -> turmoil::Result {
        loop {
            if let Err(error) = self.run_once().await {
                tracing::warn!(target: "thalweg_simulation", node = self.name, error, "controller ended");
            }
            sleep(RESTART_PAUSE).await;
        }
    }

    async fn run_once(&self) -> Result<(), String> {
        let text = |error: &dyn std::fmt::Display| error.to_string();
        let voters = self.endpoints.iter().zip(1..).map(|(endpoint, id)| Voter {
            id: NodeId(id),
            endpoint: endpoint.parse().expect("the host names are valid"),
        });
        let mut config = ControllerConfig {
            offsets_topic_partitions: OFFSETS_PARTITIONS,
            offsets_topic_replication_factor: self.internal_replicas,
            transactions_topic_partitions: TRANSACTIONS_PARTITIONS,
            transactions_topic_replication_factor: self.internal_replicas,
            cluster_id: self.cluster_id.borrow().clone(),
            ..ControllerConfig::new(NodeId(self.id), voters.collect(), PathBuf::from("/data"))
        };
        if self.balances_soon {
            config.repair_after = Duration::from_secs(4);
            config.rebalance_after = Duration::from_secs(5);
            config.manual_assignment_hold = Duration::from_secs(10);
            config.stalled_move_after = Duration::from_secs(12);
        }
        let seams = ControllerSeams {
            dialer: net::dialer(),
            incoming: net::listen(PORT).await.map_err(|error| text(&error))?,
            address: (ADDRESS, PORT).into(),
            store: ControllerStore::Custom(Arc::new(self.disk.borrow().opener())),
        };
        let controller =
            Controller::start_with(config, seams, Shutdown::new()).await.map_err(|e| text(&e))?;
        controller.join().await.map_err(|error| text(&error))
    }
}
