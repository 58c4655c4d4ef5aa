//! The broker's communication with the controllers: registration, heartbeats, ISR changes, reports, and calls
//! on behalf of clients.
//!
//! The connections to the controllers and the watch that updates the metadata are in
//! [`thalweg_controller_client`].

mod calls;
mod for_logs;
pub mod hand_over;
mod heartbeat;
pub mod isr;
mod leaderless;
mod link;
mod load;
mod metadata_read_index;
mod parts;
mod registration;
mod report;
mod saved_access;
mod tier;

pub use heartbeat::{BrokerStatus, HealthSources, HeartbeatHandle, Heartbeats};
pub use link::ControllerLink;
pub use parts::Reports;
pub use registration::{BrokerIdentity, OnDuplicateId, RegisterError, register};
pub use report::{Reporter, report_outdated_metadata};
pub use tier::tier_context;
