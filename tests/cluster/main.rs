//! Black-box tests. They run the real program in separate processes, and use its command line and plain gRPC.
//!
//! A test that takes more than about 3 seconds is ignored as `slow`, unless it is the only one of its feature.
//! `docs/internals/testing.md` says which command runs it.
//!
//! | variable | what it does |
//! |---|---|
//! | `THALWEG_TEST_BINARY` | path of the program to test, instead of the one built with these tests |
//! | `THALWEG_TEST_LOGS` | files, separated by spaces, that `real_logs` sends instead of generated ones |
//! | `THALWEG_KILL_ROUNDS` | number of kills, by default 3 for one server and 4 for a cluster |
//! | `THALWEG_KILL_SEED` | seed that decides which processes are killed and when. Each run prints its seed |
//! | `THALWEG_GROUP_KILL_ROUNDS` | number of faults while a consumer group runs, by default 2 |
//! | `THALWEG_GROUP_OFFSETS` | number of committed offsets in the `takeover` test, by default 2,000 |
//! | `THALWEG_TRANSACTION_KILLS` | number of kills while a program copies records in transactions, by default 3 |
//! | `THALWEG_FAILOVER_ROUNDS` | number of measurements of each kind in `failover`, by default 1 |
//! | `THALWEG_MANY_PARTITIONS` | number of partitions in the test with many partitions, by default 300 |
//! | `THALWEG_ROLL_ROUNDS` | number of restarts of each process in `rolling`, by default 1 |
//! | `THALWEG_OLD_BINARY` | path of an older version for the upgrade test |
//! | `THALWEG_TEST_TIERED` | makes all topics tiered, and empties their disks before each call. Needs nextest |
//! | `THALWEG_TEST_KEEP` | keeps the folders of clusters, including the logs of their processes |
//! | `THALWEG_TEST_LOG_LEVEL` | log level of the processes, by default info |
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod access_control;
mod backups;
mod bad_input;
mod changing_topics;
mod cli_contract;
mod defaults;
mod delays;
mod durability;
mod filters;
mod groups;
mod harness;
mod http;
mod kafka;
mod kill_rounds;
mod many_partitions;
mod message_ids;
mod metrics;
mod mirrors;
mod operator;
mod plain_clients;
mod queues;
mod real_logs;
mod replicated;
mod restored;
mod rolling;
mod scaling;
mod schemas;
mod statuses;
mod stored_data;
mod streaming_input;
mod streams;
mod telemetry;
mod tiered;
mod tls;
mod traces;
mod transactions;
mod undelete;
