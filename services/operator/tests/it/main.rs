//! Tests of the operator with a fake API server and a fake cluster.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod bench;
mod clusters;
mod fake_api;
mod fake_thalweg;
mod leases;
mod prepare;
mod restores;
mod running;
mod topics;
mod users;
