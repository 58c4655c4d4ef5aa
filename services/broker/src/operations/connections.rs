//! The operations of clients that log in once for each connection, and the keys of SCRAM that they can use.

use super::{Answer, Operations, checked};
use crate::access::{Access, Caller, Shown, scram, wrong_password};
use bytes::Bytes;
use std::net::IpAddr;
use std::sync::Arc;
use thalweg_metadata::access::BEING_RESTORED;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use thalweg_types::access::{Principal, SaltedPassword, ScramChange, ScramKeys, ScramMechanism, User};

/// What the audit log names as the method of a login.
const PATH: &str = "login";

impl Operations {
    /// The rights of a client that shows a user's password, or a token in its place.
    ///
    /// Errors: `UNAUTHENTICATED`; `THROTTLED` and `ACCESS_CHANGED` if another attempt may succeed.
    pub async fn authenticate_password(
        &self,
        from: Option<IpAddr>,
        name: &str,
        password: &str,
    ) -> Result<Access, ApiError> {
        let control = self.access_control();
        if control.is_token(password) {
            return control.authenticate(Shown::Token(password), from, PATH).await;
        }
        let (user, known) = self.user_named(name)?;
        let checked =
            self.users.passwords.check_connection((&user, from), known.as_ref(), password.to_owned()).await;
        self.users.note(&user, from, checked.as_ref().copied());
        match checked {
            Err(error) if control.refuses() => Err(without_name(error)),
            checked => Ok(control.access_of(known.filter(|_| checked.is_ok()), from, PATH)),
        }
    }

    /// The salt and the iterations of a user's keys. They look the same if there are no such keys.
    pub fn scram_salt(&self, name: &str, mechanism: ScramMechanism) -> (Bytes, u32) {
        let known = self.user_named(name).ok().and_then(|(_, known)| known);
        let ScramKeys { salt, iterations, .. } = self.scram_keys(name, known.as_deref(), mechanism);
        (salt, iterations)
    }

    /// The rights of a client that shows a proof over the `message` of SCRAM, and the server's signature.
    ///
    /// Errors: as [`authenticate_password`](Self::authenticate_password).
    pub fn authenticate_scram(
        &self,
        from: Option<IpAddr>,
        (name, mechanism): (&str, ScramMechanism),
        message: &[u8],
        proof: &[u8],
    ) -> Result<(Access, Bytes), ApiError> {
        let (user, known) = self.user_named(name)?;
        let keys = self.scram_keys(name, known.as_deref(), mechanism);
        let checked = self.users.passwords.check_proof((&user, from), &keys, message, proof);
        self.users.note(&user, from, checked.as_ref().map(drop));
        let signature = checked.map_err(without_name)?;
        Ok((self.access_control().access_of(known, from, PATH), signature))
    }

    /// Sets a user's keys for these mechanisms, or removes those without a password: all or none.
    pub async fn set_scram(
        &self,
        caller: &Caller,
        user: Principal,
        passwords: Vec<(ScramMechanism, Option<SaltedPassword>)>,
    ) -> Result<Answer<v1::SetPasswordResponse>, ApiError> {
        let changed = self.local.engine.clock.now();
        let change = |(mechanism, password): (_, Option<SaltedPassword>)| {
            let keys = password.map(|one| scram::of_salted(mechanism, one.iterations, &one.salt, &one.hash));
            ScramChange { principal: user.clone(), mechanism, keys, changed, issuer: None }
        };
        let changes = Vec::from_iter(passwords.into_iter().map(change));
        checked(caller, "set_scram", changes, |changes| self.users.set_scram(caller, changes)).await
    }

    /// The principal with this name, and its entry if it has a password.
    fn user_named(&self, name: &str) -> Result<(Principal, Option<Arc<User>>), ApiError> {
        let control = self.access_control();
        let user = Principal::user(name).map_err(|_| wrong_password());
        let user = user.inspect_err(|error| control.audit().login(None, None, Err(error)))?;
        control.with_image(|image| match image.restoring() {
            Some(_) => Err(ApiError::new(ErrorCode::AccessChanged, BEING_RESTORED)),
            None => Ok((user.clone(), image.user(user.as_str()).cloned())),
        })
    }

    fn scram_keys(&self, name: &str, known: Option<&User>, mechanism: ScramMechanism) -> ScramKeys {
        // All brokers have this secret.
        let secret = self.access_control().owners_key().unwrap_or_default();
        let false_keys = scram::false_keys(mechanism, &secret, name);
        known.and_then(|user| user.keys(mechanism)).cloned().unwrap_or(false_keys)
    }
}

/// Removes the user's name from an error, which may get into the log. People sometimes put a password there.
fn without_name(error: ApiError) -> ApiError {
    match error.code {
        ErrorCode::Throttled => ApiError::new(error.code, "too many logins have failed or are being checked"),
        _ => error,
    }
}
