//! [`Provider`]: fetches the keys of a provider, and remembers the tokens that it has verified.

use crate::fetch;
use crate::jwt::{Identity, Keys, TokenError};
use arc_swap::ArcSwap;
use ring::digest::{SHA256, digest};
use serde::Deserialize;
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex as StdMutex, PoisonError};
use std::time::{Duration, SystemTime};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;

/// How long keys are used before they are fetched again.
const KEYS_AGE: Duration = Duration::from_secs(3_600);
/// The default pause between two attempts to fetch keys, whatever the callers send.
const FETCH_PAUSE: Duration = Duration::from_secs(30);
/// Time limit of one attempt.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// How many verified tokens are remembered.
const MAX_REMEMBERED: usize = 10_000;

/// The settings of a provider.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProviderConfig {
    /// The issuer in the tokens, which is also the address of its description: `https://...`.
    pub issuer: String,
    /// The audience that the tokens must name.
    pub audience: String,
    /// A PEM file with the certificates of the CAs that sign the provider's certificate. Default: those of
    /// this machine.
    pub ca_file: Option<PathBuf>,
    /// A file with a token for the provider itself. Kubernetes' API server needs one.
    pub token_file: Option<PathBuf>,
}

/// The provider cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ProviderError(pub String);

/// Verifies the tokens of one provider.
pub struct Provider {
    config: ProviderConfig,
    connector: TlsConnector,
    keys: ArcSwap<Keys>,
    /// When the keys were fetched last, and when that was last tried. Held while they are fetched.
    fetched: Mutex<Fetched>,
    pause: Duration,
    /// Verified tokens by their hash.
    remembered: StdMutex<HashMap<[u8; 32], Identity>>,
}

#[derive(Default)]
struct Fetched {
    succeeded_at: Option<Instant>,
    tried_at: Option<Instant>,
}

/// The part of the provider's description that is used.
#[derive(Deserialize)]
struct Description {
    issuer: String,
    jwks_uri: String,
}

impl Provider {
    /// Reads the files of the settings. The keys are fetched when the first token arrives.
    pub fn new(config: ProviderConfig) -> Result<Provider, ProviderError> {
        if !config.issuer.starts_with("https://") {
            return Err(ProviderError(format!("the issuer {} must begin with https://", config.issuer)));
        }
        let connector = fetch::connector(config.ca_file.as_deref())?;
        Ok(Provider {
            config,
            connector,
            keys: ArcSwap::default(),
            fetched: Mutex::default(),
            pause: FETCH_PAUSE,
            remembered: StdMutex::default(),
        })
    }

    /// Sets the pause between two attempts to fetch keys.
    #[must_use]
    pub fn with_pause(self, pause: Duration) -> Provider {
        Provider { pause, ..self }
    }

    /// Verifies a token. Fetches the provider's keys if they are old, or if the token names an unknown key.
    /// If the provider does not answer, the known keys stay in use.
    pub async fn verify(&self, token: &str) -> Result<Identity, TokenError> {
        let mut hash = [0; 32];
        hash.copy_from_slice(digest(&SHA256, token.as_bytes()).as_ref());
        self.fetch_if_old().await;
        if let Some(identity) = self.recall(&hash) {
            return Ok(identity);
        }
        let ProviderConfig { issuer, audience, .. } = &self.config;
        let mut keys = self.keys.load_full();
        let verified = match keys.verify(token, issuer, audience) {
            Err(TokenError::UnknownKey) => {
                self.fetch_keys(&keys).await;
                keys = self.keys.load_full();
                match keys.verify(token, issuer, audience) {
                    // Nobody knows whether the token is valid.
                    Err(TokenError::UnknownKey) if !self.has_keys().await => Err(TokenError::NoKeys),
                    verified => verified,
                }
            }
            verified => verified,
        }?;
        self.remember(hash, &verified, &keys);
        Ok(verified)
    }

    fn remembered(&self) -> std::sync::MutexGuard<'_, HashMap<[u8; 32], Identity>> {
        self.remembered.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn recall(&self, hash: &[u8; 32]) -> Option<Identity> {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).ok()?.as_secs();
        self.remembered().get(hash).filter(|identity| identity.expires_at > now).cloned()
    }

    /// Remembers a token that `keys` have verified, unless they have been replaced since.
    fn remember(&self, hash: [u8; 32], identity: &Identity, keys: &Arc<Keys>) {
        let mut remembered = self.remembered();
        if !Arc::ptr_eq(keys, &self.keys.load()) {
            return;
        }
        if remembered.len() >= MAX_REMEMBERED {
            remembered.clear();
        }
        remembered.insert(hash, identity.clone());
    }

    /// Whether the provider's keys were ever fetched.
    async fn has_keys(&self) -> bool {
        self.fetched.lock().await.succeeded_at.is_some()
    }

    async fn fetch_if_old(&self) {
        let is_old = match self.fetched.try_lock() {
            Ok(fetched) => fetched.succeeded_at.is_some_and(|at| at.elapsed() >= KEYS_AGE),
            Err(_) => false,
        };
        if is_old {
            self.fetch_keys(&self.keys.load_full()).await;
        }
    }

    /// Fetches the keys, unless another call has done so since `before`, or an attempt was made a short time
    /// ago.
    async fn fetch_keys(&self, before: &Arc<Keys>) {
        let mut fetched = self.fetched.lock().await;
        let is_too_soon = fetched.tried_at.is_some_and(|at| at.elapsed() < self.pause);
        if is_too_soon || !Arc::ptr_eq(before, &self.keys.load()) {
            return;
        }
        fetched.tried_at = Some(Instant::now());
        let keys = match timeout(FETCH_TIMEOUT, self.fetch()).await {
            Ok(Ok(keys)) => keys,
            Ok(Err(error)) => return tracing::warn!(%error, "the keys for tokens cannot be fetched"),
            Err(_) => {
                return tracing::warn!(issuer = self.config.issuer, "the issuer of tokens does not answer");
            }
        };
        fetched.succeeded_at = Some(Instant::now());
        self.keys.store(Arc::new(keys));
        // A key may be gone because it was stolen. This comes second, so that no token of the old keys is
        // added later.
        self.remembered().clear();
    }

    async fn fetch(&self) -> Result<Keys, ProviderError> {
        let ProviderConfig { issuer, token_file, .. } = &self.config;
        let token = match token_file {
            Some(path) => {
                let read = tokio::task::spawn_blocking({
                    let path = path.clone();
                    move || std::fs::read_to_string(path)
                });
                let read = read.await.map_err(|error| ProviderError(error.to_string()))?;
                Some(read.map_err(|error| ProviderError(format!("{}: {error}", path.display())))?)
            }
            None => None,
        };
        let token = token.as_deref().map(str::trim);
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let description = fetch::get(&self.connector, &url, token).await?;
        let description: Description =
            serde_json::from_slice(&description).map_err(|error| ProviderError(format!("{url}: {error}")))?;
        if description.issuer != *issuer {
            return Err(ProviderError(format!("{url} describes {}, not {issuer}", description.issuer)));
        }
        let keys = fetch::get(&self.connector, &description.jwks_uri, token).await?;
        Keys::parse(&keys).map_err(|error| ProviderError(format!("{}: {error}", description.jwks_uri)))
    }
}

impl std::fmt::Debug for Provider {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Provider").field("issuer", &self.config.issuer).finish_non_exhaustive()
    }
}
