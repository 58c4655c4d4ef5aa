//! The network and disk of a controller. A simulation replaces them.

use crate::error::StartError;
use std::fmt;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use thalweg_raft::{Identity, RaftStore, SledStore, StoreError};
use thalweg_runtime::{Dialer, Incoming, ServerTls, bind};
use thalweg_types::NodeId;
use tokio::net::TcpListener;

/// The folder of the Raft store in the controller's data folder.
const STORE_FOLDER: &str = "raft";

/// Where a controller stores its Raft log.
#[derive(Clone)]
pub enum ControllerStore {
    /// In `data_dir`.
    Disk,
    /// In a store that this function opens, for a simulation.
    Custom(Arc<OpenStore>),
}

/// Opens the Raft store of a node.
type OpenStore = dyn Fn(Identity) -> Result<Box<dyn RaftStore>, StoreError> + Send + Sync;

impl fmt::Debug for ControllerStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ControllerStore::Disk => "Disk",
            ControllerStore::Custom(_) => "Custom",
        })
    }
}

impl ControllerStore {
    /// Opens the store of a node. The store knows the cluster id, or learns it later.
    pub(crate) fn open(&self, data_dir: &Path, node_id: NodeId) -> Result<Box<dyn RaftStore>, StoreError> {
        let identity = Identity { cluster_id: None, node_id };
        Ok(match self {
            ControllerStore::Disk => Box::new(SledStore::open(&data_dir.join(STORE_FOLDER), identity)?),
            ControllerStore::Custom(open) => open(identity)?,
        })
    }

    pub(crate) fn is_on_disk(&self) -> bool {
        matches!(self, ControllerStore::Disk)
    }
}

/// The network and disk of one controller.
#[derive(Debug)]
pub struct ControllerSeams {
    /// Opens connections to the other controllers.
    pub dialer: Dialer,
    /// Accepts the connections to this controller.
    pub incoming: Incoming,
    /// The address that it listens on.
    pub address: SocketAddr,
    /// Where the Raft log is stored.
    pub store: ControllerStore,
}

impl ControllerSeams {
    /// The machine's real network and disk, listening on `listen`.
    pub fn real(listen: SocketAddr) -> Result<ControllerSeams, StartError> {
        ControllerSeams::listening(bind(listen)?)
    }

    /// The machine's real network and disk, with a socket that already listens.
    pub fn listening(listener: TcpListener) -> Result<ControllerSeams, StartError> {
        let address = listener.local_addr().map_err(StartError::Listener)?;
        Ok(ControllerSeams {
            dialer: Dialer::tcp(),
            incoming: Incoming::from_listener(listener, true),
            address,
            store: ControllerStore::Disk,
        })
    }

    /// Encrypts the connections in both directions. With `None`, changes nothing.
    #[must_use]
    pub fn with_tls(self, tls: Option<&ServerTls>) -> ControllerSeams {
        ControllerSeams {
            dialer: self.dialer.with_tls(tls.map(ServerTls::client)),
            incoming: self.incoming.with_tls(tls.map(ServerTls::internal_port)),
            ..self
        }
    }
}
