//! Share groups (KIP-932). They are Thalweg's queues, so their members can work beside those that use gRPC.

mod admin;
mod fetch;
mod heartbeat;
mod sessions;
mod usage;

pub(crate) use admin::{alter_offsets, alter_settings, delete_offsets, describe, describe_offsets, settings};
pub(crate) use fetch::{acknowledge, fetch};
pub(crate) use heartbeat::heartbeat;
pub(crate) use sessions::OfConnection;
pub use sessions::ShareSessions;
