//! Arguments of `thalweg user` and `thalweg login`.

use super::access::principal;
use clap::builder::FalseyValueParser;
use clap::{Args, Subcommand};
use std::path::PathBuf;
use std::time::Duration;
use thalweg_types::access::Principal;
use thalweg_types::units::parse_duration;

#[derive(Debug, Args)]
pub struct UserArgs {
    #[command(subcommand)]
    pub command: UserCommand,
}

#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// Create a user who logs in with a password
    #[command(after_help = "Examples:
  thalweg user create alice                                asks for the password
  thalweg user create alice --password-file password.txt
  thalweg user create billing --scram                      also for Kafka's clients with SCRAM

A new user may do nothing. Grant rights with `thalweg acl add`. Programs need no password: give them a token.")]
    Create {
        /// Name of the user
        #[arg(value_name = "USER", value_parser = principal)]
        user: Principal,
        #[command(flatten)]
        password: PasswordArgs,
        /// Let Kafka's clients log in with SCRAM too. Use a long, random password: the stored keys are much easier to
        /// attack than the usual hash
        #[arg(long, env = "THALWEG_USER_SCRAM", value_parser = FalseyValueParser::new())]
        scram: bool,
    },
    /// List the users who have passwords
    #[command(visible_alias = "ls")]
    List,
    /// Change the password of a user. The user's logins end, and the commands that use them
    #[command(visible_alias = "passwd")]
    SetPassword {
        /// Name of the user
        #[arg(value_name = "USER", value_parser = principal)]
        user: Principal,
        #[command(flatten)]
        password: PasswordArgs,
        /// Let Kafka's clients log in with SCRAM too [default: as before]
        #[arg(long, env = "THALWEG_USER_SCRAM", value_parser = FalseyValueParser::new())]
        scram: bool,
        /// Remove the user's keys for SCRAM
        #[arg(long, env = "THALWEG_USER_NO_SCRAM", value_parser = FalseyValueParser::new(), conflicts_with = "scram")]
        no_scram: bool,
    },
    /// Replace your own password. Your logins end
    #[command(after_help = "Examples:
  thalweg user change-password                             asks for the old and the new password
  thalweg user change-password --user alice --password-file old.txt --new-password-file new.txt")]
    ChangePassword {
        /// Name of the user [default: your name on this machine]
        #[arg(long, env = "THALWEG_USER", value_name = "USER", value_parser = principal)]
        user: Option<Principal>,
        #[command(flatten)]
        password: PasswordArgs,
        /// File with the new password in its first line [default: ask on the terminal]
        #[arg(long, env = "THALWEG_NEW_PASSWORD_FILE", value_name = "FILE")]
        new_password_file: Option<PathBuf>,
    },
    /// Delete users with their passwords, logins and tokens. Their rules and roles stay
    #[command(visible_alias = "rm")]
    Delete {
        /// Names of the users
        #[arg(value_name = "USER", value_parser = principal, required = true)]
        users: Vec<Principal>,
    },
}

/// Where a password comes from.
#[derive(Debug, Args)]
pub struct PasswordArgs {
    /// File with the password in its first line [default: ask on the terminal]
    #[arg(long, env = "THALWEG_PASSWORD_FILE", value_name = "FILE")]
    pub password_file: Option<PathBuf>,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg login                      asks for the password
  thalweg login --user alice --bootstrap broker-1:9292
  thalweg topic list                 uses the login

Later commands with the same --bootstrap use the login until it expires or `thalweg logout` ends it. --token-file and --tls-cert-file win over it.")]
pub struct LoginArgs {
    /// Name of the user [default: your name on this machine]
    #[arg(long, env = "THALWEG_USER", value_name = "USER", value_parser = principal)]
    pub user: Option<Principal>,
    #[command(flatten)]
    pub password: PasswordArgs,
    /// How long the login is valid, for example 8h. At most a day
    #[arg(long, env = "THALWEG_LOGIN_EXPIRES_IN", value_name = "TIME", default_value = "1h", value_parser = parse_duration)]
    pub expires_in: Duration,
}
