//! Why a coordinator did not start, or why it stopped.

use crate::config::ConfigError;
use crate::membership::RegisterError;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_runtime::SupervisorError;
use thalweg_runtime::net::BindError;
use thalweg_runtime::server::BuildError;
use thalweg_types::{ClusterId, ErrorCode};

/// Why a coordinator did not start. A retry only helps if the controllers could not be reached.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// Listening on the address failed.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The listener does not tell its address.
    #[error("the listener has no address: {0}")]
    Address(#[source] std::io::Error),
    /// No controller sent the metadata in time.
    #[error("no controller of {} gave the cluster's metadata within {within:?}; are they running?", controllers.join(", "))]
    NoMetadata {
        /// The controllers that were asked.
        controllers: Vec<String>,
        /// How long they were asked.
        within: Duration,
    },
    /// The controllers belong to another cluster than the configured one.
    #[error("the controllers are of cluster {found}, the configuration says {wanted}")]
    OtherCluster {
        /// The cluster of the controllers.
        found: ClusterId,
        /// The configured cluster.
        wanted: ClusterId,
    },
    /// The cluster refused the registration.
    #[error(transparent)]
    Register(#[from] RegisterError),
    /// The settings of the gRPC server are invalid.
    #[error(transparent)]
    Server(#[from] BuildError),
    /// The cluster has a feature level that this version does not support.
    #[error("{0}")]
    UnsupportedLevel(Arc<String>),
    /// The controllers' metadata history changed during the start. The next start uses the new metadata.
    #[error("the controllers' metadata went back in time while the coordinator started")]
    OtherHistory,
    /// The shutdown was triggered before the coordinator had started.
    #[error("told to stop before the start was done")]
    Stopped,
}

/// Why a running coordinator stopped with an error.
#[derive(Debug, thiserror::Error)]
pub enum CoordinatorError {
    /// A task failed, or did not end in time.
    #[error(transparent)]
    Task(#[from] SupervisorError),
    /// The controllers' metadata does not continue the metadata that the coordinator knew. The controllers
    /// were restored from an older copy, or the cluster was founded again.
    #[error("the controllers' metadata went back in time")]
    OtherHistory,
}

/// Why [`serve`](crate::serve) failed.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The coordinator did not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The coordinator stopped with an error.
    #[error(transparent)]
    Run(#[from] CoordinatorError),
}

impl StartError {
    /// The error code for this error.
    pub fn code(&self) -> ErrorCode {
        match self {
            StartError::Config(_) | StartError::Bind(_) | StartError::Address(_) => ErrorCode::InvalidRequest,
            StartError::NoMetadata { .. } | StartError::OtherHistory => ErrorCode::ControllerNotAvailable,
            StartError::OtherCluster { .. } => ErrorCode::InconsistentClusterId,
            StartError::UnsupportedLevel(_) => ErrorCode::IncompatibleFeatureLevel,
            StartError::Register(RegisterError::Refused(ApiError { code, .. })) => *code,
            StartError::Register(RegisterError::Replaced(_)) => ErrorCode::StaleCoordinatorEpoch,
            StartError::Server(_) => ErrorCode::Internal,
            StartError::Stopped => ErrorCode::ShuttingDown,
        }
    }
}
