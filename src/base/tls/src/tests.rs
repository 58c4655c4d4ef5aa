//! Tests with certificates that are created for each test.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{CipherSuite, ClientConfig, RootCertStore};

use crate::{LOOPBACK_NAMES, OWN_CA_NAME, Tls};

const DAY: Duration = Duration::from_secs(86_400);

/// A certificate authority. All have the same name, like those of `thalweg cert`.
struct Ca {
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Ca {
    fn new() -> Ca {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, OWN_CA_NAME);
        let key = KeyPair::generate().unwrap();
        let pem = params.self_signed(&key).unwrap().pem();
        Ca { pem, issuer: Issuer::new(params, key) }
    }

    /// Returns a certificate for `broker-1` that expires at this time, and its key.
    fn sign(&self, not_after: SystemTime) -> (String, String) {
        let both = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        self.sign_for(not_after, both)
    }

    fn sign_for(&self, not_after: SystemTime, usages: Vec<ExtendedKeyUsagePurpose>) -> (String, String) {
        let names = ["broker-1"].into_iter().chain(LOOPBACK_NAMES).map(str::to_owned);
        let mut params = CertificateParams::new(Vec::from_iter(names)).unwrap();
        params.not_before = (SystemTime::now() - 30 * DAY).into();
        params.not_after = not_after.into();
        params.extended_key_usages = usages;
        let key = KeyPair::generate().unwrap();
        (params.signed_by(&key, &self.issuer).unwrap().pem(), key.serialize_pem())
    }
}

/// A folder with TLS files.
struct Folder(TempDir);

impl Folder {
    /// Writes the CA's certificate and a certificate that it has signed.
    fn new(ca: &Ca) -> Folder {
        let folder = Folder(tempfile::tempdir().unwrap());
        folder.write("ca", &ca.pem);
        folder.replace(ca, SystemTime::now() + DAY);
        folder
    }

    fn replace(&self, ca: &Ca, not_after: SystemTime) {
        let (cert, key) = ca.sign(not_after);
        self.write("cert", &cert);
        self.write("key", &key);
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).unwrap();
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn server(&self) -> Tls {
        Tls::of_server(self.path("ca"), self.path("cert"), self.path("key")).unwrap()
    }

    fn refused(&self) -> String {
        Tls::of_server(self.path("ca"), self.path("cert"), self.path("key")).unwrap_err().to_string()
    }
}

/// Connects `client` to `server`, and sends one byte in each direction. With `only_servers`, fails if the
/// client does not show the certificate of a server.
async fn talk(client: &Tls, server: &Tls, address: &str, only_servers: bool) -> io::Result<()> {
    let server = server.clone();
    let serve = |io: DuplexStream| async move {
        let accepted = server.accept(io, only_servers).await.map_err(|(error, _)| error)?;
        if only_servers && !accepted.is_server {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        let mut stream = accepted.stream;
        let byte = stream.read_u8().await?;
        stream.write_u8(byte).await?;
        stream.shutdown().await
    };
    let (near, far) = tokio::io::duplex(64 << 10);
    let serving = tokio::spawn(serve(far));
    let near = parking_lot::Mutex::new(Some(near));
    let mut stream = client.connect(address, || std::future::ready(Ok(near.lock().take().unwrap()))).await?;
    stream.write_u8(7).await?;
    stream.flush().await?;
    let answer = stream.read_u8().await.map(|byte| assert_eq!(byte, 7));
    serving.await.unwrap().and(answer)
}

#[test]
fn unusable_files_are_refused_and_named() {
    let (ca, other) = (Ca::new(), Ca::new());
    let (cert, key) = ca.sign(SystemTime::now() + DAY);
    let expired = ca.sign(SystemTime::now() - 3 * DAY);
    let foreign = other.sign(SystemTime::now() + DAY);
    let cases: [(&str, [&str; 3], &str); 8] = [
        ("ca", ["", &cert, &key], "contains no certificate"),
        ("cert", [&ca.pem, "nonsense", &key], "contains no certificate"),
        ("cert", [&ca.pem, &key, &cert], "are the files swapped?"),
        ("key", [&ca.pem, &cert, &cert], "are the files swapped?"),
        ("key", [&ca.pem, &cert, "nonsense"], "contains no private key"),
        ("key", [&ca.pem, &cert, &foreign.1], "does not belong to the certificate"),
        ("cert", [&ca.pem, &expired.0, &expired.1], "expired 3 days ago"),
        ("cert", [&ca.pem, &foreign.0, &foreign.1], "is not signed by a CA in"),
    ];
    for (name, [ca, cert, key], expected) in cases {
        let folder = Folder(tempfile::tempdir().unwrap());
        for (name, text) in [("ca", ca), ("cert", cert), ("key", key)] {
            folder.write(name, text);
        }
        let error = folder.refused();
        assert!(error.contains(expected), "{error}");
        assert!(error.contains(folder.path(name).to_str().unwrap()), "{name}: {error}");
    }
    let folder = Folder::new(&ca);
    std::fs::remove_file(folder.path("key")).unwrap();
    assert!(folder.refused().contains(&format!("cannot read {}", folder.path("key").display())));
}

#[tokio::test]
async fn s14_replaced_files_are_used_if_they_fit_together() {
    let (old, new) = (Ca::new(), Ca::new());
    let folder = Folder::new(&old);
    let server = folder.server();
    let (of_old, of_new) = (Folder::new(&old), Folder::new(&new));
    let (old_client, new_client) = (of_old.server(), of_new.server());
    talk(&old_client, &server, "broker-1:9392", true).await.unwrap();

    // A certificate without its key: the old files stay in use.
    folder.write("cert", &new.sign(SystemTime::now() + DAY).0);
    server.check_now();
    talk(&old_client, &server, "broker-1:9392", true).await.unwrap();

    folder.write("ca", &new.pem);
    let not_after = SystemTime::now() + 2 * DAY;
    folder.replace(&new, not_after);
    server.check_now();
    talk(&new_client, &server, "broker-1:9392", true).await.unwrap();
    let known = server.not_after().unwrap();
    assert!(
        not_after.duration_since(known).unwrap() < Duration::from_secs(1),
        "certificates contain whole seconds"
    );

    // Bug s14: a session was resumed under another CA. The client accepts both CAs, and has a session from
    // before the change. Its own certificate is of the old CA.
    of_old.write("ca", &format!("{}{}", old.pem, new.pem));
    old_client.check_now();
    talk(&old_client, &server, "broker-1:9392", false).await.unwrap();
    talk(&old_client, &server, "broker-1:9392", true).await.unwrap_err();
}

#[tokio::test]
async fn connections_use_the_fastest_cipher() {
    let folder = Folder::new(&Ca::new());
    let server = folder.server();
    // Another client, which prefers longer keys.
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(folder.path("ca")).unwrap()).unwrap();
    let mut provider = crate::crypto_provider();
    provider.cipher_suites.sort_by_key(|suite| suite.suite() != CipherSuite::TLS13_AES_256_GCM_SHA384);
    let client = ClientConfig::builder_with_provider(Arc::new(provider));
    let client = client.with_safe_default_protocol_versions().unwrap();
    let client = client.with_root_certificates(roots).with_no_client_auth();
    let name = ServerName::try_from("broker-1").unwrap();
    let (near, far) = tokio::io::duplex(1 << 16);
    let (connected, accepted) =
        tokio::join!(TlsConnector::from(Arc::new(client)).connect(name, near), server.accept(far, false));
    connected.unwrap();
    let accepted = accepted.map_err(|(error, _)| error).unwrap();
    let suite = accepted.stream.get_ref().1.negotiated_cipher_suite().unwrap().suite();
    assert_eq!(suite, CipherSuite::TLS13_AES_128_GCM_SHA256);
}

#[tokio::test]
async fn errors_of_connections_name_the_cause() {
    let ca = Ca::new();
    let folder = Folder::new(&ca);
    let server = folder.server();
    let client = Tls::new(folder.path("ca")).unwrap();
    talk(&client, &server, "broker-1:9292", false).await.unwrap();
    talk(&client, &server, "broker-1:9292", true).await.unwrap_err();

    let other_name = talk(&client, &server, "broker-2:9292", false).await.unwrap_err().to_string();
    assert!(
        other_name.contains("certificate of broker-2:9292") && other_name.contains("broker-1"),
        "{other_name}"
    );
    let foreign = Folder::new(&Ca::new());
    let foreign = Tls::new(foreign.path("ca")).unwrap();
    let error = talk(&foreign, &server, "broker-1:9292", false).await.unwrap_err().to_string();
    assert!(error.contains("broker-1:9292 is not signed by a CA in"), "{error}");
}

#[tokio::test]
async fn plaintext_is_used_only_if_it_is_allowed() {
    let folder = Folder::new(&Ca::new());
    let client = Tls::new(folder.path("ca")).unwrap();
    // A server without TLS closes the connection when it receives something else than HTTP/2.
    let dial = || async { Ok(tokio::io::duplex(64 << 10).0) };
    let error = client.connect("broker-1:9292", dial).await.map(drop).unwrap_err().to_string();
    assert!(error.contains("broker-1:9292 does not answer with TLS"), "{error}");
    let stream = client.or_plaintext().connect("broker-1:9292", dial).await.unwrap();
    assert!(matches!(stream, tokio_util::either::Either::Right(_)));
}

/// Bug s01: a client that called itself a replica disturbed replication.
#[tokio::test]
async fn s01_the_certificate_of_a_client_does_not_open_the_ports_between_servers() {
    let ca = Ca::new();
    let (folder, of_client) = (Folder::new(&ca), Folder::new(&ca));
    let (cert, key) = ca.sign_for(SystemTime::now() + DAY, vec![ExtendedKeyUsagePurpose::ClientAuth]);
    of_client.write("cert", &cert);
    of_client.write("key", &key);
    let client = Tls::with_certificate(of_client.path("ca"), of_client.path("cert"), of_client.path("key"));
    let (client, server) = (client.unwrap(), folder.server());
    talk(&client, &server, "broker-1:9292", false).await.unwrap();
    talk(&client, &server, "broker-1:9392", true).await.unwrap_err();
    assert!(of_client.refused().contains("may not be used as a server"), "{}", of_client.refused());

    // A certificate that does not say what it is for.
    let (cert, key) = ca.sign_for(SystemTime::now() + DAY, Vec::new());
    of_client.write("cert", &cert);
    of_client.write("key", &key);
    client.check_now();
    talk(&client, &server, "broker-1:9292", false).await.unwrap();
    talk(&client, &server, "broker-1:9392", true).await.unwrap_err();
    assert!(of_client.refused().contains("has no extended key usages"), "{}", of_client.refused());
}

#[tokio::test]
async fn without_a_file_the_cas_of_the_machine_count() {
    let server = Folder::new(&Ca::new()).server();
    match Tls::of_client(None, None) {
        Ok(client) => {
            let error = talk(&client, &server, "broker-1:9292", false).await.unwrap_err().to_string();
            assert!(error.contains("is not signed by a CA that this machine trusts"), "{error}");
        }
        // Some containers have none.
        Err(error) => assert!(error.to_string().contains("no list of trusted CAs"), "{error}"),
    }
}
