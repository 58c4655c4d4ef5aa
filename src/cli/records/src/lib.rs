//! The commands that read or write records. A release build optimises them fully (design/build.md).
#![forbid(unsafe_code)]

pub mod bench;
mod callers_span;
mod consume;
mod copy;
mod lines;
mod log;
mod open_transactions;
mod produce;
mod queue;
mod stalls;

pub use log::run as log;
pub use queue::work::supervisor::supervise_if_asked;

use thalweg_cli_args::bench::BenchArgs;
use thalweg_cli_args::queues::{DeadSelection, DiscardArgs, RetryArgs, WorkArgs};
use thalweg_cli_args::records::{ConsumeArgs, CopyArgs, ProduceArgs};
use thalweg_cli_common::CommandFuture;
use thalweg_cli_common::global::Global;
use thalweg_client::{Admin, Client};

/// Runs `thalweg produce`.
pub fn produce(global: &Global, args: ProduceArgs) -> CommandFuture<'_> {
    Box::pin(produce::run(global, args))
}

/// Runs `thalweg consume`.
pub fn consume(global: &Global, args: ConsumeArgs) -> CommandFuture<'_> {
    Box::pin(consume::run(global, args))
}

/// Runs `thalweg bench`.
pub fn bench(global: &Global, args: BenchArgs) -> CommandFuture<'_> {
    Box::pin(bench::run(global, args))
}

/// Runs `thalweg topic copy`.
pub fn copy(global: &Global, args: CopyArgs) -> CommandFuture<'_> {
    Box::pin(copy::run(global, args))
}

/// Runs `thalweg queue work`.
pub fn work<'a>(global: &'a Global, client: &'a Client, args: WorkArgs) -> CommandFuture<'a> {
    Box::pin(queue::work::run(global, client, args))
}

/// Runs `thalweg queue dead`.
pub fn list_dead<'a>(global: &'a Global, admin: &'a Admin, selection: DeadSelection) -> CommandFuture<'a> {
    Box::pin(queue::dead::list(global, admin, selection))
}

/// Runs `thalweg queue retry`.
pub fn retry_dead<'a>(global: &'a Global, client: &'a Client, args: RetryArgs) -> CommandFuture<'a> {
    Box::pin(queue::dead::retry(global, client, args))
}

/// Runs `thalweg queue discard`.
pub fn discard_dead<'a>(global: &'a Global, admin: &'a Admin, args: DiscardArgs) -> CommandFuture<'a> {
    Box::pin(queue::dead::discard(global, admin, args))
}
