//! Encrypted connections between clients and servers, and between servers.

use crate::harness::{Certificates, Cli, Cluster, Dev, Setup, eventually, free_ports};
use base64::Engine;
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, KeyPair};

fn dev(certificates: &Certificates, more: &[(&'static str, &str)]) -> Dev {
    let files = ["THALWEG_TLS", "THALWEG_TLS_CA_FILE", "THALWEG_TLS_CERT_FILE", "THALWEG_TLS_KEY_FILE"];
    let of_server = certificates.of_server("required");
    let value = |name: &str| of_server.iter().find(|(found, _)| found == name).unwrap().1.clone();
    let mut variables: Vec<_> = files.map(|name| (name, value(name))).to_vec();
    variables.extend(more.iter().map(|(name, value)| (*name, (*value).to_owned())));
    Dev::start_with_variables(variables)
}

#[test]
fn a_cluster_works_with_tls_on_every_port() {
    let certificates = Certificates::new();
    let cluster = Cluster::start_with(Setup {
        coordinators: 1,
        controller_flags: vec!["--offsets-topic-partitions", "4", "--transactions-topic-partitions", "4"],
        variables: certificates.of_server("required"),
        command_variables: certificates.of_client(),
        ..Setup::default()
    });
    cluster.create_topic("events", 3, &[]);
    cluster.cli(&["produce", "events", "--key", "a"]).input("one\n").run().ok();
    cluster.cli(&["produce", "events", "--key", "a", "--transactional-id", "t"]).input("two\n").run().ok();
    let read =
        ["consume", "events", "--group", "readers", "--auto-offset-reset", "earliest", "--max-records", "2"];
    let read = cluster.cli(&read).args(["--isolation", "read_committed"]).run().ok();
    assert_eq!(read.text(), "one\ntwo\n");

    // Ports between servers refuse clients without a certificate of a server.
    let controllers = cluster.controllers();
    let controller = controllers.split(',').next().unwrap();
    let health = |more: &[&str]| {
        Cli::new(&["health", controller, "--tls-ca-file", &certificates.path("ca.crt")]).args(more).run()
    };
    certificates.create(&["create-client", "reader"]);
    let (cert, key) = (certificates.path("reader.crt"), certificates.path("reader.key"));
    for more in [&[][..], &["--tls-cert-file", &cert, "--tls-key-file", &key]] {
        let refused = health(more);
        assert_eq!(refused.code, 1, "{}", refused.text());
        assert!(refused.stderr.contains("this port is for servers"), "{}", refused.stderr);
    }
    let (cert, key) = (certificates.path("localhost.crt"), certificates.path("localhost.key"));
    // A controller is not ready during an election, which a busy machine can cause.
    eventually("a server's certificate is accepted", || {
        (health(&["--tls-cert-file", &cert, "--tls-key-file", &key]).code == 0).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn clients_learn_why_tls_fails() {
    let (certificates, foreign) = (Certificates::new(), Certificates::new());
    let dev = dev(&certificates, &[]);
    let plaintext = dev.cli(&["topic", "list"]).run();
    assert_eq!(plaintext.code, 1);
    assert!(plaintext.stderr.contains("this port requires TLS"), "{}", plaintext.stderr);
    assert!(plaintext.stderr.contains("--tls-ca-file"), "{}", plaintext.stderr);
    let other_ca = dev.cli(&["topic", "list", "--tls-ca-file", &foreign.path("ca.crt")]).run();
    assert_eq!(other_ca.code, 1);
    let expected = format!("is not signed by a CA in {}", foreign.path("ca.crt"));
    assert!(other_ca.stderr.contains(&expected), "{}", other_ca.stderr);

    let without_tls = Dev::start();
    let refused = without_tls.cli(&["topic", "list", "--tls-ca-file", &certificates.path("ca.crt")]).run();
    assert_eq!(refused.code, 1);
    assert!(refused.stderr.contains("does not answer with TLS"), "{}", refused.stderr);
}

#[test]
#[ignore = "slow"]
fn replaced_certificates_are_used_without_a_restart() {
    let (certificates, old) = (Certificates::new(), tempfile::NamedTempFile::new().unwrap());
    std::fs::copy(certificates.path("ca.crt"), old.path()).unwrap();
    let old = old.path().to_str().unwrap();
    let metrics = format!("127.0.0.1:{}", free_ports(1)[0]);
    let settings = [
        ("THALWEG_METRICS_LISTEN", metrics.as_str()),
        ("THALWEG_METRICS_TLS", "required"),
        ("THALWEG_TLS_RELOAD_INTERVAL", "200ms"),
    ];
    let mut dev = dev(&certificates, &settings);
    let health = |ca: &str| Cli::new(&["health", &metrics, "--tls-ca-file", ca]).run();
    health(old).ok();
    let list = |dev: &Dev, ca: &str| dev.cli(&["topic", "list", "--tls-ca-file", ca]).run();
    list(&dev, old).ok();
    certificates.replace();
    let new = certificates.path("ca.crt");
    eventually("the new certificate is used", || (list(&dev, &new).code == 0).then_some(()));
    assert_eq!(list(&dev, old).code, 1);
    // The port for metrics uses the new certificate, too, and accepts only TLS.
    health(&new).ok();
    assert_eq!(health(old).code, 1);
    // The parts of the server trust the new CA, too.
    dev.cli(&["topic", "create", "events", "--tls-ca-file", &new]).run().ok();
    dev.stop();
}

#[test]
fn unusable_files_are_refused_at_the_start() {
    let certificates = Certificates::new();
    let [ca, cert, key] = ["ca.crt", "localhost.crt", "localhost.key"].map(|name| certificates.path(name));
    let missing = certificates.path("missing.crt");
    let home = tempfile::tempdir().unwrap();
    for (files, named, why) in [
        ([&ca, &key, &cert], &key, "are the files swapped?"),
        ([&ca, &missing, &key], &missing, "cannot read"),
        ([&cert, &cert, &key], &cert, "is not signed by a CA"),
        ([&key, &cert, &key], &key, "are the files swapped?"),
    ] {
        let [ca, cert, key] = files;
        let refused = Cli::new(&["dev", "--listen", "127.0.0.1:0", "--tls", "required", "--data-dir"])
            .args([home.path()])
            .args(["--tls-ca-file", ca, "--tls-cert-file", cert, "--tls-key-file", key])
            .run();
        assert_eq!(refused.code, 2, "{}", refused.stderr);
        assert!(
            refused.stderr.contains(named.as_str()) && refused.stderr.contains(why),
            "{}",
            refused.stderr
        );
    }
    let incomplete = Cli::new(&["dev", "--tls", "permissive", "--tls-ca-file", &ca]).run();
    assert!(incomplete.stderr.contains("--tls-cert-file is missing"), "{}", incomplete.stderr);
}

#[test]
fn servers_with_another_ca_must_list_their_names() {
    let files = Certificates::new();
    let mut params = CertificateParams::new(["*.example.com", "127.0.0.1"].map(str::to_owned)).unwrap();
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let key = KeyPair::generate().unwrap();
    let certificate = params.self_signed(&key).unwrap().pem();
    std::fs::write(files.path("ca.crt"), &certificate).unwrap();
    std::fs::write(files.path("localhost.crt"), &certificate).unwrap();
    std::fs::write(files.path("localhost.key"), key.serialize_pem()).unwrap();

    let [ca, cert, key, data] =
        ["ca.crt", "localhost.crt", "localhost.key", "data"].map(|name| files.path(name));
    let refused = Cli::new(&["dev", "--listen", "127.0.0.1:0", "--tls", "required", "--data-dir", &data])
        .args(["--tls-ca-file", &ca, "--tls-cert-file", &cert, "--tls-key-file", &key])
        .run();
    assert_eq!(refused.code, 2, "{}", refused.stderr);
    assert!(refused.stderr.contains("all servers need --tls-server-names"), "{}", refused.stderr);

    let listed = dev(&files, &[("THALWEG_TLS_SERVER_NAMES", "127.0.0.1")]);
    listed.cli(&["topic", "create", "events", "--tls-ca-file", &ca]).run().ok();

    let only_metrics = Dev::start_with_variables(vec![
        ("THALWEG_METRICS_TLS", "required".to_owned()),
        ("THALWEG_METRICS_LISTEN", "127.0.0.1:0".to_owned()),
        ("THALWEG_TLS_CA_FILE", ca),
        ("THALWEG_TLS_CERT_FILE", cert),
        ("THALWEG_TLS_KEY_FILE", key),
    ]);
    only_metrics.cli(&["topic", "create", "events"]).run().ok();
}

#[test]
#[ignore = "slow"]
fn keys_are_never_logged() {
    let certificates = Certificates::new();
    certificates.create(&["create-client", "writer"]);
    let mut dev = dev(&certificates, &[("THALWEG_LOG_LEVEL", "trace")]);
    let [ca, cert, key] = ["ca.crt", "writer.crt", "writer.key"].map(|name| certificates.path(name));
    let files = ["--tls-ca-file", &ca, "--tls-cert-file", &cert, "--tls-key-file", &key];
    dev.cli(&["topic", "create", "events"]).args(files).run().ok();
    let written = dev.cli(&["produce", "events"]).args(files).input("one\n").run().ok();
    // The files are read again, and refused.
    std::fs::copy(&cert, certificates.path("localhost.crt")).unwrap();
    eventually("the wrong file is noticed", || {
        dev.cli(&["topic", "list"]).args(files).run().ok();
        String::from_utf8_lossy(&dev.log()).contains("the new TLS files cannot be used").then_some(())
    });
    dev.stop();
    let log = [dev.log(), written.stderr.into_bytes(), written.stdout].concat();
    assert!(log.len() > 10_000, "the server logs at trace level");
    for name in ["localhost.key", "writer.key", "ca.key"] {
        let pem = std::fs::read_to_string(certificates.path(name)).unwrap();
        let base64: String = pem.lines().filter(|line| !line.starts_with("-----")).collect();
        let der = base64::engine::general_purpose::STANDARD.decode(&base64).unwrap();
        // A PKCS #8 file of a P-256 key has 36 bytes before the 32 secret ones.
        let secret = &der[36..68];
        let hex: String = secret.iter().map(|byte| format!("{byte:02x}")).collect();
        let list = format!("{secret:?}");
        for shown in [&base64.as_bytes()[48..88], hex.as_bytes(), list.as_bytes(), secret] {
            assert!(!log.windows(shown.len()).any(|part| part == shown), "{name} is in the log");
        }
    }
}
