//! Tests of the Raft node through its public interface: stores, a single voter, groups with a network in
//! memory, and the bugs in the project's bug catalogue.

#![allow(
    clippy::unwrap_used,
    reason = "a test's helper fails the test by panicking, as the test itself does"
)]

mod catalogue;
mod cluster;
mod harness;
mod membership;
mod on_disk;
mod one_voter;
mod restored;
mod sled_store;
mod snapshots;
mod store_suite;
