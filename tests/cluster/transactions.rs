//! Transactions, with the program as its users run it.

mod bad_input;
mod full_disk;
mod kills;
mod quick;
mod takeover;
