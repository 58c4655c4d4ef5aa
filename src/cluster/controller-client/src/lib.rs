//! Connections of the cluster's services (brokers and coordinators) to the controllers.
//!
//! ```text
//!   Controllers     calls: one connection to each controller; any of them forwards to the leader
//!   Registration    registers the service with the controllers
//!   Session         heartbeats on a stream to the leader, on its own connection
//!   ClusterClock    the time, and the difference to the leading controller's clock
//!   watch_metadata  copies the metadata from any controller into a MetadataStore, on its own connection
//! ```
//!
//! When the process ends, its session's connection breaks, so the controllers notice it at once.
//!
//! Each service itself decides what it sends: its identity, its registration and the times of its heartbeats.
#![forbid(unsafe_code)]

mod addresses;
mod clock;
pub mod convert;
mod link;
mod registration;
mod session;
mod store;
mod watch;

pub use addresses::Addresses;
pub use clock::{ClockDifference, ClusterClock};
pub use link::{Controllers, Dial, Repeat, Target, Timing, timed, unreachable};
pub use registration::Registration;
pub use session::{Session, SessionEvent};
pub use store::MetadataStore;
pub use watch::{OtherHistory, watch_metadata};
