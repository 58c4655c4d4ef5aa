//! The object store as a whole: its check, who uses the cluster's folder, and the backups and restores of topics. The
//! partition engine does all that concerns one partition.

mod backup;
mod restore;
mod settings;
mod watch;

pub use restore::{list_stored_topics, restore_stored_topic};
pub use settings::{apply_store_default, check_settings};
pub use watch::{check_at_start, claim_store, watch};

use crate::local::Local;
use std::sync::Arc;
use thalweg_core::ErrorCode;
use thalweg_partition::tier::BrokerTier;
use thalweg_proto::ApiError;
use thalweg_tier::TierError;

/// How many requests of one call or round run at the same time.
const AT_ONCE: usize = 16;

/// The broker's store.
fn store_of(local: &Local) -> Result<&Arc<BrokerTier>, ApiError> {
    let message = || {
        format!("broker {} has no object store; start all brokers with --object-store", local.config.node_id)
    };
    local.engine.replicas.tier().ok_or_else(|| ApiError::new(ErrorCode::Unsupported, message()))
}

/// The error for an administrator.
fn api_error(error: TierError) -> ApiError {
    ApiError::new(ErrorCode::StorageError, error.to_string())
}
