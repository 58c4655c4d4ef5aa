//! Tests the log with a model in memory, with simulated power failures, and with the bug catalogue.

#![allow(clippy::unwrap_used, reason = "helpers outside of test functions are tests too")]

mod aborted_index;
mod cached_writes;
mod catalogue;
mod commits;
mod compacted;
mod compaction;
mod compaction_faults;
mod compaction_model;
mod conformance;
mod crash;
mod cut;
mod damage;
mod derived_files;
mod disk_full;
mod failed_disk;
mod foreign;
mod gated;
mod harness;
mod journal;
mod lost_markers;
mod manager;
mod many;
mod message_ids;
mod missed_deletes;
mod model;
mod reads;
mod replicas;
mod retention;
mod set_aside;
mod sizes;
mod tails;
mod transacted;
mod transaction_model;
mod transactions;
mod undelete;
