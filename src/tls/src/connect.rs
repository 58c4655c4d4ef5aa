//! Opens encrypted connections, and explains why one cannot be opened.

use std::future::Future;
use std::io;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{CertificateError, Error};
use tokio_util::either::Either;

use crate::Tls;
use crate::read_ahead::ReadAhead;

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
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
        let name = ServerName::try_from(host).map_err(|_| {
            io::Error::new(io::ErrorKind::InvalidInput, format!("{address} has no valid host name"))
        })?;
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

    fn explain(&self, address: &str, error: &io::Error) -> String {
        match cause(error) {
            // The signature is wrong if another CA has the same name.
            Some(Error::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature,
            )) => {
                format!("the certificate of {address} is not signed by {}", self.trusted())
            }
            Some(Error::InvalidCertificate(error)) => {
                format!("the certificate of {address} is not accepted: {error}")
            }
            Some(Error::AlertReceived(alert)) => format!("{address} refused the TLS connection: {alert:?}"),
            Some(Error::InvalidMessage(_)) | None => format!("{address} does not answer with TLS: {error}"),
            Some(error) => format!("TLS with {address} failed: {error}"),
        }
    }
}

/// The error of rustls, unless the connection itself failed.
fn cause(error: &io::Error) -> Option<&Error> {
    error.get_ref().and_then(|error| error.downcast_ref())
}
