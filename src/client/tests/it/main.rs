//! Tests of the client against a small cluster in this process, which fails as a test asks for.

#![allow(clippy::unwrap_used, reason = "helpers outside of test functions are tests too")]

mod assigning;
mod background_commits;
mod calling;
mod changing;
mod cluster;
mod consuming;
mod groups;
mod log;
mod producing;
mod reading;
mod rebalancing;
mod released_api;
mod server;
mod transacting;
mod transactions;
mod wire;
