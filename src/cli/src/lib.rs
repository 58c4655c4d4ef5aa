//! The `thalweg` program. Every service and every user command is a subcommand.
//!
//! This crate is compiled last, so it only starts the servers and calls the commands in the crates beside it
//! (design/build.md). It is a library so that tests can build the same program under another name.
#![forbid(unsafe_code)]

mod commands;
#[cfg(test)]
mod reference;
#[cfg(test)]
mod released;

use clap::FromArgMatches;
use std::process::ExitCode;
use thalweg_cli_admin as admin;
use thalweg_cli_args::queues::QueueCommand;
use thalweg_cli_args::records::start_flags;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::program::{self, traced};
use thalweg_cli_parser::settings::{self, ParseError};
use thalweg_cli_parser::{Cli, Command, completions, with_tip};
use thalweg_cli_records as records;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The allocator returns freed blocks of this size to the system at once. It keeps smaller ones for seconds. A
/// request's buffer is touched only as its data arrives, so a series of large ones would not reuse the kept memory.
const RETURNED_BLOCK_KIB: std::ffi::c_long = 8 << 10;

/// Runs the program with the arguments of the process. Exit codes: 0 success, 1 failed or refused, 2 wrong
/// usage.
pub fn main() -> ExitCode {
    mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_immediate_size, RETURNED_BLOCK_KIB);
    if let Some(code) = records::supervise_if_asked() {
        return code;
    }
    let matches = match settings::parse(std::env::args_os()) {
        Ok(matches) => matches,
        Err(ParseError::Usage(error)) => with_tip(error).exit(),
        Err(ParseError::Settings(error)) => return error.report(),
    };
    let mut cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    if let (Command::Consume(args), Some(("consume", matches))) = (&mut cli.command, matches.subcommand())
        && let Err(error) = args.resolve_start(&start_flags(matches))
    {
        return error.report();
    }
    program::run(Box::pin(run(cli)))
}

async fn run(cli: Cli) -> Result<(), CliError> {
    let Cli { global, command } = cli;
    match command {
        Command::Dev(args) => commands::serve::dev(&global, *args).await,
        Command::Controller(args) => commands::serve::controller(&global, args).await,
        Command::Broker(mut args) => match args.command.take() {
            Some(command) => admin::broker(&global, command).await,
            None => commands::serve::broker(&global, *args).await,
        },
        Command::Coordinator(args) => commands::serve::coordinator(&global, args).await,
        Command::Operator(args) => commands::serve::operator(&global, args).await,
        Command::Topic(args) => admin::topic(&global, args).await,
        Command::Produce(args) => traced("thalweg-produce", records::produce(&global, args)).await,
        Command::Consume(args) => traced("thalweg-consume", records::consume(&global, *args)).await,
        Command::Queue(args) if matches!(args.command, QueueCommand::Work(_)) => {
            traced("thalweg-work", admin::queue(&global, args)).await
        }
        Command::Queue(args) => admin::queue(&global, args).await,
        Command::Delayed(args) => admin::delayed(&global, args).await,
        Command::Schema(args) => admin::schema(&global, args).await,
        Command::Group(args) => admin::group(&global, args).await,
        Command::Transaction(args) => admin::transaction(&global, args).await,
        Command::Log(args) => records::log(&global, args),
        Command::Cluster(args) => admin::cluster(&global, args).await,
        Command::Backup(args) => admin::backup(&global, args).await,
        Command::Mirror(args) => admin::mirror(&global, args).await,
        Command::Health(args) => admin::health(&global, args).await,
        Command::Bench(args) => traced("thalweg-bench", records::bench(&global, args)).await,
        Command::Cert(args) => admin::cert(&global, args.command),
        Command::Profile(args) => admin::profile(&global, args),
        Command::Token(args) => admin::token(&global, args).await,
        Command::User(args) => admin::user(&global, args).await,
        Command::Login(args) => admin::login(&global, args).await,
        Command::Logout => admin::logout(&global).await,
        Command::Acl(args) => admin::acl(&global, args).await,
        Command::Role(args) => admin::role(&global, args).await,
        Command::Quota(args) => admin::quota(&global, args).await,
        Command::Completions(args) => completions::run(&args),
    }
}
