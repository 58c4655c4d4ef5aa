//! The problems and warnings that this broker reports in `cluster health`.

pub mod balancer;
pub mod clock_check;
pub mod durability;
pub mod problems;
pub mod unreachable_brokers;
pub mod warnings;
