//! The name of a client in its certificate, and how long the certificate proves it.

use std::time::Duration;

use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, Error, KeyUsage};

/// The start of the year 10000, since 1970. Every certificate has expired by then.
const AFTER_ALL_DATES: Duration = Duration::from_secs(253_402_300_800);

/// How SPIFFE ids begin.
const SPIFFE: &str = "spiffe://";

/// The principal that a certificate proves: its SPIFFE id, or `cert:NAME` with its DNS name. `None` if it has
/// no such name, or several. Then nobody could tell which one counts.
pub fn principal(certificate: &CertificateDer<'_>) -> Option<String> {
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    let mut uris = certificate.valid_uri_names().filter(|uri| uri.starts_with(SPIFFE));
    if let Some(id) = uris.next() {
        return uris.next().is_none().then(|| id.to_owned());
    }
    let mut names = certificate.valid_dns_names();
    let name = names.next()?;
    names.next().is_none().then(|| format!("cert:{}", name.to_ascii_lowercase()))
}

/// When a certificate expires, since 1970. `None` if it cannot be read.
pub(crate) fn not_after(certificate: &CertificateDer<'_>) -> Option<Duration> {
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    // The dates of a certificate cannot be read directly, but the error tells them. They are checked before
    // any signature.
    let time = UnixTime::since_unix_epoch(AFTER_ALL_DATES);
    match certificate.verify_for_usage(&[], &[], &[], time, KeyUsage::client_auth(), None, None).err()? {
        Error::CertExpired { not_after, .. } => Some(Duration::from_secs(not_after.as_secs())),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, KeyPair, SanType};
    use std::time::SystemTime;

    const EXPIRES: Duration = Duration::from_secs(2_000_000_000);

    fn certificate(dns_names: &[&str], uris: &[&str]) -> CertificateDer<'static> {
        let mut params = CertificateParams::default();
        params.not_after = (SystemTime::UNIX_EPOCH + EXPIRES).into();
        let dns_names = dns_names.iter().map(|name| SanType::DnsName((*name).try_into().unwrap()));
        let uris = uris.iter().map(|uri| SanType::URI((*uri).try_into().unwrap()));
        params.subject_alt_names = dns_names.chain(uris).collect();
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone()
    }

    #[test]
    fn a_single_spiffe_id_or_dns_name_is_the_principal() {
        let of = |dns_names: &[&str], uris: &[&str]| principal(&certificate(dns_names, uris));
        let id = "spiffe://example.com/Billing";
        assert_eq!(of(&[], &[id]).as_deref(), Some(id));
        assert_eq!(of(&["a", "b"], &["https://example.com", id]).as_deref(), Some(id), "the id wins");
        assert_eq!(of(&["a"], &[id, "spiffe://example.com/admin"]), None);
        assert_eq!(of(&["Billing"], &["https://example.com"]).as_deref(), Some("cert:billing"));
        assert_eq!(of(&["a", "b"], &[]), None);
        assert_eq!(of(&[], &[]), None);
    }

    #[test]
    fn the_end_of_a_certificate_is_read() {
        assert_eq!(not_after(&certificate(&["a"], &[])), Some(EXPIRES));
    }
}
