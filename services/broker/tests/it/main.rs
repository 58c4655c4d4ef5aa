//! A broker over gRPC, with the real log and the real metadata state machine. Fake controllers apply the
//! commands without Raft.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking; helpers outside of #[test] functions too")]
mod access;
mod admin;
mod brokers;
mod changing_topics;
mod compaction;
mod controller;
mod coordinator;
mod fence;
mod fetch;
mod following;
mod forward;
mod gate;
mod group;
mod group_log;
mod harness;
mod layers;
mod lifecycle;
mod membership;
mod produce;
mod produce_stream;
mod recovery;
mod refusals;
mod replication;
mod session_timeout;
mod silent;
mod stalled_readers;
mod subscribe;
mod transaction;
