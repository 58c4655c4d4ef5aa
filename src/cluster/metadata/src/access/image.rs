//! [`AccessImage`]: the part of the cluster's metadata that decides who may do what.

use super::logins::Logins;
use super::{AccessRules, Restoring};
use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use thalweg_types::access::AccessChange;
use thalweg_types::access::{
    AccessRule, Login, MAX_ACCESS_CHANGES, MAX_LABEL_LEN, MAX_LOGIN_MILLIS, MAX_QUOTAS, MAX_ROLE_MEMBERS,
    MAX_ROLES_OF_PRINCIPAL, MAX_RULES, MAX_TOKENS, MAX_USERS, MIN_BYTE_RATE, Principal, Quota, RoleMember,
    Token, TokenId, User,
};
use thalweg_types::{ErrorCode, MetadataVersion, Refusal};

/// Users, rules, roles, tokens and quotas at one version. A clone shares all data.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct AccessImage {
    pub(super) version: MetadataVersion,
    /// See [`super::AccessStamp::generation`].
    pub(super) generation: u64,
    pub(super) restoring: Option<Restoring>,
    rules: AccessRules,
    /// The roles of each caller.
    roles: OrdMap<Principal, OrdSet<Principal>>,
    member_count: usize,
    tokens: OrdMap<TokenId, Arc<Token>>,
    quotas: OrdMap<Principal, Quota>,
    users: OrdMap<Principal, Arc<User>>,
    logins: Logins,
}

impl AccessImage {
    /// The metadata version of the last change; 0 if there was none.
    pub fn version(&self) -> MetadataVersion {
        self.version
    }

    /// The access rules.
    pub fn rules(&self) -> &AccessRules {
        &self.rules
    }

    /// The token with this id. It may come from a login.
    pub fn token(&self, id: &str) -> Option<&Arc<Token>> {
        self.tokens.get(id).or_else(|| self.logins.get(id))
    }

    /// All tokens except those of logins, ordered by id.
    pub fn tokens(&self) -> impl ExactSizeIterator<Item = &Arc<Token>> {
        self.tokens.values()
    }

    /// The tokens of logins, ordered by id.
    pub fn logins(&self) -> impl ExactSizeIterator<Item = &Arc<Token>> {
        self.logins.iter()
    }

    /// The user with this name, for example `user:alice`, if it has a password.
    pub fn user(&self, principal: &str) -> Option<&Arc<User>> {
        self.users.get(principal)
    }

    /// All users with passwords, ordered by name.
    pub fn users(&self) -> impl ExactSizeIterator<Item = &Arc<User>> {
        self.users.values()
    }

    /// All quotas, ordered by principal.
    pub fn quotas(&self) -> impl ExactSizeIterator<Item = &Quota> {
        self.quotas.values()
    }

    /// The limits of a caller: its own ones, or those of everyone.
    pub fn quota_of(&self, caller: &str) -> Option<&Quota> {
        if self.quotas.is_empty() {
            return None;
        }
        self.quotas.get(caller).or_else(|| self.quotas.get(Principal::EVERYONE))
    }

    /// The roles of a caller, in order.
    pub fn roles_of(&self, principal: &str) -> impl Iterator<Item = &Principal> {
        self.roles.get(principal).into_iter().flat_map(|roles| roles.iter())
    }

    /// Whether a caller has a role.
    pub fn has_member(&self, member: &RoleMember) -> bool {
        self.roles_of(member.principal.as_str()).any(|role| *role == member.role)
    }

    /// All memberships in roles, ordered by member.
    pub fn members(&self) -> impl Iterator<Item = RoleMember> + '_ {
        self.roles.iter().flat_map(|(principal, roles)| {
            roles.iter().map(|role| RoleMember { role: role.clone(), principal: principal.clone() })
        })
    }

    /// All principals whose rules apply to a caller.
    pub(super) fn names_of<'a>(
        &'a self,
        caller: &'a Principal,
        roles: &'a [Principal],
    ) -> impl Iterator<Item = &'a str> {
        let roles = self.roles_of(caller.as_str()).chain(roles).map(Principal::as_str);
        [caller.as_str(), Principal::EVERYONE].into_iter().chain(roles)
    }

    /// Applies all changes, or none.
    pub(crate) fn apply(
        &mut self,
        version: MetadataVersion,
        changes: &[AccessChange],
    ) -> Result<(), Refusal> {
        if changes.len() > MAX_ACCESS_CHANGES {
            let message = format!("change at most {MAX_ACCESS_CHANGES} rules, roles and tokens at once");
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
        let mut next = self.clone();
        for change in changes {
            next.apply_one(change)?;
        }
        next.check_sizes()?;
        if next != *self {
            // A new version makes all brokers check the rights of all open streams again. A login changes
            // none of them, unless it ends an older one.
            let is_only_login = matches!(changes, [AccessChange::AddLogin(Login { token, .. })]
                if next.logins.has_all_valid_of(&self.logins, token.created));
            if !is_only_login {
                next.version = version;
            }
            *self = next;
        }
        Ok(())
    }

    /// Gives small letters to the host names that older versions have stored as they were typed. A quota stays as it
    /// is if its principal has one in both spellings.
    pub(crate) fn respell(&mut self, version: MetadataVersion) {
        let rules = self.rules.iter().filter_map(|old| {
            let new = AccessRule { principal: old.principal.respelled()?, ..old.clone() };
            Some([AccessChange::RemoveRule(old), AccessChange::AddRule(new)])
        });
        let members = self.members().filter_map(|old| {
            let new = RoleMember { principal: old.principal.respelled()?, ..old.clone() };
            Some([AccessChange::RemoveMember(old), AccessChange::AddMember(new)])
        });
        let quotas = self.quotas().filter_map(|old| {
            let principal = old.principal.respelled().filter(|new| !self.quotas.contains_key(new))?;
            let new = Quota { principal, ..old.clone() };
            Some([Quota::unlimited(old.principal.clone()), new].map(AccessChange::SetQuota))
        });
        for pair in rules.chain(members).chain(quotas).collect::<Vec<_>>() {
            // A principal can have too many roles in both spellings together. It then keeps those that apply.
            let _ = self.apply(version, &pair);
        }
    }

    fn apply_one(&mut self, change: &AccessChange) -> Result<(), Refusal> {
        let invalid = |field: &str, why: String| Err(Refusal::field(ErrorCode::InvalidRequest, field, why));
        match change {
            AccessChange::AddRule(rule) => {
                if let Some(mistake) = rule.mistake() {
                    return invalid("resource_name", mistake);
                }
                self.rules.insert(rule);
            }
            AccessChange::RemoveRule(rule) => {
                self.rules.remove(rule);
            }
            AccessChange::AddMember(RoleMember { role, principal }) => {
                if role.role_name().is_none() {
                    return invalid("role", format!("{role} is not a role"));
                }
                if !principal.is_caller() {
                    return invalid("principal", format!("{principal} cannot have a role"));
                }
                let roles = self.roles.entry(principal.clone()).or_default();
                self.member_count += usize::from(roles.insert(role.clone()).is_none());
                if roles.len() > MAX_ROLES_OF_PRINCIPAL {
                    return invalid(
                        "role",
                        format!("{principal} has {MAX_ROLES_OF_PRINCIPAL} roles already"),
                    );
                }
            }
            AccessChange::RemoveMember(RoleMember { role, principal }) => {
                if let Some(roles) = self.roles.get_mut(principal) {
                    self.member_count -= usize::from(roles.remove(role).is_some());
                    if roles.is_empty() {
                        self.roles.remove(principal);
                    }
                }
            }
            AccessChange::AddToken(token) => {
                if !token.principal.is_user() {
                    return invalid("principal", "only a user can have tokens: user:NAME".to_owned());
                }
                if token.label.len() > MAX_LABEL_LEN {
                    return invalid("label", format!("a label has at most {MAX_LABEL_LEN} bytes"));
                }
                // The same token again: the command was repeated because its answer was lost.
                if self
                    .tokens
                    .insert(token.id.clone(), Arc::new(token.clone()))
                    .is_some_and(|old| *old != *token)
                {
                    return invalid("id", format!("token {} exists already", token.id));
                }
            }
            AccessChange::SetQuota(quota) => {
                if quota.principal.role_name().is_some() {
                    return invalid("principal", "a quota is for one caller, or for everyone".to_owned());
                }
                let too_low = |rate: u64| (1..MIN_BYTE_RATE).contains(&rate);
                if too_low(quota.bytes_in) || too_low(quota.bytes_out) {
                    return invalid(
                        "quota",
                        format!("at least {MIN_BYTE_RATE} bytes per second, or no limit"),
                    );
                }
                if quota.is_unlimited() {
                    self.quotas.remove(&quota.principal);
                } else {
                    self.quotas.insert(quota.principal.clone(), quota.clone());
                }
            }
            AccessChange::RemoveToken(id) => {
                if self.tokens.remove(id).is_none() && !self.logins.remove(id) {
                    return invalid("id", format!("there is no token {id}"));
                }
            }
            AccessChange::AddUser(user) => {
                if !user.principal.is_user() {
                    return invalid("principal", "only a user can have a password: user:NAME".to_owned());
                }
                // The same hash again: the command was repeated because its answer was lost.
                let old = self.users.insert(user.principal.clone(), Arc::new(user.clone()));
                if old.is_some_and(|old| *old != *user) {
                    return invalid("principal", format!("{} exists already", user.principal));
                }
            }
            AccessChange::SetPassword(user) => match self.users.get_mut(&user.principal) {
                None => return Err(no_user(&user.principal)),
                Some(old) if **old == *user => {}
                Some(old) => {
                    *old = Arc::new(user.clone());
                    self.logins.end_all_of(&user.principal);
                }
            },
            AccessChange::RemoveUser(principal) => {
                if self.users.remove(principal).is_none() {
                    return Err(no_user(principal));
                }
                self.logins.end_all_of(principal);
            }
            AccessChange::SetScram(change) => {
                if !change.principal.is_user() {
                    return invalid("principal", "only a user can have a password: user:NAME".to_owned());
                }
                let before = self.users.get(&change.principal).map(|user| &**user);
                if before.and_then(|user| user.keys(change.mechanism)) != change.keys.as_ref() {
                    match User::with_keys(before, change) {
                        Some(user) => self.users.insert(change.principal.clone(), Arc::new(user)),
                        None => self.users.remove(&change.principal),
                    };
                    self.logins.end_all_of(&change.principal);
                }
            }
            AccessChange::AddLogin(Login { token, salt }) => {
                let user = self.users.get(&token.principal);
                if user.is_none_or(|user| user.salt() != *salt) {
                    let message = "the password was changed during the login";
                    return Err(Refusal::new(ErrorCode::Unauthenticated, message));
                }
                let lifetime = token.expires.map(|expires| expires.millis_since(token.created));
                if lifetime.is_none_or(|lifetime| !(1..=MAX_LOGIN_MILLIS).contains(&lifetime)) {
                    return invalid("lifetime_ms", "a login ends after a day at the latest".to_owned());
                }
                if self.token(token.id.as_str()).is_some_and(|old| **old != *token) {
                    return invalid("id", format!("token {} exists already", token.id));
                }
                self.logins.add(token);
            }
        }
        Ok(())
    }

    fn check_sizes(&self) -> Result<(), Refusal> {
        let sizes = [
            (self.rules.len(), MAX_RULES, "access rules"),
            (self.member_count, MAX_ROLE_MEMBERS, "role members"),
            (self.tokens.len(), MAX_TOKENS, "tokens"),
            (self.quotas.len(), MAX_QUOTAS, "quotas"),
            (self.users.len(), MAX_USERS, "users with passwords"),
        ];
        match sizes.into_iter().find(|(len, most, _)| len > most) {
            Some((_, most, what)) => {
                let message = format!("a cluster has at most {most} {what}; remove some first");
                Err(Refusal::new(ErrorCode::PolicyViolation, message))
            }
            None => Ok(()),
        }
    }

    pub(crate) fn to_stored(&self) -> StoredAccess {
        StoredAccess {
            version: self.version,
            generation: self.generation,
            restoring: self.restoring,
            rules: self.rules.iter().collect(),
            members: self.members().collect(),
            tokens: self.tokens.values().cloned().collect(),
            quotas: self.quotas.values().cloned().collect(),
            users: self.users.values().cloned().collect(),
            logins: self.logins.iter().cloned().collect(),
        }
    }

    pub(crate) fn from_stored(stored: StoredAccess) -> AccessImage {
        let StoredAccess { version, generation, restoring, .. } = stored;
        let mut image = AccessImage { version, generation, restoring, ..AccessImage::default() };
        for rule in &stored.rules {
            image.rules.insert(rule);
        }
        for RoleMember { role, principal } in stored.members {
            let is_new = image.roles.entry(principal).or_default().insert(role).is_none();
            image.member_count += usize::from(is_new);
        }
        image.tokens = stored.tokens.into_iter().map(|token| (token.id.clone(), token)).collect();
        image.quotas = stored.quotas.into_iter().map(|quota| (quota.principal.clone(), quota)).collect();
        image.users = stored.users.into_iter().map(|user| (user.principal.clone(), user)).collect();
        image.logins = stored.logins.into_iter().collect();
        image
    }
}

fn no_user(principal: &Principal) -> Refusal {
    let message = format!("{principal} has no password; see the users who have one: thalweg user list");
    Refusal::field(ErrorCode::InvalidRequest, "principal", message)
}

/// An [`AccessImage`] in a snapshot.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct StoredAccess {
    version: MetadataVersion,
    #[serde(default, skip_serializing_if = "is_zero")]
    generation: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    restoring: Option<Restoring>,
    #[serde(default)]
    rules: Vec<AccessRule>,
    #[serde(default)]
    members: Vec<RoleMember>,
    #[serde(default)]
    tokens: Vec<Arc<Token>>,
    #[serde(default)]
    quotas: Vec<Quota>,
    #[serde(default)]
    users: Vec<Arc<User>>,
    #[serde(default)]
    logins: Vec<Arc<Token>>,
}

fn is_zero(generation: &u64) -> bool {
    *generation == 0
}

impl StoredAccess {
    pub(crate) fn is_empty(&self) -> bool {
        self.version == MetadataVersion(0)
    }
}
