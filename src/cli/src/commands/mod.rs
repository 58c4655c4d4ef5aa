//! The commands, one module each.

pub mod access;
pub mod bench;
pub mod broker;
pub mod cert;
pub mod cluster;
pub mod completions;
pub mod consume;
pub mod group;
pub mod health;
pub mod log;
mod password;
pub mod produce;
pub mod profile;
pub mod serve;
mod signals;
pub mod topic;
pub mod transaction;
pub mod user;

use crate::args::Global;
use crate::error::CliError;
use crate::logins::Logins;
use crate::time::now;
use std::time::{Duration, Instant};
use thalweg_client::trace::opentelemetry::Context;
use thalweg_client::trace::{parse, remote};
use thalweg_client::{Admin, Client, ClientConfig, ClientError, Token};
use thalweg_core::ErrorCode;
use tonic::Code;

/// Connects to the brokers of `--bootstrap`.
pub async fn connect(global: &Global) -> Result<Client, CliError> {
    let mut config = client_config(global)?;
    config.token = global.token()?;
    if !global.has_credential()
        && let Some(token) = Logins::of_user().and_then(|logins| logins.token(&global.bootstrap, now()))
    {
        config.token = Some(Token::new(&token).map_err(CliError::failed)?);
    }
    Client::connect(config).await.map_err(unconnected(global))
}

/// The configuration of a client without a token.
fn client_config(global: &Global) -> Result<ClientConfig, CliError> {
    let mut config = ClientConfig::new(global.bootstrap.clone());
    config.client_id = "thalweg-cli".to_owned();
    config.tls = global.tls.client()?;
    Ok(config)
}

/// Converts the error of the first call, which also shows whether the addresses are right.
fn unconnected(global: &Global) -> impl FnOnce(ClientError) -> CliError {
    move |error| {
        match error {
        ClientError::Config(error) => CliError::usage(error),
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
            "is a broker running on {}? Start one with `thalweg dev`, or set another address with --bootstrap",
            global.bootstrap.join(",")
        )),
    }
    }
}

/// Converts the error of a request, and adds the hint for its code.
pub fn refused(error: ClientError, topic: Option<&str>) -> CliError {
    let hint = error.code().and_then(|code| CliError::hint_for(code, topic));
    let failed = match error {
        ClientError::Config(error) => CliError::usage(error),
        error => CliError::failed(error),
    };
    match hint {
        Some(hint) => failed.with_hint(hint),
        None => failed,
    }
}

/// How often the controllers are checked during a change.
const CONTROLLER_CHECK: Duration = Duration::from_secs(1);
/// A change fails if the controllers have had no leader for this time. An election takes less time.
const LEADERLESS_LIMIT: Duration = Duration::from_secs(5);

/// Waits for a change of the metadata. Fails early, and with the reason, if the controllers have no leader. Other
/// errors are converted with `refuse`.
async fn change<T>(
    admin: &Admin,
    request: impl Future<Output = Result<T, ClientError>>,
    refuse: impl FnOnce(ClientError) -> CliError,
) -> Result<T, CliError> {
    tokio::select! {
        result = request => result.map_err(refuse),
        () = leader_is_missing(admin) => {
            let error = CliError::failed("the controllers have no leader: topics and brokers cannot be changed");
            Err(error.with_hint(
                "start the missing controllers; a majority must run. Check them: thalweg cluster health",
            ))
        }
    }
}

/// Waits for something that the controllers must do, and says so if they have no leader.
async fn warn_without_leader<T>(client: &Client, request: impl Future<Output = T>) -> T {
    let mut request = std::pin::pin!(request);
    let admin = client.admin();
    tokio::select! {
        done = &mut request => return done,
        () = leader_is_missing(&admin) => {}
    }
    eprintln!("warning: waiting, because the controllers have no leader; check them: thalweg cluster health");
    request.await
}

/// Returns when the controllers have had no leader for [`LEADERLESS_LIMIT`].
async fn leader_is_missing(admin: &Admin) {
    let mut since = None;
    loop {
        tokio::time::sleep(CONTROLLER_CHECK).await;
        // If no controller runs, the broker takes several seconds to answer.
        let begun = Instant::now();
        match admin.describe_cluster().await {
            Ok(cluster) if !cluster::have_leader(&cluster) => {
                if since.get_or_insert(begun).elapsed() >= LEADERLESS_LIMIT {
                    return;
                }
            }
            _ => since = None,
        }
    }
}

/// Returns the span of the calling program, from `TRACEPARENT` and `TRACESTATE`. Malformed values are
/// ignored.
fn callers_span() -> Context {
    let variable = |name| std::env::var(name).unwrap_or_default();
    parse(&variable("TRACEPARENT"), &variable("TRACESTATE")).map_or_else(Context::new, remote)
}
