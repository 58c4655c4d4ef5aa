//! The errors with which a broker fails to start, or stops.

use crate::config::ConfigError;
use crate::controller::RegisterError;
use std::sync::Arc;
use std::time::Duration;
use thalweg_partition::{OpenError, StorageError};
use thalweg_proto::ApiError;
use thalweg_runtime::SupervisorError;
use thalweg_runtime::net::BindError;
use thalweg_runtime::server::BuildError;
use thalweg_types::{ClusterId, ErrorCode};

/// Why a broker did not start. A retry only helps if the controllers could not be reached.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration has an unusable value.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The broker cannot listen on the address.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The listener has no address.
    #[error("the listener has no address: {0}")]
    Address(#[source] std::io::Error),
    /// No controller sent the cluster's metadata in time.
    #[error("no controller of {} gave the cluster's metadata within {within:?}; are they running?", controllers.join(", "))]
    NoMetadata {
        /// The controllers that were asked.
        controllers: Vec<String>,
        /// How long the broker waited.
        within: Duration,
    },
    /// This broker would let clients around the access control of the others.
    #[error(
        "broker {0} requires access control, so this broker needs --access-control required too; to turn access control off, \
         first restart all brokers with --access-control permissive"
    )]
    AccessControlRequired(thalweg_types::BrokerId),
    /// The controllers belong to another cluster than the configured one.
    #[error("the controllers are of cluster {found}, the configuration says {wanted}")]
    OtherCluster {
        /// The cluster of the controllers.
        found: ClusterId,
        /// The configured cluster.
        wanted: ClusterId,
    },
    /// The data directories cannot be used.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The object store is not set up correctly.
    #[error("the object store cannot be used: {0}")]
    ObjectStore(String),
    /// The controllers refused the broker's registration.
    #[error(transparent)]
    Register(#[from] RegisterError),
    /// The gRPC server could not be built.
    #[error(transparent)]
    Server(#[from] BuildError),
    /// The cluster's feature level is not supported by this program.
    #[error("{0}")]
    UnsupportedLevel(Arc<String>),
    /// The controllers' metadata was replaced by another history during the start. The next start uses the
    /// new history.
    #[error("the controllers' metadata went back in time while the broker started")]
    OtherHistory,
    /// A task failed during the start.
    #[error(transparent)]
    Task(#[from] SupervisorError),
    /// The broker was told to stop during the start.
    #[error("told to stop before the start was done")]
    Stopped,
}

/// Why a broker ended with an error.
#[derive(Debug, thiserror::Error)]
pub enum BrokerError {
    /// A task failed, or did not end in time.
    #[error(transparent)]
    Task(#[from] SupervisorError),
    /// The controllers' metadata does not continue the metadata that the broker had: the controllers were
    /// restored from an older copy, or created again. The broker closes its logs. The next start compares the
    /// logs with the new metadata.
    #[error("the controllers' metadata went back in time")]
    OtherHistory,
    /// The logs could not be closed cleanly. The next start recovers them.
    #[error("the logs were not closed cleanly: {0}")]
    Close(#[from] StorageError),
    /// The logs were not closed in time. The next start recovers them.
    #[error("the logs were not closed within {0:?}")]
    CloseTimedOut(Duration),
}

/// Why [`serve`](super::serve) failed.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The broker did not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The broker failed after its start.
    #[error(transparent)]
    Run(#[from] BrokerError),
}

impl StartError {
    /// The error code that the API uses for this error.
    pub fn code(&self) -> ErrorCode {
        match self {
            StartError::Config(_)
            | StartError::ObjectStore(_)
            | StartError::Bind(_)
            | StartError::Address(_) => ErrorCode::InvalidRequest,
            StartError::NoMetadata { .. } | StartError::OtherHistory => ErrorCode::ControllerNotAvailable,
            StartError::OtherCluster { .. } => ErrorCode::InconsistentClusterId,
            StartError::AccessControlRequired(_) => ErrorCode::PolicyViolation,
            StartError::UnsupportedLevel(_) => ErrorCode::IncompatibleFeatureLevel,
            StartError::Open(error) => error.code(),
            StartError::Register(RegisterError(ApiError { code, .. })) => *code,
            StartError::Server(_) | StartError::Task(_) => ErrorCode::Internal,
            StartError::Stopped => ErrorCode::ShuttingDown,
        }
    }
}
