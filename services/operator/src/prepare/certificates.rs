//! Creates the CA of a release and the certificate of its servers.

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, Error, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use std::time::{Duration, SystemTime};
use thalweg_tls::tokio_rustls::rustls::pki_types::PrivateSec1KeyDer;
use thalweg_tls::tokio_rustls::rustls::pki_types::pem::PemObject;
use yasna::models::ObjectIdentifier;

/// How long the certificates are valid.
const LIFETIME: Duration = Duration::from_secs(3_650 * 86_400);
/// Certificates are valid from this time before their creation, because the clocks of nodes differ.
const CLOCK_SKEW: Duration = Duration::from_secs(3_600);
/// The algorithm of a key on the curve P-256, as PKCS #8 names it.
const P256: [&[u64]; 2] = [&[1, 2, 840, 10045, 2, 1], &[1, 2, 840, 10045, 3, 1, 7]];

/// A certificate and its private key, as PEM.
pub(super) struct Pair {
    pub(super) certificate: String,
    pub(super) key: String,
}

/// A new CA.
pub(super) fn ca(release: &str) -> Result<Pair, Error> {
    let (mut params, key) = begin(&format!("{release} CA"), &[])?;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(Pair { certificate: params.self_signed(&key)?.pem(), key: key.serialize_pem() })
}

/// A new certificate for servers, which also connect to each other.
pub(super) fn of_servers(release: &str, names: &[String], ca: &Pair) -> Result<Pair, Error> {
    let issuer = Issuer::from_ca_cert_pem(&ca.certificate, read_key(&ca.key)?)?;
    let (mut params, key) = begin(release, names)?;
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    Ok(Pair { certificate: params.signed_by(&key, &issuer)?.pem(), key: key.serialize_pem() })
}

fn begin(common_name: &str, names: &[String]) -> Result<(CertificateParams, KeyPair), Error> {
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    let now = SystemTime::now();
    (params.not_before, params.not_after) = ((now - CLOCK_SKEW).into(), (now + LIFETIME).into());
    Ok((params, KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?))
}

/// Reads a key in the format PKCS #8, or in the format SEC 1 of a CA that Helm has created.
fn read_key(pem: &str) -> Result<KeyPair, Error> {
    let Ok(sec1) = PrivateSec1KeyDer::from_pem_slice(pem.as_bytes()) else { return KeyPair::from_pem(pem) };
    KeyPair::try_from(yasna::construct_der(|key| {
        key.write_sequence(|key| {
            key.next().write_u8(0);
            key.next().write_sequence(|algorithm| {
                P256.iter().for_each(|id| algorithm.next().write_oid(&ObjectIdentifier::from_slice(id)));
            });
            key.next().write_bytes(sec1.secret_sec1_der());
        });
    }))
}
