//! `thalweg user`, `login` and `logout`: people with passwords.

use super::access::{between, failed, require_manager, say};
use super::password::{Ask, password, password_of};
use serde_json::{Value, json};
use std::path::PathBuf;
use thalweg_cli_args::{LoginArgs, PasswordArgs, UserArgs, UserCommand};
use thalweg_cli_common::connect::{client_config, connect, unconnected};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::logins::{Login, Logins};
use thalweg_cli_common::output::{print_json, print_line, print_lines, table};
use thalweg_cli_common::permissions;
use thalweg_cli_common::signals::stop_signal;
use thalweg_cli_common::time::now;
use thalweg_client::{Admin, Client, ClientError, Token, proto};
use thalweg_types::access::Principal;
use thalweg_types::{ErrorCode, Timestamp};

/// Runs `thalweg user`.
pub async fn run(global: &Global, args: UserArgs) -> Result<(), CliError> {
    or_interrupted(change(global, args)).await
}

/// Ends a command at Ctrl-C. A question for a password then turns the echo of the terminal on again.
async fn or_interrupted(command: impl Future<Output = Result<(), CliError>>) -> Result<(), CliError> {
    tokio::select! {
        result = command => result,
        stopped = stop_signal() => stopped.and_then(|()| Err(CliError::failed("interrupted"))),
    }
}

async fn change(global: &Global, args: UserArgs) -> Result<(), CliError> {
    let admin = async || connect(global).await.map(|client| client.admin());
    match args.command {
        UserCommand::Create { user, password: from, scram } => {
            let admin = admin().await?;
            let password = password(&from, Ask::New).await?;
            admin.create_user_with_scram(user.as_str(), &password, scram).await.map_err(failed)?;
            say(global, &format!("created {user}"))
        }
        UserCommand::ChangePassword { user, password, new_password_file } => {
            change_password(global, user, &password, new_password_file).await
        }
        UserCommand::SetPassword { user, password: from, scram, no_scram } => {
            let admin = admin().await?;
            let password = password(&from, Ask::New).await?;
            let scram = (scram || no_scram).then_some(scram);
            admin.set_password_with_scram(user.as_str(), &password, scram).await.map_err(failed)?;
            say(global, &format!("{user} has a new password"))
        }
        UserCommand::Delete { users } => {
            let admin = admin().await?;
            if users.len() > 1 {
                permissions::require_for_users(&admin, users.iter().map(ToString::to_string).collect())
                    .await?;
            }
            require_manager(&admin).await?;
            let known = admin.list_users().await.map_err(failed)?;
            for user in &users {
                // The tokens go first, so that the command can be repeated after a failure. A name without a password is
                // refused, and keeps its tokens.
                if known.iter().any(|known| known.principal == user.as_str()) {
                    delete_tokens(global, &admin, user).await?;
                }
                admin.delete_user(user.as_str()).await.map_err(failed)?;
                say(global, &format!("deleted {user}"))?;
            }
            Ok(())
        }
        UserCommand::List => {
            let users = admin().await?.list_users().await.map_err(failed)?;
            match global.output {
                OutputFormat::Text => {
                    let header = ["USER", "PASSWORD-AGE", "LOGINS", "SCRAM"];
                    let mut rows = vec![header.map(str::to_owned).to_vec()];
                    let age =
                        |user: &proto::UserDescription| between(Timestamp(user.password_set_at_ms), now());
                    rows.extend(users.iter().map(|user| {
                        let scram = if user.scram.is_empty() { "no" } else { "yes" };
                        vec![
                            user.principal.clone(),
                            age(user),
                            user.login_count.to_string(),
                            scram.to_owned(),
                        ]
                    }));
                    print_lines(table(&rows))
                }
                OutputFormat::Json => print_json(&users.iter().map(user_json).collect()),
            }
        }
    }
}

/// Deletes a user's tokens, except the logins, which end with the password.
async fn delete_tokens(global: &Global, admin: &Admin, user: &Principal) -> Result<(), CliError> {
    let tokens = admin.list_tokens(Some(user.as_str())).await.map_err(failed)?;
    for token in tokens.iter().filter(|token| !token.is_login) {
        admin.delete_token(&token.id).await.map_err(failed)?;
        say(global, &format!("deleted token {} of {user}", token.id))?;
    }
    Ok(())
}

fn user_json(user: &proto::UserDescription) -> Value {
    let mut described = json!({
        "principal": user.principal,
        "password_set_at": user.password_set_at_ms,
        "logins": user.login_count,
    });
    if !user.scram.is_empty() {
        described["scram"] = user.scram.iter().map(|keys| keys.mechanism.as_str()).collect();
    }
    described
}

/// Runs `thalweg login`.
pub async fn login(global: &Global, args: LoginArgs) -> Result<(), CliError> {
    or_interrupted(log_in(global, args)).await
}

async fn log_in(global: &Global, args: LoginArgs) -> Result<(), CliError> {
    let logins = saved_logins()?;
    let user = named_or_own(args.user)?;
    let password = password(&args.password, Ask::Known(&user.to_string())).await?;
    let config = client_config(global)?;
    let answer = Client::log_in(config, user.as_str(), &password, Some(args.expires_in)).await;
    let answer = answer.map_err(|error| wrong_password(global, error))?;
    let expires_at = answer.description.and_then(|token| token.expires_at_ms).unwrap_or(i64::MAX);
    logins.save(&global.bootstrap, &Login { token: answer.token, expires_at_ms: expires_at }, now())?;
    match global.output {
        OutputFormat::Text => {
            let valid = between(now(), Timestamp(expires_at));
            print_line(&format!("logged in as {user} at {} for {valid}", global.bootstrap.join(",")))?;
        }
        OutputFormat::Json => {
            print_json(&json!({"principal": user.as_str(), "expires_at": expires_at}))?;
        }
    }
    if global.has_credential() {
        eprintln!("warning: commands with --token-file or --tls-cert-file do not use the login");
    }
    Ok(())
}

/// Converts the error of a call that shows a password. A broker's answer needs no hint about credentials.
fn wrong_password(global: &Global, error: ClientError) -> CliError {
    match error.code() {
        Some(_) => CliError::failed(error),
        None => unconnected(global)(error),
    }
}

/// Runs `thalweg logout`.
pub async fn logout(global: &Global) -> Result<(), CliError> {
    let at = global.bootstrap.join(",");
    let logins = saved_logins()?;
    let Some(token) = logins.token(&global.bootstrap, now()) else {
        return say(global, &format!("not logged in at {at}"));
    };
    let config = client_config(global)?.token(Token::new(&token).map_err(CliError::failed)?);
    let ended = async { Client::connect(config).await?.admin().log_out().await };
    match ended.await {
        // The brokers do not know the token any more.
        Err(error) if error.code() == Some(ErrorCode::Unauthenticated) => {}
        ended => ended.map_err(unconnected(global))?,
    }
    logins.remove(&token, now())?;
    say(global, &format!("logged out at {at}"))
}

async fn change_password(
    global: &Global,
    user: Option<Principal>,
    from: &PasswordArgs,
    new_from: Option<PathBuf>,
) -> Result<(), CliError> {
    let user = named_or_own(user)?;
    let old = password(from, Ask::Known(&user.to_string())).await?;
    let new = password_of(new_from.as_deref(), "--new-password-file", Ask::New).await?;
    let changed = Client::change_password(client_config(global)?, user.as_str(), &old, &new).await;
    changed.map_err(|error| wrong_password(global, error))?;
    say(global, &format!("{user} has a new password; log in again to use it: thalweg login"))
}

fn saved_logins() -> Result<Logins, CliError> {
    Logins::of_user()
        .ok_or_else(|| CliError::usage("there is no folder for logins: set HOME or XDG_CONFIG_HOME"))
}

fn named_or_own(user: Option<Principal>) -> Result<Principal, CliError> {
    user.or_else(own_name).ok_or_else(|| CliError::usage("name the user with --user"))
}

/// The user who runs this process.
fn own_name() -> Option<Principal> {
    let name = ["USER", "LOGNAME"].into_iter().find_map(|name| std::env::var(name).ok())?;
    Principal::user(&name).ok()
}
