//! The flags that every command has.

use crate::error::CliError;
use clap::builder::BoolishValueParser;
use clap::{Args, ValueEnum};
use std::path::PathBuf;
use std::time::Duration;
use thalweg_client::Token;
use thalweg_tls::{ServerOptions, Tls};
use thalweg_types::units::parse_duration;

/// The heading in `--help` of the flags for the connection. It follows the command's own flags.
const CONNECTION: &str = "Connection and TLS";
/// A place in `--help` after the command's own flags, and before `--help` itself.
const LAST: usize = 900;

/// Flags of every command.
#[derive(Debug, Clone, Args)]
pub struct Global {
    /// Addresses of one or more brokers to connect to first. One reachable broker is enough
    #[arg(
        long,
        global = true,
        help_heading = CONNECTION,
        env = "THALWEG_BOOTSTRAP",
        value_name = "HOST:PORT[,HOST:PORT]",
        value_delimiter = ',',
        default_value = "127.0.0.1:9292"
    )]
    pub bootstrap: Vec<String>,
    /// Output format of results
    #[arg(short, long, global = true, env = "THALWEG_OUTPUT", value_enum, default_value_t = OutputFormat::Text, allow_negative_numbers = true, display_order = LAST)]
    pub output: OutputFormat,
    /// The files for encrypted connections
    #[command(flatten)]
    pub tls: TlsFileArgs,
    /// File with the token that tells the brokers who you are. It is read again when it changes
    #[arg(long, global = true, help_heading = CONNECTION, env = "THALWEG_TOKEN_FILE", value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// Send a token or password without TLS also to other machines. Everyone on the way can read it
    #[arg(long, global = true, help_heading = CONNECTION, env = "THALWEG_ALLOW_PLAINTEXT_CREDENTIALS", value_parser = BoolishValueParser::new())]
    pub allow_plaintext_credentials: bool,
    /// Saved profile to use for this command [default: that of `thalweg profile use`]
    #[arg(long, global = true, help_heading = CONNECTION, env = "THALWEG_PROFILE", value_name = "NAME")]
    pub profile: Option<String>,
}

impl Global {
    /// The token of `--token-file`.
    pub fn token(&self) -> Result<Option<Token>, CliError> {
        self.token_file.as_ref().map(Token::from_file).transpose().map_err(CliError::usage)
    }

    /// Whether the flags name a credential. It wins over a saved login.
    pub fn has_credential(&self) -> bool {
        self.token_file.is_some() || self.tls.tls_cert_file.is_some()
    }
}

/// Output format of results.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// Text for people
    Text,
    /// JSON for programs
    Json,
}

/// Clap's ids of the flags that both client commands and servers use. Servers accept them in a settings file.
pub const TLS_FILES: [&str; 4] = ["tls_ca_file", "tls_cert_file", "tls_key_file", "tls_reload_interval"];

/// The files for encrypted connections. Clap's ids of the fields are in [`TLS_FILES`].
#[derive(Debug, Clone, Args)]
pub struct TlsFileArgs {
    /// PEM file with the certificates of the CAs that sign the servers' certificates. Client commands then
    /// use TLS. The file is read again when it changes
    #[arg(long, global = true, help_heading = CONNECTION, env = "THALWEG_TLS_CA_FILE", value_name = "FILE", visible_alias = "tls-ca")]
    pub tls_ca_file: Option<PathBuf>,
    /// PEM file with the own certificate. Servers need one
    #[arg(long, global = true, help_heading = CONNECTION, env = "THALWEG_TLS_CERT_FILE", value_name = "FILE")]
    pub tls_cert_file: Option<PathBuf>,
    /// PEM file with the private key of the own certificate
    #[arg(long, global = true, help_heading = CONNECTION, env = "THALWEG_TLS_KEY_FILE", value_name = "FILE")]
    pub tls_key_file: Option<PathBuf>,
    /// How often new connections look for replaced TLS files
    #[arg(long, global = true, help_heading = CONNECTION, env = "THALWEG_TLS_RELOAD_INTERVAL", value_name = "TIME", default_value = "10s", value_parser = parse_duration)]
    pub tls_reload_interval: Duration,
}

impl TlsFileArgs {
    /// The certificates of a client. `None` if no file is set.
    pub fn client(&self) -> Result<Option<Tls>, CliError> {
        let loaded = match (&self.tls_ca_file, &self.tls_cert_file, &self.tls_key_file) {
            (None, None, None) => return Ok(None),
            (Some(ca), None, None) => Tls::new(ca),
            (Some(ca), Some(cert), Some(key)) => Tls::with_certificate(ca, cert, key),
            (None, ..) => return Err(missing("--tls-ca-file")),
            (_, None, _) => return Err(missing("--tls-cert-file")),
            (.., None) => return Err(missing("--tls-key-file")),
        };
        loaded.map(|tls| Some(tls.reload_interval(self.tls_reload_interval))).map_err(CliError::usage)
    }

    /// The certificates of a server.
    pub fn server(&self, options: ServerOptions) -> Result<Tls, CliError> {
        let ca = self.tls_ca_file.as_ref().ok_or_else(|| missing("--tls-ca-file"))?;
        let cert = self.tls_cert_file.as_ref().ok_or_else(|| missing("--tls-cert-file"))?;
        let key = self.tls_key_file.as_ref().ok_or_else(|| missing("--tls-key-file"))?;
        let tls = Tls::of_server_with(ca, cert, key, options).map_err(CliError::usage)?;
        Ok(tls.reload_interval(self.tls_reload_interval))
    }
}

fn missing(flag: &str) -> CliError {
    CliError::usage(format_args!("{flag} is missing"))
        .with_hint("create certificates for a first try with `thalweg cert`")
}
