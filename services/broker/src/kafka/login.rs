//! [`Login`]: who is at the other end of a connection.

use super::KafkaPort;
use super::connection::End;
use crate::access::{Access, ClientAccess, Shown};
use bytes::Bytes;
use std::net::IpAddr;
use thalweg_kafka::{Authenticator, LoggedIn, Proof, ProtocolError};
use thalweg_proto::ApiError;
use thalweg_runtime::server::{OpenHandshake, RequestConnection};
use thalweg_runtime::tls::{PeerName, RefusedCertificate};
use thalweg_types::ErrorCode;
use thalweg_types::access::{Principal, ScramMechanism};
use tokio::sync::watch;

/// What the audit log names as the method of a login.
const PATH: &str = "login";

/// The credential of one connection: that of SASL, or else its certificate.
pub struct Login<'a> {
    port: &'a KafkaPort,
    pub address: Option<IpAddr>,
    certificate: Option<Result<PeerName, RefusedCertificate>>,
    handshake: OpenHandshake,
    /// Counts for the principal's quota of connections as long as it lives.
    connection: RequestConnection,
    /// `None` until the first login, or the first request without one.
    access: watch::Sender<Option<Access>>,
}

impl<'a> Login<'a> {
    /// The login of a new connection.
    pub fn new(
        port: &'a KafkaPort,
        address: Option<IpAddr>,
        certificate: Option<Result<PeerName, RefusedCertificate>>,
        handshake: OpenHandshake,
    ) -> Login<'a> {
        let login = Login {
            port,
            address,
            certificate,
            handshake,
            connection: RequestConnection::default(),
            access: watch::Sender::new(None),
        };
        // A connection that needs no login may wait before its first request, as long as any idle one.
        if !login.needs_sasl() {
            login.handshake.end();
        }
        login
    }

    fn needs_sasl(&self) -> bool {
        self.port.operations.access_control().refuses() && !matches!(self.certificate, Some(Ok(_)))
    }

    /// Waits until the connection must end: the peer has not logged in in time, or its credential has ended.
    pub fn ended(&self) -> impl Future<Output = End> + use<> {
        let (mut logins, needs_sasl, timeout) =
            (self.access.subscribe(), self.needs_sasl(), self.port.server.handshake_timeout);
        async move {
            loop {
                let access = logins.borrow_and_update().clone();
                tokio::select! {
                    biased;
                    Ok(()) = logins.changed() => {}
                    () = tokio::time::sleep(timeout), if access.is_none() && needs_sasl => return End::Silent,
                    // The requests have their own rights, so this one ends only with its credential.
                    _ = access.clone().unwrap_or(Access::Unlimited).lost() => return End::CredentialEnded,
                }
            }
        }
    }

    /// The rights of the connection. Without SASL, they are those of its certificate.
    pub async fn access(&mut self) -> Result<Access, ProtocolError> {
        if let Some(access) = &*self.access.borrow() {
            return Ok(access.clone());
        }
        let shown = match &self.certificate {
            Some(Ok(peer)) => Shown::Certificate(peer),
            Some(Err(RefusedCertificate(why))) => Shown::Nothing(why),
            None => Shown::Nothing(
                "this cluster needs a credential: configure SASL or a certificate in the client",
            ),
        };
        let access = self.port.operations.access_control().authenticate(shown, self.address, PATH).await;
        access
            .and_then(|access| self.admit(access))
            .map_err(|error| ProtocolError::LoginRefused(error.into()))
    }

    /// Gives these rights to the connection.
    fn admit(&mut self, access: Access) -> Result<Access, ApiError> {
        if self.access.borrow().as_ref().is_some_and(|before| before.principal() != access.principal()) {
            return Err(ApiError::new(
                ErrorCode::Unauthenticated,
                "a connection cannot change its principal",
            ));
        }
        access.admit_connection(&self.connection)?;
        self.handshake.end();
        self.access.send_replace(Some(access.clone()));
        Ok(access)
    }
}

impl Authenticator for Login<'_> {
    fn is_on(&self) -> bool {
        self.port.operations.access_control().is_on()
    }

    fn serves_grpc(&self) -> bool {
        self.port.operations.serves_mirrored_state()
    }

    fn random(&self) -> u128 {
        rand::random()
    }

    fn scram_salt(&self, user: &str, mechanism: ScramMechanism) -> (Bytes, u32) {
        self.port.operations.scram_salt(user, mechanism)
    }

    async fn log_in(&mut self, proof: Proof<'_>) -> Result<LoggedIn, ApiError> {
        let (operations, from) = (&self.port.operations, self.address);
        let (access, signature) = match proof {
            Proof::Password { user, password } => {
                (operations.authenticate_password(from, user, password).await?, Bytes::new())
            }
            Proof::Scram { user, mechanism, message, proof } => {
                operations.authenticate_scram(from, (user, mechanism), message, proof)?
            }
            Proof::Token { token, name } => {
                let access =
                    operations.access_control().authenticate(Shown::Token(token), from, PATH).await?;
                let is_named = |principal: &Principal| {
                    principal.as_str().split_once(':').is_some_and(|(_, own)| own == name)
                };
                if !name.is_empty() && !access.principal().is_none_or(is_named) {
                    return Err(ApiError::new(
                        ErrorCode::Unauthenticated,
                        "the token is not that of the authorization id",
                    ));
                }
                (access, Bytes::new())
            }
        };
        Ok(LoggedIn { lifetime: self.admit(access)?.expires_in(), signature })
    }
}
