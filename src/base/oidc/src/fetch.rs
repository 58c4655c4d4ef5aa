//! Fetches a document over HTTPS. It follows redirects, and uses the proxy of `HTTPS_PROXY` unless `NO_PROXY` names
//! the host.

use crate::provider::ProviderError;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use ureq::Agent;
use ureq::config::RedirectAuthHeaders;
use ureq::tls::{Certificate, RootCerts, TlsConfig};

/// The answers that are understood. Kubernetes refuses to send its keys as `application/json`.
const MEDIA_TYPES: &str = "application/json, application/jwk-set+json";
/// The largest accepted document, in bytes.
pub const MAX_BYTES: u64 = 1 << 20;
/// Time limit for one document.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A client that trusts the CAs in the file, or those of this machine.
pub fn agent(ca_file: Option<&Path>) -> Result<Agent, ProviderError> {
    let cas = thalweg_tls::trusted_cas(ca_file).map_err(|error| ProviderError(error.to_string()))?;
    let cas: Vec<_> = cas.iter().map(|ca| Certificate::from_der(ca).to_owned()).collect();
    let tls = TlsConfig::builder()
        .root_certs(RootCerts::new_with_certs(&cas))
        .unversioned_rustls_crypto_provider(Arc::new(thalweg_tls::crypto_provider()));
    let config = Agent::config_builder()
        .tls_config(tls.build())
        .https_only(true)
        .redirect_auth_headers(RedirectAuthHeaders::SameHost)
        .timeout_global(Some(TIMEOUT))
        .max_idle_connections(0)
        .user_agent(concat!("thalweg/", env!("CARGO_PKG_VERSION")))
        .accept(MEDIA_TYPES);
    Ok(config.build().new_agent())
}

/// Returns the document at an address. `token` is sent as a bearer token. Blocks.
pub fn get(agent: &Agent, url: &str, token: Option<&str>) -> Result<Vec<u8>, ProviderError> {
    let mut request = agent.get(url);
    if let Some(token) = token {
        request = request.header("authorization", format!("Bearer {token}"));
    }
    let body =
        request.call().and_then(|mut answer| answer.body_mut().with_config().limit(MAX_BYTES).read_to_vec());
    body.map_err(|error| {
        let hint = match error.to_string() {
            text if text.contains("UnknownIssuer") => {
                "; name the CA of the provider's certificate with --oidc-ca-file"
            }
            _ if matches!(error, ureq::Error::StatusCode(401 | 403)) => {
                "; the provider may need --oidc-token-file"
            }
            _ if matches!(error, ureq::Error::StatusCode(404)) => {
                "; if it is elsewhere, set --oidc-discovery-url"
            }
            _ => "",
        };
        ProviderError(format!("{url}: {error}{hint}"))
    })
}
