//! Transactions, with the program as its users run it.

mod bad_input;
mod failover;
mod full_disk;
mod kills;
pub mod lost_outcomes;
mod observed;
mod quick;
mod takeover;
mod whole;
