//! The commands of the `thalweg` program through which records pass: `produce`, `consume`, `topic copy` and
//! `bench`.
//!
//! They have their own crate because only they must be optimised in the everyday build (ADR 24). Their loops
//! are boxed futures. The body of an `async fn` is compiled in the crate that awaits it, without
//! optimisation.
#![forbid(unsafe_code)]

mod bench;
mod callers_span;
mod consume;
mod copy;
mod exported;
pub mod json;
mod lines;
mod produce;

pub use bench::run as bench;
use futures_util::future::BoxFuture;
use thalweg_cli_base::args::records::{ConsumeArgs, CopyArgs, ProduceArgs};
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
