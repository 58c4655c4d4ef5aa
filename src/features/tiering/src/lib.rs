//! The cluster-wide part of tiered storage (ADR 49).
//!
//! [`Tiering`] checks the object store, detects other clusters that use this cluster's folder, and backs up
//! and restores topics. The partition engine uploads and reads the records of each partition.
#![forbid(unsafe_code)]

mod backup;
mod duty;
mod hooks;
mod list;
mod offsets;
mod purge;
mod restore;
mod settings;
mod skip;
mod watch;

pub use hooks::{GroupOffsets, RestoredSchemas, SchemaBackup};
pub use watch::check_at_start;

use std::sync::Arc;
use thalweg_cluster_logs::{LocalBroker, Logs};
use thalweg_core::ErrorCode;
use thalweg_partition::tier::BrokerTier;
use thalweg_proto::ApiError;
use thalweg_tier::TierError;

/// How many requests of one call or round run at the same time.
const AT_ONCE: usize = 16;
/// The same limit for the small requests to the object store for which an administrator waits.
const SMALL_REQUESTS_AT_ONCE: usize = 64;

/// The tiering operations of a broker. A broker without an object store refuses them.
pub struct Tiering {
    local: Arc<LocalBroker>,
    logs: Arc<dyn Logs>,
    groups: Arc<dyn GroupOffsets>,
    schemas: Arc<dyn SchemaBackup>,
    is_default: bool,
    restores: restore::Jobs,
}

impl Tiering {
    /// With `is_default`, new topics are tiered unless their settings say otherwise. Starts no task.
    pub fn new(
        local: Arc<LocalBroker>,
        logs: Arc<dyn Logs>,
        groups: Arc<dyn GroupOffsets>,
        schemas: Arc<dyn SchemaBackup>,
        is_default: bool,
    ) -> Tiering {
        Tiering { local, logs, groups, schemas, is_default, restores: restore::Jobs::default() }
    }

    /// Errors: `UNSUPPORTED` if this broker has no object store.
    fn tier(&self) -> Result<&BrokerTier, ApiError> {
        let Some(tier) = self.local.engine.replicas.tier() else {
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
