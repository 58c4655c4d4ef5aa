//! Tests of the cluster's logs, in one process and with a paused clock.

#![allow(
    clippy::unwrap_used,
    reason = "a test's helper fails the test by panicking, as the test itself does"
)]

mod admission;
mod contract;
mod leader_changes;
mod retries;
