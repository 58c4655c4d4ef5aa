//! The cluster-wide part of tiered storage (design/tiering.md).
//!
//! [`Tiering`] checks the object store, detects other clusters that use this cluster's folder, and backs up
//! and restores topics. The partition engine uploads and reads the records of each partition.
#![forbid(unsafe_code)]

mod backup;
pub mod histories;
mod list;
mod offsets;
mod purge;
mod restore;
mod rounds;
mod saved_state;
mod settings;
mod skip;
mod state;
mod watch;

pub use watch::check_at_start;

use std::sync::Arc;
use thalweg_cluster_logs::local::partitions::BrokerTier;
use thalweg_cluster_logs::{LocalBroker, Logs};
use thalweg_cluster_tasks::ClusterTasks;
use thalweg_object_store::{StoreLocation, TierError};
use thalweg_proto::ApiError;
use thalweg_state_transfer::States;
use thalweg_types::ErrorCode;

/// How many requests of one call or round run at the same time.
const AT_ONCE: usize = 16;
/// The same limit for the small requests to the object store for which an administrator waits.
const SMALL_REQUESTS_AT_ONCE: usize = 64;

/// The settings of tiered storage that all brokers need alike.
#[derive(Debug, Clone, Default)]
pub struct TieringSettings {
    /// The location of the broker's object store.
    pub location: Option<StoreLocation>,
    /// Whether new topics are tiered, unless their settings say otherwise.
    pub is_default: bool,
}

/// The tiering operations of a broker. A broker without an object store refuses them.
pub struct Tiering {
    local: Arc<LocalBroker>,
    logs: Arc<dyn Logs>,
    states: States,
    tasks: Arc<ClusterTasks>,
    settings: TieringSettings,
    restores: restore::Jobs,
}

impl Tiering {
    /// Creates the feature. Starts no task: see [`watch`](Self::watch).
    pub fn new(
        local: Arc<LocalBroker>,
        logs: Arc<dyn Logs>,
        states: States,
        tasks: Arc<ClusterTasks>,
        settings: TieringSettings,
    ) -> Tiering {
        Tiering { local, logs, states, tasks, settings, restores: restore::Jobs::default() }
    }

    /// Errors: `UNSUPPORTED` if this broker has no object store.
    fn tier(&self) -> Result<&BrokerTier, ApiError> {
        let Some(tier) = self.local.partitions.tier() else {
            let broker = self.local.config.node_id;
            let message =
                format!("broker {broker} has no object store; start all brokers with --object-store");
            return Err(ApiError::new(ErrorCode::Unsupported, message));
        };
        Ok(tier.as_ref())
    }
}

/// A length as a field of a message.
fn count(len: usize) -> i32 {
    i32::try_from(len).unwrap_or(i32::MAX)
}

/// The error for an administrator.
fn api_error(error: TierError) -> ApiError {
    ApiError::new(ErrorCode::StorageError, error.to_string())
}
