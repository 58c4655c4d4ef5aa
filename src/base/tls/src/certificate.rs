//! [`Certificate`]: the fields of a certificate that webpki does not tell (RFC 5280, 4.1). Nothing here checks a
//! signature.

use std::net::IpAddr;
use std::time::Duration;

use x509_parser::asn1_rs::{BmpString, Tag};
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::oid_registry::{
    OID_EC_P256, OID_KEY_TYPE_EC_PUBLIC_KEY, OID_NIST_EC_P384, OID_NIST_EC_P521, OID_PKCS1_RSAENCRYPTION,
    OID_PKCS1_RSASSAPSS, OID_SIG_ED448, OID_SIG_ED25519, OID_X509_EXT_NAME_CONSTRAINTS,
};
use x509_parser::x509::{AttributeTypeAndValue, SubjectPublicKeyInfo, X509Name, X509Version};

/// What can sign, for error messages.
pub(crate) const SUPPORTED_KEYS: &str =
    "use ECDSA with the curve P-256 or P-384, Ed25519, or RSA with 2,048 to 4,096 bits";

/// The fields of a certificate.
#[derive(Debug, Default)]
pub(crate) struct Certificate {
    /// Whether it has version 3. Older versions have no extensions, and so no host names.
    pub(crate) is_v3: bool,
    pub(crate) issuer: Name,
    pub(crate) subject: Name,
    /// When it expires, since 1970.
    pub(crate) not_after: Duration,
    /// The public key with its algorithm, encoded.
    pub(crate) key: Vec<u8>,
    /// The kind of the key, if it is one that cannot be used.
    pub(crate) unsupported_key: Option<&'static str>,
    pub(crate) is_ca: bool,
    pub(crate) has_name_constraints: bool,
    /// Whether it lists the extended key usages `serverAuth` and `clientAuth`.
    pub(crate) has_both_usages: bool,
    /// The IP addresses among its alternative names.
    pub(crate) addresses: Vec<IpAddr>,
}

/// The subject or the issuer of a certificate.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Name {
    der: Vec<u8>,
    pub(crate) common_names: Vec<String>,
}

impl Name {
    fn new(name: &X509Name<'_>) -> Name {
        Name { der: name.as_raw().to_vec(), common_names: name.iter_common_name().filter_map(text).collect() }
    }

    /// The name for messages, in quotes.
    pub(crate) fn quoted(&self) -> String {
        format!(
            "{:?}",
            self.common_names.last().map_or("", |name| name).chars().take(100).collect::<String>()
        )
    }
}

impl Certificate {
    /// Parses a certificate in DER. `None` if it is damaged.
    pub(crate) fn parse(der: &[u8]) -> Option<Certificate> {
        let Ok(([], parsed)) = x509_parser::parse_x509_certificate(der) else { return None };
        let mut certificate = Certificate {
            is_v3: parsed.version() == X509Version::V3,
            issuer: Name::new(parsed.issuer()),
            subject: Name::new(parsed.subject()),
            not_after: Duration::from_secs(parsed.validity().not_after.timestamp().try_into().unwrap_or(0)),
            key: parsed.public_key().raw.to_vec(),
            unsupported_key: unsupported_key(parsed.public_key()),
            is_ca: parsed.is_ca(),
            has_name_constraints: parsed
                .iter_extensions()
                .any(|one| one.oid == OID_X509_EXT_NAME_CONSTRAINTS),
            ..Certificate::default()
        };
        for extension in parsed.iter_extensions() {
            match extension.parsed_extension() {
                ParsedExtension::ExtendedKeyUsage(usages) => {
                    certificate.has_both_usages = usages.server_auth && usages.client_auth;
                }
                ParsedExtension::SubjectAlternativeName(names) => {
                    certificate.addresses = names.general_names.iter().filter_map(address).collect();
                }
                _ => {}
            }
        }
        Some(certificate)
    }
}

/// The text of a part of a name. `as_str` refuses the string types that Windows and older CAs write.
fn text(part: &AttributeTypeAndValue<'_>) -> Option<String> {
    match part.attr_value().tag() {
        Tag::BmpString => BmpString::try_from(part.attr_value().clone()).ok().map(|text| text.string()),
        _ => String::from_utf8(part.as_slice().to_vec()).ok(),
    }
}

fn unsupported_key(key: &SubjectPublicKeyInfo<'_>) -> Option<&'static str> {
    let algorithm = &key.algorithm.algorithm;
    if *algorithm == OID_SIG_ED25519 {
        None
    } else if *algorithm == OID_PKCS1_RSAENCRYPTION {
        let is_small = key.parsed().is_ok_and(|key| key.key_size() < 2_048);
        is_small.then_some("an RSA key with fewer than 2,048 bits")
    } else if *algorithm == OID_KEY_TYPE_EC_PUBLIC_KEY {
        match key.algorithm.parameters().and_then(|curve| curve.as_oid().ok()) {
            Some(curve) if curve == OID_EC_P256 || curve == OID_NIST_EC_P384 => None,
            Some(curve) if curve == OID_NIST_EC_P521 => Some("an ECDSA key with the curve P-521"),
            _ => Some("an ECDSA key with an unusual curve"),
        }
    } else if *algorithm == OID_PKCS1_RSASSAPSS {
        Some("a key of the type RSA-PSS")
    } else if *algorithm == OID_SIG_ED448 {
        Some("an Ed448 key")
    } else {
        Some("a key of an unknown type")
    }
}

fn address(name: &GeneralName<'_>) -> Option<IpAddr> {
    let GeneralName::IPAddress(bytes) = *name else { return None };
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue, KeyPair};

    fn self_signed(params: &CertificateParams) -> Vec<u8> {
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().to_vec()
    }

    #[test]
    fn a_certificate_with_an_invalid_time_is_damaged() {
        // The default end of rcgen.
        const END: &[u8; 15] = b"40960101000000Z";
        let mut der = self_signed(&CertificateParams::default());
        let at = der.windows(END.len()).position(|bytes| bytes == END).unwrap();
        let mut not_after = |time: &[u8; 15]| {
            der[at..at + END.len()].copy_from_slice(time);
            Certificate::parse(&der).map(|certificate| certificate.not_after.as_secs())
        };
        assert_eq!(not_after(b"20330518033320Z"), Some(2_000_000_000));
        assert_eq!(not_after(b"99991231235959Z"), Some(253_402_300_799));
        for invalid in [b"9999123123-2359", b"9999123123.999Z", b"99991331235959Z", b"ZZZZZZZZZZZZZZZ"] {
            assert_eq!(not_after(invalid), None, "{}", invalid.escape_ascii());
        }
    }

    #[test]
    fn a_common_name_may_have_any_type_of_string() {
        for (value, name) in [
            (DnValue::Utf8String("J\u{fc}rgen".to_owned()), "J\u{fc}rgen"),
            (DnValue::BmpString("J\u{fc}rgen".try_into().unwrap()), "J\u{fc}rgen"),
            (DnValue::TeletexString("a_b".try_into().unwrap()), "a_b"),
        ] {
            let mut params = CertificateParams::default();
            params.distinguished_name = DistinguishedName::new();
            params.distinguished_name.push(DnType::CommonName, value);
            assert_eq!(Certificate::parse(&self_signed(&params)).unwrap().subject.common_names, [name]);
        }
    }
}
