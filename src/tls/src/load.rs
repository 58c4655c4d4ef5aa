//! Reads the TLS files, checks that they fit together, and builds the settings of rustls from them.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio_rustls::rustls::client::verify_server_cert_signed_by_trust_anchor;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{
    CertificateError, CipherSuite, ClientConfig, Error, ExtendedKeyPurpose, RootCertStore, ServerConfig,
};

use webpki::{EndEntityCert, KeyUsage};

use crate::TlsError;

/// The protocol that gRPC needs: HTTP/2.
const ALPN: &[u8] = b"h2";
/// The extended key usage `serverAuth`, as an object identifier in DER (RFC 5280, 4.2.1.12).
const SERVER_AUTH: &[u8] = &[43, 6, 1, 5, 5, 7, 3, 1];
/// The extended key usage `clientAuth`.
const CLIENT_AUTH: &[u8] = &[43, 6, 1, 5, 5, 7, 3, 2];
/// The protocol of clients without HTTP/2.
const ALPN_HTTP1: &[u8] = b"http/1.1";
/// The start of the year 10000, when every certificate has expired.
const FAR_FUTURE: Duration = Duration::from_secs(253_402_300_800);

/// The paths of the files, all in PEM format.
#[derive(Debug, Clone)]
pub(crate) struct Files {
    /// Certificates of the CAs that others' certificates must be signed by. `None` means the CAs that this
    /// machine trusts.
    pub(crate) ca: Option<PathBuf>,
    /// The own certificate with its intermediate certificates, and its key.
    pub(crate) identity: Option<(PathBuf, PathBuf)>,
    /// Whether this process accepts connections.
    pub(crate) is_server: bool,
}

/// The settings of rustls, built from one reading of the files.
pub(crate) struct Loaded {
    pub(crate) client: Arc<ClientConfig>,
    pub(crate) server: Option<ServerConfigs>,
    roots: Arc<RootCertStore>,
    /// The end of the own certificate's validity.
    pub(crate) not_after: Option<Duration>,
}

/// The settings of rustls for accepted connections.
pub(crate) struct ServerConfigs {
    /// Asks the peer for no certificate.
    pub(crate) silent: Arc<ServerConfig>,
    /// Lets the peer show a certificate, which the CA must have signed.
    pub(crate) asking: Arc<ServerConfig>,
    /// Like `silent`, but the peer may also choose HTTP/1.1.
    pub(crate) http: Arc<ServerConfig>,
}

impl Loaded {
    /// Whether this is the certificate of a server.
    pub(crate) fn is_server(&self, chain: &[CertificateDer<'_>]) -> bool {
        is_for_servers(chain, &self.roots, UnixTime::now())
    }
}

impl Files {
    /// A hash of the files' contents. It changes when a file becomes unreadable, too.
    pub(crate) fn hash(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        let (cert, key) = self.identity.as_ref().map_or((None, None), |(cert, key)| (Some(cert), Some(key)));
        for path in [self.ca.as_ref(), cert, key].into_iter().flatten() {
            std::fs::read(path).map_err(|error| error.kind()).hash(&mut hasher);
        }
        hasher.finish()
    }

    /// Reads and checks the files.
    pub(crate) fn load(&self) -> Result<Loaded, TlsError> {
        let provider = Arc::new(provider());
        let roots = Arc::new(match &self.ca {
            Some(ca) => read_roots(ca)?,
            None => machine_roots()?,
        });
        let client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(internal)?
            .with_root_certificates(Arc::clone(&roots));
        let Some((cert, key)) = &self.identity else {
            let client = Arc::new(with_alpn(client.with_no_client_auth()));
            return Ok(Loaded { client, server: None, roots, not_after: None });
        };

        let identity = Arc::new(read_identity(cert, key, &provider)?);
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider))
            .allow_unauthenticated()
            .build()
            .map_err(|error| {
                let trusted = self.trusted();
                TlsError(format!("cannot check whether clients are signed by {trusted}: {error}"))
            })?;
        let not_after = self.check_own(cert, &identity.cert, &roots, &*verifier)?;
        let resolver = Arc::new(SingleCertAndKey::from(identity));
        let client = Arc::new(with_alpn(client.with_client_cert_resolver(resolver.clone())));
        let server = || {
            ServerConfig::builder_with_provider(Arc::clone(&provider))
                .with_safe_default_protocol_versions()
                .map_err(internal)
        };
        let with_alpn = |mut config: ServerConfig, protocols: &[&[u8]]| {
            config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
            // Many clients prefer the slower ciphers.
            config.ignore_client_order = true;
            Arc::new(config)
        };
        let silent =
            || Ok::<_, TlsError>(server()?.with_no_client_auth().with_cert_resolver(resolver.clone()));
        let asking = server()?.with_client_cert_verifier(verifier).with_cert_resolver(resolver.clone());
        let server = ServerConfigs {
            silent: with_alpn(silent()?, &[ALPN]),
            asking: with_alpn(asking, &[ALPN]),
            http: with_alpn(silent()?, &[ALPN, ALPN_HTTP1]),
        };
        Ok(Loaded { client, server: self.is_server.then_some(server), roots, not_after })
    }

    /// Whose signature the certificates of others need.
    pub(crate) fn trusted(&self) -> String {
        match &self.ca {
            Some(ca) => format!("a CA in {}", ca.display()),
            None => "a CA that this machine trusts".to_owned(),
        }
    }

    /// Checks that the own certificate is valid now. A server's certificate must also be signed by the CA,
    /// and be usable for both sides of a connection, because servers connect to each other. Returns the end
    /// of its validity.
    fn check_own(
        &self,
        path: &Path,
        chain: &[CertificateDer<'_>],
        roots: &RootCertStore,
        verifier: &dyn ClientCertVerifier,
    ) -> Result<Option<Duration>, TlsError> {
        let wrong = |why: String| TlsError(format!("the certificate in {} {why}", path.display()));
        let now = UnixTime::now();
        let checked = verify_server(chain, roots, now)
            .and_then(|()| verifier.verify_client_cert(&chain[0], &chain[1..], now).map(drop));
        match checked {
            Err(Error::InvalidCertificate(CertificateError::ExpiredContext { time, not_after })) => {
                let since = time.as_secs().saturating_sub(not_after.as_secs());
                return Err(wrong(format!("expired {} ago", rough(since))));
            }
            Err(Error::InvalidCertificate(CertificateError::NotValidYetContext { time, not_before })) => {
                let until = not_before.as_secs().saturating_sub(time.as_secs());
                return Err(wrong(format!("becomes valid in {}: check this machine's clock", rough(until))));
            }
            // The signature is wrong if another CA has the same name.
            Err(Error::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature,
            )) if self.is_server => {
                return Err(wrong(format!("is not signed by {}", self.trusted())));
            }
            Err(Error::InvalidCertificate(CertificateError::InvalidPurposeContext { required, .. }))
                if self.is_server =>
            {
                let side = if required == ExtendedKeyPurpose::ClientAuth { "client" } else { "server" };
                return Err(wrong(format!(
                    "may not be used as a {side}: servers need the extended key usages serverAuth and clientAuth"
                )));
            }
            Err(error) if self.is_server => return Err(wrong(format!("cannot be used: {error}"))),
            Ok(()) if self.is_server && !is_for_servers(chain, roots, now) => {
                return Err(wrong(
                    "has no extended key usages: servers need serverAuth and clientAuth".to_owned(),
                ));
            }
            // The servers may know another CA, which signed the client's certificate.
            Ok(()) | Err(_) => {}
        }
        // The dates of a certificate cannot be read directly, but the error tells them.
        Ok(match verify_server(chain, roots, UnixTime::since_unix_epoch(FAR_FUTURE)) {
            Err(Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) => {
                Some(Duration::from_secs(not_after.as_secs()))
            }
            _ => None,
        })
    }
}

/// Whether the CA has signed this certificate for both sides of a connection, in so many words. Many CAs
/// leave the usages out of the certificates of clients, so a certificate without them opens no port between
/// servers.
fn is_for_servers(chain: &[CertificateDer<'_>], roots: &RootCertStore, time: UnixTime) -> bool {
    let Some((own, intermediates)) = chain.split_first() else { return false };
    let Ok(own) = EndEntityCert::try_from(own) else { return false };
    let algorithms = ring::default_provider().signature_verification_algorithms.all;
    [SERVER_AUTH, CLIENT_AUTH].into_iter().all(|usage| {
        let usage = KeyUsage::required(usage);
        own.verify_for_usage(algorithms, &roots.roots, intermediates, time, usage, None, None).is_ok()
    })
}

/// Checks that a certificate may be used as a server. The first one of the chain is the certificate itself.
fn verify_server(chain: &[CertificateDer<'_>], roots: &RootCertStore, time: UnixTime) -> Result<(), Error> {
    let (own, intermediates) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
    let algorithms = ring::default_provider().signature_verification_algorithms.all;
    verify_server_cert_signed_by_trust_anchor(
        &ParsedCertificate::try_from(own)?,
        roots,
        intermediates,
        time,
        algorithms,
    )
}

/// The implementation of the ciphers. rustls panics if it must choose between several itself.
///
/// AES with keys of 128 bits comes first: it is secure, and a third faster than with 256 bits, which rustls
/// prefers.
fn provider() -> CryptoProvider {
    let mut provider = ring::default_provider();
    provider.cipher_suites.sort_by_key(|suite| {
        !matches!(
            suite.suite(),
            CipherSuite::TLS13_AES_128_GCM_SHA256
                | CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256
                | CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256
        )
    });
    provider
}

fn with_alpn(mut config: ClientConfig) -> ClientConfig {
    config.alpn_protocols = vec![ALPN.to_vec()];
    config
}

fn internal(error: Error) -> TlsError {
    TlsError(format!("TLS cannot be set up: {error}"))
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    std::fs::read(path).map_err(|error| TlsError(format!("cannot read {}: {error}", path.display())))
}

/// Reads at least one certificate.
fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let pem = read(path)?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
    match found {
        Ok(found) if !found.is_empty() => Ok(found),
        _ if PrivateKeyDer::from_pem_slice(&pem).is_ok() => Err(TlsError(format!(
            "{} contains a private key instead of a certificate: are the files swapped?",
            path.display()
        ))),
        _ => Err(TlsError(format!("{} contains no certificate in PEM format", path.display()))),
    }
}

fn read_roots(path: &Path) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in read_certificates(path)? {
        roots.add(certificate).map_err(|error| {
            TlsError(format!("{} contains a damaged certificate: {error}", path.display()))
        })?;
    }
    Ok(roots)
}

/// The CAs that this machine trusts.
fn machine_roots() -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    // The machine may have certificates that rustls cannot read. The others work.
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if roots.is_empty() {
        return Err(TlsError("this machine has no list of trusted CAs: name a CA file".to_owned()));
    }
    Ok(roots)
}

fn read_identity(cert: &Path, key: &Path, provider: &CryptoProvider) -> Result<CertifiedKey, TlsError> {
    let chain = read_certificates(cert)?;
    let pem = read(key)?;
    // The parser's error is left out, because it could quote the file.
    let private = PrivateKeyDer::from_pem_slice(&pem).map_err(|_| {
        let found = if CertificateDer::from_pem_slice(&pem).is_ok() {
            "contains a certificate instead of a private key: are the files swapped?"
        } else {
            "contains no private key in PEM format"
        };
        TlsError(format!("{} {found}", key.display()))
    })?;
    CertifiedKey::from_der(chain, private, provider).map_err(|error| {
        TlsError(match error {
            Error::InconsistentKeys(_) => {
                format!(
                    "the key in {} does not belong to the certificate in {}",
                    key.display(),
                    cert.display()
                )
            }
            _ => format!("the key in {} cannot be used: ECDSA, Ed25519 and RSA keys can", key.display()),
        })
    })
}

/// A time in its largest unit.
fn rough(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} seconds"),
        120..7_200 => format!("{} minutes", seconds / 60),
        7_200..172_800 => format!("{} hours", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}
