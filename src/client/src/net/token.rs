//! [`Token`]: tells the brokers who the client is.

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use thalweg_types::access::bearer_token;
use tonic::codegen::http::HeaderValue;

/// How often the file is checked for a new token.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The largest file that is read, in bytes.
const MAX_FILE_BYTES: u64 = 64 * 1024;

/// A token that the client sends with each call (`sasl.mechanism=OAUTHBEARER` in Kafka). An address other
/// than loopback needs [`tls`](crate::ClientConfig::tls). Cloning is cheap.
#[derive(Clone)]
pub struct Token {
    inner: Arc<Inner>,
}

struct Inner {
    header: ArcSwap<HeaderValue>,
    /// The file, and when it was last read.
    file: Option<(PathBuf, Mutex<Instant>)>,
}

// Keeps the public type `Token` unwind-safe. The locks of `parking_lot` do not implement this trait.
impl std::panic::RefUnwindSafe for Inner {}

/// The token cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    /// The file cannot be read.
    #[error("cannot read the token in {path}: {source}")]
    File {
        /// The file.
        path: PathBuf,
        /// The reason.
        source: io::Error,
    },
    /// The text is not a token. The message does not quote it.
    #[error("a token is one line of visible ASCII characters without spaces")]
    Invalid,
}

impl Token {
    /// This token, as `thalweg token create` prints it.
    pub fn new(token: &str) -> Result<Token, TokenError> {
        let header = ArcSwap::from_pointee(header(token)?);
        Ok(Token { inner: Arc::new(Inner { header, file: None }) })
    }

    /// The token in a file. Calls use a new token in the file after 10 seconds, or as soon as a broker refuses
    /// the old one. So the file can be one that Kubernetes renews.
    pub fn from_file(path: impl Into<PathBuf>) -> Result<Token, TokenError> {
        let path = path.into();
        let header = ArcSwap::from_pointee(read(&path)?);
        let file = Some((path, Mutex::new(Instant::now())));
        Ok(Token { inner: Arc::new(Inner { header, file }) })
    }

    /// The value of the `authorization` header for the next call, also for a generated gRPC client. Only
    /// the calls of a [`Client`](crate::Client) renew the token.
    pub fn header(&self) -> HeaderValue {
        self.inner.header.load().as_ref().clone()
    }

    /// Whether to [renew](Self::renew) the token before the next call. Returns true to one caller in each
    /// interval.
    pub(crate) fn is_check_due(&self) -> bool {
        self.inner.is_check_due()
    }

    /// Whether the token can change.
    pub(crate) fn has_file(&self) -> bool {
        self.inner.file.is_some()
    }

    /// Reads the file again.
    pub(crate) async fn renew(&self) {
        let inner = Arc::clone(&self.inner);
        // If the thread cannot run, the old token stays in use.
        let _ = tokio::task::spawn_blocking(move || inner.check()).await;
    }
}

impl Inner {
    fn is_check_due(&self) -> bool {
        let Some((_, checked)) = &self.file else { return false };
        let mut checked = checked.lock();
        let is_due = checked.elapsed() >= CHECK_INTERVAL;
        if is_due {
            *checked = Instant::now();
        }
        is_due
    }

    fn check(&self) {
        let Some((path, _)) = &self.file else { return };
        match read(path) {
            Ok(header) => self.header.store(Arc::new(header)),
            Err(error) => tracing::warn!(%error, "the old token stays in use"),
        }
    }
}

fn read(path: &Path) -> Result<HeaderValue, TokenError> {
    let failed = |source| TokenError::File { path: path.to_owned(), source };
    let len = std::fs::metadata(path).map_err(failed)?.len();
    if len > MAX_FILE_BYTES {
        return Err(failed(io::Error::other(format!("it is larger than {} KiB", MAX_FILE_BYTES >> 10))));
    }
    let bytes = std::fs::read(path).map_err(failed)?;
    header(&thalweg_tls::decode_text(&bytes).map_err(|error| failed(io::Error::other(error)))?)
}

/// Accepts the line end and the byte-order mark that editors add.
fn header(token: &str) -> Result<HeaderValue, TokenError> {
    let header = format!("Bearer {}", token.trim_start_matches('\u{feff}').trim());
    if bearer_token(header.as_bytes()).is_none() {
        return Err(TokenError::Invalid);
    }
    let mut header = HeaderValue::try_from(header).map_err(|_| TokenError::Invalid)?;
    header.set_sensitive(true);
    Ok(header)
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_may_end_with_a_line_end_and_be_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");
        assert!(matches!(Token::from_file(&path), Err(TokenError::File { .. })));
        std::fs::write(&path, "\u{feff}first\r\n").unwrap();
        let token = Token::from_file(&path).unwrap();
        assert_eq!(token.header(), "Bearer first");
        std::fs::write(&path, "second\n").unwrap();
        token.inner.check();
        assert_eq!(token.header(), "Bearer second");
        std::fs::write(&path, "two words").unwrap();
        token.inner.check();
        assert_eq!(token.header(), "Bearer second", "what cannot be a token is not used");
    }

    #[test]
    fn a_token_is_never_printed() {
        let token = Token::new("secret").unwrap();
        assert_eq!(format!("{token:?} {:?}", token.header()), "Token Sensitive");
        assert!(!Token::new("sec ret").unwrap_err().to_string().contains("sec"));
    }
}
