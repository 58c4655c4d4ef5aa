//! The commands of the `thalweg` program through which records pass: `produce`, `consume`, `topic copy` and `bench`.
//!
//! They have their own crate because only they must be optimised in the everyday build (ADR 24). Each returns a boxed
//! future. The body of an `async fn` would be compiled in the crate that awaits it, without optimisation.
#![forbid(unsafe_code)]

pub mod args;
mod bench;
mod callers_span;
mod consume;
mod copy;
mod exported;
pub mod format;
mod lines;
mod produce;

use args::{ConsumeArgs, CopyArgs, ProduceArgs};
pub use bench::args::BenchArgs;
use futures_util::future::BoxFuture;
use thalweg_cli_base::error::CliError;
use thalweg_cli_base::global::Global;

/// A running command.
pub type Running<'a> = BoxFuture<'a, Result<(), CliError>>;

/// Runs `thalweg produce`.
#[inline(never)]
pub fn produce(global: &Global, args: ProduceArgs) -> Running<'_> {
    Box::pin(produce::run(global, args))
}

/// Runs `thalweg consume`.
#[inline(never)]
pub fn consume(global: &Global, args: ConsumeArgs) -> Running<'_> {
    Box::pin(consume::run(global, args))
}

/// Runs `thalweg topic copy`.
#[inline(never)]
pub fn copy(global: &Global, args: CopyArgs) -> Running<'_> {
    Box::pin(copy::run(global, args))
}

/// Runs `thalweg bench`.
#[inline(never)]
pub fn bench(global: &Global, args: BenchArgs) -> Running<'_> {
    Box::pin(bench::run(global, args))
}
