//! Creates the Secrets with the CA, the servers' certificate and the administrator's token.

use super::certificates::{self, Pair};
use super::{Certificate, PrepareError, Release};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, ResourceExt};
use rand::distr::{Alphanumeric, SampleString};
use std::collections::BTreeMap;

/// The annotation with [`Certificate::hash`].
const NAMES: &str = "thalweg.dev/names";
/// The number of characters in the administrator's token.
const TOKEN_LENGTH: usize = 48;

/// Refuses a guessed mode for a release that existed before, unless it has the Secrets of that mode.
pub(super) async fn check_guesses(api: &Api<Secret>, release: &Release) -> Result<(), PrepareError> {
    for (value, mode, suffix) in
        [("tls.mode", &release.tls, "ca"), ("accessControl.mode", &release.access, "admin-token")]
    {
        let name = format!("{}-{suffix}", release.name);
        if mode.is_guessed && api.get_opt(&name).await?.is_none() {
            return Err(PrepareError::Refused(format!(
                "the release exists and has no Secret {name}: set {value} to off to leave it as it is, or to required if it never ran"
            )));
        }
    }
    Ok(())
}

/// Creates what the release needs and does not have. A CA or a token is never replaced.
pub(super) async fn create_missing(api: &Api<Secret>, release: &Release) -> Result<(), PrepareError> {
    if let Some(certificate) = &release.certificate {
        create_certificate(api, &release.name, certificate).await?;
    }
    let name = format!("{}-admin-token", release.name);
    if release.token && api.get_opt(&name).await?.is_none() {
        let mut secret = empty(&name, "Opaque");
        put(&mut secret, [("token", Alphanumeric.sample_string(&mut rand::rng(), TOKEN_LENGTH))]);
        api.create(&PostParams::default(), &secret).await?;
    }
    Ok(())
}

async fn create_certificate(
    api: &Api<Secret>,
    release: &str,
    wanted: &Certificate,
) -> Result<(), PrepareError> {
    let (name, ca_name) = (format!("{release}-tls"), format!("{release}-ca"));
    let existing = api.get_opt(&name).await?;
    if existing.as_ref().is_some_and(|secret| secret.annotations().get(NAMES) == Some(&wanted.hash)) {
        return Ok(());
    }
    let ca = match api.get_opt(&ca_name).await? {
        Some(secret) => Pair { certificate: text(&secret, "tls.crt"), key: text(&secret, "tls.key") },
        None if existing.is_some() => {
            return Err(PrepareError::Refused(format!(
                "the servers need a certificate with other names, but the Secret {ca_name} with the key of the CA is missing: restore it, \
                 or use tls.existingSecret"
            )));
        }
        None => {
            let (ca, mut secret) = (certificates::ca(release)?, empty(&ca_name, "kubernetes.io/tls"));
            put(&mut secret, [("tls.crt", ca.certificate.clone()), ("tls.key", ca.key.clone())]);
            api.create(&PostParams::default(), &secret).await?;
            ca
        }
    };
    let Pair { certificate, key } = certificates::of_servers(release, &wanted.names, &ca)?;
    let mut secret = existing.clone().unwrap_or_else(|| empty(&name, "kubernetes.io/tls"));
    put(&mut secret, [("tls.crt", certificate), ("tls.key", key)]);
    // The user may have added further CAs.
    if text(&secret, "ca.crt").is_empty() {
        put(&mut secret, [("ca.crt", ca.certificate)]);
    }
    secret.annotations_mut().insert(NAMES.to_owned(), wanted.hash.clone());
    match existing {
        Some(_) => api.replace(&name, &PostParams::default(), &secret).await?,
        None => api.create(&PostParams::default(), &secret).await?,
    };
    Ok(())
}

/// A Secret without the labels of the release, so that no tool prunes it.
fn empty(name: &str, kind: &str) -> Secret {
    let labels = BTreeMap::from([("app.kubernetes.io/managed-by".to_owned(), "thalweg".to_owned())]);
    let metadata = ObjectMeta { name: Some(name.to_owned()), labels: Some(labels), ..ObjectMeta::default() };
    Secret { metadata, type_: Some(kind.to_owned()), ..Secret::default() }
}

fn put<const N: usize>(secret: &mut Secret, entries: [(&str, String); N]) {
    let entries = entries.map(|(key, text)| (key.to_owned(), ByteString(text.into_bytes())));
    secret.data.get_or_insert_default().extend(entries);
}

/// The value of a key. Empty if it is missing.
fn text(secret: &Secret, key: &str) -> String {
    let bytes = secret.data.as_ref().and_then(|data| data.get(key));
    bytes.map(|ByteString(bytes)| String::from_utf8_lossy(bytes).into_owned()).unwrap_or_default()
}
