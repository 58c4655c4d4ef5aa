//! Tests of the runtime from outside: a real server over loopback, and real signals to a real process.
#![allow(clippy::unwrap_used, reason = "the lint spares test functions, not the helpers they share")]

mod calls;
#[allow(dead_code, reason = "the unit tests use the rest")]
mod certificates;
mod deadline;
mod drain;
mod echo;
mod hostile;
mod limits;
mod ops;
mod reset;
mod signals;
mod stall;
