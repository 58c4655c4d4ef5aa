//! [`Token`]: what the cluster knows about a token. The secret itself is never stored.

use super::Principal;
use crate::Timestamp;
use serde::{Deserialize, Serialize};
use std::borrow::Borrow;
use std::fmt;
use std::str::FromStr;

/// The public part of a token: 16 hexadecimal digits.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TokenId(String);

/// The text is not the id of a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the id of a token has 16 hexadecimal digits")]
pub struct TokenIdError;

impl TokenId {
    /// An id from a random number.
    pub fn new(random: u64) -> TokenId {
        TokenId(format!("{random:016x}"))
    }

    /// The id as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for TokenId {
    type Err = TokenIdError;

    fn from_str(text: &str) -> Result<TokenId, TokenIdError> {
        let is_digit = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
        (text.len() == 16 && text.bytes().all(is_digit)).then(|| TokenId(text.to_owned())).ok_or(TokenIdError)
    }
}

impl TryFrom<String> for TokenId {
    type Error = TokenIdError;

    fn try_from(text: String) -> Result<TokenId, TokenIdError> {
        text.parse()
    }
}

impl From<TokenId> for String {
    fn from(id: TokenId) -> String {
        id.0
    }
}

impl Borrow<str> for TokenId {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// Its id.
    pub id: TokenId,
    /// Who authenticates with it: a user.
    pub principal: Principal,
    /// The SHA-256 hash of the secret. The secret is random and long, so a slow hash would add nothing.
    pub hash: [u8; 32],
    /// A note about its use.
    pub label: String,
    /// When it was created.
    pub created: Timestamp,
    /// When it expires; `None`: never.
    pub expires: Option<Timestamp>,
    /// Who has created it, if that was an administrator with limited rights.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<super::Reader>,
}

impl Token {
    /// Whether the token has expired.
    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.expires.is_some_and(|expires| expires <= now)
    }
}

/// How every token begins, so that people and scanners for secrets recognize it.
const TOKEN_PREFIX: &str = "thalweg_";

/// The text of a token: `thalweg_ID_SECRET`.
pub fn token_text(id: &TokenId, secret: [u8; 32]) -> String {
    let secret = data_encoding::HEXLOWER.encode(&secret);
    format!("{TOKEN_PREFIX}{id}_{secret}")
}

/// The id in the text of a token. The secret is not checked.
pub fn token_id(text: &str) -> Option<&str> {
    let (id, _) = text.strip_prefix(TOKEN_PREFIX)?.split_once('_')?;
    id.parse::<TokenId>().ok().map(|_| id)
}

/// The credential in the value of an `authorization` header: `Bearer CREDENTIAL`. The limit of headers bounds
/// its length.
pub fn bearer_token(header: &[u8]) -> Option<&str> {
    let (scheme, credential) = std::str::from_utf8(header).ok()?.split_once(' ')?;
    let credential = credential.trim_matches(' ');
    let is_valid = !credential.is_empty() && credential.bytes().all(|byte| byte.is_ascii_graphic());
    (scheme.eq_ignore_ascii_case("bearer") && is_valid).then_some(credential)
}
