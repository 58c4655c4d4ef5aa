//! Certificates that OpenSSL makes in the shapes of well-known issuers. Each one works, or its error names the cause.

use std::process::Command;

use tempfile::TempDir;
use tokio::io::DuplexStream;

use crate::{Accepted, ServerOptions, Tls, TlsError};

const CA: &str = "basicConstraints=critical,CA:TRUE\nkeyUsage=critical,keyCertSign,cRLSign";
const BOTH: &str = "extendedKeyUsage=serverAuth,clientAuth";
const P256: &str = "-algorithm EC -pkeyopt ec_paramgen_curve:P-256";
const P521: &str = "-algorithm EC -pkeyopt ec_paramgen_curve:P-521";
const RSA: &str = "-algorithm RSA -pkeyopt rsa_keygen_bits:2048";

/// A folder with the CA `root`, its intermediate CA `issuing`, and the server certificate `node` of that one.
struct Pki(TempDir);

/// The options of a server whose certificate has the name `broker`.
fn listed() -> ServerOptions {
    ServerOptions { server_names: vec!["broker".to_owned()], ..ServerOptions::default() }
}

impl Pki {
    fn new() -> Pki {
        let pki = Pki(tempfile::tempdir().unwrap());
        pki.issue("root", "root", P256, CA);
        pki.issue("issuing", "root", RSA, CA);
        pki.issue(
            "node",
            "issuing",
            P256,
            &format!("{BOTH}\nsubjectAltName=DNS:broker,DNS:other,IP:10.0.0.1"),
        );
        pki
    }

    fn openssl(&self, args: &str) {
        let output =
            Command::new("openssl").args(args.split_whitespace()).current_dir(self.0.path()).output();
        let output = output.expect("openssl is installed");
        assert!(output.status.success(), "{args}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Writes `NAME.key`, `NAME.crt`, and `NAME.pem` with the chain up to its root.
    fn issue(&self, name: &str, issuer: &str, key: &str, extensions: &str) {
        self.write("ext", extensions);
        self.openssl(&format!("genpkey {key} -out {name}.key"));
        self.openssl(&format!("req -new -key {name}.key -subj /O=Example/CN={name} -out {name}.csr"));
        let (by, above) = match name == issuer {
            true => (format!("-signkey {name}.key"), String::new()),
            false => (
                format!("-CA {issuer}.crt -CAkey {issuer}.key -CAcreateserial"),
                self.read(&format!("{issuer}.pem")),
            ),
        };
        self.openssl(&format!("x509 -req -in {name}.csr {by} -days 30 -extfile ext -out {name}.crt"));
        let own = if name == issuer { String::new() } else { self.read(&format!("{name}.crt")) };
        self.write(&format!("{name}.pem"), own + &above);
    }

    fn path(&self, name: &str) -> std::path::PathBuf {
        self.0.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap()
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.path(name), content).unwrap();
    }

    fn server(&self, [ca, cert, key]: [&str; 3], options: ServerOptions) -> Result<Tls, TlsError> {
        Tls::of_server_with(self.path(ca), self.path(cert), self.path(key), options)
    }

    fn node(&self, options: ServerOptions) -> Tls {
        self.server(["root.crt", "node.pem", "node.key"], options).unwrap()
    }

    fn client(&self, name: &str) -> Tls {
        Tls::with_certificate(
            self.path("root.crt"),
            self.path(&format!("{name}.pem")),
            self.path(&format!("{name}.key")),
        )
        .unwrap()
    }
}

async fn connect(
    client: &Tls,
    server: &Tls,
    host: &str,
    is_public: bool,
) -> Result<Accepted<DuplexStream>, String> {
    let (near, far) = tokio::io::duplex(64 << 10);
    let (near, address) = (parking_lot::Mutex::new(Some(near)), format!("{host}:1"));
    let connecting = client.connect(&address, || std::future::ready(Ok(near.lock().take().unwrap())));
    let accepting = async {
        if is_public { server.accept_client(far, true).await } else { server.accept(far, true).await }
    };
    let (connected, accepted) = tokio::join!(connecting, accepting);
    connected.map_err(|error| error.to_string())?;
    accepted.map_err(|(error, _)| error.to_string())
}

#[tokio::test]
#[ignore = "slow"]
async fn the_clients_of_usual_issuers_have_a_principal_and_are_no_servers() {
    let pki = Pki::new();
    pki.issue("clients", "root", P256, CA);
    pki.issue("limited", "root", P256, &format!("{CA}\nnameConstraints=permitted;DNS:shop"));
    let server = pki.node(ServerOptions {
        server_names: vec!["other".to_owned()],
        client_ca_file: Some(pki.path("clients.crt")),
        public_identity: None,
    });
    let spire = format!(
        "{BOTH}\nbasicConstraints=critical,CA:FALSE\nsubjectAltName=URI:spiffe://example.com/shop,DNS:broker"
    );
    let vault = format!(
        "{BOTH}\nkeyUsage=critical,digitalSignature,keyAgreement\nsubjectAltName=DNS:a.shop,DNS:vault,IP:10.0.0.2"
    );
    let cases = [
        ("spire", "issuing", P256, spire.as_str(), "spiffe://example.com/shop"),
        ("vault", "issuing", RSA, &vault, "cert:vault"),
        // cert-manager sets no extended key usage by default.
        (
            "manager",
            "root",
            RSA,
            "keyUsage=critical,digitalSignature,keyEncipherment\nsubjectAltName=DNS:a.svc,DNS:a",
            "cert:a.svc",
        ),
        ("Person", "root", "-algorithm ED25519", "extendedKeyUsage=clientAuth", "cert:person"),
        // The CA of clients cannot make a server, whatever it writes.
        ("fake", "clients", P256, &format!("{BOTH}\nsubjectAltName=DNS:other"), "cert:other"),
        ("web", "root", P256, "extendedKeyUsage=serverAuth", "lacks the extended key usage clientAuth"),
        ("admin", "limited", P256, "extendedKeyUsage=clientAuth", "its CA has name constraints"),
        ("own", "node", P256, BOTH, "lacks CA:TRUE"),
    ];
    for (name, issuer, key, extensions, expected) in cases {
        pki.issue(name, issuer, key, extensions);
        let seen = connect(&pki.client(name), &server, "broker", true).await.unwrap();
        let said = seen.principal.xor(seen.refusal).unwrap();
        assert!(said == expected || (expected.contains(' ') && said.contains(expected)), "{name}: {said}");
        let seen = connect(&pki.client(name), &server, "broker", false).await.unwrap();
        assert!(!seen.is_server && seen.principal.is_none() && seen.refusal.is_some(), "{name}");
    }
    assert!(connect(&server, &server, "10.0.0.1", false).await.unwrap().is_server);
    let listing = pki
        .node(ServerOptions { server_names: vec!["broker".into(), "*.shop".into()], ..Default::default() });
    assert!(connect(&pki.client("vault"), &listing, "broker", false).await.unwrap().is_server);
}

#[tokio::test]
async fn an_application_is_no_server_because_it_has_a_name_of_a_server() {
    let pki = Pki(tempfile::tempdir().unwrap());
    pki.issue("root", "root", P256, CA);
    let common = "DNS:*.example.com,DNS:balancer,IP:10.0.0.1";
    pki.issue("node", "root", P256, &format!("{BOTH}\nsubjectAltName=DNS:broker,{common}"));
    pki.issue("shop", "root", P256, &format!("{BOTH}\nsubjectAltName=DNS:shop,{common}"));
    let unlisted = pki.server(["root.crt", "node.pem", "node.key"], ServerOptions::default());
    assert!(unlisted.unwrap_err().to_string().contains("all servers need --tls-server-names"));

    let server = pki.node(listed());
    assert!(connect(&pki.client("node"), &server, "broker", false).await.unwrap().is_server);
    assert!(!connect(&pki.client("shop"), &server, "broker", false).await.unwrap().is_server);
}

#[tokio::test]
#[ignore = "slow"]
async fn the_clients_port_shows_the_certificate_of_a_public_ca() {
    let pki = Pki::new();
    pki.issue("public-root", "public-root", RSA, CA);
    pki.issue("r11", "public-root", RSA, &format!("{CA}\nextendedKeyUsage=serverAuth"));
    pki.issue("web", "r11", P256, "extendedKeyUsage=serverAuth\nsubjectAltName=DNS:*.example.com");
    let alone = pki.server(["public-root.crt", "web.pem", "web.key"], listed());
    assert!(alone.unwrap_err().to_string().contains("--tls-public-cert-file"));
    let server = pki.node(ServerOptions {
        public_identity: Some((pki.path("web.pem"), pki.path("web.key"))),
        ..listed()
    });
    let outside = Tls::new(pki.path("public-root.crt")).unwrap();
    assert!(connect(&outside, &server, "b.example.com", true).await.is_ok());
    assert!(connect(&outside, &server, "b.example.com", false).await.is_err());
    let (near, far) = tokio::io::duplex(64 << 10);
    let near = parking_lot::Mutex::new(Some(near));
    let browser = outside.connect("b.example.com:1", || std::future::ready(Ok(near.lock().take().unwrap())));
    assert!(tokio::join!(browser, server.accept_browser(far)).0.is_ok());
    for host in ["broker", "10.0.0.1"] {
        assert!(
            connect(&Tls::new(pki.path("root.crt")).unwrap(), &server, host, true).await.is_ok(),
            "{host}"
        );
    }
    server.check_host("b.example.com", true).unwrap();
    assert!(server.check_host("127.0.0.1", false).unwrap_err().to_string().contains("add IP:127.0.0.1"));
    assert_eq!(server.expiries().len(), 2);
}

#[tokio::test]
#[ignore = "slow"]
async fn files_may_have_any_usual_encoding_and_order() {
    let pki = Pki::new();
    pki.openssl("ec -in node.key -out sec1.key");
    pki.openssl("x509 -in node.crt -text -out text.crt");
    let [root, issuing, node, key] =
        ["root.crt", "issuing.crt", "text.crt", "sec1.key"].map(|name| pki.read(name));
    let encodings: [fn(&str) -> Vec<u8>; 8] = [
        |text| format!("\u{feff}{text}").into(),
        |text| text.replace('\n', "\r\n").into(),
        |text| text.replace('\n', "\r").into(),
        |text| text.replace('\n', " \n  ").into(),
        |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_be_bytes).collect(),
        |text| [b"friendlyName: gr\xfcn\n", text.as_bytes()].concat(),
        |text| text.replace("-----BEGIN", "\u{feff}-----BEGIN").into(),
    ];
    let client = Tls::new(pki.path("root.crt")).unwrap();
    for encode in encodings {
        for chain in [[&node, &issuing, &root], [&root, &issuing, &node], [&key, &issuing, &node]] {
            pki.write("chain", encode(&chain.map(|part| part.trim_end()).concat()));
            pki.write("ca", encode(&root));
            pki.write("key", encode(&key));
            let server = pki.server(["ca", "chain", "key"], listed()).unwrap();
            assert!(connect(&client, &server, "broker", true).await.is_ok());
        }
    }
    for convert in
        ["x509 -in issuing.crt -out ca", "x509 -in node.crt -out chain", "pkey -in node.key -out key"]
    {
        pki.openssl(&format!("{convert} -outform DER"));
    }
    pki.server(["ca", "chain", "key"], listed()).unwrap();
}

#[test]
#[ignore = "slow"]
fn what_cannot_be_used_is_refused_with_its_cause() {
    let (pki, server) = (Pki::new(), format!("{BOTH}\nsubjectAltName=DNS:broker"));
    pki.openssl("pkey -in node.key -aes256 -passout pass:secret -out encrypted.key");
    pki.openssl("ec -in node.key -aes256 -passout pass:secret -out old.key");
    pki.openssl("pkcs12 -export -in node.crt -inkey node.key -passout pass:secret -out node.p12");
    pki.issue("p521", "root", P521, &server);
    pki.issue("small", "root", "-algorithm RSA -pkeyopt rsa_keygen_bits:1024", &server);
    pki.issue("big-ca", "big-ca", P521, CA);
    pki.issue("below", "big-ca", P256, &server);
    pki.issue("nameless", "root", P256, BOTH);
    pki.issue("self", "self", P256, &format!("{CA}\n{server}"));
    pki.issue("sha1", "root", P256, &server);
    pki.openssl("x509 -req -in sha1.csr -CA root.crt -CAkey root.key -sha1 -extfile ext -out sha1.crt");
    pki.write("cut.crt", &pki.read("node.crt")[..300]);
    pki.write("utf16.crt", Vec::from_iter(pki.read("node.pem").encode_utf16().flat_map(u16::to_le_bytes)));
    for (files, cause) in [
        (["root.crt", "utf16.crt", "node.key"], "UTF-16 with a byte-order mark"),
        (["root.crt", "node.pem", "encrypted.key"], "passphrase"),
        (["root.crt", "node.pem", "old.key"], "passphrase"),
        (["root.crt", "node.p12", "node.p12"], "PKCS#12"),
        (["root.crt", "node.csr", "node.key"], "a request"),
        (["root.crt", "cut.crt", "node.key"], "cut off"),
        (["root.crt", "node.crt", "node.key"], "ends at the issuer \"issuing\""),
        (["root.crt", "p521.crt", "p521.key"], "curve P-521"),
        (["root.crt", "small.crt", "small.key"], "fewer than 2,048 bits"),
        (["big-ca.crt", "below.crt", "below.key"], "\"big-ca\", which has an ECDSA key with the curve P-521"),
        (["root.crt", "nameless.crt", "nameless.key"], "the common name does not count"),
        (["self.crt", "self.crt", "self.key"], "CA:TRUE"),
        (["root.crt", "sha1.crt", "sha1.key"], "SHA-1"),
    ] {
        let error = pki.server(files, listed()).unwrap_err().to_string();
        assert!(error.contains(cause), "{files:?}: {error}");
    }
}
