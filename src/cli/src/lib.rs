//! The `thalweg` program. Every service and every user command is a subcommand.
//!
//! This is a library so that tests can build the same program under another name.
#![forbid(unsafe_code)]

mod args;
mod callers_span;
mod commands;
mod connect;
mod error;
mod format;
mod global;
mod ignored_flags;
mod leader;
mod lines;
mod logins;
mod output;
mod profiles;
#[cfg(test)]
mod reference;
#[cfg(test)]
mod released;
mod settings;
mod signals;
mod time;
mod values;

use args::records::start_flags;
use args::{Cli, Command};
use clap::FromArgMatches;
use error::CliError;
use settings::ParseError;
use std::process::ExitCode;
use thalweg_runtime::Telemetry;
use thalweg_runtime::telemetry::ServiceInfo;

/// Whether this is the quickly compiled build of `cargo run`, and not that of `--release`.
const IS_UNOPTIMISED: bool = cfg!(debug_assertions);

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Runs the program with the arguments of the process. Exit codes: 0 success, 1 failed or refused, 2 wrong
/// usage.
pub fn main() -> ExitCode {
    let matches = match settings::parse(std::env::args_os()) {
        Ok(matches) => matches,
        Err(ParseError::Usage(error)) => args::with_tip(error).exit(),
        Err(ParseError::File(error)) => return error.report(),
    };
    let mut cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    if let (Command::Consume(args), Some(("consume", matches))) = (&mut cli.command, matches.subcommand())
        && let Err(error) = args.resolve_start(&start_flags(matches))
    {
        return error.report();
    }
    for warning in ignored_flags::warnings(&matches) {
        eprintln!("warning: {warning}");
    }
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("error: the async runtime cannot start: {error}");
            return ExitCode::from(1);
        }
    };
    // Run on a worker thread. On the main thread, every message would need a wake-up from another thread.
    let result = runtime.block_on(async { tokio::spawn(run(cli)).await });
    let result =
        result.unwrap_or_else(|died| Err(CliError::failed(format_args!("the command died: {died}"))));
    // A blocking read of standard input cannot be cancelled: do not wait for that thread.
    runtime.shutdown_background();
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => error.report(),
    }
}

async fn run(cli: Cli) -> Result<(), CliError> {
    let Cli { global, command } = cli;
    match command {
        Command::Dev(args) => commands::serve::dev(&global, *args).await,
        Command::Controller(args) => commands::serve::controller(&global, args).await,
        Command::Broker(mut args) => match args.command.take() {
            Some(command) => commands::broker::run(&global, command).await,
            None => commands::serve::broker(&global, *args).await,
        },
        Command::Coordinator(args) => commands::serve::coordinator(&global, args).await,
        Command::Operator(args) => commands::serve::operator(&global, args).await,
        Command::Topic(args) => commands::topic::run(&global, args).await,
        Command::Produce(args) => traced("thalweg-produce", commands::produce::run(&global, args)).await,
        Command::Consume(args) => traced("thalweg-consume", commands::consume::run(&global, *args)).await,
        Command::Queue(args) => commands::queue::run(&global, args).await,
        Command::Delayed(args) => commands::delayed::run(&global, args).await,
        Command::Schema(args) => commands::schema::run(&global, args).await,
        Command::Group(args) => commands::group::run(&global, args).await,
        Command::Transaction(args) => commands::transaction::run(&global, args).await,
        Command::Log(args) => commands::log::run(&global, args),
        Command::Cluster(args) => commands::cluster::run(&global, args).await,
        Command::Health(args) => commands::health::run(&global, args).await,
        Command::Bench(args) => traced("thalweg-bench", commands::bench::run(&global, args)).await,
        Command::Cert(args) => commands::cert::run(&global, args.command),
        Command::Profile(args) => commands::profile::run(&global, args),
        Command::Token(args) => commands::access::token(&global, args).await,
        Command::User(args) => commands::user::run(&global, args).await,
        Command::Login(args) => commands::user::login(&global, args).await,
        Command::Logout => commands::user::logout(&global).await,
        Command::Acl(args) => commands::access::acl(&global, args).await,
        Command::Role(args) => commands::access::role(&global, args).await,
        Command::Quota(args) => commands::access::quota(&global, args).await,
        Command::Completions(args) => commands::completions::run(&args),
    }
}

/// Runs a command and exports its spans, if the environment configures an exporter.
async fn traced(
    service: &'static str,
    command: impl Future<Output = Result<(), CliError>>,
) -> Result<(), CliError> {
    let telemetry = Telemetry::of_command(ServiceInfo { service, version: env!("CARGO_PKG_VERSION") });
    let result = command.await;
    telemetry.end().await;
    result
}
