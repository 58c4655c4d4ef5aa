//! The names in a certificate: which one is a client's principal, and which ones make it a server's.

use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use webpki::EndEntityCert;

use crate::certificate::Certificate;

/// How SPIFFE ids begin.
const SPIFFE: &str = "spiffe://";

/// The name of every CA that `thalweg cert` creates. Such a CA signs only for Thalweg.
pub const OWN_CA_NAME: &str = "Thalweg CA";
/// The names that `thalweg cert` adds to every server's certificate, for health checks on the same machine and for
/// `thalweg dev`.
pub const LOOPBACK_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// The names of a certificate. Host names are in small letters.
#[derive(Debug, Default)]
pub(crate) struct Names {
    spiffe_ids: Vec<String>,
    hosts: Vec<String>,
    addresses: Vec<String>,
    common_names: Vec<String>,
    /// Whether its issuer has the name [`OWN_CA_NAME`].
    is_from_own_ca: bool,
}

/// The principal that a certificate proves: its SPIFFE id, or `cert:NAME`. `None` if it has no name, or several
/// SPIFFE ids. The signature is not checked.
pub fn principal(certificate: &CertificateDer<'_>) -> Option<String> {
    Names::of(certificate).principal(true).ok()
}

/// Whether a certificate is for this host name or IP address.
pub(crate) fn is_for_host(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let both = EndEntityCert::try_from(certificate).ok().zip(ServerName::try_from(host).ok());
    both.is_some_and(|(certificate, host)| certificate.verify_is_valid_for_subject_name(&host).is_ok())
}

fn is_spiffe_id(name: &str) -> bool {
    name.get(..SPIFFE.len()).is_some_and(|scheme| scheme.eq_ignore_ascii_case(SPIFFE))
}

impl Names {
    /// The names of a certificate; none if it is damaged.
    pub(crate) fn of(der: &CertificateDer<'_>) -> Names {
        let (Ok(checked), Some(fields)) = (EndEntityCert::try_from(der), Certificate::parse(der)) else {
            return Names::default();
        };
        Names {
            spiffe_ids: checked
                .valid_uri_names()
                .filter(|uri| is_spiffe_id(uri))
                .map(str::to_owned)
                .collect(),
            hosts: checked.valid_dns_names().map(str::to_ascii_lowercase).collect(),
            addresses: fields.addresses.iter().map(ToString::to_string).collect(),
            common_names: fields.subject.common_names.iter().map(|name| name.to_ascii_lowercase()).collect(),
            is_from_own_ca: fields.issuer.common_names == [OWN_CA_NAME],
        }
    }

    /// The SPIFFE id, or else the DNS name that is also the common name, or else the first DNS name, or else the
    /// common name. Name constraints of a CA do not limit the common name, so with them it must not count alone.
    /// The error follows the words "the certificate".
    pub(crate) fn principal(&self, trusts_common_name: bool) -> Result<String, &'static str> {
        let host = self.hosts.iter().find(|host| self.common_names.contains(host)).or(self.hosts.first());
        match (&self.spiffe_ids[..], host, &self.common_names[..]) {
            ([id], ..) => Ok(id.clone()),
            ([_, _, ..], ..) => Err("has several SPIFFE ids; create one with a single id"),
            (_, Some(host), _) => Ok(format!("cert:{host}")),
            (_, _, [_]) if !trusts_common_name => {
                Err("needs a DNS name, because its CA has name constraints")
            }
            (_, _, [name]) => Ok(format!("cert:{name}")),
            _ => Err("has no SPIFFE id, no DNS name and no single common name"),
        }
    }

    /// The host names and IP addresses.
    pub(crate) fn hosts_and_addresses(&self) -> impl Iterator<Item = &String> {
        self.hosts.iter().chain(&self.addresses)
    }

    /// Whether the certificate has an IP address.
    pub(crate) fn has_address(&self) -> bool {
        !self.addresses.is_empty()
    }

    /// Whether the certificate has the issuer and the names that `thalweg cert create-node` writes. The issuer's name
    /// alone is not enough, because people also give it to a CA that signs for clients.
    fn is_from_create_node(&self) -> bool {
        let has = |name: &&str| self.hosts_and_addresses().any(|own| own == name);
        self.is_from_own_ca && LOOPBACK_NAMES.iter().all(has)
    }
}

/// Decides by its names whether a certificate is a server's.
#[derive(Debug)]
pub(crate) enum ServerNames {
    /// It has the SPIFFE id of the own certificate, whose names these are. If that has no id, `thalweg cert` has
    /// created it. A common host name proves nothing: applications have wildcards and the names of load balancers too.
    Unlisted(Names),
    /// One of its names is listed. `*.example.com` stands for one label, and `*` for every certificate.
    Listed(Vec<String>),
}

impl ServerNames {
    /// The error follows the words "the certificate".
    pub(crate) fn check(&self, names: &Names) -> Result<(), &'static str> {
        match self {
            ServerNames::Unlisted(own) if own.spiffe_ids.is_empty() => names.is_from_create_node().then_some(()).ok_or(
                "was not created by `thalweg cert create-node`, so all servers need --tls-server-names: list names that \
                 only your servers can get, or set '*' if the CA signs for nobody else",
            ),
            ServerNames::Unlisted(own) => {
                let has_own_id = names.spiffe_ids.iter().any(|id| own.spiffe_ids.contains(id));
                has_own_id.then_some(()).ok_or(
                    "lacks this server's SPIFFE id: list the ids of all servers in --tls-server-names",
                )
            }
            ServerNames::Listed(listed) => {
                let has = |listed: &String| {
                    let is_host = |host: &String| {
                        let domain =
                            host.split_once('.').map(|(_, domain)| domain).zip(listed.strip_prefix("*."));
                        host.eq_ignore_ascii_case(listed)
                            || domain.is_some_and(|(a, b)| a.eq_ignore_ascii_case(b))
                    };
                    listed == "*"
                        || names.spiffe_ids.contains(listed)
                        || names.hosts_and_addresses().any(is_host)
                };
                listed.iter().any(has).then_some(()).ok_or("has none of the names in --tls-server-names")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, SanType};

    fn certificate(common_name: &str, hosts: &[&str], uris: &[&str]) -> CertificateDer<'static> {
        let mut params =
            CertificateParams::new(hosts.iter().map(ToString::to_string).collect::<Vec<_>>()).unwrap();
        params.subject_alt_names.extend(uris.iter().map(|uri| SanType::URI((*uri).try_into().unwrap())));
        params.distinguished_name = DistinguishedName::new();
        let kind = if common_name.is_empty() { DnType::OrganizationName } else { DnType::CommonName };
        params.distinguished_name.push(kind, common_name);
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone()
    }

    #[test]
    fn one_name_of_a_certificate_is_the_principal() {
        let of = |name, hosts: &[&str], uris: &[&str]| principal(&certificate(name, hosts, uris));
        let id = "spiffe://example.com/Billing";
        assert_eq!(of("a", &["a", "b"], &["https://example.com", id]).as_deref(), Some(id), "the id wins");
        assert_eq!(of("a", &["a"], &[id, "spiffe://example.com/admin"]), None);
        assert_eq!(of("admin", &["Billing"], &["https://example.com"]).as_deref(), Some("cert:billing"));
        assert_eq!(of("B", &["a", "b"], &[]).as_deref(), Some("cert:b"));
        assert_eq!(of("c", &["a", "b"], &[]).as_deref(), Some("cert:a"));
        assert_eq!(of("Jane Doe", &[], &[]).as_deref(), Some("cert:jane doe"));
        assert_eq!(of("", &[], &[]), None);
        assert!(Names::of(&certificate("admin", &[], &[])).principal(false).is_err());
    }

    #[test]
    fn a_server_is_from_thalweg_cert_or_has_the_own_id_or_a_listed_name() {
        let names = |hosts: &[&str], uris: &[&str]| Names::of(&certificate("broker", hosts, uris));
        let is_server =
            |rule: &ServerNames, hosts: &[&str], uris: &[&str]| rule.check(&names(hosts, uris)).is_ok();
        let (ours, theirs) = ("spiffe://example.com/thalweg", "spiffe://example.com/shop");

        let of_own_ca = |hosts: &[&str]| Names::of(&certificate(OWN_CA_NAME, hosts, &[]));
        let unlisted = ServerNames::Unlisted(of_own_ca(&["broker-1", "localhost", "127.0.0.1", "::1"]));
        assert!(unlisted.check(&of_own_ca(&["broker-2", "localhost", "127.0.0.1", "::1"])).is_ok());
        assert!(unlisted.check(&of_own_ca(&["broker-1", "localhost"])).is_err());
        assert!(!is_server(&unlisted, &["broker-1", "localhost", "127.0.0.1", "::1"], &[]));
        let with_id = ServerNames::Unlisted(names(&["localhost"], &[ours]));
        assert!(
            is_server(&with_id, &["broker-2"], &[ours]) && !is_server(&with_id, &["localhost"], &[theirs])
        );

        let listed = ServerNames::Listed(vec!["*.Thalweg.internal".to_owned(), ours.to_owned()]);
        assert!(is_server(&listed, &["b.thalweg.internal"], &[]) && is_server(&listed, &[], &[ours]));
        for other in
            ["localhost", "thalweg.internal", "a.b.thalweg.internal", "b.thalweg.internal.example.com"]
        {
            assert!(!is_server(&listed, &[other], &[theirs]), "{other}");
        }
    }
}
