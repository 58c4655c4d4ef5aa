//! Checks that the TLS files fit together, and builds the settings of rustls from them.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::{ClientHello, ResolvesServerCert};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{CipherSuite, ClientConfig, Error, ServerConfig};

use crate::certificate::Certificate;
use crate::files::{Input, read_bytes, read_certificates, read_identity};
use crate::name::{Names, ServerNames, is_for_host};
use crate::trust::{Cause, ProofOfKey, Refusal, Side, Trust};
use crate::{Expiry, TlsError};

/// The protocol that gRPC needs: HTTP/2.
const ALPN: &[u8] = b"h2";
/// The protocol of clients without HTTP/2.
const ALPN_HTTP1: &[u8] = b"http/1.1";

/// The optional settings of a server.
#[derive(Debug, Clone, Default)]
pub struct ServerOptions {
    /// The names that make a certificate a server's: host names, `*.DOMAIN`, IP addresses, SPIFFE ids, or `*` for all.
    /// If empty, `thalweg cert` must have created the certificates of all servers, or they must have the same SPIFFE id.
    pub server_names: Vec<String>,
    /// Further CAs that sign the certificates of clients, but never those of servers.
    pub client_ca_file: Option<PathBuf>,
    /// The files with a certificate and its key for the clients' port. Any CA may have signed it.
    pub public_identity: Option<(PathBuf, PathBuf)>,
}

/// The paths of the files.
#[derive(Debug, Clone)]
pub(crate) struct Files {
    /// Certificates of the CAs that others' certificates must be signed by. `None` means the CAs that this
    /// machine trusts.
    pub(crate) ca: Option<PathBuf>,
    /// The own certificate with its intermediate certificates, and its key.
    pub(crate) identity: Option<(PathBuf, PathBuf)>,
    /// Set if this process accepts connections.
    pub(crate) server: Option<ServerOptions>,
}

/// The settings of rustls, built from one reading of the files.
pub(crate) struct Loaded {
    pub(crate) client: Arc<ClientConfig>,
    pub(crate) server: Option<Server>,
    /// The first end of each own certificate and its CAs.
    pub(crate) expiries: Vec<Expiry>,
}

/// The settings for accepted connections.
pub(crate) struct Server {
    /// For the ports between servers.
    pub(crate) internal: PortConfigs,
    /// For the port for clients.
    pub(crate) public: PortConfigs,
    /// Asks for no certificate, and the peer may also choose HTTP/1.1.
    pub(crate) http: Arc<ServerConfig>,
    /// Like `http`, with the certificates for clients.
    pub(crate) web: Arc<ServerConfig>,
    pub(crate) own: Arc<CertifiedKey>,
    pub(crate) for_clients: Arc<ForClients>,
    /// The CAs of servers.
    servers: Trust,
    /// The CAs of servers and those of clients.
    pub(crate) clients: Trust,
    /// The keys of the CAs that are only for clients. One may be signed by a CA of servers.
    keys_for_clients: Vec<Vec<u8>>,
    names: ServerNames,
}

/// The settings of rustls for one kind of port.
pub(crate) struct PortConfigs {
    /// Asks the peer for no certificate.
    pub(crate) silent: Arc<ServerConfig>,
    /// Lets the peer show a certificate. Its chain is not checked in the handshake.
    pub(crate) asking: Arc<ServerConfig>,
}

/// Chooses the certificate of the clients' port.
#[derive(Debug)]
pub(crate) struct ForClients {
    own: Arc<CertifiedKey>,
    public: Option<Arc<CertifiedKey>>,
}

impl ForClients {
    /// The public certificate if it has the host name that a client asks for. A client that uses an IP address
    /// asks for none.
    pub(crate) fn choose(&self, host: Option<&str>) -> &Arc<CertifiedKey> {
        let fits = |public: &&Arc<CertifiedKey>| match host {
            Some(host) => is_for_host(&public.cert[0], host),
            None => Names::of(&public.cert[0]).has_address(),
        };
        self.public.as_ref().filter(fits).unwrap_or(&self.own)
    }
}

impl ResolvesServerCert for ForClients {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(self.choose(hello.server_name())))
    }
}

impl Server {
    /// Checks that a chain is a server's. Returns the certificates from there to the CA.
    ///
    /// Many CAs leave the usages out of the certificates of clients, so it must list both. Others give both to
    /// everyone, so it must also have the name of a server.
    pub(crate) fn check_server(&self, chain: &[CertificateDer<'_>]) -> Result<Vec<Certificate>, Refusal> {
        self.servers.verify(chain, Side::Server, UnixTime::now())?;
        let path = self.servers.verify(chain, Side::Client, UnixTime::now())?;
        if path.iter().any(|one| self.keys_for_clients.contains(&one.key)) {
            return Err("is signed by a CA of --tls-client-ca-file".into());
        }
        if !path[0].has_both_usages {
            return Err("has no extended key usages: servers need serverAuth and clientAuth".into());
        }
        let names = Names::of(&chain[0]);
        if names.hosts_and_addresses().next().is_none() {
            return Err(
                "has no host name and no IP address in its subjectAltName; the common name does not count"
                    .into(),
            );
        }
        self.names.check(&names)?;
        Ok(path)
    }
}

impl Files {
    /// A hash of the files' contents. It changes when a file becomes unreadable, too.
    pub(crate) fn hash(&self) -> u64 {
        let (server, mut hasher) = (self.server.as_ref(), DefaultHasher::new());
        let identities =
            self.identity.iter().chain(server.and_then(|server| server.public_identity.as_ref()));
        let cas = self.ca.iter().chain(server.and_then(|server| server.client_ca_file.as_ref()));
        for path in cas.chain(identities.flat_map(|(cert, key)| [cert, key])) {
            read_bytes(path).map_err(|error| error.kind()).hash(&mut hasher);
        }
        hasher.finish()
    }

    /// Reads and checks the files.
    pub(crate) fn load(&self) -> Result<Loaded, TlsError> {
        let provider = Arc::new(crypto_provider());
        let cas = trusted_cas(self.ca.as_deref())?;
        let trust = Trust::new(cas.clone(), self.trusted());
        let client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(internal)?
            .with_root_certificates(Arc::clone(&trust.roots));
        let Some((cert, key)) = &self.identity else {
            let client = Arc::new(with_alpn(client.with_no_client_auth()));
            return Ok(Loaded { client, server: None, expiries: Vec::new() });
        };
        let own = Arc::new(read_identity(Input::File(cert), Input::File(key), &provider)?);
        let resolver = Arc::new(SingleCertAndKey::from(Arc::clone(&own)));
        let client = Arc::new(with_alpn(client.with_client_cert_resolver(resolver)));
        let Some(options) = &self.server else {
            // The servers may know another CA, which signed the client's certificate.
            return Ok(Loaded {
                client,
                server: None,
                expiries: vec![check_dates(cert, &own, &trust, Side::Client)?],
            });
        };

        let server = server(options, own, trust, cas, &provider)?;
        let path = server.check_server(&server.own.cert).map_err(|Refusal { cause, text }| {
            let is_for_browsers = cause == Cause::Usage(Side::Client);
            let hint = "; servers also connect to each other, so set the certificate of a public CA with --tls-public-cert-file";
            TlsError(format!("{} {text}{}", named(cert), if is_for_browsers { hint } else { "" }))
        })?;
        let mut expiries = Vec::from_iter(Expiry::first(&path, &named(cert)));
        if let Some(((cert, _), public)) =
            options.public_identity.as_ref().zip(server.for_clients.public.as_ref())
        {
            expiries.push(check_public(cert, public)?);
        }
        Ok(Loaded { client, server: Some(server), expiries })
    }

    /// Whose signature the certificates of others need.
    pub(crate) fn trusted(&self) -> String {
        match &self.ca {
            Some(ca) => format!("a CA in {}", ca.display()),
            None => "a CA that this machine trusts".to_owned(),
        }
    }
}

fn server(
    options: &ServerOptions,
    own: Arc<CertifiedKey>,
    servers: Trust,
    mut cas: Vec<CertificateDer<'static>>,
    provider: &Arc<CryptoProvider>,
) -> Result<Server, TlsError> {
    let mut for_clients = options
        .client_ca_file
        .as_deref()
        .map(|file| trusted_cas(Some(file)))
        .transpose()?
        .unwrap_or_default();
    // The file of an intermediate CA often contains the root too.
    for_clients.retain(|ca| !cas.contains(ca));
    let keys_for_clients = for_clients.iter().filter_map(|ca| Some(Certificate::parse(ca)?.key)).collect();
    cas.extend(for_clients);
    let clients = Trust::new(cas, "a CA of the broker's --tls-ca-file or --tls-client-ca-file".to_owned());
    let public = options
        .public_identity
        .as_ref()
        .map(|(cert, key)| read_identity(Input::File(cert), Input::File(key), provider).map(Arc::new));
    let for_clients = Arc::new(ForClients { own: Arc::clone(&own), public: public.transpose()? });
    let for_servers: Arc<dyn ResolvesServerCert> = Arc::new(SingleCertAndKey::from(Arc::clone(&own)));
    let config = |shown: &Arc<dyn ResolvesServerCert>, asked: Option<&Trust>, protocols: &[&[u8]]| {
        let builder = ServerConfig::builder_with_provider(Arc::clone(provider));
        let builder = builder.with_safe_default_protocol_versions().map_err(internal)?;
        let builder = match asked {
            Some(trust) => builder.with_client_cert_verifier(Arc::new(ProofOfKey::new(trust))),
            None => builder.with_no_client_auth(),
        };
        let mut config = builder.with_cert_resolver(Arc::clone(shown));
        config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
        // Many clients prefer the slower ciphers.
        config.ignore_client_order = true;
        Ok::<_, TlsError>(Arc::new(config))
    };
    let port = |shown: Arc<dyn ResolvesServerCert>, trust: &Trust| {
        Ok::<_, TlsError>(PortConfigs {
            silent: config(&shown, None, &[ALPN])?,
            asking: config(&shown, Some(trust), &[ALPN])?,
        })
    };
    Ok(Server {
        http: config(&for_servers, None, &[ALPN, ALPN_HTTP1])?,
        web: config(&(for_clients.clone() as _), None, &[ALPN, ALPN_HTTP1])?,
        internal: port(for_servers, &servers)?,
        public: port(for_clients.clone(), &clients)?,
        names: match options.server_names.is_empty() {
            true => ServerNames::Unlisted(Names::of(&own.cert[0])),
            false => ServerNames::Listed(options.server_names.clone()),
        },
        own,
        for_clients,
        servers,
        clients,
        keys_for_clients,
    })
}

fn named(path: &Path) -> String {
    format!("the certificate in {}", path.display())
}

/// Checks that a certificate is valid now, whoever has signed it. Returns its end.
fn check_dates(path: &Path, identity: &CertifiedKey, trust: &Trust, side: Side) -> Result<Expiry, TlsError> {
    // The dates are checked before all else.
    if let Err(Refusal { cause: Cause::Dates, text }) =
        trust.verify(&identity.cert[..1], side, UnixTime::now())
    {
        return Err(TlsError(format!("{} {text}", named(path))));
    }
    let not_after = Certificate::parse(&identity.cert[0]).unwrap_or_default().not_after;
    Ok(Expiry { what: named(path), at: SystemTime::UNIX_EPOCH + not_after })
}

/// Checks the certificate for the clients' port, as far as that is possible without its CA. Returns its end.
fn check_public(path: &Path, public: &CertifiedKey) -> Result<Expiry, TlsError> {
    let nobody = Trust::new(Vec::new(), String::new());
    let why = match nobody.verify(&public.cert[..1], Side::Server, UnixTime::now()) {
        Err(Refusal { cause: Cause::Usage(_), text }) => text,
        _ if Names::of(&public.cert[0]).hosts_and_addresses().next().is_none() => {
            "has no host name and no IP address in its subjectAltName".to_owned()
        }
        _ => return check_dates(path, public, &nobody, Side::Server),
    };
    Err(TlsError(format!("{} {why}", named(path))))
}

/// The certificates of the CAs in a file, or else those that this machine trusts. There is at least one.
pub fn trusted_cas(file: Option<&Path>) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    read_cas(file.map(Input::File))
}

/// The certificates of the CAs in the content of a file, which errors call `name`. There is at least one.
pub fn parse_cas(name: &str, bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    read_cas(Some(Input::Memory { name, bytes }))
}

pub(crate) fn read_cas(file: Option<Input<'_>>) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let is_readable = |ca: &CertificateDer<'_>| webpki::anchor_from_trusted_cert(ca).is_ok();
    let Some(file) = file else {
        // The machine may have certificates that rustls cannot read. The others work.
        let cas: Vec<_> =
            rustls_native_certs::load_native_certs().certs.into_iter().filter(is_readable).collect();
        let missing = || TlsError("this machine has no list of trusted CAs: name a CA file".to_owned());
        return Some(cas).filter(|cas| !cas.is_empty()).ok_or_else(missing);
    };
    let cas = Some(read_certificates(file)?).filter(|cas| cas.iter().all(is_readable));
    cas.ok_or_else(|| TlsError(format!("{} contains a damaged certificate", file.display())))
}

/// The implementation of the ciphers. rustls panics if it must choose between several itself.
///
/// AES with keys of 128 bits comes first: it is secure, and a third faster than with 256 bits, which rustls
/// prefers.
pub fn crypto_provider() -> CryptoProvider {
    #[expect(
        deprecated,
        reason = "ring has no post-quantum key exchange, which docs/reference/systems.md states"
    )]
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

pub(crate) fn internal(error: Error) -> TlsError {
    TlsError(format!("TLS cannot be set up: {error}"))
}
