//! Verifies one token with the provider's keys. Nothing here uses the network.

use crate::crypto::{self, ALGORITHMS};
use jsonwebtoken::jwk::{Jwk, JwkSet, PublicKeyUse};
use jsonwebtoken::{DecodingKey, Validation, decode, decode_header};
use serde::Deserialize;

/// How much the clocks of the provider and of this machine may differ, in seconds.
const LEEWAY: u64 = 30;
/// The start of the year 10000, in seconds since 1970. A later expiry is an error, such as a time in
/// milliseconds.
const MAX_EXPIRY: u64 = 253_402_300_800;

/// The public keys of a provider.
#[derive(Debug, Clone, Default)]
pub struct Keys(JwkSet);

/// Whom a token names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The subject, for example `system:serviceaccount:billing:worker`.
    pub subject: String,
    /// When the token expires, in seconds since 1970.
    pub expires_at: u64,
}

/// Why a token is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The token names a key that is not known. The provider may have a new one.
    #[error("the token is signed with an unknown key")]
    UnknownKey,
    /// The provider's keys could not be fetched yet, so nobody knows whether the token is valid.
    #[error("the keys of the token's issuer cannot be fetched; try again")]
    NoKeys,
    /// The token is not valid.
    #[error("the token is not valid: {0}")]
    Invalid(String),
}

/// The claims that are used. The library checks the others.
#[derive(Deserialize)]
struct Claims {
    sub: String,
    exp: f64,
}

impl Keys {
    /// Parses a set of keys (RFC 7517). Keys of unknown kinds are ignored.
    pub fn parse(json: &[u8]) -> Result<Keys, TokenError> {
        serde_json::from_slice(json).map(Keys).map_err(|error| TokenError::Invalid(error.to_string()))
    }

    /// Verifies a token of `issuer` for `audience`.
    pub fn verify(&self, token: &str, issuer: &str, audience: &str) -> Result<Identity, TokenError> {
        crypto::install();
        let invalid = |error: jsonwebtoken::errors::Error| TokenError::Invalid(error.to_string());
        let header = decode_header(token).map_err(invalid)?;
        if !ALGORITHMS.contains(&header.alg) {
            return Err(TokenError::Invalid("its algorithm is not accepted".to_owned()));
        }
        let key = self.find(header.kid.as_deref()).ok_or(TokenError::UnknownKey)?;
        let mut validation = Validation::new(header.alg);
        validation.leeway = LEEWAY;
        validation.validate_nbf = true;
        validation.set_issuer(&[issuer]);
        validation.set_audience(&[audience]);
        validation.set_required_spec_claims(&["exp", "iss", "aud", "sub"]);
        let key = DecodingKey::from_jwk(key).map_err(invalid)?;
        let Claims { sub, exp } = decode::<Claims>(token, &key, &validation).map_err(invalid)?.claims;
        let expires_at = exp as u64;
        if expires_at > MAX_EXPIRY {
            return Err(TokenError::Invalid("its expiry is after the year 9999".to_owned()));
        }
        Ok(Identity { subject: sub, expires_at })
    }

    /// The key with this id. A token without an id can only be verified if there is a single key.
    fn find(&self, id: Option<&str>) -> Option<&Jwk> {
        let is_for_signatures =
            |key: &&Jwk| !matches!(key.common.public_key_use, Some(PublicKeyUse::Encryption));
        let mut keys = self.0.keys.iter().filter(is_for_signatures);
        match id {
            Some(id) => keys.find(|key| key.common.key_id.as_deref() == Some(id)),
            None => keys.next().filter(|_| keys.next().is_none()),
        }
    }
}
