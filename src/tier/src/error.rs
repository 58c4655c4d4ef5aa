//! [`TierError`].

use object_store::path::Path;
use thalweg_core::{ErrorCode, Offset, Retriable};
use thalweg_log::ReadError;

/// The most characters of the store's own text in an error.
const MAX_TEXT: usize = 500;

/// Why an upload or a read has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TierError {
    /// The store has failed, or has not answered.
    #[error("the object store is not available: {0}")]
    Unavailable(String),
    /// The credentials are wrong, or lack a right.
    #[error("the object store refuses the access: {0}")]
    Refused(String),
    /// The object does not exist. A newer manifest may name its successor.
    #[error("the object {0} does not exist")]
    Missing(Path),
    /// The object has other bytes than were written.
    #[error("the object {0} is damaged")]
    Damaged(Path),
    /// The object is intact, but has a format that this version does not know.
    #[error("a newer version has written the object {0}")]
    NewerFormat(Path),
    /// The manifest has no record at this offset.
    #[error(
        "the offset {requested} is not in the object store, which has those from {start} to before {end}"
    )]
    OutOfRange {
        /// The offset.
        requested: Offset,
        /// The manifest's first offset.
        start: Offset,
        /// The manifest's end.
        end: Offset,
    },
    /// The local log could not be read.
    #[error("the log cannot be read: {message}")]
    Log {
        /// The code of the log's error.
        code: ErrorCode,
        /// Its text.
        message: String,
    },
    /// The local log has returned something that must not be uploaded.
    #[error("the records at {at} cannot be uploaded: {reason}")]
    Source {
        /// Where the read began.
        at: Offset,
        /// The cause.
        reason: String,
    },
    /// A segment would overlap another one, or leave a gap.
    #[error("a segment with the offsets from {base} to before {end} does not fit into the manifest")]
    Misplaced {
        /// The segment's first offset.
        base: Offset,
        /// The segment's end.
        end: Offset,
    },
}

impl From<ReadError> for TierError {
    fn from(error: ReadError) -> TierError {
        TierError::Log { code: error.code(), message: error.to_string() }
    }
}

impl TierError {
    /// Whether an object is missing or damaged.
    pub fn is_loss(&self) -> bool {
        matches!(self, TierError::Missing(_) | TierError::Damaged(_))
    }

    /// Whether to retry. After [`Retriable::AfterRefresh`], get the newest manifest first.
    pub fn retriable(&self) -> Retriable {
        match self {
            TierError::Log { code, .. } => code.retriable(),
            TierError::Unavailable(_) | TierError::Refused(_) => Retriable::Yes,
            TierError::Missing(_) | TierError::Damaged(_) => Retriable::AfterRefresh,
            TierError::NewerFormat(_)
            | TierError::Source { .. }
            | TierError::OutOfRange { .. }
            | TierError::Misplaced { .. } => Retriable::No,
        }
    }

    /// Converts the store's error about a list. Only a missing bucket makes a list "not found".
    pub(crate) fn of_list(prefix: &Path, error: object_store::Error) -> TierError {
        let text = without_secrets(&error.to_string());
        match TierError::of_store(prefix, error) {
            TierError::Missing(_) => TierError::Unavailable(text),
            error => error,
        }
    }

    /// Converts the store's error about an object.
    pub(crate) fn of_store(key: &Path, error: object_store::Error) -> TierError {
        use object_store::Error;
        let text = without_secrets(&error.to_string());
        // Lists have no errors of their own kinds.
        let has = |words: &[&str]| words.iter().any(|word| text.contains(word));
        match error {
            _ if has(&["NoSuchBucket", "ContainerNotFound"]) => {
                TierError::Refused(format!("the bucket does not exist: {text}"))
            }
            _ if has(&[
                "incorrectly configured region",
                "AuthorizationHeaderMalformed",
                "PermanentRedirect",
            ]) =>
            {
                TierError::Refused(format!("the bucket is in another region: {text}"))
            }
            Error::NotFound { .. } => TierError::Missing(key.clone()),
            Error::PermissionDenied { .. } | Error::Unauthenticated { .. } => TierError::Refused(text),
            _ if has(&["401 Unauthorized", "403 Forbidden"]) => TierError::Refused(text),
            _ => TierError::Unavailable(text),
        }
    }
}

/// The text of an error of the store, without what may be a credential: the queries of URLs, and all of an answer in XML
/// but its code and its message.
pub(crate) fn without_secrets(text: &str) -> String {
    let (before, xml) = text.split_at(text.find("<?xml").or(text.find("<Error")).unwrap_or(text.len()));
    let element = |name: &str| Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let parts = [Some(before), element("Code"), element("Message")];
    let words = parts.into_iter().flatten().flat_map(str::split_whitespace);
    let words =
        words.map(|word| word.split_once('?').filter(|_| word.contains("://")).map_or(word, |(url, _)| url));
    Vec::from_iter(words).join(" ").chars().take(MAX_TEXT).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// KAFKA-18371
    #[test]
    fn an_error_has_no_credentials() {
        let text = "Error performing PUT https://a.example/b?sig=SECRET in 1s - 403 Forbidden: <?xml version=\"1.0\"?>
\
            <Error><Code>SignatureDoesNotMatch</Code><Message>Check your key.</Message>\
            <CanonicalRequest>x-amz-security-token:SECRET</CanonicalRequest></Error>";
        let expected = "Error performing PUT https://a.example/b in 1s - 403 Forbidden: SignatureDoesNotMatch Check your key.";
        assert_eq!(without_secrets(text), expected);
    }
}
