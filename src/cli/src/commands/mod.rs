//! The commands, one module each.

pub mod access;
pub mod bench;
pub mod broker;
pub mod cert;
pub mod cluster;
pub mod completions;
pub mod consume;
pub mod delayed;
pub mod group;
pub mod health;
pub mod log;
mod password;
pub mod produce;
pub mod profile;
pub mod queue;
pub mod schema;
pub mod serve;
pub mod topic;
pub mod transaction;
pub mod user;
