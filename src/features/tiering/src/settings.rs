//! The setting `remote.storage.enable` of new and changed topics.

use crate::Tiering;
use std::collections::BTreeMap;
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;

/// The setting that makes a topic tiered.
pub const ENABLE: &str = "remote.storage.enable";

impl Tiering {
    /// Refuses settings that need an object store, if this broker has none. `field` names them in the
    /// request.
    pub fn check_settings(&self, settings: &BTreeMap<String, String>, field: &str) -> Result<(), ApiError> {
        let is_tiered = settings.get(ENABLE).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        match self.tier() {
            Err(error) if is_tiered => Err(ApiError::new(ErrorCode::InvalidConfig, error.message)
                .with_field(format!("{field}[{ENABLE}]"))),
            _ => Ok(()),
        }
    }

    /// Makes a new topic tiered if that is the default, and checks its settings.
    pub fn apply_default(&self, settings: &mut BTreeMap<String, String>) -> Result<(), ApiError> {
        let is_compacted = settings.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"));
        if self.settings.is_default && !is_compacted {
            settings.entry(ENABLE.to_owned()).or_insert_with(|| "true".to_owned());
        }
        self.check_settings(settings, "configs")
    }
}
