//! `thalweg completions`.

use crate::{Cli, CompletionsArgs};
use clap::CommandFactory;
use std::io::{self, Write};
use thalweg_cli_common::error::CliError;

/// Prints the completion script for a shell.
pub fn run(args: &CompletionsArgs) -> Result<(), CliError> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "thalweg", &mut script);
    io::stdout().write_all(&script).map_err(CliError::output)
}
