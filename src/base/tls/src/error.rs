//! [`TlsError`]: why TLS files cannot be used.

/// Why TLS files cannot be used. The text names the file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TlsError(pub(crate) String);
