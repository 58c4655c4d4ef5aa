//! `thalweg-load`: the developers' benchmarks. They build on the measurements and reports of `thalweg bench`.
//!
//! This crate is a library so that the cluster tests can link the program without compiling it again.
#![forbid(unsafe_code)]

mod args;
mod credential;
mod detailed_report;
mod group;
mod limits;
mod scale;
mod suite;
mod unary;

use args::{Benchmark, Cli};
use clap::{CommandFactory, FromArgMatches};
use std::process::ExitCode;
use thalweg_cli_common::connect::connect;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::{profiles, program};
use thalweg_cli_records::bench::warn_if_unoptimised;

// The allocator of `thalweg`, so that the results of both programs can be compared.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Runs the program with the arguments of the process. The exit codes are those of `thalweg`.
pub fn main() -> ExitCode {
    let command = match profiles::set_defaults(Cli::command(), &Cli::command().get_matches()) {
        Ok(command) => command,
        Err(error) => return error.report(),
    };
    let cli = Cli::from_arg_matches(&command.get_matches()).unwrap_or_else(|error| error.exit());
    program::run(Box::pin(program::traced("thalweg-bench", Box::pin(run(cli)))))
}

async fn run(cli: Cli) -> Result<(), CliError> {
    let global = &cli.global;
    warn_if_unoptimised();
    match &cli.benchmark {
        Benchmark::Unary(args) => unary::run(global, &connect(global).await?, args).await?.print(global),
        Benchmark::Group(args) => group::run(global, args).await,
        Benchmark::Transactions(args) => suite::transactions::run(global, args).await,
        Benchmark::Scale(args) => scale::run(global, args).await,
        Benchmark::Limits(args) => limits::run(global, args),
        Benchmark::Suite(args) => suite::run(global, args).await,
    }
}
