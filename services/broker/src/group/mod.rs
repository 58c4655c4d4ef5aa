//! Consumer groups. A client can use any broker, which passes its calls on to the group's coordinator.
//!
//! ```text
//!   client ─► GroupService ─┬─ check, call ────► the group's coordinator
//!                           ├─ poll, subscribe ─► the same, and forward (to the leaders)
//!                           └─ list, reset ─────► several coordinators or leaders
//! ```
//!
//! The broker keeps no state of a group.

pub mod call;
pub mod check;
pub mod classic;
mod cursor;
pub mod in_transaction;
pub mod list;
pub mod member;
mod member_streams;
pub mod options;
mod parts;
pub mod poll;
pub mod reset;
mod start_offsets;
pub mod subscribe;
mod watches;

pub use parts::Groups;
