//! Reconciles Cluster resources: adds and removes brokers without risk for any record.
//!
//! ```text
//!   scale out: raise replicas ──► brokers register ──► no partition moves for a while ──► done
//!   scale in:  its data fits elsewhere ──► drain the last broker ──► lower replicas by one ──► its pod stops
//!              ──► unregister the broker ──► (delete its volumes) ──► next broker
//! ```
//! Each step follows from the observed state, so another operator can continue at any point. Only the broker
//! that is being removed must be remembered. Its id is stored in the status before the broker is drained.

mod observe;
mod plan;
mod reconcile;

pub(crate) use observe::ordinals;
pub use observe::{SetView, set_view};
pub use plan::{ClusterAction, Observed, Phase, Plan, decide};
pub use reconcile::reconcile;
