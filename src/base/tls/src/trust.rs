//! [`Trust`]: checks certificates against CAs, and says in plain words why one is not accepted.

use std::sync::Arc;

use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{self, DigitallySignedStruct, DistinguishedName, RootCertStore, SignatureScheme};
use webpki::{EndEntityCert, Error, KeyUsage};

use crate::certificate::{Certificate, SUPPORTED_KEYS};
use crate::expiry::rough;

/// Why a signature cannot be checked, after the words "the certificate".
pub(crate) const UNSUPPORTED_SIGNATURE: &str = "has a signature that is not supported, such as one with SHA-1, with ECDSA and SHA-512, or of \
                                                a CA with the curve P-521; sign it with SHA-256 or SHA-384, by a CA with P-256, P-384, \
                                                Ed25519 or RSA";
/// Why a CA's certificate cannot be shown as one's own, after the words "the certificate".
pub(crate) const IS_A_CA: &str = "is that of a CA (basicConstraints has CA:TRUE): create another one with CA:FALSE, and sign it with this CA";

/// The side of a connection for which a certificate is checked.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Side {
    Server,
    Client,
}

/// Trusted CAs.
#[derive(Debug)]
pub(crate) struct Trust {
    pub(crate) roots: Arc<RootCertStore>,
    /// The certificates of the CAs.
    cas: Vec<CertificateDer<'static>>,
    /// How messages name the CAs.
    name: String,
}

/// Why a certificate is not accepted.
#[derive(Debug)]
pub(crate) struct Refusal {
    pub(crate) cause: Cause,
    /// It follows the words "the certificate".
    pub(crate) text: String,
}

/// The kinds of refusals that callers treat differently.
#[derive(Debug, PartialEq)]
pub(crate) enum Cause {
    /// It has expired, or is not valid yet.
    Dates,
    /// It is not meant for this side of a connection.
    Usage(Side),
    Other,
}

impl From<&str> for Refusal {
    fn from(text: &str) -> Refusal {
        Refusal { cause: Cause::Other, text: text.to_owned() }
    }
}

impl Trust {
    /// Trusts the certificates that can be read. `name` follows the words "is not signed by".
    pub(crate) fn new(cas: Vec<CertificateDer<'static>>, name: String) -> Trust {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(cas.iter().cloned());
        Trust { roots: Arc::new(roots), cas, name }
    }

    /// Checks a chain that begins with the certificate itself. Returns the certificates from there to the CA.
    pub(crate) fn verify(
        &self,
        chain: &[CertificateDer<'_>],
        side: Side,
        now: UnixTime,
    ) -> Result<Vec<Certificate>, Refusal> {
        let refusal = |error: Error| {
            let cause = match error {
                Error::CertExpired { .. } | Error::CertNotValidYet { .. } => Cause::Dates,
                Error::RequiredEkuNotFoundContext(_) => Cause::Usage(side),
                Error::CaUsedAsEndEntity => Cause::Usage(Side::Server),
                _ => Cause::Other,
            };
            Refusal { cause, text: self.explain(chain, side, &error) }
        };
        let (first, intermediates) = chain.split_first().ok_or("is missing")?;
        let own = EndEntityCert::try_from(first).map_err(refusal)?;
        let usage = match side {
            Side::Server => KeyUsage::server_auth(),
            Side::Client => KeyUsage::client_auth(),
        };
        let path =
            own.verify_for_usage(algorithms().all, &self.roots.roots, intermediates, now, usage, None, None);
        let path = path.map_err(refusal)?;
        let is_anchor = |ca: &&CertificateDer<'_>| {
            webpki::anchor_from_trusted_cert(ca).is_ok_and(|ca| ca == *path.anchor())
        };
        let signed = [first.clone()].into_iter().chain(path.intermediate_certificates().map(|one| one.der()));
        let signed: Option<Vec<_>> = signed.map(|der| Certificate::parse(&der)).collect();
        let mut certificates = signed.ok_or("is damaged")?;
        // A CA that was renewed with its key can be listed twice.
        let anchors = self.cas.iter().filter(is_anchor).filter_map(|ca| Certificate::parse(ca));
        certificates.extend(anchors.max_by_key(|ca| ca.not_after));
        Ok(certificates)
    }

    fn explain(&self, chain: &[CertificateDer<'_>], side: Side, error: &Error) -> String {
        let shown: Vec<_> = chain.iter().filter_map(|der| Certificate::parse(der)).collect();
        match error {
            Error::CertExpired { time, not_after } => {
                let ago = rough(time.as_secs().saturating_sub(not_after.as_secs()));
                match shown.iter().position(|one| one.not_after.as_secs() == not_after.as_secs()) {
                    Some(at @ 1..) => format!("needs the CA {}, which expired {ago} ago", shown[at].subject.quoted()),
                    _ => format!("expired {ago} ago"),
                }
            }
            Error::CertNotValidYet { time, not_before } => {
                let until = rough(not_before.as_secs().saturating_sub(time.as_secs()));
                format!("becomes valid in {until}: check the clocks of this machine and of the CA")
            }
            Error::RequiredEkuNotFoundContext(_) => match side {
                Side::Server => "may not be used as a server: it or its CA lacks the extended key usage serverAuth",
                Side::Client => "may not be used as a client: it or its CA lacks the extended key usage clientAuth",
            }
            .to_owned(),
            Error::CaUsedAsEndEntity => IS_A_CA.to_owned(),
            Error::EndEntityUsedAsCa => "is signed by a certificate that lacks CA:TRUE in its basicConstraints".to_owned(),
            Error::PathLenConstraintViolated => "has more intermediate CAs than the pathlen of a CA allows".to_owned(),
            Error::NameConstraintViolation => {
                "has a name that the nameConstraints of a CA exclude; constraints of URIs and directory names are not supported".to_owned()
            }
            Error::UnsupportedCriticalExtension => "has a critical extension that is not supported".to_owned(),
            Error::UnsupportedCertVersion => "has version 1, or its intermediate CA has: create it again with extensions".to_owned(),
            // The signature is wrong if another CA has the same name.
            Error::UnknownIssuer | Error::InvalidSignatureForPublicKey => {
                self.unsupported_ca(&shown).unwrap_or_else(|| self.unknown_issuer(&shown))
            }
            Error::UnsupportedSignatureAlgorithmContext(_) | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
                self.unsupported_ca(&shown).unwrap_or_else(|| UNSUPPORTED_SIGNATURE.to_owned())
            }
            error => format!("cannot be used: {error}"),
        }
    }

    fn unsupported_ca(&self, shown: &[Certificate]) -> Option<String> {
        let cas: Vec<_> = self.cas.iter().filter_map(|der| Certificate::parse(der)).collect();
        let mut issuers =
            shown.iter().chain(&cas).filter(|ca| shown.iter().any(|one| one.issuer == ca.subject));
        let (ca, kind) = issuers.find_map(|ca| Some((ca.subject.quoted(), ca.unsupported_key?)))?;
        Some(format!("is signed by the CA {ca}, which has {kind}; {SUPPORTED_KEYS}"))
    }

    fn unknown_issuer(&self, shown: &[Certificate]) -> String {
        let missing = shown.iter().find(|one| shown.iter().all(|other| other.subject != one.issuer));
        let issuer = missing.or(shown.last()).map(|one| one.issuer.quoted()).unwrap_or_default();
        format!(
            "is not signed by {}: its chain ends at the issuer {issuer}; if that is an intermediate CA, add it to the certificate's file",
            self.name
        )
    }
}

fn algorithms() -> WebPkiSupportedAlgorithms {
    crate::crypto_provider().signature_verification_algorithms
}

/// Asks the peer for a certificate, and checks only that the peer has its key. **The chain must be checked after
/// the handshake.** A failed handshake could not tell the peer what is wrong.
#[derive(Debug)]
pub(crate) struct ProofOfKey {
    /// The names of the CAs, by which a peer chooses its certificate.
    hints: Vec<DistinguishedName>,
}

impl ProofOfKey {
    pub(crate) fn new(trust: &Trust) -> ProofOfKey {
        ProofOfKey { hints: trust.roots.subjects() }
    }
}

impl ClientCertVerifier for ProofOfKey {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        // Sessions keep the chain in memory. rustls limits it to 64 KiB.
        const MAX_INTERMEDIATES: usize = 100;
        if intermediates.len() > MAX_INTERMEDIATES {
            return Err(rustls::CertificateError::ApplicationVerificationFailure.into());
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signed, &algorithms())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signed, &algorithms())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}
