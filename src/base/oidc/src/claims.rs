//! Reads the caller and its groups from the claims of a verified token.

use crate::jwt::{TokenError, invalid};
use serde_json::Value;
use std::sync::Arc;

/// The start of the year 10000, in seconds since 1970. A later expiry is an error, such as a time in
/// milliseconds.
const MAX_EXPIRY: u64 = 253_402_300_800;
/// How much of a token's id is kept, in characters.
const MAX_ID: usize = 128;

/// Whom a token names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The caller, for example `system:serviceaccount:billing:worker`.
    pub subject: String,
    /// The caller's groups. Empty unless a claim is set for them.
    pub groups: Arc<[String]>,
    /// The id of the token, if it has one.
    pub id: Option<String>,
    /// When the token expires, in seconds since 1970.
    pub expires_at: u64,
}

/// What the claims of a token must say, and which ones name the caller.
#[derive(Debug, Clone, Copy)]
pub struct Expected<'a> {
    /// The claim `iss`.
    pub issuer: &'a str,
    /// One of the values of `aud`. In a token without `aud`, the claim `client_id`.
    pub audience: &'a str,
    /// The claim that names the caller.
    pub principal_claim: &'a str,
    /// The claim that lists the caller's groups.
    pub groups_claim: Option<&'a str>,
}

/// The claims of a token whose signature, issuer and times are checked.
pub(crate) struct Claims(pub(crate) Value);

impl Claims {
    pub(crate) fn identity(&self, expected: &Expected<'_>) -> Result<Identity, TokenError> {
        self.check_audience(expected.audience)?;
        let expires_at = self.0["exp"].as_f64().map(|seconds| seconds as u64).filter(|at| *at <= MAX_EXPIRY);
        let id = ["jti", "uti"].into_iter().find_map(|claim| self.0[claim].as_str());
        Ok(Identity {
            subject: self.subject(expected.principal_claim)?,
            groups: expected
                .groups_claim
                .map(|claim| self.groups(claim))
                .transpose()?
                .unwrap_or_default()
                .into(),
            id: id.map(|id| id.chars().take(MAX_ID).collect()),
            expires_at: expires_at.ok_or_else(|| invalid("its expiry is after the year 9999"))?,
        })
    }

    /// A claim by its whole name, or else by a path such as `realm_access.roles`.
    fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name).or_else(|| name.split('.').try_fold(&self.0, |value, key| value.get(key)))
    }

    fn check_audience(&self, expected: &str) -> Result<(), TokenError> {
        // The access tokens of Amazon Cognito name only the client.
        let named = self.0.get("aud").or_else(|| self.0.get("client_id")).and_then(texts);
        let named = named.ok_or_else(|| invalid("it has no audience in the claim aud or client_id"))?;
        if named.contains(&expected) {
            return Ok(());
        }
        // The error is logged, so it repeats no claim of the token.
        Err(invalid(format!("it is for another audience than {expected:?}, the value of --oidc-audience")))
    }

    fn subject(&self, claim: &str) -> Result<String, TokenError> {
        let is_false = |value: &Value| *value == false || *value == "false";
        if claim == "email" && self.0.get("email_verified").is_some_and(is_false) {
            return Err(invalid("the provider has not verified its email address"));
        }
        let subject = self.get(claim).and_then(Value::as_str).filter(|subject| !subject.is_empty());
        let missing = || {
            invalid(format!(
                "it has no text in the claim {claim}; choose the claim with --oidc-principal-claim"
            ))
        };
        subject.map(str::to_owned).ok_or_else(missing)
    }

    /// A token whose groups are unknown is refused, because a rule may deny something to one of them.
    fn groups(&self, claim: &str) -> Result<Vec<String>, TokenError> {
        let Some(groups) = self.get(claim).filter(|groups| !groups.is_null()) else {
            let is_cut = self.0["_claim_names"].get(claim).is_some()
                || (claim == "groups" && self.0["hasgroups"] == true);
            let why = "the provider left its groups out, because they are too many; have it list only those of this application";
            return if is_cut { Err(invalid(why)) } else { Ok(Vec::new()) };
        };
        let groups = texts(groups)
            .ok_or_else(|| invalid(format!("its claim {claim} is neither a text nor a list of texts")))?;
        Ok(groups.into_iter().map(str::to_owned).collect())
    }
}

/// The texts in a list, or a single text.
fn texts(value: &Value) -> Option<Vec<&str>> {
    match value {
        Value::Array(values) => values.iter().map(Value::as_str).collect(),
        value => value.as_str().map(|text| vec![text]),
    }
}
