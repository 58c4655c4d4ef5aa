//! Consumer groups. A client can use any broker, which passes its calls on to the group's coordinator.
//!
//! ```text
//!   client ─► Groups ───────┬─ check, call ────► the group's coordinator
//!                           ├─ poll, subscribe ─► the same, and the cluster's logs
//!                           └─ list, reset ─────► several coordinators or leaders
//! ```
//!
//! The broker keeps no state of a group.
#![forbid(unsafe_code)]

mod call;
mod check;
mod classic;
mod commit_check;
mod cursor;
mod epochs;
mod filter;
mod groups;
mod in_transaction;
mod list;
mod log_ends;
mod member;
mod member_streams;
mod mirrored;
mod options;
mod poll;
mod reset;
mod start_offsets;
mod state;
mod subscribe;
mod watches;

pub use groups::Groups;
