//! [`AccessChange`]: one change of the rules, credentials or quotas.

use super::{AccessRule, Login, Principal, Quota, Reader, RoleMember, ScramChange, Token, TokenId, User};
use serde::{Deserialize, Serialize};

/// A change of users, rules, roles, tokens or quotas.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum AccessChange {
    /// Adds a rule, if it does not exist.
    AddRule(AccessRule),
    /// Removes a rule, if it exists.
    RemoveRule(AccessRule),
    /// Gives a role to a caller, unless it has the role.
    AddMember(RoleMember),
    /// Takes a role from a caller, if it has the role.
    RemoveMember(RoleMember),
    /// Adds a new token.
    AddToken(Token),
    /// Removes a token, which must exist.
    RemoveToken(TokenId),
    /// Sets the limits of a caller. Without any limit, the quota is removed.
    SetQuota(Quota),
    /// Adds a user with a password. The user must not exist.
    AddUser(User),
    /// Gives a user another password, and ends the user's logins.
    SetPassword(User),
    /// Removes a user's password, and ends the user's logins. Other tokens, rules and roles stay.
    RemoveUser(Principal),
    /// Adds the token of a user who has logged in.
    AddLogin(Login),
    /// Sets or removes a user's keys for one mechanism of SCRAM, and ends the user's logins. The first keys create
    /// the user, and the user ends with the last ones.
    SetScram(ScramChange),
}

impl AccessChange {
    /// The principals that the change names.
    pub fn principals(&self) -> Vec<&Principal> {
        match self {
            AccessChange::AddRule(rule) | AccessChange::RemoveRule(rule) => vec![&rule.principal],
            AccessChange::AddMember(one) | AccessChange::RemoveMember(one) => vec![&one.role, &one.principal],
            AccessChange::AddToken(token) | AccessChange::AddLogin(Login { token, .. }) => {
                vec![&token.principal]
            }
            AccessChange::RemoveToken(_) => Vec::new(),
            AccessChange::SetQuota(quota) => vec![&quota.principal],
            AccessChange::AddUser(user) | AccessChange::SetPassword(user) => vec![&user.principal],
            AccessChange::RemoveUser(principal) | AccessChange::SetScram(ScramChange { principal, .. }) => {
                vec![principal]
            }
        }
    }

    /// Stores who knows the secret, if the change creates a credential.
    pub fn set_issuer(&mut self, issuer: &Reader) {
        match self {
            AccessChange::AddToken(token) => token.issuer = Some(issuer.clone()),
            AccessChange::AddUser(user) | AccessChange::SetPassword(user) => {
                user.issuers = vec![issuer.clone()]
            }
            AccessChange::SetScram(change) if change.keys.is_some() => change.issuer = Some(issuer.clone()),
            _ => {}
        }
    }
}
