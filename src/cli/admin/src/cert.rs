//! `thalweg cert`: creates certificates for a cluster without a certificate authority of its own.

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use serde_json::json;
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use thalweg_cli_args::{CertCommand, CertTarget};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_line};
use thalweg_tls::tokio_rustls::rustls::RootCertStore;
use thalweg_tls::tokio_rustls::rustls::pki_types::ServerName;
use thalweg_tls::{LOOPBACK_NAMES, OWN_CA_NAME, Tls, private_key, trusted_cas};

/// Certificates are valid from this time before their creation, because the clocks of machines differ.
const CLOCK_SKEW: Duration = Duration::from_secs(3_600);

/// Runs a subcommand.
pub fn run(global: &Global, command: CertCommand) -> Result<(), CliError> {
    let (written, next) = match command {
        CertCommand::Ca { days, target } => {
            let key = new_key()?;
            let certificate = ca(days).self_signed(&key).map_err(CliError::failed)?;
            let written = write(&target, "ca", &certificate.pem(), &key)?;
            (written, "give ca.crt to all servers and clients, and keep ca.key in a safe place")
        }
        CertCommand::Node { names, days, target } => {
            // Servers also connect to each other.
            let usages = [ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
            let own = LOOPBACK_NAMES.into_iter().filter(|own| !names.iter().any(|name| name == own));
            let names: Vec<String> = names.iter().cloned().chain(own.map(str::to_owned)).collect();
            let written = create_signed(&target, &names, days, &usages)?;
            (written, "start the server with --tls required and these files")
        }
        CertCommand::Client { name, days, target } => {
            let written = create_signed(&target, &[name], days, &[ExtendedKeyUsagePurpose::ClientAuth])?;
            (written, "use it with --tls-cert-file and --tls-key-file")
        }
    };
    let (certificate, key) = (written.certificate.display(), written.key.display());
    match global.output {
        OutputFormat::Text => print_line(&format!("created {certificate}\ncreated {key} (secret)\n{next}")),
        OutputFormat::Json => {
            print_json(&json!({"certificate": certificate.to_string(), "key": key.to_string()}))
        }
    }
}

/// The paths of a new certificate and its key.
struct Written {
    certificate: PathBuf,
    key: PathBuf,
}

/// The default of rcgen depends on its features, and servers sign many times faster with P-256 than with
/// P-384.
fn new_key() -> Result<KeyPair, CliError> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(CliError::failed)
}

/// The contents of a CA's certificate.
fn ca(days: u32) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    named(params, OWN_CA_NAME, days)
}

fn named(mut params: CertificateParams, name: &str, days: u32) -> CertificateParams {
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    let now = SystemTime::now();
    params.not_before = (now - CLOCK_SKEW).into();
    params.not_after = (now + Duration::from_secs(u64::from(days) * 86_400)).into();
    params
}

/// Creates a certificate that the CA in the target folder signs.
fn create_signed(
    target: &CertTarget,
    names: &[String],
    days: u32,
    usages: &[ExtendedKeyUsagePurpose],
) -> Result<Written, CliError> {
    let Some(name) = names.first() else { return Err(CliError::usage("NAME is missing")) };
    if let Some(bad) = names.iter().find(|name| !is_name(name)) {
        return Err(CliError::usage(format_args!("{bad:?} is neither a host name nor an IP address")));
    }
    let issuer = read_ca(&target.dir)?;
    let mut params = CertificateParams::new(names).map_err(CliError::usage)?;
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = usages.to_vec();
    let key = new_key()?;
    let certificate = named(params, name, days).signed_by(&key, &issuer).map_err(CliError::failed)?;
    // A name such as `*.example.com` or `::1` is awkward in a shell.
    write(target, &name.replace(['*', ':'], "_"), &certificate.pem(), &key)
}

/// Whether certificates can contain this host name or IP address.
fn is_name(name: &str) -> bool {
    let host = name.strip_prefix("*.").unwrap_or(name);
    ServerName::try_from(host).is_ok()
}

/// Reads the CA that `create-ca` wrote.
fn read_ca(dir: &Path) -> Result<Issuer<'static, KeyPair>, CliError> {
    let (cert_path, key_path) = (dir.join("ca.crt"), dir.join("ca.key"));
    // This checks that the files fit together. The error names the file.
    Tls::with_certificate(&cert_path, &cert_path, &key_path).map_err(|error| {
        CliError::usage(error)
            .with_hint("create a CA first: thalweg cert create-ca; or set its folder with --dir")
    })?;
    let key = private_key(&key_path).map_err(CliError::failed)?;
    let key = KeyPair::try_from(&key)
        .map_err(|_| CliError::usage(format_args!("{} contains no key of a CA", key_path.display())))?;
    // The new certificate names its issuer, so the CA must have the name that `create-ca` gives.
    let ours = ca(1).self_signed(&key).map_err(CliError::failed)?;
    let found = trusted_cas(Some(&cert_path)).map_err(CliError::failed)?.remove(0);
    let mut both = RootCertStore::empty();
    both.add(found).and_then(|()| both.add(ours.der().clone())).map_err(CliError::failed)?;
    if both.roots[0].subject != both.roots[1].subject {
        let message =
            format_args!("{} is not a CA of `thalweg cert create-ca`", cert_path.display()).to_string();
        return Err(
            CliError::usage(message).with_hint("create the certificate with the tool that created the CA")
        );
    }
    Ok(Issuer::new(ca(1), key))
}

fn write(target: &CertTarget, name: &str, certificate: &str, key: &KeyPair) -> Result<Written, CliError> {
    let written = Written {
        certificate: target.dir.join(format!("{name}.crt")),
        key: target.dir.join(format!("{name}.key")),
    };
    for path in [&written.certificate, &written.key] {
        if path.exists() && !target.overwrite {
            return Err(CliError::failed(format_args!("{} exists already", path.display()))
                .with_hint("replace it with --overwrite, or choose another folder with --dir"));
        }
    }
    std::fs::create_dir_all(&target.dir)
        .map_err(|error| CliError::failed(format_args!("cannot create {}: {error}", target.dir.display())))?;
    write_file(&written.key, &key.serialize_pem(), 0o600)?;
    write_file(&written.certificate, certificate, 0o644)?;
    Ok(written)
}

/// Writes a file as a whole, so that a server never reads half of it.
fn write_file(path: &Path, text: &str, mode: u32) -> Result<(), CliError> {
    let mut new = path.as_os_str().to_owned();
    new.push(".new");
    let create = || {
        // A file that an interrupted command left keeps its mode.
        if Path::new(&new).exists() {
            std::fs::remove_file(&new)?;
        }
        let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&new)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        std::fs::rename(&new, path)
    };
    create().map_err(|error| CliError::failed(format_args!("cannot write {}: {error}", path.display())))
}
