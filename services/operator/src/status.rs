//! [`StatusReason`]: why a resource is or is not as requested.

use thalweg_types::ErrorCode;

/// The reason and message of a condition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StatusReason {
    /// The reason, in one word.
    pub reason: String,
    /// A sentence that says what to change.
    pub message: String,
}

impl StatusReason {
    pub(crate) fn new(reason: &str, message: impl Into<String>) -> StatusReason {
        StatusReason { reason: reason.to_owned(), message: message.into() }
    }

    /// Converts an error code of the cluster to a reason: `INVALID_CONFIG` becomes `InvalidConfig`.
    pub(crate) fn from_code(code: ErrorCode, message: &str) -> StatusReason {
        let reason: String = code
            .as_str()
            .split('_')
            .filter_map(|word| word.split_at_checked(1))
            .map(|(first, rest)| format!("{first}{}", rest.to_ascii_lowercase()))
            .collect();
        StatusReason { reason, message: message.to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_code_becomes_a_reason() {
        assert_eq!(StatusReason::from_code(ErrorCode::InvalidConfig, "x").reason, "InvalidConfig");
        assert_eq!(StatusReason::from_code(ErrorCode::Throttled, "x").reason, "Throttled");
    }
}
