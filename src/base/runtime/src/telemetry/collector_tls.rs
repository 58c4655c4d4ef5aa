//! Encrypted connections to a collector.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use http::Uri;
use thalweg_tls::Tls;
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};

use crate::Dialer;

/// The port of an endpoint that names none.
const DEFAULT_PORT: u16 = 443;

/// The files for an encrypted connection to a collector, all in PEM format.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CollectorTls {
    /// The certificates of the CAs that sign the collector's certificate. `None` means the CAs that this
    /// machine trusts.
    pub ca_file: Option<PathBuf>,
    /// The certificate that the collector gets to see, and its private key.
    pub identity: Option<(PathBuf, PathBuf)>,
}

impl CollectorTls {
    /// A connection to the collector at `endpoint`. It opens at its first use, and opens again after a
    /// failure.
    ///
    /// The files are read when the connection opens. If they cannot be used, the connection fails with the
    /// reason, and the next attempt reads them again. So they may be created later than the process.
    pub(super) fn channel(self, endpoint: &Uri, connect_timeout: Duration) -> Channel {
        let host = endpoint.host().unwrap_or_default();
        let address = format!("{host}:{}", endpoint.port_u16().unwrap_or(DEFAULT_PORT));
        let loaded = Arc::new(OnceLock::new());
        let dialer = Dialer::from_fn(move |address: String| {
            let (files, loaded) = (self.clone(), Arc::clone(&loaded));
            async move {
                let tls = files.load(&loaded).await?;
                tls.connect(&address, || TcpStream::connect(address.clone())).await
            }
        });
        // The dialer ignores the URI. tonic refuses one with https, because it does not know our TLS.
        let settings = Endpoint::from_static("http://collector").origin(endpoint.clone());
        dialer.connect_lazy(settings, &address, connect_timeout)
    }

    /// Reads the files, unless an earlier connection has done so. After that, `Tls` notices when they change.
    pub(super) async fn load(self, loaded: &OnceLock<Tls>) -> io::Result<Tls> {
        if let Some(tls) = loaded.get() {
            return Ok(tls.clone());
        }
        let reading = tokio::task::spawn_blocking(move || Tls::of_client(self.ca_file, self.identity));
        let tls = reading.await.map_err(io::Error::other)?.map_err(io::Error::other)?;
        Ok(loaded.get_or_init(|| tls).clone())
    }
}
