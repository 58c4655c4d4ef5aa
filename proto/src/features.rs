//! Converts the feature levels that a process reports.

use crate::ApiError;
use crate::internal::v1 as wire;
use thalweg_types::feature_level::FeatureLevels;

impl wire::FeatureLevels {
    /// The levels that this program supports.
    pub const SUPPORTED: wire::FeatureLevels = wire::FeatureLevels {
        min: FeatureLevels::SUPPORTED.min as u32,
        max: FeatureLevels::SUPPORTED.max as u32,
    };
}

/// The levels in a message.
///
/// Errors: `INVALID_REQUEST` if the range is missing or invalid.
pub fn levels(said: Option<wire::FeatureLevels>) -> Result<FeatureLevels, ApiError> {
    let wire::FeatureLevels { min, max } = said.unwrap_or_default();
    FeatureLevels::from_reported(min, max).ok_or_else(|| {
        ApiError::invalid(
            "feature_levels",
            format!("feature levels start at 1; {min} to {max} is not a valid range"),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_must_report_a_range_of_levels() {
        assert!(levels(None).is_err());
        assert_eq!(levels(Some(wire::FeatureLevels::SUPPORTED)).unwrap(), FeatureLevels::SUPPORTED);
        for (min, max) in [(2, 1), (0, 1), (1, 70_000)] {
            assert!(levels(Some(wire::FeatureLevels { min, max })).is_err(), "{min} to {max}");
        }
    }
}
