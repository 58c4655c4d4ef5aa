//! Connects to a cluster, and converts the errors of requests.

use crate::error::CliError;
use crate::global::Global;
use crate::logins::Logins;
use crate::time::now;
use futures_util::future::BoxFuture;
use std::time::{Duration, Instant};
use thalweg_client::{Client, ClientConfig, ClientError, ConfigError, Token};
use thalweg_types::ErrorCode;
use tonic::Code;

/// The pause between two attempts to connect.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Connects to the brokers of `--bootstrap`.
pub async fn connect(global: &Global) -> Result<Client, CliError> {
    connect_within(global, Duration::ZERO).await
}

/// Like [`connect`], but tries again for `wait` while no broker answers.
pub async fn connect_within(global: &Global, wait: Duration) -> Result<Client, CliError> {
    connect_with(global, client_config(global)?, wait).await
}

/// Like [`connect`], for a client that reads from the replicas in a rack.
pub async fn connect_in_rack(global: &Global, rack: Option<String>) -> Result<Client, CliError> {
    let mut config = client_config(global)?;
    config.rack = rack;
    connect_with(global, config, Duration::ZERO).await
}

/// Returns a boxed future, so that it is compiled only in this crate.
fn connect_with(
    global: &Global,
    config: ClientConfig,
    wait: Duration,
) -> BoxFuture<'_, Result<Client, CliError>> {
    Box::pin(connect_with_retries(global, config, wait))
}

async fn connect_with_retries(
    global: &Global,
    mut config: ClientConfig,
    wait: Duration,
) -> Result<Client, CliError> {
    let begun = Instant::now();
    config.token = global.token()?;
    if !global.has_credential()
        && let Some(token) = Logins::of_user().and_then(|logins| logins.token(&global.bootstrap, now()))
    {
        config.token = Some(Token::new(&token).map_err(CliError::failed)?);
    }
    loop {
        match Client::connect(config.clone()).await {
            Err(error) if error.retriable() && begun.elapsed() < wait => {
                tokio::time::sleep(RETRY_PAUSE).await
            }
            Err(error) => return Err(unconnected(global)(error)),
            Ok(client) => {
                let notice = client.forwarding_notice();
                tokio::spawn(async { notice.await.inspect(|notice| eprintln!("warning: {notice}")) });
                return Ok(client);
            }
        }
    }
}

/// The configuration of a client without a token.
pub fn client_config(global: &Global) -> Result<ClientConfig, CliError> {
    let mut config = ClientConfig::new(global.bootstrap.clone());
    config.client_id = "thalweg-cli".to_owned();
    config.tls = global.tls.client()?;
    config.allow_plaintext_credentials = global.allow_plaintext_credentials;
    Ok(config)
}

/// Converts the error of the first call, which also shows whether the addresses are right.
pub fn unconnected(global: &Global) -> impl FnOnce(ClientError) -> CliError {
    move |error| {
        match error {
        ClientError::Config(error) => misconfigured(error),
        error if matches!(error.code(), Some(ErrorCode::Unauthenticated | ErrorCode::PermissionDenied)) => {
            refused(error, None)
        }
        ClientError::Transport(status) if status.code() == Code::FailedPrecondition => {
            let hint = match global.tls.tls_ca_file {
                None => "set the certificate of the CA that signs the brokers' certificates with --tls-ca-file",
                Some(_) => "set the address of a broker's port for clients with --bootstrap",
            };
            CliError::failed(status.message()).with_hint(hint)
        }
        // A broker has answered, so the address is right.
        error if error.code().is_some() => CliError::failed(error),
        // The error names the cause, which no address changes.
        ClientError::Unreachable { ref last, .. } if last.contains("TLS") || last.contains("certificate") => {
            CliError::failed(error).with_hint("check --tls-ca-file, and the address in --bootstrap")
        }
        error => CliError::failed(error).with_hint(format!(
            "is a broker running on {}? Start one with `thalweg dev`, or set another address with --bootstrap \
             (not that for Kafka's protocol)",
            global.bootstrap.join(",")
        )),
    }
    }
}

/// Converts the error of a request, and adds the hint for its code.
pub fn refused(error: ClientError, topic: Option<&str>) -> CliError {
    let hint = match error.code() {
        // Disks and the object store share this code.
        Some(ErrorCode::StorageError) if error.to_string().contains("the object ") => {
            Some("see thalweg cluster health, and docs/runbooks/object-store.md".to_owned())
        }
        None if is_unknown_call(&error) => Some(
            "the broker does not know this call; upgrade the cluster, or use the `thalweg` of its version"
                .to_owned(),
        ),
        Some(code) if !needs_more_than_a_rule(&error) => CliError::hint_for(code, topic),
        _ => None,
    };
    let failed = match error {
        ClientError::Config(error) => misconfigured(error),
        error => CliError::failed(error),
    };
    match hint {
        Some(hint) => failed.with_hint(hint),
        None => failed,
    }
}

fn is_unknown_call(error: &ClientError) -> bool {
    matches!(error, ClientError::Transport(status) if status.code() == Code::Unimplemented)
}

/// Converts the error of a client's setting.
fn misconfigured(error: ConfigError) -> CliError {
    match error.setting == "allow_plaintext_credentials" {
        true => CliError::usage(error).with_hint(
            "turn TLS on with --tls-ca-file, or add --allow-plaintext-credentials if you trust the network",
        ),
        false => CliError::usage(error),
    }
}

/// Whether this is a refusal that no single access rule would lift.
fn needs_more_than_a_rule(error: &ClientError) -> bool {
    let refusal = error.api_error().filter(|error| error.code == ErrorCode::PermissionDenied);
    refusal.is_some_and(|refusal| {
        ["super user", "all rights"].iter().any(|words| refusal.message.contains(words))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_proto::ApiError;

    #[test]
    fn an_unknown_call_has_a_hint_about_versions() {
        let error = ClientError::Transport(tonic::Status::unimplemented("").into());
        assert!(format!("{:?}", refused(error, None)).contains("upgrade the cluster"));
    }

    #[test]
    fn an_error_of_the_object_store_has_no_hint_about_the_disk() {
        let shown = |message: &str| {
            format!("{:?}", refused(ApiError::new(ErrorCode::StorageError, message).into(), None))
        };
        assert!(shown("the object store refuses the access").contains("object-store.md"));
        assert!(shown("cannot write a segment").contains("free space"));
    }
}
