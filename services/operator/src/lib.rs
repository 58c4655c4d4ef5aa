//! The operator manages topics, users and clusters as Kubernetes resources.
//!
//! ```text
//!   Topic, User, Cluster ──watch──► controller ──► resolve, validate, plan, apply, update status
//!                                                      │                          │
//!                                         Thalweg's own API (SDK)    StatefulSet's scale, claims, Secrets, status
//! ```
//! Pure functions ([`topic::decide`], [`user::decide`], [`cluster::decide`]) decide what to do from the
//! observed state. The operator remembers nothing except what is in the status of a resource. So it can stop
//! at any point, and another one continues.
#![forbid(unsafe_code)]

pub mod cluster;
pub mod context;
pub mod crd;
pub mod lease;
pub mod metrics;
mod operator;
mod ownership;
pub mod prepare;
mod resource;
mod status;
pub mod thalweg;
pub mod topic;
pub mod user;

pub use context::{Context, Listing, ReconcileError, ReconcileIntervals};
pub use lease::LeaseConfig;
pub use operator::{Kubernetes, Operator, OperatorConfig, OperatorError, Scope};
