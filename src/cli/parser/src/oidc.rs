//! The brokers' flags for identity providers.

use clap::Args;
use std::path::PathBuf;
use std::time::Duration;
use thalweg_cli_common::error::CliError;
use thalweg_oidc::{Provider, ProviderConfig, Providers};
use thalweg_types::units::parse_duration;

/// Flags for OpenID Connect.
#[derive(Debug, Args)]
pub struct OidcArgs {
    /// OpenID Connect provider whose tokens are accepted too, for example https://kubernetes.default.svc
    #[arg(long, env = "THALWEG_OIDC_ISSUER", value_name = "URL")]
    pub oidc_issuer: Option<String>,
    /// Audience that its tokens must name
    #[arg(long, env = "THALWEG_OIDC_AUDIENCE", value_name = "NAME", default_value = "thalweg")]
    pub oidc_audience: String,
    /// PEM file with the CA of the provider's certificate [default: the CAs that this machine trusts]
    #[arg(long, env = "THALWEG_OIDC_CA_FILE", value_name = "FILE", requires = "oidc_issuer")]
    pub oidc_ca_file: Option<PathBuf>,
    /// File with a token for the provider itself. Kubernetes needs one
    #[arg(long, env = "THALWEG_OIDC_TOKEN_FILE", value_name = "FILE", requires = "oidc_issuer")]
    pub oidc_token_file: Option<PathBuf>,
    /// Shortest time between two requests for the provider's keys. A token with a new key can be refused for
    /// this long
    #[arg(long, env = "THALWEG_OIDC_FETCH_PAUSE", value_name = "TIME", default_value = "30s", value_parser = parse_duration)]
    pub oidc_fetch_pause: Duration,
    /// Claim that names the caller, for example email [default: sub]
    #[arg(long, env = "THALWEG_OIDC_PRINCIPAL_CLAIM", value_name = "CLAIM", requires = "oidc_issuer")]
    pub oidc_principal_claim: Option<String>,
    /// Claim that lists the caller's groups, for example groups. Each group is a role of the caller [default: none]
    #[arg(long, env = "THALWEG_OIDC_GROUPS_CLAIM", value_name = "CLAIM", requires = "oidc_issuer")]
    pub oidc_groups_claim: Option<String>,
    /// Address of the provider's description [default: /.well-known/openid-configuration below the issuer]
    #[arg(long, env = "THALWEG_OIDC_DISCOVERY_URL", value_name = "URL", requires = "oidc_issuer")]
    pub oidc_discovery_url: Option<String>,
    /// JSON file with the provider's public keys. The provider is then never called
    #[arg(long, env = "THALWEG_OIDC_KEYS_FILE", value_name = "FILE", requires = "oidc_issuer")]
    pub oidc_keys_file: Option<PathBuf>,
    /// Further providers, each with a name and the settings above, for example "name=people issuer=https://login.example.com
    /// groups-claim=groups". Its callers are oidc:NAME:SUBJECT, and its groups role:NAME:GROUP
    #[arg(long, env = "THALWEG_OIDC_PROVIDERS", value_name = "SETTINGS,...", value_delimiter = ',', value_parser = provider)]
    pub oidc_providers: Vec<ProviderConfig>,
}

impl OidcArgs {
    /// The providers, if there are any. Reads their files.
    pub fn providers(&self) -> Result<Option<Providers>, CliError> {
        let first = self.oidc_issuer.iter().map(|issuer| ProviderConfig {
            name: String::new(),
            issuer: issuer.clone(),
            audience: self.oidc_audience.clone(),
            ca_file: self.oidc_ca_file.clone(),
            token_file: self.oidc_token_file.clone(),
            discovery_url: self.oidc_discovery_url.clone(),
            keys_file: self.oidc_keys_file.clone(),
            principal_claim: self.oidc_principal_claim.clone(),
            groups_claim: self.oidc_groups_claim.clone(),
        });
        let mut providers = Vec::new();
        for config in first.chain(self.oidc_providers.iter().cloned()) {
            let flag = if config.name.is_empty() { "--oidc-issuer" } else { "--oidc-providers" };
            let provider =
                Provider::new(config).map_err(|error| CliError::usage(format_args!("{flag}: {error}")))?;
            providers.push(provider.with_pause(self.oidc_fetch_pause));
        }
        let providers = (!providers.is_empty()).then(|| Providers::new(providers)).transpose();
        providers.map_err(|error| CliError::usage(format_args!("--oidc-providers: {error}")))
    }
}

/// Parses the settings of one provider: `KEY=VALUE` with spaces between them.
fn provider(text: &str) -> Result<ProviderConfig, String> {
    let mut config = ProviderConfig { audience: "thalweg".to_owned(), ..ProviderConfig::default() };
    for setting in text.split_whitespace() {
        let (key, value) = setting.split_once('=').ok_or_else(|| format!("{setting:?} is not KEY=VALUE"))?;
        let value = value.to_owned();
        match key {
            "name" => config.name = value,
            "issuer" => config.issuer = value,
            "audience" => config.audience = value,
            "ca-file" => config.ca_file = Some(value.into()),
            "token-file" => config.token_file = Some(value.into()),
            "discovery-url" => config.discovery_url = Some(value),
            "keys-file" => config.keys_file = Some(value.into()),
            "principal-claim" => config.principal_claim = Some(value),
            "groups-claim" => config.groups_claim = Some(value),
            _ => {
                return Err(format!(
                    "{key:?} is none of name, issuer, audience, ca-file, token-file, discovery-url, keys-file, principal-claim and \
                     groups-claim"
                ));
            }
        }
    }
    let is_complete = !config.name.is_empty() && !config.issuer.is_empty();
    is_complete.then_some(config).ok_or_else(|| "each provider needs name=NAME and issuer=URL".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_provider_has_a_name_an_issuer_and_only_known_settings() {
        let parsed = provider(" name=people  issuer=https://a/?p=1 groups-claim=cognito:groups").unwrap();
        assert_eq!(
            (&*parsed.name, &*parsed.issuer, &*parsed.audience),
            ("people", "https://a/?p=1", "thalweg")
        );
        assert_eq!(parsed.groups_claim.as_deref(), Some("cognito:groups"));
        for wrong in ["", "issuer=https://a", "name=a", "name=a issuer=https://a group=x", "name=a https://a"]
        {
            assert!(provider(wrong).is_err(), "{wrong}");
        }
    }
}
