//! `LoginService`: exchanges passwords for tokens. Its callers have no credential yet.

use super::access::change;
use super::deadline;
use crate::access::{AccessControl, EndedChange, Origin, SecretHash, wrong_password};
use crate::node::Node;
use std::net::IpAddr;
use std::sync::Arc;
use thalweg_core::ErrorCode;
use thalweg_core::access::{
    AccessChange, BEING_RESTORED, Login, MAX_LOGIN_MILLIS, Principal, Token, TokenId, User, token_text,
};
use thalweg_proto::access::{login_to_proto, principal};
use thalweg_proto::v1::login_service_server::LoginService;
use thalweg_proto::{ApiError, v1};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

/// How long the token of a login is valid if the request does not say so: an hour.
const DEFAULT_LOGIN_MILLIS: i64 = 3_600 * 1_000;
/// The largest request, in bytes. The broker reads it before it knows the caller.
pub const MAX_LOGIN_REQUEST: usize = 4 * 1_024;

pub struct LoginHandler(pub Arc<Node>);

/// The lifetime of the login that exists while a password is replaced, in milliseconds.
const CHANGE_MILLIS: i64 = 60 * 1_000;

impl LoginHandler {
    /// Checks a password. The answer is the login that it allows, with the text of its token.
    async fn check(
        &self,
        user: &Principal,
        from: Option<IpAddr>,
        password: String,
        lifetime: i64,
    ) -> Result<(String, Login), ApiError> {
        let node = &self.0;
        if node.engine.metadata.image().access().restoring().is_some() {
            return Err(ApiError::new(ErrorCode::Unauthenticated, BEING_RESTORED));
        }
        let known = node.engine.metadata.image().access().user(user.as_str()).cloned();
        let known = known.as_ref().map(|user| &user.password);
        node.passwords.check((user, from), known, password).await?;
        let salt = known.ok_or_else(wrong_password)?.salt;
        let (id, created) = (TokenId::new(rand::random()), node.engine.clock.now());
        let text = token_text(&id, rand::random());
        let token = Token {
            id,
            principal: user.clone(),
            hash: SecretHash::of(&text).bytes(),
            label: String::new(),
            created,
            expires: Some(created.saturating_add_millis(lifetime)),
        };
        Ok((text, Login { token, salt }))
    }

    /// Makes changes that begin with a login. They fail if the password was changed since it was checked.
    async fn change(&self, changes: &[AccessChange], until: Instant) -> Result<(), ApiError> {
        change(&self.0, changes, until).await.map_err(|error| match error.code {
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
        let (token, login) = self.check(user, from, password, lifetime).await?;
        let description = Some(login_to_proto(&login.token));
        self.change(&[AccessChange::AddLogin(login)], until).await?;
        Ok(v1::LoginResponse { token, description })
    }

    async fn replace_password(
        &self,
        user: &Principal,
        from: Option<IpAddr>,
        (old, new): (String, String),
        until: Instant,
    ) -> Result<(), ApiError> {
        let checked = self.check(user, from, old, CHANGE_MILLIS).await;
        if let Err(error) = &checked {
            self.note(user, from, Err(error));
        }
        let (_, login) = checked?;
        let mut noted = NotedChange { access: &self.0.access, user, from, outcome: "interrupted" };
        let changed = self.set_password(user, login, new, until).await;
        noted.outcome = changed.as_ref().map_or_else(|error| error.code.as_str(), |()| "ok");
        changed
    }

    async fn set_password(
        &self,
        user: &Principal,
        login: Login,
        new: String,
        until: Instant,
    ) -> Result<(), ApiError> {
        let password = self.0.passwords.hash(new, rand::random()).await.map_err(|error| {
            let is_invalid = error.code == ErrorCode::InvalidRequest;
            if is_invalid { ApiError::invalid("new_password", error.message) } else { error }
        })?;
        let user = User { principal: user.clone(), password, changed: self.0.engine.clock.now() };
        // The login makes sure that nobody else has changed the password. It ends with the old password.
        self.change(&[AccessChange::AddLogin(login), AccessChange::SetPassword(user)], until).await
    }

    /// Notes in the audit log whether the caller has shown the right password.
    fn note(&self, user: &Principal, from: Option<IpAddr>, outcome: Result<(), &ApiError>) {
        let image = self.0.engine.metadata.snapshot();
        let known = image.access().user(user.as_str()).map(|known| &known.principal);
        self.0.access.audit().login(known, from, outcome);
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

#[tonic::async_trait]
impl LoginService for LoginHandler {
    async fn login(&self, request: Request<v1::LoginRequest>) -> Result<Response<v1::LoginResponse>, Status> {
        let address = request.remote_addr().map(|address| address.ip());
        let until = self.0.until(deadline(&request));
        let v1::LoginRequest { principal, password, lifetime_ms } = request.into_inner();
        let user = user(&principal)?;
        let lifetime = lifetime_ms.map_or(Ok(DEFAULT_LOGIN_MILLIS), i64::try_from);
        let lifetime = lifetime.ok().filter(|lifetime| (1..=MAX_LOGIN_MILLIS).contains(lifetime));
        let lifetime =
            lifetime.ok_or_else(|| ApiError::invalid("lifetime_ms", "above 0, and at most a day"))?;
        let outcome = self.log_in(&user, address, password, lifetime, until).await;
        self.note(&user, address, outcome.as_ref().map(|_| ()));
        Ok(Response::new(outcome?))
    }

    async fn change_password(
        &self,
        request: Request<v1::ChangePasswordRequest>,
    ) -> Result<Response<v1::ChangePasswordResponse>, Status> {
        let address = request.remote_addr().map(|address| address.ip());
        let until = self.0.until(deadline(&request));
        let v1::ChangePasswordRequest { principal, password, new_password } = request.into_inner();
        let user = user(&principal)?;
        self.replace_password(&user, address, (password, new_password), until).await?;
        Ok(Response::new(v1::ChangePasswordResponse {}))
    }
}
