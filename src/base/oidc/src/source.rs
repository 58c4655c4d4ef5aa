//! [`KeySource`]: gets the keys of a provider, from a file or by its description.

use crate::{Keys, ProviderConfig, ProviderError, fetch};
use serde::Deserialize;
use std::io::Read;
use std::path::{Path, PathBuf};
use ureq::Agent;

/// The part of the provider's description that is used.
#[derive(Deserialize)]
struct Description {
    issuer: String,
    jwks_uri: String,
    access_token_issuer: Option<String>,
}

/// Where the keys come from.
pub(crate) enum KeySource {
    File(PathBuf),
    Described { agent: Agent, url: String, issuer: Option<String>, token_file: Option<PathBuf> },
}

impl KeySource {
    pub(crate) fn of(config: &ProviderConfig) -> Result<KeySource, ProviderError> {
        if let Some(path) = &config.keys_file {
            let source = KeySource::File(path.clone());
            return source.fetch().map(|_| source);
        }
        let usual = || format!("{}/.well-known/openid-configuration", config.issuer.trim_end_matches('/'));
        let url = config.discovery_url.clone().unwrap_or_else(usual);
        if !url.starts_with("https://") {
            return Err(ProviderError(format!("the address {url} must begin with https://")));
        }
        // A description at another address may name a template, or another issuer with the same keys.
        let issuer = config.discovery_url.is_none().then(|| config.issuer.clone());
        let agent = fetch::agent(config.ca_file.as_deref())?;
        Ok(KeySource::Described { agent, url, issuer, token_file: config.token_file.clone() })
    }

    /// Returns the current keys. Blocks.
    pub(crate) fn fetch(&self) -> Result<Keys, ProviderError> {
        let parse = |json: &[u8], from: &dyn std::fmt::Display| {
            Keys::parse(text(json, from)?.as_bytes())
                .map_err(|_| ProviderError(format!("{from} is not a set of keys in JSON")))
        };
        let (agent, url, issuer, token_file) = match self {
            KeySource::File(path) => return parse(&read(path)?, &path.display()),
            KeySource::Described { agent, url, issuer, token_file } => (agent, url, issuer, token_file),
        };
        let token = token_file.as_deref().map(|path| text(&read(path)?, &path.display())).transpose()?;
        let token = token.as_deref().map(str::trim);
        let description = text(&fetch::get(agent, url, token)?, url)?;
        let description: Description =
            serde_json::from_str(&description).map_err(|error| ProviderError(format!("{url}: {error}")))?;
        if let Some(issuer) = issuer.as_ref().filter(|issuer| **issuer != description.issuer) {
            return Err(ProviderError(format!("{url} describes {}, not {issuer}", description.issuer)));
        }
        let mut keys = parse(&fetch::get(agent, &description.jwks_uri, token)?, &description.jwks_uri)?;
        keys.other_issuer = description.access_token_issuer.filter(|_| issuer.is_some());
        Ok(keys)
    }
}

/// Decodes what was read from a file or a URL.
fn text(bytes: &[u8], from: &dyn std::fmt::Display) -> Result<String, ProviderError> {
    let text = thalweg_tls::decode_text(bytes)
        .map_err(|error| ProviderError(format!("cannot read {from}: {error}")))?;
    Ok(text.into_owned())
}

fn read(path: &Path) -> Result<Vec<u8>, ProviderError> {
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(fetch::MAX_BYTES).read_to_end(&mut bytes));
    read.map(|_| bytes).map_err(|error| ProviderError(format!("{}: {error}", path.display())))
}
