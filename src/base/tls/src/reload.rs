//! [`Tls`]: certificates from files that can be replaced while the process runs.

use parking_lot::Mutex;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use arc_swap::ArcSwap;

use crate::load::{Files, Loaded};
use crate::{Expiry, ServerOptions, TlsError};

/// How often the files are checked for changes by default.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Certificates for encrypted connections. They are read from files in the format PEM or DER.
///
/// New connections notice within 10 seconds that files were replaced. If the new files do not fit together,
/// the old certificates stay in use. Open connections are not affected. Cloning is cheap.
#[derive(Clone)]
pub struct Tls {
    inner: Arc<Inner>,
    /// Whether to connect without TLS to servers that do not support it.
    pub(crate) allows_plaintext: bool,
}

struct Inner {
    files: Files,
    loaded: ArcSwap<Loaded>,
    checked: Mutex<Checked>,
}

/// The last check of the files.
struct Checked {
    at: Instant,
    /// The time until the next check.
    interval: Duration,
    /// Of the files in use.
    hash: u64,
    /// Of newer files that cannot be used, so that this is logged once.
    refused: Option<u64>,
}

impl Tls {
    /// For clients without a certificate. `ca_file` contains the certificates of the CAs that sign the
    /// servers' certificates.
    pub fn new(ca_file: impl Into<PathBuf>) -> Result<Tls, TlsError> {
        Tls::of_client(Some(ca_file.into()), None)
    }

    /// For clients that show a certificate to the servers.
    pub fn with_certificate(
        ca_file: impl Into<PathBuf>,
        cert_file: impl Into<PathBuf>,
        key_file: impl Into<PathBuf>,
    ) -> Result<Tls, TlsError> {
        Tls::of_client(Some(ca_file.into()), Some((cert_file.into(), key_file.into())))
    }

    /// For clients of any server. Without a `ca_file`, the server's certificate must be signed by a CA that
    /// this machine trusts. `identity` contains the files with the own certificate and its key.
    pub fn of_client(
        ca_file: Option<PathBuf>,
        identity: Option<(PathBuf, PathBuf)>,
    ) -> Result<Tls, TlsError> {
        Tls::load(Files { ca: ca_file, identity, server: None })
    }

    /// For servers, which also connect to each other. Their certificate must be signed by a CA in `ca_file`. Unless
    /// it is from `thalweg cert` or has a SPIFFE id, use [`of_server_with`](Self::of_server_with) and list the servers' names.
    pub fn of_server(
        ca_file: impl Into<PathBuf>,
        cert_file: impl Into<PathBuf>,
        key_file: impl Into<PathBuf>,
    ) -> Result<Tls, TlsError> {
        Tls::of_server_with(ca_file, cert_file, key_file, ServerOptions::default())
    }

    /// Like [`of_server`](Self::of_server), with further settings.
    pub fn of_server_with(
        ca_file: impl Into<PathBuf>,
        cert_file: impl Into<PathBuf>,
        key_file: impl Into<PathBuf>,
        options: ServerOptions,
    ) -> Result<Tls, TlsError> {
        let identity = Some((cert_file.into(), key_file.into()));
        Tls::load(Files { ca: Some(ca_file.into()), identity, server: Some(options) })
    }

    /// Connects without TLS to servers that do not support it, or whose certificate is not accepted. This is
    /// not secure. It is for the time in which a cluster changes to TLS.
    #[must_use]
    pub fn or_plaintext(mut self) -> Tls {
        self.allows_plaintext = true;
        self
    }

    /// Sets how often new connections look for replaced files, for all clones too. The default is 10 seconds.
    #[must_use]
    pub fn reload_interval(self, interval: Duration) -> Tls {
        self.inner.checked.lock().interval = interval;
        self
    }

    fn load(files: Files) -> Result<Tls, TlsError> {
        let checked = Mutex::new(Checked {
            at: Instant::now(),
            interval: CHECK_INTERVAL,
            hash: files.hash(),
            refused: None,
        });
        let loaded = ArcSwap::from_pointee(files.load()?);
        Ok(Tls { inner: Arc::new(Inner { files, loaded, checked }), allows_plaintext: false })
    }

    /// Whose signature the certificates of others need.
    pub(crate) fn trusted(&self) -> String {
        self.inner.files.trusted()
    }

    /// The first of the [`expiries`](Self::expiries).
    pub fn not_after(&self) -> Option<SystemTime> {
        self.loaded().expiries.iter().map(|expiry| expiry.at).min()
    }

    /// When each own certificate ends. A server's certificate also ends with its CAs.
    pub fn expiries(&self) -> Vec<Expiry> {
        self.loaded().expiries.clone()
    }

    /// The certificates in use.
    pub(crate) fn loaded(&self) -> Arc<Loaded> {
        self.inner.loaded.load_full()
    }

    /// The certificates for the next connection.
    pub(crate) async fn current(&self) -> Arc<Loaded> {
        if self.inner.is_check_due() {
            let inner = Arc::clone(&self.inner);
            // A panic in the check is printed, and the old certificates stay in use.
            let _ = tokio::task::spawn_blocking(move || inner.check()).await;
        }
        self.loaded()
    }

    /// Reads the files again at once.
    #[cfg(test)]
    pub(crate) fn check_now(&self) {
        self.inner.check();
    }

    /// Reads the files again if the [`reload_interval`](Self::reload_interval) has passed. New connections do this, too.
    pub fn check_files(&self) {
        if self.inner.is_check_due() {
            self.inner.check();
        }
    }
}

impl Inner {
    /// Returns true to one caller in each interval.
    fn is_check_due(&self) -> bool {
        let mut checked = self.checked.lock();
        let is_due = checked.at.elapsed() >= checked.interval;
        if is_due {
            checked.at = Instant::now();
        }
        is_due
    }

    /// Uses the files if they have changed and fit together.
    fn check(&self) {
        let hash = self.files.hash();
        if self.checked.lock().hash == hash {
            return;
        }
        // Files that cannot be used yet are tried again: a certificate may become valid in a moment.
        match self.files.load() {
            Ok(loaded) => {
                self.checked.lock().hash = hash;
                self.loaded.store(Arc::new(loaded));
                let ca_file = self.files.ca.as_ref().map(|ca| tracing::field::display(ca.display()));
                tracing::info!(ca_file, "the TLS files were replaced and are in use");
            }
            Err(error) => {
                if self.checked.lock().refused.replace(hash) != Some(hash) {
                    tracing::error!(%error, "the new TLS files cannot be used; the old ones stay in use");
                }
            }
        }
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("files", &self.inner.files).finish_non_exhaustive()
    }
}
