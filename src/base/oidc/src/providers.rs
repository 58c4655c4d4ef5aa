//! [`Providers`]: finds the provider of a token, and keeps the names of different providers apart.

use crate::jwt::{invalid, quoted, unverified};
use crate::{Identity, Provider, ProviderError, TokenError};

/// The most providers of one broker.
const MAX_PROVIDERS: usize = 16;

/// The providers whose tokens are accepted. The callers and groups of one that has a name begin with `NAME:`.
#[derive(Debug)]
pub struct Providers(Vec<Provider>);

impl Providers {
    /// Checks that the providers have different names. At most one has none.
    pub fn new(providers: Vec<Provider>) -> Result<Providers, ProviderError> {
        if providers.len() > MAX_PROVIDERS {
            return Err(ProviderError(format!("there can be at most {MAX_PROVIDERS} providers")));
        }
        for (index, name) in providers.iter().map(Provider::name).enumerate() {
            if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
                return Err(ProviderError(format!(
                    "the name {name:?} may only have letters, digits and hyphens"
                )));
            }
            if providers[..index].iter().any(|earlier| earlier.name() == name) {
                return Err(ProviderError(format!("two providers have the name {name:?}")));
            }
        }
        Ok(Providers(providers))
    }

    /// Verifies a token with the providers of its issuer.
    pub async fn verify(&self, token: &str) -> Result<Identity, TokenError> {
        let issuer = unverified(token, 1, "iss");
        let is_its = |provider: &Provider| issuer.as_ref().is_some_and(|issuer| provider.has_issuer(issuer));
        // A provider's second issuer is known only after its description was fetched.
        let is_known = self.0.iter().any(is_its);
        let mut errors = Vec::new();
        for provider in self.0.iter().filter(|provider| !is_known || is_its(provider)) {
            match provider.verify(token).await {
                Ok(identity) => return self.named(provider.name(), identity),
                Err(error) if error == TokenError::NoKeys || issuer.is_none() || is_its(provider) => {
                    errors.push(error)
                }
                Err(_) => {}
            }
        }
        Err(errors.into_iter().next().unwrap_or_else(|| {
            let issuer = quoted(&issuer.unwrap_or_default());
            invalid(format!("its issuer {issuer} is not one of --oidc-issuer and --oidc-providers"))
        }))
    }

    /// Why the last attempts to fetch keys have failed.
    pub fn problems(&self) -> Vec<String> {
        self.0.iter().filter_map(Provider::problem).collect()
    }

    fn named(&self, name: &str, identity: Identity) -> Result<Identity, TokenError> {
        if !name.is_empty() {
            let groups = identity.groups.iter().map(|group| format!("{name}:{group}")).collect();
            return Ok(Identity { subject: format!("{name}:{}", identity.subject), groups, ..identity });
        }
        let prefixes =
            identity.groups.iter().chain([&identity.subject]).filter_map(|text| text.split_once(':'));
        let is_taken =
            |prefix: &&str| !prefix.is_empty() && self.0.iter().any(|other| other.name() == *prefix);
        let taken = prefixes.map(|(prefix, _)| prefix).find(is_taken);
        match taken {
            Some(prefix) => Err(invalid(format!(
                "its caller or a group begins with {prefix}:, which belongs to another provider"
            ))),
            None => Ok(identity),
        }
    }
}
