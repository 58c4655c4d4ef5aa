//! [`Provider`]: fetches the keys of a provider, and remembers the tokens that it has verified.

use crate::source::KeySource;
use crate::{Expected, Identity, Keys, TokenError};
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::time::Instant;

/// How long keys are used before they are fetched again.
const KEYS_AGE: Duration = Duration::from_secs(3_600);
/// The default pause between two attempts to fetch keys, whatever the callers send.
const FETCH_PAUSE: Duration = Duration::from_secs(30);
/// How many verified tokens are remembered.
const MAX_REMEMBERED: usize = 10_000;

/// The settings of a provider.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProviderConfig {
    /// Tells its callers from those of [other providers](crate::Providers). May be empty.
    pub name: String,
    /// The issuer in the tokens. By default, its description is below this address.
    pub issuer: String,
    /// The audience that the tokens must name.
    pub audience: String,
    /// A PEM file with the certificates of the CAs that sign the provider's certificate. Default: those of
    /// this machine.
    pub ca_file: Option<PathBuf>,
    /// A file with a token for the provider itself. Kubernetes' API server needs one.
    pub token_file: Option<PathBuf>,
    /// The address of the provider's description, if it is not below the issuer.
    pub discovery_url: Option<String>,
    /// A file with the provider's keys (RFC 7517). With it, the provider is never called.
    pub keys_file: Option<PathBuf>,
    /// The claim that names the caller. Default: `sub`.
    pub principal_claim: Option<String>,
    /// The claim that lists the caller's groups. Default: none.
    pub groups_claim: Option<String>,
}

/// The provider cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ProviderError(pub String);

/// Verifies the tokens of one provider.
pub struct Provider {
    config: ProviderConfig,
    source: Arc<KeySource>,
    /// Why the last attempt to fetch the keys has failed.
    problem: Mutex<Option<String>>,
    keys: ArcSwap<Keys>,
    /// When the keys were fetched last, and when that was last tried. Held while they are fetched.
    fetched: tokio::sync::Mutex<Fetched>,
    pause: Duration,
    /// Verified tokens by their hash.
    remembered: Mutex<HashMap<[u8; 32], Identity>>,
}

#[derive(Default)]
struct Fetched {
    succeeded_at: Option<Instant>,
    tried_at: Option<Instant>,
}

impl Provider {
    /// Reads the files of the settings. The keys are fetched when the first token arrives.
    pub fn new(config: ProviderConfig) -> Result<Provider, ProviderError> {
        Ok(Provider {
            source: Arc::new(KeySource::of(&config)?),
            config,
            problem: Mutex::default(),
            keys: ArcSwap::default(),
            fetched: tokio::sync::Mutex::default(),
            pause: FETCH_PAUSE,
            remembered: Mutex::default(),
        })
    }

    /// Sets the pause between two attempts to fetch keys.
    #[must_use]
    pub fn with_pause(self, pause: Duration) -> Provider {
        Provider { pause, ..self }
    }

    pub(crate) fn name(&self) -> &str {
        &self.config.name
    }

    /// Whether the provider's tokens can name this issuer.
    pub(crate) fn has_issuer(&self, issuer: &str) -> bool {
        self.config.issuer == issuer || self.keys.load().other_issuer.as_deref() == Some(issuer)
    }

    /// Why the last attempt to fetch the keys has failed, if it has.
    pub fn problem(&self) -> Option<String> {
        self.problem.lock().clone()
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
        let ProviderConfig { issuer, audience, principal_claim, groups_claim, .. } = &self.config;
        let (principal_claim, groups_claim) =
            (principal_claim.as_deref().unwrap_or("sub"), groups_claim.as_deref());
        let expected = Expected { issuer, audience, principal_claim, groups_claim };
        let mut keys = self.keys.load_full();
        let verified = match keys.verify_for(token, &expected) {
            Err(TokenError::UnknownKey) => {
                self.fetch_keys(&keys).await;
                keys = self.keys.load_full();
                match keys.verify_for(token, &expected) {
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

    fn recall(&self, hash: &[u8; 32]) -> Option<Identity> {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).ok()?.as_secs();
        self.remembered.lock().get(hash).filter(|identity| identity.expires_at > now).cloned()
    }

    /// Remembers a token that `keys` have verified, unless they have been replaced since.
    fn remember(&self, hash: [u8; 32], identity: &Identity, keys: &Arc<Keys>) {
        let mut remembered = self.remembered.lock();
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
        let source = Arc::clone(&self.source);
        let keys = tokio::task::spawn_blocking(move || source.fetch()).await;
        let keys = keys.unwrap_or_else(|error| Err(ProviderError(error.to_string())));
        *self.problem.lock() = keys.as_ref().err().map(ToString::to_string);
        let keys = match keys {
            Ok(keys) => keys,
            Err(error) => return tracing::warn!(%error, "the keys for tokens cannot be fetched"),
        };
        fetched.succeeded_at = Some(Instant::now());
        self.keys.store(Arc::new(keys));
        // A key may be gone because it was stolen. This comes second, so that no token of the old keys is
        // added later.
        self.remembered.lock().clear();
    }
}

impl std::fmt::Debug for Provider {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Provider").field("issuer", &self.config.issuer).finish_non_exhaustive()
    }
}
