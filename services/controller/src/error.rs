//! Why a controller did not start, or why it stopped.

use std::io;
use std::path::PathBuf;
use thalweg_raft::{RaftFailure, StoreError};
use thalweg_runtime::net::BindError;
use thalweg_runtime::server::BuildError;
use thalweg_runtime::supervisor::SupervisorError;
use thalweg_types::ClusterId;

/// Why a controller did not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A setting is invalid.
    #[error("{0}")]
    Config(String),
    /// The data folder belongs to another cluster than the configured one.
    #[error("the folder {} belongs to cluster {found}, not to cluster {wanted}", path.display())]
    OtherCluster {
        /// The folder.
        path: PathBuf,
        /// The cluster to which the folder belongs.
        found: ClusterId,
        /// The configured cluster.
        wanted: ClusterId,
    },
    /// The data folder cannot be used.
    #[error("the controller's folder {path} cannot be used: {source}", path = path.display())]
    DataDir {
        /// The folder.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The Raft store cannot be opened: it is in use, belongs to another node, or has a newer format.
    #[error("the controller's store cannot be opened: {0}")]
    Store(#[from] StoreError),
    /// The Raft node cannot start.
    #[error("the controller's Raft node cannot start: {0}")]
    Raft(#[from] RaftFailure),
    /// Listening on the address failed.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The socket does not tell its address.
    #[error("the controller's socket has no address: {0}")]
    Listener(io::Error),
    /// The settings of the gRPC server are invalid.
    #[error(transparent)]
    Server(#[from] BuildError),
    /// The start was interrupted.
    #[error("the controller's start was interrupted: {0}")]
    Interrupted(String),
}

impl StartError {
    /// Whether the folder is in use by another process.
    pub fn is_in_use(&self) -> bool {
        let in_use = |error: &StoreError| matches!(error, StoreError::InUse { .. });
        match self {
            StartError::Store(error) | StartError::Raft(RaftFailure::Store(error)) => in_use(error),
            _ => false,
        }
    }
}

/// Why a running controller stopped without being told to.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ControllerError {
    /// A task failed.
    #[error("the controller stopped: {0}")]
    Task(#[from] SupervisorError),
}
