//! Reads certificates and keys from files as other programs write them: PEM in UTF-8 or UTF-16 and in any order, or DER.

use std::io::Read;
use std::path::Path;

use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::CertifiedKey;

use crate::certificate::{Certificate, SUPPORTED_KEYS};
use crate::{TlsError, decode_text};

/// The largest file, in bytes. The list of all public CAs has about 200 KiB.
const MAX_FILE_BYTES: u64 = 8 << 20;
/// The most certificates in the file of one identity.
const MAX_CHAIN: usize = 1_000;
/// How a section of a PEM file begins.
const BEGIN: &str = "-----BEGIN ";

/// The bytes of a file, up to one more than the limit.
pub(crate) fn read_bytes(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// What a file contains.
enum Content {
    /// Text with plain line ends and without indentation.
    Pem(String),
    Der(Vec<u8>),
}

/// A file, or its content with a name for messages.
#[derive(Clone, Copy)]
pub(crate) enum Input<'a> {
    File(&'a Path),
    Memory { name: &'a str, bytes: &'a [u8] },
}

impl Input<'_> {
    /// How messages name it.
    pub(crate) fn display(self) -> String {
        match self {
            Input::File(path) => path.display().to_string(),
            Input::Memory { name, .. } => name.to_owned(),
        }
    }
}

fn read(path: Input<'_>) -> Result<Content, TlsError> {
    let bytes = match path {
        Input::File(file) => {
            read_bytes(file).map_err(|error| TlsError(format!("cannot read {}: {error}", file.display())))?
        }
        Input::Memory { bytes, .. } => bytes.to_vec(),
    };
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(TlsError(format!("{} is larger than {} MiB", path.display(), MAX_FILE_BYTES >> 20)));
    }
    // The comments between the sections may have any encoding, so invalid bytes are no error here.
    let (text, ..) = encoding_rs::UTF_8.decode(&bytes);
    if !text.contains(BEGIN) {
        if matches!(bytes[..], [0x30, ..]) {
            return Ok(Content::Der(bytes));
        }
        decode_text(&bytes).map_err(|error| TlsError(format!("cannot read {}: {error}", path.display())))?;
    }
    // Files that were joined may lack a line end between them, or have a byte-order mark there.
    let text = text.replace('\u{feff}', "").replace(BEGIN, &format!("\n{BEGIN}"));
    Ok(Content::Pem(text.split(['\r', '\n']).map(str::trim).collect::<Vec<_>>().join("\n")))
}

/// The types of the sections of a PEM file, such as `CERTIFICATE`.
fn labels(pem: &str) -> impl Iterator<Item = &str> {
    pem.lines().filter_map(|line| line.strip_prefix(BEGIN)?.strip_suffix("-----"))
}

const NOT_DER: &str = "is a binary file of another format, such as PKCS#12 or an encrypted key: convert it to PEM, for example \
                       with `openssl pkcs12 -noenc`";

/// Reads at least one certificate.
pub(crate) fn read_certificates(path: Input<'_>) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let wrong = |why: &str| Err(TlsError(format!("{} {why}", path.display())));
    let pem = match read(path)? {
        Content::Der(der) if Certificate::parse(&der).is_some() => return Ok(vec![der.into()]),
        Content::Der(_) => return wrong(NOT_DER),
        Content::Pem(pem) => pem,
    };
    let has = |label: &str| labels(&pem).any(|found| found.contains(label));
    match CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(found) if !found.is_empty() => Ok(found),
        _ if labels(&pem).any(|label| label == "CERTIFICATE") => {
            wrong("contains a section that is cut off or damaged: copy the file again")
        }
        _ if has("REQUEST") => wrong("contains a request for a certificate: have the CA sign it"),
        _ if has("PRIVATE KEY") => {
            wrong("contains a private key instead of a certificate: are the files swapped?")
        }
        _ if has("PKCS7") => wrong("is in the format PKCS#7: convert it with `openssl pkcs7 -print_certs`"),
        _ if has("CERTIFICATE") => {
            wrong("contains a certificate in a special format: convert it with `openssl x509 -clrtrust`")
        }
        _ => wrong("contains no certificate in PEM format"),
    }
}

/// The private key in a file.
pub fn private_key(file: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    read_key(Input::File(file))
}

fn read_key(path: Input<'_>) -> Result<PrivateKeyDer<'static>, TlsError> {
    let wrong = |why: &str| TlsError(format!("{} {why}", path.display()));
    let pem = match read(path)? {
        Content::Der(der) => return PrivateKeyDer::try_from(der).map_err(|_| wrong(NOT_DER)),
        Content::Pem(pem) => pem,
    };
    if pem.contains("BEGIN ENCRYPTED ") || pem.contains("4,ENCRYPTED") {
        return Err(wrong(
            "contains an encrypted key: remove its passphrase with `openssl pkey -in FILE -out NEW`",
        ));
    }
    // The parser's error is left out, because it could quote the file.
    PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|_| {
        let has = |label: &str| labels(&pem).any(|found| found.contains(label));
        wrong(match () {
            () if has("OPENSSH") || has("DSA") => "contains a key in a format that TLS does not use",
            () if has("PRIVATE KEY") => "contains a key that is cut off or damaged: copy the file again",
            () if has("CERTIFICATE") => {
                "contains a certificate instead of a private key: are the files swapped?"
            }
            () => "contains no private key in PEM format",
        })
    })
}

/// Reads a key and its certificate. The chain begins with that certificate, and each one is followed by its issuer.
pub(crate) fn read_identity(
    cert: Input<'_>,
    key: Input<'_>,
    provider: &CryptoProvider,
) -> Result<CertifiedKey, TlsError> {
    let (cert_name, key_name) = (cert.display(), key.display());
    let parse = |der: CertificateDer<'static>| Some((Certificate::parse(&der)?, der));
    let found: Option<Vec<_>> = read_certificates(cert)?.into_iter().map(parse).collect();
    let mut rest = found.ok_or_else(|| TlsError(format!("{cert_name} contains a damaged certificate")))?;
    if rest.len() > MAX_CHAIN {
        return Err(TlsError(format!("{cert_name} contains more than {MAX_CHAIN} certificates")));
    }
    let signer = provider.key_provider.load_private_key(read_key(key)?).map_err(|_| {
        let own = rest.iter().find(|(one, _)| !one.is_ca).or(rest.first());
        let kind = own
            .and_then(|(own, _)| own.unsupported_key)
            .unwrap_or("damaged, or of a type that is not supported");
        TlsError(format!("the key in {key_name} cannot be used: it is {kind}; {SUPPORTED_KEYS}"))
    })?;
    let public = signer.public_key();
    let own =
        rest.iter().position(|(one, _)| public.as_ref().is_none_or(|public| one.key == public.as_ref()));
    let mut next = Some(own.ok_or_else(|| {
        TlsError(format!("the key in {key_name} does not belong to the certificate in {cert_name}"))
    })?);
    let mut chain = Vec::new();
    while let Some((one, der)) = next.map(|at| rest.remove(at)) {
        if chain.is_empty() && !one.is_v3 {
            return Err(TlsError(format!(
                "the certificate in {cert_name} has version 1, which has no extensions: create it again with a subjectAltName, \
                 for example with `openssl x509 -extfile`"
            )));
        }
        chain.push(der);
        next = rest.iter().position(|(other, _)| other.subject == one.issuer);
    }
    // A second path may lead to another CA.
    chain.extend(rest.into_iter().map(|(_, der)| der));
    Ok(CertifiedKey::new(chain, signer))
}
