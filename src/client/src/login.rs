//! Logs users in and changes their passwords.

use crate::client::Client;
use crate::proto::login_service_client::LoginServiceClient;
use crate::{ClientConfig, ClientError, proto};
use std::time::Duration;
use thalweg_types::ErrorCode;

impl Client {
    /// Exchanges a user's password for a token, which expires: after an hour if `lifetime` is `None`, and
    /// after a day at the latest. `principal` is for example `user:alice`. An address other than
    /// loopback needs [`tls`](ClientConfig::tls).
    ///
    /// ```no_run
    /// # async fn example(password: &str) -> Result<(), Box<dyn std::error::Error>> {
    /// use thalweg_client::{Client, ClientConfig, Tls, Token};
    ///
    /// let config = ClientConfig::new(["broker-1:9292"]).tls(Tls::new("/etc/thalweg/ca.crt")?);
    /// let login = Client::log_in(config.clone(), "user:alice", password, None).await?;
    /// let client = Client::connect(config.token(Token::new(&login.token)?)).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn log_in(
        config: impl Into<ClientConfig>,
        principal: &str,
        password: &str,
        lifetime: Option<Duration>,
    ) -> Result<proto::LoginResponse, ClientError> {
        let client = for_passwords(config.into())?;
        let request = proto::LoginRequest {
            principal: principal.to_owned(),
            password: password.to_owned(),
            lifetime_ms: lifetime.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX)),
        };
        client
            .call(|channel| {
                let request = request.clone();
                async move { LoginServiceClient::new(channel).login(request).await }
            })
            .await
    }
    /// Replaces a user's password. All logins of the user end. An address other than loopback needs
    /// [`tls`](ClientConfig::tls).
    pub async fn change_password(
        config: impl Into<ClientConfig>,
        principal: &str,
        password: &str,
        new_password: &str,
    ) -> Result<(), ClientError> {
        let config = config.into();
        let client = for_passwords(config.clone())?;
        let request = proto::ChangePasswordRequest {
            principal: principal.to_owned(),
            password: password.to_owned(),
            new_password: new_password.to_owned(),
        };
        let call = |channel| {
            let request = request.clone();
            async move { LoginServiceClient::new(channel).change_password(request).await }
        };
        let (answer, maybe_applied) = client.change(client.config().request_timeout, call).await;
        match answer {
            // The old password is wrong because an earlier attempt, whose answer was lost, has replaced it.
            Err(error) if maybe_applied && error.code() == Some(ErrorCode::Unauthenticated) => {
                let login =
                    Client::log_in(config, principal, new_password, Some(Duration::from_secs(1))).await;
                login.map(drop).map_err(|_| error)
            }
            answer => answer.map(drop),
        }
    }
}

/// A client for calls with a password, which go only to the bootstrap addresses. Such a call needs no token,
/// and an old token may have expired.
fn for_passwords(mut config: ClientConfig) -> Result<Client, ClientError> {
    config.token = None;
    let client = Client::unconnected(config)?;
    client.check_password_allowed()?;
    Ok(client)
}
