//! [`ForeignTls`]: encrypted connections to the servers of another cluster.

use std::io;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::sign::SingleCertAndKey;

use crate::TlsError;
use crate::connect::{explain, host_of};
use crate::files::{Input, read_identity};
use crate::load::{crypto_provider, internal, read_cas};
use crate::read_ahead::ReadAhead;
use crate::trust::Trust;

/// A TLS client whose certificates are in memory. It never shows a certificate of this process, and asks for no
/// application protocol.
#[derive(Debug, Clone)]
pub struct ForeignTls {
    config: Arc<ClientConfig>,
    /// How messages name the CAs.
    trusted: &'static str,
}

impl ForeignTls {
    /// Takes the contents of the files. Without a `ca`, the CAs of this machine are trusted. Without a
    /// `certificate` and a `key`, none is shown.
    pub fn new(ca: &[u8], certificate: &[u8], key: &[u8]) -> Result<ForeignTls, TlsError> {
        let provider = Arc::new(crypto_provider());
        let trusted = if ca.is_empty() { "a CA that this machine trusts" } else { "a CA in the CA file" };
        let cas = read_cas((!ca.is_empty()).then_some(Input::Memory { name: "the CA file", bytes: ca }))?;
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(internal)?
            .with_root_certificates(Trust::new(cas, trusted.to_owned()).roots);
        let config = if certificate.is_empty() && key.is_empty() {
            builder.with_no_client_auth()
        } else {
            let certificate = Input::Memory { name: "the certificate file", bytes: certificate };
            let own =
                read_identity(certificate, Input::Memory { name: "the key file", bytes: key }, &provider)?;
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own)))
        };
        Ok(ForeignTls { config: Arc::new(config), trusted })
    }

    /// Encrypts a connection to `address` (`host:port`), and checks that the server's certificate is for this host.
    pub async fn connect<T>(&self, address: &str, stream: T) -> io::Result<TlsStream<ReadAhead<T>>>
    where
        T: AsyncRead + AsyncWrite + Unpin,
    {
        let connector = TlsConnector::from(Arc::clone(&self.config));
        let connected = connector.connect(host_of(address)?, ReadAhead::new(stream)).await;
        connected.map_err(|error| io::Error::new(error.kind(), explain(address, self.trusted, &error)))
    }
}
