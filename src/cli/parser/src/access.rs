//! The brokers' flags for access control.

use super::oidc::OidcArgs;
use clap::{Args, ValueEnum};
use std::path::PathBuf;
use std::sync::Arc;
use thalweg_broker::{AccessConfig, AccessMode, SecretHash};
use thalweg_cli_args::principal;
use thalweg_cli_common::error::CliError;
use thalweg_types::access::Principal;

/// The shortest administrator's token, in characters. Nobody should be able to guess it.
const MIN_ADMIN_TOKEN: usize = 16;

/// Flags of brokers.
#[derive(Debug, Args)]
pub struct AccessArgs {
    /// Whether clients need a token or a certificate, and the rights for what they do. permissive only logs
    /// what required would refuse. Must be set if other machines can reach the broker [default on loopback
    /// addresses: off]
    #[arg(long, env = "THALWEG_ACCESS_CONTROL", value_enum, value_name = "off|permissive|required")]
    pub access_control: Option<AccessModeArg>,
    /// File with the administrator's token. Whoever has it may do everything
    #[arg(long, env = "THALWEG_ADMIN_TOKEN_FILE", value_name = "FILE")]
    pub admin_token_file: Option<PathBuf>,
    /// Who else may do everything, for example cert:admin
    #[arg(long, env = "THALWEG_SUPER_USERS", value_name = "PRINCIPAL,...", value_delimiter = ',', value_parser = principal)]
    pub super_users: Vec<Principal>,
    /// File with a certificate for the clients' port, for example of a public CA. Clients that use one of its names get it
    #[arg(long, env = "THALWEG_TLS_PUBLIC_CERT_FILE", value_name = "FILE", requires = "tls_public_key_file")]
    pub tls_public_cert_file: Option<PathBuf>,
    /// File with the private key of that certificate
    #[arg(long, env = "THALWEG_TLS_PUBLIC_KEY_FILE", value_name = "FILE", requires = "tls_public_cert_file")]
    pub tls_public_key_file: Option<PathBuf>,
    #[command(flatten)]
    pub oidc: OidcArgs,
}

/// Values of `--access-control`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum AccessModeArg {
    /// Everyone may do everything
    Off,
    /// Everyone may do everything, but what required would refuse is logged
    Permissive,
    /// Clients need a credential and rights
    Required,
}

impl AccessArgs {
    /// Whether calls without the necessary rights are refused.
    pub fn is_required(&self) -> bool {
        self.access_control == Some(AccessModeArg::Required)
    }

    /// The settings of a broker. Reads the administrator's token.
    pub fn config(&self) -> Result<AccessConfig, CliError> {
        let admin_token = self.admin_token_file.as_ref().map(|path| {
            let unreadable = |why: &dyn std::fmt::Display| {
                CliError::usage(format_args!("cannot read {}: {why}", path.display()))
            };
            let bytes = std::fs::read(path).map_err(|error| unreadable(&error))?;
            let text = thalweg_tls::decode_text(&bytes).map_err(|error| unreadable(&error))?;
            let token = text.trim();
            if token.len() < MIN_ADMIN_TOKEN || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
                let message = format_args!(
                    "{} must contain one line with at least {MIN_ADMIN_TOKEN} visible ASCII characters",
                    path.display()
                );
                return Err(CliError::usage(message).with_hint("create one with: openssl rand -hex 32"));
            }
            Ok(SecretHash::of(token))
        });
        let mode = match self.access_control.unwrap_or(AccessModeArg::Off) {
            AccessModeArg::Off => AccessMode::Off,
            AccessModeArg::Permissive => AccessMode::Permissive,
            AccessModeArg::Required => AccessMode::Required,
        };
        Ok(AccessConfig {
            mode,
            super_users: self.super_users.clone(),
            admin_token: admin_token.transpose()?,
            oidc: self.oidc.providers()?.map(Arc::new),
            ignores_other_brokers: false,
        })
    }
}
