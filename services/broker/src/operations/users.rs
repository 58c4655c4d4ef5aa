//! Tokens, users, access rules, roles and quotas. Changes go to the controllers, and are
//! answered when this broker has applied them.

use crate::access::{AccessControl, Caller, ClientAccess, Passwords, SecretHash};
use crate::controller::ControllerLink;
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_cluster_logs::local::{LocalBroker, time_left};
use thalweg_metadata::access::{AccessImage, BEING_RESTORED, Overreach};
use thalweg_partition::errors;
use thalweg_proto::access::{
    login_to_proto, member_to_proto, operation, principal, quota_to_proto, resource_type, rule_to_proto,
    token_id, token_to_proto, user_to_proto,
};
use thalweg_proto::{ApiError, v1};
use thalweg_schemas::Schemas;
use thalweg_types::ErrorCode;
use thalweg_types::access::{
    AccessChange, AccessRule, Decision, DeniedReference, Login, Operation, PatternType, Principal, Reader,
    Resource, ResourceType, RoleMember, ScramChange, Token, TokenId, User, token_text,
};
use tokio::time::Instant;

/// The most rules or memberships in one request.
const MAX_IN_REQUEST: usize = 1_000;
/// The most roles from an identity provider that a credential stores with its issuer.
const MAX_ISSUER_ROLES: usize = 8;
/// The longest lifetime of a token: a thousand years. It keeps the sum with the current time in its range.
const MAX_LIFETIME_MILLIS: u64 = 1_000 * 366 * 24 * 3_600 * 1_000;

/// The operations on who may do what.
pub struct Users {
    pub(super) local: Arc<LocalBroker>,
    pub(super) controller: Arc<ControllerLink>,
    pub(super) access: Arc<AccessControl>,
    pub(super) passwords: Passwords,
    pub(super) schemas: Arc<Schemas>,
}

impl Users {
    /// Makes the changes, and waits until they are in force on this broker.
    pub(super) async fn apply(&self, changes: &[AccessChange], until: Instant) -> Result<(), ApiError> {
        let before = self.image();
        let version = self.controller.change_access(changes, time_left(until)).await?;
        let mut versions = self.local.engine.metadata.watch();
        let applied = tokio::select! {
            applied = versions.wait_for(|applied| *applied >= version) => applied.is_ok(),
            () = tokio::time::sleep_until(until) => false,
            () = self.local.engine.shutdown.triggered() => return Err(errors::shutting_down()),
        };
        for change in changes {
            if let AccessChange::AddToken(token) | AccessChange::AddLogin(Login { token, .. }) = change {
                self.access.audit().created(token);
            } else if let AccessChange::RemoveToken(id) = change
                && let Some(token) = before.token(id.as_str())
            {
                self.access.audit().deleted(token);
            }
        }
        if applied {
            return Ok(());
        }
        let message = "the change was made, but this broker has not applied it in time";
        Err(ApiError::new(ErrorCode::RequestTimedOut, message))
    }

    /// Checks that the changes concern only rights that the caller has.
    async fn check_reach(&self, caller: &Caller, changes: &[AccessChange]) -> Result<(), ApiError> {
        let access = &caller.access;
        let Some(admin) = access.limited_caller() else { return Ok(()) };
        // Older metadata could lack a token or a right that the changes concern.
        if !self.local.wait_for_current_metadata().await {
            let message = "the controllers do not confirm this broker's access rules; try again";
            return Err(ApiError::new(ErrorCode::ControllerNotAvailable, message));
        }
        let image = self.local.engine.metadata.snapshot();
        let mut references = Vec::new();
        // A leaked credential must be revocable while the registry is down.
        let only_revokes = changes
            .iter()
            .all(|change| matches!(change, AccessChange::RemoveToken(_) | AccessChange::RemoveUser(_)));
        if !only_revokes && image.authorizer().denies_a_subject(&admin) {
            references = self.schemas.denied_references(caller).await?;
        }
        let checked = image
            .authorizer()
            .check_reach(&admin, changes, &references, |principal| self.access.is_reserved(principal));
        checked.map_err(|overreach| {
            access.deny(match overreach {
                Overreach::SuperUser(user) => {
                    format!("only a super user may make changes for {user}")
                }
                Overreach::Quota => "only a caller with all rights may raise a limit above its own quota".to_owned(),
                Overreach::Reference(DeniedReference { referrer, denied }) => format!(
                    "the change concerns a reader of subject {referrer:?}, which references subject {denied:?}; \
                     a rule denies the caller that subject"
                ),
                Overreach::Credential { user, issuer } => format!(
                    "{user} has a token or a password from {issuer}, who lacks these rights; delete that \
                     credential first, or choose another name"
                ),
                Overreach::Right(rule) => format!(
                    "the change, or the user or role that it affects, has a right that the caller lacks; it would need: {rule}"
                ),
            })
        })
    }

    async fn change(&self, changes: &[AccessChange], caller: &Caller) -> Result<(), ApiError> {
        let until = self.local.until(caller.deadline);
        self.check_reach(caller, changes).await?;
        self.apply(&self.with_issuer(changes, caller), until).await
    }

    /// Names the caller in new credentials, unless it has all rights anyway.
    fn with_issuer(&self, changes: &[AccessChange], caller: &Caller) -> Vec<AccessChange> {
        let mut changes = changes.to_vec();
        let image = self.local.engine.metadata.snapshot();
        if let Some(mut admin) = caller.access.limited_caller()
            && !image.authorizer().has_all_rights(&admin)
        {
            admin.roles.retain(|role| image.access().rules().of(role.as_str()).next().is_some());
            admin.roles.truncate(MAX_ISSUER_ROLES);
            changes.iter_mut().for_each(|change| change.set_issuer(&admin));
        }
        changes
    }

    /// Checks that the caller may delete the credentials of these users.
    async fn check_manages(&self, caller: &Caller, users: &[String]) -> Result<(), ApiError> {
        check_count(users.len(), "managed_principals")?;
        // A refusal tells about the users' rules.
        caller.access.check(Operation::Alter, Resource::CLUSTER)?;
        let removal = |user: &String| principal(user, "managed_principals").map(AccessChange::RemoveUser);
        let removals = users.iter().map(removal).collect::<Result<Vec<_>, _>>()?;
        self.check_reach(caller, &removals).await
    }

    /// The metadata entry of a user with a new password. Without `scram`, the user has keys for SCRAM if it had some.
    pub(super) async fn hashed(
        &self,
        principal: Principal,
        password: String,
        scram: Option<bool>,
    ) -> Result<User, ApiError> {
        let hash = self.passwords.hash(password.clone(), rand::random()).await?;
        if scram.is_none() {
            // The keys may have been set through another broker a moment ago.
            self.local.wait_for_current_metadata().await;
        }
        let had_keys = || self.image().user(principal.as_str()).is_some_and(|user| !user.scram.is_empty());
        let scram = if scram.unwrap_or_else(had_keys) {
            self.passwords.scram_keys(password).await?
        } else {
            Vec::new()
        };
        Ok(User {
            principal,
            password: Some(hash),
            scram,
            changed: self.local.engine.clock.now(),
            issuers: Vec::new(),
        })
    }

    /// Whether a user exists with this password. Then a call to create it was repeated, because its answer
    /// was lost.
    async fn has_password(&self, user: &Principal, password: String, scram: bool) -> bool {
        self.local.wait_for_current_metadata().await;
        let known = self.image().user(user.as_str()).filter(|user| user.scram.is_empty() != scram).cloned();
        let Some(known) = known.and_then(|user| user.password.clone()) else { return false };
        self.passwords.hash(password, known.salt).await.is_ok_and(|hash| hash == known)
    }

    pub(super) fn image(&self) -> AccessImage {
        self.local.engine.metadata.image().access().clone()
    }

    /// The data for a list. Fails during a restore, when a list would look empty.
    fn complete_image(&self) -> Result<AccessImage, ApiError> {
        let image = Some(self.image()).filter(|image| image.restoring().is_none());
        image.ok_or_else(|| ApiError::new(ErrorCode::PolicyViolation, BEING_RESTORED))
    }
}

fn check_count(count: usize, field: &str) -> Result<(), ApiError> {
    match count {
        1..=MAX_IN_REQUEST => Ok(()),
        _ => Err(ApiError::invalid(field, format!("1 to {MAX_IN_REQUEST} in one request"))),
    }
}

fn rules(rules: Vec<v1::AccessRule>) -> Result<Vec<AccessRule>, ApiError> {
    check_count(rules.len(), "rules")?;
    rules.into_iter().map(AccessRule::try_from).collect()
}

/// A filter of a list. An empty text selects everything.
fn selected(text: &str, field: &str) -> Result<Option<Principal>, ApiError> {
    (!text.is_empty()).then(|| principal(text, field)).transpose()
}

impl Users {
    pub async fn create_token(
        &self,
        caller: &Caller,
        request: v1::CreateTokenRequest,
    ) -> Result<v1::CreateTokenResponse, ApiError> {
        let v1::CreateTokenRequest { principal: owner, label, lifetime_ms } = request;
        let owner = principal(&owner, "principal")?;
        if lifetime_ms.is_some_and(|lifetime| lifetime == 0 || lifetime > MAX_LIFETIME_MILLIS) {
            return Err(ApiError::invalid("lifetime_ms", "above 0, and at most 1,000 years"));
        }
        let created = self.local.engine.clock.now();
        let expires = lifetime_ms.map(|lifetime| created.saturating_add_millis(lifetime.cast_signed()));
        let id = TokenId::new(rand::random());
        let text = token_text(&id, rand::random());
        let token = Token {
            id,
            principal: owner,
            hash: SecretHash::of(&text).bytes(),
            label,
            created,
            expires,
            issuer: None,
        };
        let description = Some(token_to_proto(&token));
        self.change(&[AccessChange::AddToken(token)], caller).await?;
        Ok(v1::CreateTokenResponse { token: text, description })
    }

    pub async fn list_tokens(
        &self,
        _: &Caller,
        request: v1::ListTokensRequest,
    ) -> Result<v1::ListTokensResponse, ApiError> {
        let owner = selected(&request.principal, "principal")?;
        let (image, now) = (self.complete_image()?, self.local.engine.clock.now());
        let is_listed = |token: &&Arc<Token>| owner.as_ref().is_none_or(|owner| *owner == token.principal);
        let logins = image.logins().filter(is_listed).filter(|token| !token.is_expired(now));
        let mut tokens: Vec<_> = logins.map(|token| login_to_proto(token)).collect();
        tokens.extend(image.tokens().filter(is_listed).map(|token| token_to_proto(token)));
        tokens.sort_by(|a, b| {
            (&a.principal, a.created_at_ms, &a.id).cmp(&(&b.principal, b.created_at_ms, &b.id))
        });
        Ok(v1::ListTokensResponse { tokens })
    }

    pub async fn delete_token(
        &self,
        caller: &Caller,
        request: v1::DeleteTokenRequest,
    ) -> Result<v1::DeleteTokenResponse, ApiError> {
        let id = token_id(&request.id)?;
        self.change(&[AccessChange::RemoveToken(id)], caller).await?;
        Ok(v1::DeleteTokenResponse {})
    }

    pub async fn create_user(
        &self,
        caller: &Caller,
        request: v1::CreateUserRequest,
    ) -> Result<v1::CreateUserResponse, ApiError> {
        let v1::CreateUserRequest { principal: name, password, scram } = request;
        let user = self.hashed(principal(&name, "principal")?, password.clone(), Some(scram)).await?;
        let name = user.principal.clone();
        let changes = self.with_issuer(&[AccessChange::AddUser(user)], caller);
        let until = self.local.until(caller.deadline);
        // This comes first, so that a refused caller does not learn whether it has guessed the password.
        self.check_reach(caller, &changes).await?;
        if let Err(error) = self.apply(&changes, until).await
            && !self.has_password(&name, password, scram).await
        {
            return Err(error);
        }
        Ok(v1::CreateUserResponse {})
    }

    pub async fn list_users(
        &self,
        _: &Caller,
        _: v1::ListUsersRequest,
    ) -> Result<v1::ListUsersResponse, ApiError> {
        let (image, now) = (self.complete_image()?, self.local.engine.clock.now());
        let mut logins = BTreeMap::<&Principal, u32>::new();
        for token in image.logins().filter(|token| !token.is_expired(now)) {
            *logins.entry(&token.principal).or_default() += 1;
        }
        let count = |user: &User| logins.get(&user.principal).copied().unwrap_or(0);
        let users = image.users().map(|user| user_to_proto(user, count(user))).collect();
        Ok(v1::ListUsersResponse { users })
    }

    pub async fn set_password(
        &self,
        caller: &Caller,
        request: v1::SetPasswordRequest,
    ) -> Result<v1::SetPasswordResponse, ApiError> {
        let v1::SetPasswordRequest { principal: name, password, scram } = request;
        let user = self.hashed(principal(&name, "principal")?, password, scram).await?;
        self.change(&[AccessChange::SetPassword(user)], caller).await?;
        Ok(v1::SetPasswordResponse {})
    }

    pub async fn set_scram(
        &self,
        caller: &Caller,
        changes: Vec<ScramChange>,
    ) -> Result<v1::SetPasswordResponse, ApiError> {
        self.change(&Vec::from_iter(changes.into_iter().map(AccessChange::SetScram)), caller).await?;
        Ok(v1::SetPasswordResponse {})
    }

    pub async fn delete_user(
        &self,
        caller: &Caller,
        request: v1::DeleteUserRequest,
    ) -> Result<v1::DeleteUserResponse, ApiError> {
        let user = principal(&request.principal, "principal")?;
        self.change(&[AccessChange::RemoveUser(user)], caller).await?;
        Ok(v1::DeleteUserResponse {})
    }

    pub async fn add_access_rules(
        &self,
        caller: &Caller,
        request: v1::AddAccessRulesRequest,
    ) -> Result<v1::AddAccessRulesResponse, ApiError> {
        let rules = rules(request.rules)?;
        if let Some(mistake) = rules.iter().find_map(AccessRule::why_ineffective) {
            return Err(ApiError::invalid("rules", mistake));
        }
        let changes: Vec<_> = rules.into_iter().map(AccessChange::AddRule).collect();
        self.change(&changes, caller).await?;
        Ok(v1::AddAccessRulesResponse {})
    }

    pub async fn remove_access_rules(
        &self,
        caller: &Caller,
        request: v1::RemoveAccessRulesRequest,
    ) -> Result<v1::RemoveAccessRulesResponse, ApiError> {
        let rules = rules(request.rules)?;
        let image = self.image();
        let removed = rules.iter().filter(|rule| image.rules().contains(rule)).map(rule_to_proto).collect();
        let changes: Vec<_> = rules.into_iter().map(AccessChange::RemoveRule).collect();
        self.change(&changes, caller).await?;
        Ok(v1::RemoveAccessRulesResponse { removed })
    }

    pub async fn list_access_rules(
        &self,
        _: &Caller,
        request: v1::ListAccessRulesRequest,
    ) -> Result<v1::ListAccessRulesResponse, ApiError> {
        let who = selected(&request.principal, "principal")?;
        let kind = resource_type(request.resource_type);
        let applies = |rule: &AccessRule| match rule.pattern_type {
            _ if request.resource_name.is_empty() => true,
            PatternType::Literal => rule.name == request.resource_name || rule.name == "*",
            PatternType::Prefixed => request.resource_name.starts_with(&rule.name),
        };
        let image = self.complete_image()?;
        let found = image.rules().iter().filter(|rule| who.as_ref().is_none_or(|who| *who == rule.principal));
        let found = found.filter(|rule| kind.is_none_or(|kind| kind == rule.resource_type)).filter(applies);
        let mut rules: Vec<_> = found.collect();
        let key = |rule: &AccessRule| (rule.resource_type, rule.name.clone());
        rules.sort_by_cached_key(key);
        let rules = rules.iter().map(rule_to_proto).collect();
        Ok(v1::ListAccessRulesResponse { rules })
    }

    pub async fn alter_roles(
        &self,
        caller: &Caller,
        request: v1::AlterRolesRequest,
    ) -> Result<v1::AlterRolesResponse, ApiError> {
        let v1::AlterRolesRequest { add, remove } = request;
        check_count(add.len() + remove.len(), "add")?;
        let add = add.into_iter().map(|member| RoleMember::try_from(member).map(AccessChange::AddMember));
        let remove =
            remove.into_iter().map(|member| RoleMember::try_from(member).map(AccessChange::RemoveMember));
        let changes = add.chain(remove).collect::<Result<Vec<_>, _>>()?;
        self.change(&changes, caller).await?;
        Ok(v1::AlterRolesResponse {})
    }

    pub async fn list_roles(
        &self,
        _: &Caller,
        request: v1::ListRolesRequest,
    ) -> Result<v1::ListRolesResponse, ApiError> {
        let who = selected(&request.principal, "principal")?;
        let image = self.complete_image()?;
        let found = image.members().filter(|member| who.as_ref().is_none_or(|who| *who == member.principal));
        let mut members: Vec<_> = found.map(|member| member_to_proto(&member)).collect();
        members.retain(|member| request.role.is_empty() || request.role == member.role);
        members.sort_by(|a, b| (&a.role, &a.principal).cmp(&(&b.role, &b.principal)));
        Ok(v1::ListRolesResponse { members })
    }

    pub async fn set_quota(
        &self,
        caller: &Caller,
        request: v1::SetQuotaRequest,
    ) -> Result<v1::SetQuotaResponse, ApiError> {
        let quota = request.quota.ok_or_else(|| ApiError::invalid("quota", "missing"))?;
        self.change(&[AccessChange::SetQuota(quota.try_into()?)], caller).await?;
        Ok(v1::SetQuotaResponse {})
    }

    pub async fn list_quotas(
        &self,
        _: &Caller,
        _: v1::ListQuotasRequest,
    ) -> Result<v1::ListQuotasResponse, ApiError> {
        let quotas = self.complete_image()?.quotas().map(quota_to_proto).collect();
        Ok(v1::ListQuotasResponse { quotas })
    }

    pub async fn check_access(
        &self,
        caller: &Caller,
        request: v1::CheckAccessRequest,
    ) -> Result<v1::CheckAccessResponse, ApiError> {
        let access = &caller.access;
        let unset = |field: &str| ApiError::invalid(field, "missing, or not known to this version");
        let operation = operation(request.operation).ok_or_else(|| unset("operation"))?;
        let kind = resource_type(request.resource_type).ok_or_else(|| unset("resource_type"))?;
        let name = if kind == ResourceType::Cluster { "" } else { &request.resource_name };
        let resource = Resource { kind, name };
        if request.enforce {
            if !request.principal.is_empty() {
                return Err(ApiError::invalid(
                    "principal",
                    "with `enforce`, a caller can only ask about itself",
                ));
            }
            access.check(operation, resource)?;
            if !request.managed_principals.is_empty() {
                self.check_manages(caller, &request.managed_principals).await?;
            }
            return Ok(v1::CheckAccessResponse { allowed: true, ..Default::default() });
        }
        let who = selected(&request.principal, "principal")?.or_else(|| access.principal().cloned());
        if who.is_none() && !self.access.is_on() {
            let reason = "this broker has no access control".to_owned();
            return Ok(v1::CheckAccessResponse { allowed: true, reason, ..Default::default() });
        }
        let who =
            who.ok_or_else(|| ApiError::invalid("principal", "name one: this broker does not know you"))?;
        let is_super_user = self.access.is_super_user(&who);
        let roles = if access.principal() == Some(&who) { access.foreign_roles() } else { &[] };
        let who = Reader { principal: who, roles: roles.to_vec(), is_super_user };
        let decision = self.local.engine.metadata.image().authorizer().decide(&who, operation, resource);
        let mut reason = decision.to_string();
        if decision == Decision::Denied(None) && (operation, kind) == (Operation::Read, ResourceType::Subject)
        {
            reason.push_str(", except for versions that a readable schema references");
        }
        Ok(v1::CheckAccessResponse {
            allowed: decision.is_allowed(),
            rule: decision.rule().map(rule_to_proto),
            is_super_user,
            reason,
            is_enforced: self.access.refuses(),
        })
    }

    pub async fn describe_caller(
        &self,
        caller: &Caller,
        _: v1::DescribeCallerRequest,
    ) -> Result<v1::DescribeCallerResponse, ApiError> {
        let access = &caller.access;
        let Some(principal) = access.principal() else {
            return Ok(v1::DescribeCallerResponse::default());
        };
        let image = self.image();
        let roles =
            image.roles_of(principal.as_str()).chain(access.foreign_roles()).filter_map(Principal::role_name);
        Ok(v1::DescribeCallerResponse {
            principal: principal.to_string(),
            roles: roles.map(str::to_owned).collect(),
            is_super_user: self.access.is_super_user(principal),
            expires_in_ms: access.expires_in().and_then(|left| left.as_millis().try_into().ok()),
        })
    }

    pub async fn logout(
        &self,
        caller: &Caller,
        request: v1::LogoutRequest,
    ) -> Result<v1::LogoutResponse, ApiError> {
        let until = self.local.until(caller.deadline);
        let access = &caller.access;
        let is_open = |id: &TokenId| self.image().logins().any(|login| login.id == *id);
        let answer = v1::LogoutResponse {};
        let Some(id) = access.token_id().filter(|id| is_open(id)) else { return Ok(answer) };
        let noted = access.begin_change("logout", &request);
        let mut outcome = self.apply(&[AccessChange::RemoveToken(id.clone())], until).await;
        if outcome.is_err() {
            // Another call can have ended the login in the meantime.
            self.local.wait_for_current_metadata().await;
            if !is_open(id) {
                outcome = Ok(());
            }
        }
        if let Some(noted) = noted {
            noted.end(outcome.as_ref());
        }
        outcome.map(|()| answer)
    }
}
