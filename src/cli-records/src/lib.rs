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
pub use consume::run as consume;
pub use copy::run as copy;
pub use produce::run as produce;
