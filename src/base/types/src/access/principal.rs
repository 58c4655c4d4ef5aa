//! [`Principal`]: the name under which the cluster knows a caller.

use serde::{Deserialize, Serialize};
use std::borrow::Borrow;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// The maximum length of a user or a SPIFFE id, in bytes.
const MAX_LEN: usize = 255;
/// The maximum length of a principal whose name another system chooses, in bytes.
const MAX_FOREIGN_LEN: usize = 1_024;
/// The kinds of principals.
const KINDS: [&str; 5] = ["user", "cert", "spiffe", "oidc", "role"];

/// A caller, a role, or everyone: a kind and a name such as `user:billing`. The kind tells who vouches for
/// the name, so that the certificate `admin` does not get the rights of the user `admin`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Principal(Arc<str>);

/// The text is not a principal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "a principal is user:NAME, cert:NAME, oidc:SUBJECT, role:NAME, a SPIFFE id (spiffe://...) or *; at most 255 bytes without spaces for users and SPIFFE ids, and 1,024 without control characters for others"
)]
pub struct PrincipalError;

impl Principal {
    /// In a rule: everyone who has authenticated.
    pub const EVERYONE: &'static str = "*";

    /// The principal [`EVERYONE`](Self::EVERYONE).
    pub fn everyone() -> Principal {
        Principal(Principal::EVERYONE.into())
    }

    /// The user with this name. Users authenticate with a token.
    pub fn user(name: &str) -> Result<Principal, PrincipalError> {
        format!("user:{name}").parse()
    }

    /// The holder of a TLS certificate for this DNS name.
    pub fn certificate(name: &str) -> Result<Principal, PrincipalError> {
        format!("cert:{name}").parse()
    }

    /// The subject of an OpenID Connect provider, such as a service account of Kubernetes.
    pub fn oidc(subject: &str) -> Result<Principal, PrincipalError> {
        format!("oidc:{subject}").parse()
    }

    /// The role with this name. A role is only used in rules, and never authenticates.
    pub fn role(name: &str) -> Result<Principal, PrincipalError> {
        format!("role:{name}").parse()
    }

    /// The principal as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The name of a role; `None` for other principals.
    pub fn role_name(&self) -> Option<&str> {
        self.0.strip_prefix("role:")
    }

    /// Whether this is a user, who can have tokens.
    pub fn is_user(&self) -> bool {
        self.0.starts_with("user:")
    }

    /// The name as [`from_str`](Self::from_str) spells it, if an older version has stored it in another way.
    pub fn respelled(&self) -> Option<Principal> {
        self.0.parse().ok().filter(|normal| normal != self)
    }

    /// Whether the name is short and has no spaces.
    fn is_plain(&self) -> bool {
        self.0.len() <= MAX_LEN && !self.0.contains(char::is_whitespace)
    }

    /// Whether this names a single caller, and neither a role nor everyone.
    pub fn is_caller(&self) -> bool {
        &*self.0 != Principal::EVERYONE && self.role_name().is_none()
    }
}

impl FromStr for Principal {
    type Err = PrincipalError;

    /// Accepts Kafka's spelling too: `User:billing`, and `User:*` for everyone. Host names get small
    /// letters, so that a rule and a certificate agree however they spell one.
    fn from_str(text: &str) -> Result<Principal, PrincipalError> {
        if text == Principal::EVERYONE {
            return Ok(Principal(text.into()));
        }
        let (kind, name) = text.split_once(':').ok_or(PrincipalError)?;
        let kind = KINDS.into_iter().find(|known| known.eq_ignore_ascii_case(kind)).ok_or(PrincipalError)?;
        let name = match (kind, name) {
            ("user", "*") => return Ok(Principal(Principal::EVERYONE.into())),
            ("cert", _) if name.ends_with('.') && !name.trim_end_matches('.').is_empty() => {
                name.trim_end_matches('.').to_ascii_lowercase()
            }
            ("cert", _) => name.to_ascii_lowercase(),
            ("spiffe", _) => {
                let id = name.strip_prefix("//").filter(|id| !id.is_empty()).ok_or(PrincipalError)?;
                let (domain, path) = id.split_at(id.find('/').unwrap_or(id.len()));
                format!("//{}{path}", domain.to_ascii_lowercase())
            }
            _ => name.to_owned(),
        };
        let principal = Principal(format!("{kind}:{name}").into());
        let fits = match kind {
            "user" | "spiffe" => principal.is_plain(),
            _ => text.len() <= MAX_FOREIGN_LEN,
        };
        let is_valid = fits && !name.is_empty() && !name.contains(char::is_control);
        is_valid.then_some(principal).ok_or(PrincipalError)
    }
}

impl TryFrom<String> for Principal {
    type Error = PrincipalError;

    /// Keeps the spelling of a stored name, so that old commands have the effect that they always had.
    fn try_from(text: String) -> Result<Principal, PrincipalError> {
        let normal: Principal = text.parse()?;
        let has_same_kind = text.split(':').next() == normal.0.split(':').next();
        Ok(if has_same_kind { Principal(text.into()) } else { normal })
    }
}

impl From<Principal> for String {
    fn from(principal: Principal) -> String {
        principal.0.as_ref().to_owned()
    }
}

impl Borrow<str> for Principal {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
