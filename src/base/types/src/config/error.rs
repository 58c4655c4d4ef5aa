//! The errors of topic configurations.

use super::catalogue::CATALOGUE;
use super::value::Allowed;
use crate::ErrorCode;

/// The maximum number of single-character edits between a mistyped key and a suggested one.
const SUGGESTION_DISTANCE: usize = 4;

/// The maximum number of characters of a caller's text that a message repeats.
const MAX_ECHO_CHARS: usize = 80;

/// The reason why a configuration is refused: the key, the given value and the allowed values.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The key does not exist.
    #[error("there is no topic configuration \"{key}\"{}", hint(.nearest))]
    UnknownKey {
        /// The given key, shortened.
        key: String,
        /// The key that the caller probably meant.
        nearest: Option<&'static str>,
    },
    /// The value is not allowed.
    #[error("{key} must be {allowed}, not \"{given}\"")]
    IllegalValue {
        /// The key.
        key: &'static str,
        /// The given value, shortened.
        given: String,
        /// The allowed values.
        allowed: Allowed,
    },
    /// The values of two keys contradict each other.
    #[error("{key} is {value} but must not be more than {limit_key}, which is {limit}")]
    Conflict {
        /// The key with the value that is too high.
        key: &'static str,
        /// The value.
        value: i64,
        /// The key whose value is the limit.
        limit_key: &'static str,
        /// The limit.
        limit: i64,
    },
    /// The topic would be compacted and have records in the object store.
    #[error(
        "a compacted topic cannot have records in the object store, because objects never change and old values would stay; \
         set cleanup.policy=delete or remote.storage.enable=false (remote.log.delete.on.disable=true deletes uploaded records)"
    )]
    CompactedInStore,
    /// The topic would be compacted, and its retention would wait for queues.
    #[error(
        "retention.queues is not for compacted topics; remove it, and name the topic with \
         `thalweg queue configure QUEUE --topic TOPIC`"
    )]
    CompactedWithQueues,
}

impl ConfigError {
    /// The key that caused the error.
    pub fn key(&self) -> &str {
        match self {
            ConfigError::UnknownKey { key, .. } => key,
            ConfigError::IllegalValue { key, .. } | ConfigError::Conflict { key, .. } => key,
            ConfigError::CompactedInStore | ConfigError::CompactedWithQueues => "cleanup.policy",
        }
    }

    /// The code for the caller: always [`ErrorCode::InvalidConfig`], which is not retriable.
    pub const fn code(&self) -> ErrorCode {
        ErrorCode::InvalidConfig
    }

    /// The error for a key that does not exist.
    pub fn unknown(key: &str) -> ConfigError {
        ConfigError::UnknownKey { key: echo(key), nearest: nearest(key) }
    }
}

/// Shortens a caller's text for a message.
pub(crate) fn echo(text: &str) -> String {
    match text.char_indices().nth(MAX_ECHO_CHARS) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

fn hint(nearest: &Option<&'static str>) -> String {
    match nearest {
        Some(key) => format!("; did you mean \"{key}\"?"),
        None => "; describe the topic's configuration to see all keys".to_owned(),
    }
}

fn nearest(key: &str) -> Option<&'static str> {
    if key.len() > MAX_ECHO_CHARS {
        return None;
    }
    let wanted = key.trim().to_ascii_lowercase().replace(['_', ' '], ".");
    CATALOGUE
        .iter()
        .map(|known| (strsim::levenshtein(&wanted, known.name), known.name))
        .min()
        .filter(|(distance, name)| *distance <= SUGGESTION_DISTANCE.min(name.len() / 3))
        .map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_key_is_answered_with_the_nearest() {
        for (given, meant) in [
            ("retention.sm", Some("retention.ms")),
            ("segment_bytes", Some("segment.bytes")),
            ("Segment.Bytes", Some("segment.bytes")),
            ("min.insync.replica", Some("min.insync.replicas")),
            ("write.cache", Some("write.caching")),
            ("colour", None),
            ("", None),
        ] {
            assert_eq!(nearest(given), meant, "{given}");
        }
        assert_eq!(nearest(&"x".repeat(1 << 20)), None);
    }

    #[test]
    fn a_callers_text_is_repeated_only_in_part() {
        let long = ConfigError::unknown(&"ü".repeat(10_000)).to_string();
        assert!(long.chars().count() < 200, "{long}");
    }
}
