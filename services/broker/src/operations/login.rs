//! Exchanges passwords for tokens. Its callers have no credential yet.

use super::users::Users;
use crate::access::{AccessControl, EndedChange, Origin, SecretHash, wrong_password};
use std::net::IpAddr;
use thalweg_metadata::access::BEING_RESTORED;
use thalweg_proto::access::{login_to_proto, principal};
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use thalweg_types::access::{AccessChange, Login, MAX_LOGIN_MILLIS, Principal, Token, TokenId, token_text};
use tokio::time::Instant;

/// How long the token of a login is valid if the request does not say so: an hour.
const DEFAULT_LOGIN_MILLIS: i64 = 3_600 * 1_000;

/// The lifetime of the login that exists while a password is replaced, in milliseconds.
const CHANGE_MILLIS: i64 = 60 * 1_000;

impl Users {
    /// Checks a password. The answer is the login that it allows, with the text of its token.
    async fn check_password(
        &self,
        user: &Principal,
        from: Option<IpAddr>,
        password: String,
        lifetime: i64,
    ) -> Result<(String, Login), ApiError> {
        if self.local.engine.metadata.image().access().restoring().is_some() {
            return Err(ApiError::new(ErrorCode::Unauthenticated, BEING_RESTORED));
        }
        let known = self.local.engine.metadata.image().access().user(user.as_str()).cloned();
        self.passwords.check((user, from), known.as_ref(), password).await?;
        let salt = known.ok_or_else(wrong_password)?.salt();
        let (id, created) = (TokenId::new(rand::random()), self.local.engine.clock.now());
        let text = token_text(&id, rand::random());
        let token = Token {
            id,
            principal: user.clone(),
            hash: SecretHash::of(&text).bytes(),
            label: String::new(),
            created,
            expires: Some(created.saturating_add_millis(lifetime)),
            issuer: None,
        };
        Ok((text, Login { token, salt }))
    }

    /// Makes changes that begin with a login. They fail if the password was changed since it was checked.
    async fn change_as_user(&self, changes: &[AccessChange], until: Instant) -> Result<(), ApiError> {
        self.apply(changes, until).await.map_err(|error| match error.code {
            ErrorCode::Unauthenticated => wrong_password(),
            _ => error,
        })
    }

    async fn log_in(
        &self,
        user: &Principal,
        from: Option<IpAddr>,
        password: String,
        lifetime: i64,
        until: Instant,
    ) -> Result<v1::LoginResponse, ApiError> {
        let (token, login) = self.check_password(user, from, password, lifetime).await?;
        let description = Some(login_to_proto(&login.token));
        self.change_as_user(&[AccessChange::AddLogin(login)], until).await?;
        Ok(v1::LoginResponse { token, description })
    }

    async fn replace_password(
        &self,
        user: &Principal,
        from: Option<IpAddr>,
        (old, new): (String, String),
        until: Instant,
    ) -> Result<(), ApiError> {
        let checked = self.check_password(user, from, old, CHANGE_MILLIS).await;
        if let Err(error) = &checked {
            self.note(user, from, Err(error));
        }
        let (_, login) = checked?;
        let mut noted = NotedChange { access: &self.access, user, from, outcome: "interrupted" };
        let changed = self.store_password(user, login, new, until).await;
        noted.outcome = changed.as_ref().map_or_else(|error| error.code.as_str(), |()| "ok");
        changed
    }

    async fn store_password(
        &self,
        user: &Principal,
        login: Login,
        new: String,
        until: Instant,
    ) -> Result<(), ApiError> {
        let mut user = self.hashed(user.clone(), new, None).await.map_err(|error| {
            let is_invalid = error.code == ErrorCode::InvalidRequest;
            if is_invalid { ApiError::invalid("new_password", error.message) } else { error }
        })?;
        // Whoever knew the old password may have chosen the new one.
        if let Some(before) = self.image().user(user.principal.as_str()) {
            user.issuers.clone_from(&before.issuers);
        }
        // The login makes sure that nobody else has changed the password. It ends with the old password.
        self.change_as_user(&[AccessChange::AddLogin(login), AccessChange::SetPassword(user)], until).await
    }

    /// Notes in the audit log whether the caller has shown the right password.
    pub(super) fn note(&self, user: &Principal, from: Option<IpAddr>, outcome: Result<(), &ApiError>) {
        let image = self.local.engine.metadata.snapshot();
        let known = image.access().user(user.as_str()).map(|known| &known.principal);
        self.access.audit().login(known, from, outcome);
    }
}

/// The replacement of a password. It is noted in the audit log when this is dropped, also if the client has
/// gone away.
struct NotedChange<'a> {
    access: &'a AccessControl,
    user: &'a Principal,
    from: Option<IpAddr>,
    outcome: &'static str,
}

impl Drop for NotedChange<'_> {
    fn drop(&mut self) {
        let change = EndedChange {
            affected: "",
            method: "change_password",
            request: "",
            outcome: self.outcome,
            is_refused: false,
            rights: "",
        };
        self.access
            .audit()
            .changed(Origin { principal: Some(self.user), token: "", address: self.from, path: "" }, &change);
    }
}

fn user(principal_name: &str) -> Result<Principal, ApiError> {
    let user = principal(principal_name, "principal")?;
    if user.is_user() {
        Ok(user)
    } else {
        Err(ApiError::invalid("principal", "only users have passwords: user:NAME"))
    }
}

impl Users {
    pub async fn login(
        &self,
        address: Option<IpAddr>,
        deadline: Option<Instant>,
        request: v1::LoginRequest,
    ) -> Result<v1::LoginResponse, ApiError> {
        let until = self.local.until(deadline);
        let v1::LoginRequest { principal, password, lifetime_ms } = request;
        let user = user(&principal)?;
        let lifetime = lifetime_ms.map_or(Ok(DEFAULT_LOGIN_MILLIS), i64::try_from);
        let lifetime = lifetime.ok().filter(|lifetime| (1..=MAX_LOGIN_MILLIS).contains(lifetime));
        let lifetime =
            lifetime.ok_or_else(|| ApiError::invalid("lifetime_ms", "above 0, and at most a day"))?;
        let outcome = self.log_in(&user, address, password, lifetime, until).await;
        self.note(&user, address, outcome.as_ref().map(|_| ()));
        outcome
    }

    pub async fn change_password(
        &self,
        address: Option<IpAddr>,
        deadline: Option<Instant>,
        request: v1::ChangePasswordRequest,
    ) -> Result<v1::ChangePasswordResponse, ApiError> {
        let until = self.local.until(deadline);
        let v1::ChangePasswordRequest { principal, password, new_password } = request;
        let user = user(&principal)?;
        self.replace_password(&user, address, (password, new_password), until).await?;
        Ok(v1::ChangePasswordResponse {})
    }
}
