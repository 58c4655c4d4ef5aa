//! Tests of a coordinator over gRPC, with fake controllers and brokers. The fake controller uses the real
//! metadata code without Raft. The fake brokers share one log in memory, and tests can let it refuse, delay
//! or lose writes.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking; helpers outside of #[test] functions too")]
mod calls;
mod fake;
mod harness;
mod lag;
mod layers;
mod leases;
mod loading;
mod transactional_ids;
mod transactions;
mod writing;
