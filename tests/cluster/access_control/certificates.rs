//! Client certificates that expire while their connection is open.

use super::Secured;
use crate::harness::{Certificates, RunningCommand};
use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
use std::time::{Duration, SystemTime};

/// A little more than the interval at which the readers check their TLS files.
const FILES_CHECKED: Duration = Duration::from_secs(3);

#[test]
#[ignore = "slow"]
fn a_reader_needs_a_new_certificate_when_its_old_one_expires() {
    // `thalweg cert` creates no certificates for seconds, so the clients have a CA of their own.
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "clients");
    let (key, files) = (KeyPair::generate().unwrap(), Certificates::new());
    let ca = files.path("ca.crt");
    let both = std::fs::read_to_string(&ca).unwrap() + &params.self_signed(&key).unwrap().pem();
    std::fs::write(&ca, both).unwrap();
    let issuer = Issuer::new(params, key);
    let key = KeyPair::generate().unwrap();
    std::fs::write(files.path("client.key"), key.serialize_pem()).unwrap();
    let issue = |file: &str, not_after: SystemTime| {
        let mut params = CertificateParams::new(["reader".to_owned()]).unwrap();
        params.not_after = not_after.into();
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        std::fs::write(files.path("new"), params.signed_by(&key, &issuer).unwrap().pem()).unwrap();
        std::fs::rename(files.path("new"), files.path(file)).unwrap();
    };
    let secured = Secured::start(&[
        ("THALWEG_TLS", "required"),
        ("THALWEG_TLS_CA_FILE", &ca),
        ("THALWEG_TLS_CERT_FILE", &files.path("localhost.crt")),
        ("THALWEG_TLS_KEY_FILE", &files.path("localhost.key")),
        ("THALWEG_SUPER_USERS", "cert:reader"),
    ]);
    let admin = |args: &[&str]| secured.by("admin", args).args(["--tls-ca-file", &ca]);
    admin(&["topic", "create", "events", "--partitions", "1"]).run().ok();
    admin(&["produce", "events"]).input("before\n").run().ok();
    let read = |file: &str| {
        let (bootstrap, cert, key) =
            (secured.dev.addr().to_string(), files.path(file), files.path("client.key"));
        let consume = ["consume", "events", "--from-beginning", "--bootstrap", &bootstrap];
        let tls = ["--tls-ca-file", &ca, "--tls-cert-file", &cert, "--tls-key-file", &key];
        RunningCommand::start(&[&consume[..], &tls, &["--tls-reload-interval", "1s"]].concat())
    };

    // On a slow machine, the readers may need more time to start.
    let mut time_to_start = Duration::from_secs(3);
    let ([mut expired, mut renewed], not_after) = loop {
        let started_by = SystemTime::now() + time_to_start;
        let not_after = started_by + FILES_CHECKED;
        let mut readers = ["expired.crt", "renewed.crt"].map(|file| {
            issue(file, not_after);
            read(file)
        });
        let have_read = readers.iter_mut().all(|reader| reader.line_within(time_to_start).is_some());
        issue("renewed.crt", not_after + Duration::from_secs(86_400));
        if have_read && SystemTime::now() < started_by {
            break (readers, not_after);
        }
        time_to_start *= 2;
        assert!(time_to_start < Duration::from_secs(200), "{}", readers[0].stderr_text());
    };
    let left = not_after.duration_since(SystemTime::now()).unwrap_or_default();
    std::thread::sleep(left + Duration::from_secs(1));
    admin(&["produce", "events"]).input("after\n").run().ok();
    assert_eq!(renewed.line(), b"after");
    assert_eq!(expired.line_within(Duration::from_secs(1)), None);
}
