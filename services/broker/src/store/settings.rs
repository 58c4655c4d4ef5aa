//! The setting `remote.storage.enable` of new and changed topics.

use super::store_of;
use crate::local::Local;
use std::collections::BTreeMap;
use thalweg_core::ErrorCode;
use thalweg_core::metadata::features::TIER_LEVEL;
use thalweg_proto::ApiError;

pub(super) const ENABLE: &str = "remote.storage.enable";

/// Refuses settings that need an object store, if this broker has none. `field` names them in the request.
pub fn check_settings(
    local: &Local,
    settings: &BTreeMap<String, String>,
    field: &str,
) -> Result<(), ApiError> {
    match store_of(local) {
        Err(error) if settings.get(ENABLE).is_some_and(|value| value.trim().eq_ignore_ascii_case("true")) => {
            Err(ApiError::new(ErrorCode::InvalidConfig, error.message)
                .with_field(format!("{field}[{ENABLE}]")))
        }
        _ => Ok(()),
    }
}

/// Checks the settings of a new topic, and lets it use the store if that is the default.
pub fn apply_store_default(local: &Local, settings: &mut BTreeMap<String, String>) -> Result<(), ApiError> {
    let is_compacted = settings.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"));
    if local.config.store.is_default
        && !is_compacted
        && local.engine.metadata.image().feature_level() >= TIER_LEVEL
    {
        settings.entry(ENABLE.to_owned()).or_insert_with(|| "true".to_owned());
    }
    check_settings(local, settings, "configs")
}
