//! The error of an invalid setting.

/// An invalid setting. A retry does not help.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("coordinator setting `{setting}`: {problem}")]
pub struct ConfigError {
    /// The field of [`CoordinatorConfig`](crate::CoordinatorConfig).
    pub setting: &'static str,
    /// What is wrong with the setting.
    pub problem: String,
}
