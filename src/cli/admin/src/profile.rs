//! `thalweg profile`: saved connections.

use serde_json::json;
use std::collections::BTreeMap;
use std::path::PathBuf;
use thalweg_cli_args::{ProfileArgs, ProfileCommand};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_line};
use thalweg_cli_common::profiles::Profiles;

/// Runs a subcommand.
pub fn run(global: &Global, args: ProfileArgs) -> Result<(), CliError> {
    let profiles = Profiles::of_user()
        .ok_or_else(|| CliError::usage("there is no folder for profiles: set HOME or XDG_CONFIG_HOME"))?;
    match args.command {
        ProfileCommand::Save { name } => {
            let path = profiles.save(&name, &values(global)?)?;
            say(global, &format!("saved {}", path.display()))
        }
        ProfileCommand::Use { name } => {
            profiles.select(name.as_deref())?;
            match name {
                Some(name) => say(global, &format!("later commands use {name}")),
                None => say(global, "later commands use no profile"),
            }
        }
        ProfileCommand::List => {
            let current = profiles.current();
            let names = profiles.names();
            match global.output {
                OutputFormat::Text => names.iter().try_for_each(|name| {
                    let mark = if current.as_ref() == Some(name) { "* " } else { "  " };
                    print_line(&format!("{mark}{name}"))
                }),
                OutputFormat::Json => print_json(&json!({"profiles": names, "current": current})),
            }
        }
        ProfileCommand::Delete { name } => {
            profiles.delete(&name)?;
            say(global, &format!("deleted {name}"))
        }
    }
}

fn say(global: &Global, what: &str) -> Result<(), CliError> {
    match global.output {
        OutputFormat::Text => print_line(what),
        OutputFormat::Json => Ok(()),
    }
}

/// The flags to save. Paths become absolute, so that the profile works in every folder.
fn values(global: &Global) -> Result<BTreeMap<&'static str, String>, CliError> {
    let mut values = BTreeMap::from([("bootstrap", global.bootstrap.join(","))]);
    let files: [(&'static str, &Option<PathBuf>); 4] = [
        ("tls-ca-file", &global.tls.tls_ca_file),
        ("tls-cert-file", &global.tls.tls_cert_file),
        ("tls-key-file", &global.tls.tls_key_file),
        ("token-file", &global.token_file),
    ];
    for (flag, path) in files {
        let Some(path) = path else { continue };
        let path = std::fs::canonicalize(path)
            .map_err(|error| CliError::usage(format_args!("--{flag} {}: {error}", path.display())))?;
        let text =
            path.to_str().ok_or_else(|| CliError::usage(format_args!("--{flag}: the path is not UTF-8")))?;
        values.insert(flag, text.to_owned());
    }
    if global.allow_plaintext_credentials {
        values.insert("allow-plaintext-credentials", true.to_string());
    }
    Ok(values)
}
