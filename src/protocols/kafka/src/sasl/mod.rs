//! SASL: a connection's login, and later ones on the same connection (KIP-368).
//!
//! ```text
//!   SaslHandshake names the mechanism ─► SaslAuthenticate, once or for SCRAM twice ─► Authenticator::log_in
//! ```
//! After version 0 of the handshake, the messages come as bare tokens without a header. They contain secrets, so no
//! error repeats a part of them.

mod messages;

pub use messages::check_sasl;

use crate::codes;
use crate::frame::{Header, ProtocolError, Response};
use crate::session::Greeted;
use bytes::Bytes;
use kafka_wire::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use messages::ScramExchange;
use std::fmt;
use std::time::Duration;
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;
use thalweg_types::access::ScramMechanism;

const PLAIN: &str = "PLAIN";
const OAUTHBEARER: &str = "OAUTHBEARER";
const MECHANISMS: [&str; 4] =
    [PLAIN, ScramMechanism::Sha256.as_str(), ScramMechanism::Sha512.as_str(), OAUTHBEARER];

/// What a client shows to log in. It is not checked yet.
pub enum Proof<'a> {
    /// A user's password, or a token in its place.
    Password {
        /// The user's name, without `user:`.
        user: &'a str,
        /// The secret.
        password: &'a str,
    },
    /// A token.
    Token {
        /// The secret.
        token: &'a str,
        /// The name that the client expects to get, without its kind. May be empty.
        name: &'a str,
    },
    /// A proof of SCRAM.
    Scram {
        /// The user's name, without `user:`.
        user: &'a str,
        /// The mechanism.
        mechanism: ScramMechanism,
        /// What the client has signed.
        message: &'a [u8],
        /// The proof.
        proof: &'a [u8],
    },
}

impl fmt::Debug for Proof<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Proof")
    }
}

/// A login that has succeeded.
#[derive(Debug)]
pub struct LoggedIn {
    /// How long the credential is still valid; `None` if it does not expire.
    pub lifetime: Option<Duration>,
    /// The server's signature after a proof of SCRAM; otherwise empty.
    pub signature: Bytes,
}

/// Checks the credentials of one connection.
pub trait Authenticator: Send {
    /// Whether the broker checks access at all.
    fn is_on(&self) -> bool;

    /// Whether a mirror can go on with gRPC after its login.
    fn serves_grpc(&self) -> bool {
        false
    }

    /// A random number that nobody can guess.
    fn random(&self) -> u128;

    /// The salt and the iterations of a user's keys. They look the same if there are no such keys.
    fn scram_salt(&self, user: &str, mechanism: ScramMechanism) -> (Bytes, u32);

    /// Checks a proof. If it is right, the later requests of the connection have its rights.
    ///
    /// Errors: `UNAUTHENTICATED` if another attempt will fail too.
    fn log_in(&mut self, proof: Proof<'_>) -> impl Future<Output = Result<LoggedIn, ApiError>> + Send;
}

/// The message that is expected next.
#[derive(Debug)]
enum Step {
    Plain,
    Bearer,
    ScramFirst(ScramMechanism),
    ScramFinal(ScramMechanism, ScramExchange),
}

/// The login of a connection, while one is running.
#[derive(Debug, Default)]
pub(crate) struct Sasl {
    next: Option<Step>,
    is_bare: bool,
}

impl Sasl {
    pub(crate) fn is_running(&self) -> bool {
        self.next.is_some()
    }

    /// Whether the next frame has no header.
    pub(crate) fn has_bare_tokens(&self) -> bool {
        self.is_running() && self.is_bare
    }

    pub(crate) fn handshake(
        &mut self,
        header: &Header,
        request: &SaslHandshakeRequest,
        authenticator: &impl Authenticator,
    ) -> Result<Greeted, ProtocolError> {
        let first = match &*request.mechanism {
            PLAIN => Some(Step::Plain),
            OAUTHBEARER => Some(Step::Bearer),
            name => ScramMechanism::named(name).map(Step::ScramFirst),
        };
        let (error_code, why) = match first {
            _ if !authenticator.is_on() => {
                (codes::ILLEGAL_SASL_STATE, "the peer begins SASL, and access control is off")
            }
            _ if self.is_running() => (codes::ILLEGAL_SASL_STATE, "the peer begins SASL twice"),
            None => (codes::UNSUPPORTED_SASL_MECHANISM, "the peer asks for an unknown mechanism"),
            next => {
                *self = Sasl { next, is_bare: header.version == 0 };
                (codes::NONE, "")
            }
        };
        let mechanisms = MECHANISMS.into_iter().filter(|_| authenticator.is_on()).map(Into::into).collect();
        let response = header.respond(&message!(SaslHandshakeResponse { error_code, mechanisms }))?;
        Ok(Greeted {
            response,
            refusal: (error_code != codes::NONE).then(|| ProtocolError::Login(why.to_owned())),
        })
    }

    pub(crate) async fn authenticate(
        &mut self,
        header: &Header,
        request: &SaslAuthenticateRequest,
        authenticator: &mut impl Authenticator,
    ) -> Result<Greeted, ProtocolError> {
        let code =
            if self.is_running() { codes::SASL_AUTHENTICATION_FAILED } else { codes::ILLEGAL_SASL_STATE };
        let (response, refusal) = match self.step(&request.auth_bytes, authenticator).await {
            Ok((auth_bytes, lifetime)) => {
                let lifetime = lifetime.filter(|_| header.version >= 1);
                let session_lifetime_ms = lifetime.map_or(0, |left| left.as_millis().try_into().unwrap_or(0));
                (
                    message!(SaslAuthenticateResponse {
                        auth_bytes,
                        session_lifetime_ms,
                        error_message: None
                    }),
                    None,
                )
            }
            // Clients give up after any code. If the connection only ends, they try again.
            Err(error) if error.code != ErrorCode::Unauthenticated => {
                return Err(ProtocolError::LoginRefused(error.into()));
            }
            Err(error) => {
                let response = message!(SaslAuthenticateResponse {
                    error_code: code,
                    error_message: codes::message(&error)
                });
                (response, Some(ProtocolError::LoginRefused(error.into())))
            }
        };
        Ok(Greeted { response: header.respond(&response)?, refusal })
    }

    /// Answers a message without a header. Only the end of the connection can tell a failure.
    pub(crate) async fn bare_token(
        &mut self,
        token: &[u8],
        authenticator: &mut impl Authenticator,
    ) -> Result<Greeted, ProtocolError> {
        let (answer, _) = self
            .step(token, authenticator)
            .await
            .map_err(|error| ProtocolError::LoginRefused(error.into()))?;
        let len = u32::try_from(answer.len()).expect("the answer is not much longer than the request");
        let frame = [&len.to_be_bytes(), &answer[..]].concat();
        Ok(Greeted {
            response: Response { pieces: vec![frame.into()], ..Response::default() },
            refusal: None,
        })
    }

    /// Handles a client's message. Returns the server's, and after the last one the lifetime of the credential.
    async fn step(
        &mut self,
        message: &[u8],
        authenticator: &mut impl Authenticator,
    ) -> Result<(Bytes, Option<Duration>), ApiError> {
        let refused = |why: &str| ApiError::new(ErrorCode::Unauthenticated, why);
        let step = self.next.take().ok_or_else(|| refused("send SaslHandshake first"))?;
        let message = std::str::from_utf8(message).map_err(|_| refused("the message is not UTF-8"))?;
        match step {
            Step::Plain => {
                let (user, password) = messages::plain(message).map_err(refused)?;
                Ok((Bytes::new(), authenticator.log_in(Proof::Password { user, password }).await?.lifetime))
            }
            Step::Bearer => {
                let (name, token) = messages::bearer(message).map_err(refused)?;
                Ok((Bytes::new(), authenticator.log_in(Proof::Token { token, name: &name }).await?.lifetime))
            }
            Step::ScramFirst(mechanism) => {
                let salt = |user: &str| authenticator.scram_salt(user, mechanism);
                let exchange =
                    ScramExchange::begin(message, authenticator.random(), salt).map_err(refused)?;
                let answer = exchange.server_first.clone().into();
                self.next = Some(Step::ScramFinal(mechanism, exchange));
                Ok((answer, None))
            }
            Step::ScramFinal(mechanism, exchange) => {
                let (signed, proof) = exchange.finish(message).map_err(refused)?;
                let proof = Proof::Scram {
                    user: &exchange.user,
                    mechanism,
                    message: signed.as_bytes(),
                    proof: &proof,
                };
                let LoggedIn { lifetime, signature } = authenticator.log_in(proof).await?;
                Ok((messages::server_final(&signature).into(), lifetime))
            }
        }
    }
}
