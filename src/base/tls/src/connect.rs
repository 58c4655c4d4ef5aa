//! Opens encrypted connections, and explains why one cannot be opened.

use std::future::Future;
use std::io;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{CertificateError, ClientConfig, Error};
use tokio_util::either::Either;

use crate::certificate::Certificate;
use crate::read_ahead::ReadAhead;
use crate::trust::{IS_A_CA, UNSUPPORTED_SIGNATURE};
use crate::{Expiry, Tls};

impl Tls {
    /// Opens an encrypted connection to `address` (`host:port`), and checks that the server's certificate is
    /// for this host. `dial` opens the byte stream.
    ///
    /// After [`or_plaintext`](Self::or_plaintext), returns a byte stream without TLS if TLS fails.
    pub async fn connect<T, F>(
        &self,
        address: &str,
        dial: impl Fn() -> F,
    ) -> io::Result<Either<TlsStream<ReadAhead<T>>, T>>
    where
        T: AsyncRead + AsyncWrite + Unpin,
        F: Future<Output = io::Result<T>>,
    {
        let name = host_of(address)?;
        let connector = TlsConnector::from(self.current().await.client.clone());
        let error = match connector.connect(name, ReadAhead::new(dial().await?)).await {
            Ok(mut stream) => {
                stream.get_mut().1.set_buffer_limit(Some(crate::WRITE_BYTES));
                return Ok(Either::Left(stream));
            }
            Err(error) => error,
        };
        if !self.allows_plaintext {
            return Err(io::Error::new(error.kind(), self.explain(address, &error)));
        }
        if let Some(Error::InvalidCertificate(_)) = cause(&error) {
            tracing::warn!(error = %self.explain(address, &error), "connecting without TLS");
        }
        dial().await.map(Either::Right)
    }

    /// Encrypts a connection to `address` for HTTP/1.1.
    pub async fn connect_http1<T>(&self, address: &str, stream: T) -> io::Result<TlsStream<T>>
    where
        T: AsyncRead + AsyncWrite + Unpin,
    {
        let mut config = ClientConfig::clone(&self.current().await.client);
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        let connected = TlsConnector::from(Arc::new(config)).connect(host_of(address)?, stream).await;
        connected.map_err(|error| io::Error::new(error.kind(), self.explain(address, &error)))
    }

    /// Connects to another server to see when its certificate ends. `what` names that certificate in the result.
    pub async fn expiry_of<T, F>(
        &self,
        address: &str,
        what: &str,
        dial: impl Fn() -> F,
    ) -> io::Result<Option<Expiry>>
    where
        T: AsyncRead + AsyncWrite + Unpin,
        F: Future<Output = io::Result<T>>,
    {
        // A resumed session would tell the certificate of an earlier connection.
        let mut config = ClientConfig::clone(&self.current().await.client);
        config.resumption = Resumption::disabled();
        let stream = TlsConnector::from(Arc::new(config)).connect(host_of(address)?, dial().await?).await?;
        let shown = stream.get_ref().1.peer_certificates().unwrap_or_default();
        Ok(Expiry::first(&shown.iter().filter_map(|der| Certificate::parse(der)).collect::<Vec<_>>(), what))
    }

    fn explain(&self, address: &str, error: &io::Error) -> String {
        explain(address, &self.trusted(), error)
    }
}

/// Why a connection has failed. `trusted` names the CAs.
pub(crate) fn explain(address: &str, trusted: &str, error: &io::Error) -> String {
    match cause(error) {
        // The signature is wrong if another CA has the same name.
        Some(Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature)) => {
            format!(
                "the certificate of {address} is not signed by {trusted}, or the server leaves out an intermediate CA"
            )
        }
        Some(Error::InvalidCertificate(
            CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        )) => format!("the certificate of {address} {UNSUPPORTED_SIGNATURE}"),
        Some(Error::InvalidCertificate(CertificateError::Other(other)))
            if other.0.downcast_ref() == Some(&webpki::Error::CaUsedAsEndEntity) =>
        {
            format!("the certificate of {address} {IS_A_CA}")
        }
        Some(Error::InvalidCertificate(CertificateError::Other(other)))
            if other.0.downcast_ref() == Some(&webpki::Error::UnsupportedCertVersion) =>
        {
            format!(
                "the certificate of {address} is of X.509 version 1; issue one of version 3, with a subjectAltName"
            )
        }
        Some(Error::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. }))
            if presented.is_empty() =>
        {
            format!("the certificate of {address} has no subjectAltName, and a common name is not enough")
        }
        Some(Error::InvalidCertificate(error)) => {
            format!("the certificate of {address} is not accepted: {error}")
        }
        Some(Error::AlertReceived(alert)) => format!("{address} refused the TLS connection: {alert:?}"),
        Some(Error::InvalidMessage(_)) | None => format!("{address} does not answer with TLS: {error}"),
        Some(error) => format!("TLS with {address} failed: {error}"),
    }
}

pub(crate) fn host_of(address: &str) -> io::Result<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, format!("{address} has no valid host name")))
}

/// The error of rustls, unless the connection itself failed.
fn cause(error: &io::Error) -> Option<&Error> {
    error.get_ref().and_then(|error| error.downcast_ref())
}
