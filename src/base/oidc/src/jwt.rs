//! Verifies one token with the provider's keys. Nothing here uses the network.

use crate::claims::{Claims, Expected, Identity};
use crate::crypto::{self, ALGORITHMS};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{DecodingKey, Header, Validation, decode, decode_header};
use serde::Deserialize;
use serde_json::Value;

/// How much the clocks of the provider and of this machine may differ, in seconds.
const LEEWAY: u64 = 30;

/// The public keys of a provider.
#[derive(Debug, Clone, Default)]
pub struct Keys {
    keys: Vec<Jwk>,
    /// A second issuer that signs with these keys. AD FS has one for its access tokens.
    pub(crate) other_issuer: Option<String>,
}

/// Why a token is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The token names a key that is not known. The provider may have a new one.
    #[error("the token is signed with an unknown key")]
    UnknownKey,
    /// The provider's keys could not be fetched yet, so nobody knows whether the token is valid.
    #[error(
        "the keys of the token's issuer cannot be fetched; `thalweg cluster health` and the broker's log say why"
    )]
    NoKeys,
    /// The token is not valid.
    #[error("the token is not valid: {0}")]
    Invalid(String),
}

/// The error for a token that is not valid.
pub(crate) fn invalid(why: impl Into<String>) -> TokenError {
    TokenError::Invalid(why.into())
}

/// A text from a token, in quotes and cut short, for an error.
pub(crate) fn quoted(text: &str) -> String {
    format!("{:?}", text.chars().take(200).collect::<String>())
}

/// A text field of the header (part 0) or of the claims (part 1). The signature is not checked.
pub(crate) fn unverified(token: &str, part: usize, field: &str) -> Option<String> {
    let json = URL_SAFE_NO_PAD.decode(token.split('.').nth(part)?).ok()?;
    serde_json::from_slice::<Value>(&json).ok()?.get(field)?.as_str().map(str::to_owned)
}

impl Keys {
    /// Parses a set of keys (RFC 7517). Keys of unknown kinds are ignored.
    pub fn parse(json: &[u8]) -> Result<Keys, TokenError> {
        #[derive(Deserialize)]
        struct Set {
            keys: Vec<Value>,
        }
        let text = thalweg_tls::decode_text(json).map_err(|error| invalid(error.to_string()))?;
        let set: Set = serde_json::from_str(&text).map_err(|error| invalid(error.to_string()))?;
        let keys = set.keys.into_iter().filter_map(|key| serde_json::from_value(key).ok()).collect();
        Ok(Keys { keys, other_issuer: None })
    }

    /// Verifies a token of `issuer` for `audience`. Its claim `sub` names the caller.
    pub fn verify(&self, token: &str, issuer: &str, audience: &str) -> Result<Identity, TokenError> {
        self.verify_for(token, &Expected { issuer, audience, principal_claim: "sub", groups_claim: None })
    }

    /// Verifies a token, and reads its claims.
    pub fn verify_for(&self, token: &str, expected: &Expected<'_>) -> Result<Identity, TokenError> {
        crypto::install();
        let header = header(token)?;
        let key = self.find(&header).ok_or(TokenError::UnknownKey)?;
        let mut validation = Validation::new(header.alg);
        (validation.leeway, validation.validate_nbf, validation.validate_aud) = (LEEWAY, true, false);
        validation
            .set_issuer(&Vec::from_iter(self.other_issuer.as_deref().into_iter().chain([expected.issuer])));
        validation.set_required_spec_claims(&["exp", "iss"]);
        let decoded = DecodingKey::from_jwk(key).and_then(|key| decode(token, &key, &validation));
        let decoded = decoded.map_err(|error| match error.kind() {
            ErrorKind::ExpiredSignature => invalid("it has expired"),
            ErrorKind::ImmatureSignature => {
                invalid("it is not valid yet; check the clocks of the broker and the provider")
            }
            ErrorKind::InvalidIssuer => invalid(format!("its issuer is not {}", expected.issuer)),
            ErrorKind::InvalidSignature if header.nonce.is_some() => {
                invalid("it is for Microsoft Graph; ask the provider for a scope of your own application")
            }
            ErrorKind::InvalidSignature => {
                invalid("its signature is wrong, or its RSA key has fewer than 2,048 bits")
            }
            ErrorKind::MissingRequiredClaim(claim) | ErrorKind::InvalidClaimFormat(claim) => {
                invalid(format!("its claim {claim} is missing or has the wrong type"))
            }
            _ => invalid(error.to_string()),
        })?;
        Claims(decoded.claims).identity(expected)
    }

    /// The key that a token names. A token that names none can only be verified if there is a single key.
    fn find(&self, header: &Header) -> Option<&Jwk> {
        let is_for_signatures =
            |key: &&Jwk| !matches!(key.common.public_key_use, Some(PublicKeyUse::Encryption));
        let mut keys = self.keys.iter().filter(is_for_signatures);
        match (&header.kid, &header.x5t) {
            (Some(id), _) => keys.find(|key| key.common.key_id.as_ref() == Some(id)),
            (_, print @ Some(_)) if keys.clone().count() > 1 => {
                keys.find(|key| key.common.x509_sha1_fingerprint == *print || key.common.key_id == *print)
            }
            _ => keys.next().filter(|_| keys.next().is_none()),
        }
    }
}

/// The header of a token whose algorithm is accepted.
fn header(token: &str) -> Result<Header, TokenError> {
    match (decode_header(token), unverified(token, 0, "alg")) {
        (Ok(header), _) if ALGORITHMS.contains(&header.alg) => Ok(header),
        _ if token.split('.').count() == 5 => {
            Err(invalid("it is encrypted; have the provider only sign its tokens"))
        }
        (Err(error), Some(name)) if name.parse().is_ok_and(|known| ALGORITHMS.contains(&known)) => {
            Err(invalid(format!("its header cannot be read: {error}")))
        }
        (_, Some(name)) => Err(invalid(format!(
            "its algorithm {} is not accepted; have the provider sign with RS256, PS256, ES256, ES384 or EdDSA",
            quoted(&name)
        ))),
        (_, None) => Err(invalid("it is neither a token of this cluster nor a JSON Web Token")),
    }
}
